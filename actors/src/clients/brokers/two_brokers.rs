//! Looks up leaders at two brokers, for a caller that will conclude that it has seen all records.
//!
//! A broker that is cut off from its controller still names itself as the leader, and lists the end that its
//! log had then. It also accepts its own epoch in a request. Only another broker knows of its successor, or
//! of an added partition.
//!
//! If no second broker responds in time, the first one's answer counts, unless an earlier lookup has shown a
//! later epoch. Otherwise one silent broker would stop every timer.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_troupe_proto::collections::CollectTree;
use tokio::time::timeout;

use super::client::LONG_WAIT;
use super::{BrokerAddress, ClusterClient, Connection, Leaders, Topics};
use crate::base::retry::{SHORT_WAIT, first_success};
use crate::base::tasks::{Erase as _, Erased};

impl ClusterClient {
    /// Like [`Self::leaders`], with the later of two brokers' answers. See [`Leaders::check_undisputed`].
    pub(crate) fn confirmed_leaders(self, topics: Topics) -> Erased<'static, Result<Arc<Leaders>, String>> {
        let lookup = async move {
            let leaders = self.ask_two_brokers(Some(&topics)).await?;
            Ok(self.cluster.keep_leaders(topics, leaders))
        };
        lookup.erased()
    }

    /// The topics that either of two brokers lists.
    pub(crate) async fn confirmed_topics(&self) -> Result<Topics, String> {
        let leaders = self.ask_two_brokers(None).erased().await?;
        Ok(leaders.topics().cloned().collect_tree())
    }

    async fn ask_two_brokers(&self, topics: Option<&Topics>) -> Result<Leaders, String> {
        let mut leaders = self.ask_any_for_leaders(topics, &BTreeSet::new()).await?;
        if leaders.brokers.len() < 2 {
            return Ok(leaders);
        }

        // A bootstrap address may be an alias of any broker, so the next answer may come from the same one.
        let is_alias = leaders.source.is_bootstrap_server()
            && !leaders.brokers.iter().any(|broker| broker.is_at(&leaders.source));
        if is_alias {
            let Some(identified) = self.ask_another(&leaders.source, topics).await else {
                leaders.lacks_second_answer = true;
                return Ok(leaders);
            };
            leaders = identified;
        }

        match self.ask_another(&leaders.source, topics).await {
            Some(second) => leaders.merge(second),
            None => leaders.lacks_second_answer = true,
        }
        Ok(leaders)
    }

    /// Returns the first answer of a broker other than `asked`, unless none comes in time.
    async fn ask_another(&self, asked: &BrokerAddress, topics: Option<&Topics>) -> Option<Leaders> {
        let mut others = self.candidates();
        others.retain(|other| !other.is_bootstrap_server() && other.id != asked.id && !other.is_at(asked));

        let request = |mut connection: Connection| async move { connection.metadata(topics).await };
        let attempt = |broker| async move {
            let response = self.ask(&broker, request).await;
            response.map(|response| Leaders::new(broker, response))
        };

        let limit = self.within_limits(LONG_WAIT);
        let answer = first_success(others, SHORT_WAIT.min(limit / 4), attempt).erased();
        timeout(limit, answer).await.ok()?.ok()
    }
}
