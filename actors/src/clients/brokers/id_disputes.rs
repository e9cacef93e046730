//! Asks all brokers about a topic id that one of them has reported. [`IdCheck`] decides whether it counts.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::fetch::{
    self, FetchByIdRequest, FetchPartition, FetchRequest, FetchTopic, NO_SESSION_EPOCH,
};
use kafka_troupe_proto::kafka::metadata::TopicId;
use kafka_troupe_proto::lineage::{IdCheck, Opinion, Verdict};
use kafka_troupe_proto::zk::topic_ids::TopicIds;
use tokio::time::{Instant, timeout};

use super::{BrokerAddress, ClusterClient, Connection, Topics};
use crate::clients::broker_connection::ConnectionError;
use crate::data::registry::NO_EPOCH;

/// The time for a broker to respond. A rebalance waits for this.
const BROKER_TIMEOUT: Duration = Duration::from_secs(3);
/// The limits of the time between two checks of a disputed id.
const SHORTEST_RECHECK: Duration = Duration::from_millis(250);
const LONGEST_RECHECK: Duration = Duration::from_secs(10);

/// A topic id that the brokers report, and that does not count yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Dispute {
    pub(crate) id: TopicId,
    /// Whether the id has been superseded before.
    pub(crate) has_returned: bool,
    pub(crate) since: Instant,
}

impl Dispute {
    pub(crate) fn describe(&self, topic: &str) -> String {
        let what = if self.has_returned { "an outdated id of" } else { "an id that no leader serves for" };
        format!(
            "a broker reports {what} topic {topic}, which is on hold until a leader and the other brokers \
             confirm an id; start the brokers that are down, or restart the one whose metadata is stale"
        )
    }

    /// The time until the next check. A topic that was just created soon has its leaders, so the first checks
    /// are quick.
    pub(crate) fn recheck_in(&self) -> Duration {
        self.since.elapsed().clamp(SHORTEST_RECHECK, LONGEST_RECHECK)
    }
}

/// A topic id that one broker has reported, and the brokers that can confirm it.
pub(crate) struct ReportedId<'a> {
    pub(crate) client: &'a ClusterClient,
    pub(crate) brokers: &'a [BrokerAddress],
    pub(crate) topic: &'a Arc<str>,
    pub(crate) partitions: &'a [i32],
    pub(crate) id: TopicId,
    /// The result of the topic's last check, if that was a dispute.
    pub(crate) earlier_dispute: Option<Dispute>,
}

impl ReportedId<'_> {
    /// Returns the id's dispute unless it counts. The `known` ids are those that have counted so far.
    pub(crate) async fn confirm(&self, known: &TopicIds) -> Result<(), Dispute> {
        let earlier_dispute = self.earlier_dispute.filter(|dispute| dispute.id == self.id);
        let since = earlier_dispute.map_or_else(Instant::now, |dispute| dispute.since);
        let mut check = IdCheck::new(known, self.id, since.elapsed());

        // All brokers are asked at once, from the first poll on.
        let mut opinions = FuturesUnordered::new();
        for broker in self.brokers {
            opinions.push(self.opinion_of(broker));
        }
        while check.needs_opinions()
            && let Some(opinion) = opinions.next().await
        {
            check.hear(opinion);
        }

        match check.verdict() {
            Verdict::Unknown(_) => Err(Dispute { id: self.id, has_returned: check.has_returned(), since }),
            _ => Ok(()),
        }
    }

    async fn opinion_of(&self, broker: &BrokerAddress) -> Opinion {
        let asked = self.client.ask(broker, |connection| self.ask(connection, broker));

        match timeout(BROKER_TIMEOUT, asked).await {
            Ok(Ok(opinion)) => opinion,
            Ok(Err(_)) | Err(_) => Opinion::default(),
        }
    }

    async fn ask(
        &self,
        mut connection: Connection,
        broker: &BrokerAddress,
    ) -> Result<Opinion, ConnectionError> {
        let topics = Topics::from([Arc::clone(self.topic)]);
        let metadata = connection.metadata(Some(&topics)).await?;
        let topic = metadata.topics.iter().find(|topic| topic.id == Some(self.id));

        let serves = if connection.version_of::<FetchByIdRequest<'_>>().is_ok() {
            self.can_fetch(&mut connection).await?
        } else {
            // Before Kafka 3.1, only its own metadata shows which topic a leader has.
            topic.is_some_and(|topic| {
                topic.partitions.iter().any(|partition| partition.leader == Some(broker.id))
            })
        };
        Ok(Opinion { serves, differs: topic.is_none() })
    }

    /// Fetches by the id, at an offset that no log has, so that no record is sent.
    async fn can_fetch(&self, connection: &mut Connection) -> Result<bool, ConnectionError> {
        let beyond_end = |&partition: &i32| FetchPartition {
            partition,
            leader_epoch: NO_EPOCH,
            offset: i64::MAX,
            max_bytes: 1,
        };
        let partitions = self.partitions.iter().map(beyond_end).collect();
        let request = FetchRequest {
            max_wait_ms: 0,
            min_bytes: 0,
            max_bytes: 1,
            read_committed: false,
            session_id: 0,
            session_epoch: NO_SESSION_EPOCH,
            topics: vec![FetchTopic { topic: Arc::clone(self.topic), partitions }],
            forgotten: Vec::new(),
            rack: "".into(),
        };

        let ids = fetch::TopicIds::of([(self.topic, Some(self.id))]).map(Arc::new);
        let answer = connection.fetch_by_id(&request, ids.as_ref()).await?;

        // A broker checks the ACL only after it has found the id. A ZooKeeper group also follows topics that
        // only its other members may read.
        Ok(answer.partitions.iter().any(|(_, partition)| {
            matches!(
                partition.error,
                ErrorCode::None | ErrorCode::OffsetOutOfRange | ErrorCode::TopicAuthorizationFailed
            )
        }))
    }
}
