//! Refuses to start a join that would forward its sources a second time.
//!
//! Only the group's offsets say what was forwarded. If they have expired, or the group has a new name, the sources would start
//! where `auto.offset.reset` says, while the fed topic already has their records. This check precedes the join of the group, which
//! would store those starts.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::kafka::list_offsets::LATEST;
use tokio::time::sleep;
use tracing::warn;

use super::builder::StartError;
use crate::base::failure_log::{FailureLog, log_failure};
use crate::clients::brokers::{ClusterClient, Topics};
use crate::services::admin::{AdminError, KafkaAdmin};
use crate::system::subscription::subscribed::Subscribed;

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// What the start does if no broker responds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OnOutage {
    Fail,
    KeepTrying,
}

/// The topics of one subscription with `fed_by`.
pub(super) struct Join {
    fed_topic: Arc<str>,
    sources: Arc<[Arc<str>]>,
}

impl Join {
    pub(super) fn of(subscribed: &Subscribed) -> Option<Self> {
        let handling = subscribed.handler.as_ref()?.handling();

        Some(Self { fed_topic: subscribed.topics.name()?.into(), sources: handling.sources.clone()? })
    }

    pub(super) async fn check(
        &self,
        client: &ClusterClient,
        config: &ConsumerConfig,
        on_outage: OnOutage,
    ) -> Result<(), StartError> {
        let log = FailureLog::default();

        loop {
            let why = match self.refusal(client, config).await {
                Ok(None) => return Ok(()),
                Ok(Some(why)) => {
                    return Err(StartError::Subscription(format!("topic {}: {why}", self.fed_topic)));
                }
                Err(why) if on_outage == OnOutage::Fail => return Err(StartError::Group(why)),
                Err(why) => why,
            };

            let message = "the member has not checked the offsets of its sources yet, and keeps trying";
            log_failure!(log, error, message, &why, topic = %self.fed_topic, why);
            sleep(RETRY_DELAY).await;
        }
    }

    /// Why the member must not start, if it must not. The error says why the brokers have not answered.
    async fn refusal(
        &self,
        client: &ClusterClient,
        config: &ConsumerConfig,
    ) -> Result<Option<String>, String> {
        let admin = KafkaAdmin::with(client.clone()).of_groups_in_kafka();
        let group = &config.group_id;

        for former in config.former_group_ids.iter().filter(|former| former != group) {
            if unless_refused(admin.consumers(former).await)?
                .flatten()
                .is_some_and(|found| !found.members.is_empty())
            {
                return Ok(Some(format!(
                    "the former group {former:?} is still running, and both would forward the sources; stop it, and give this \
                     group its offsets"
                )));
            }
        }

        let is_used = !self.sources_without_offsets(&admin, group).await?.is_empty()
            && has_had_records(client, &admin, &self.fed_topic).await?;
        if !is_used {
            return Ok(None);
        }

        // The offsets are read again, because a member that is starting too may have stored them and forwarded meanwhile.
        let lacking = self.sources_without_offsets(&admin, group).await?;
        let names = lacking.join(", ");

        if lacking.len() == self.sources.len() {
            return Ok(Some(format!(
                "it has had records, but group {group:?} has no offset of its sources {names}, so their records would be \
                 forwarded twice or skipped; set where each source continues with `troupe groups reset`: at the former group's \
                 offsets, at the time when the group stopped, or at the start of a new source"
            )));
        }

        // A source that the application has just added lacks offsets too, so this case is not refused.
        if !lacking.is_empty() {
            warn!(
                topic = %self.fed_topic,
                sources = %names,
                "the group has no offset of these sources, so auto.offset.reset decides where they start; unless they are new, \
                 their records will be forwarded twice or skipped"
            );
        }
        Ok(None)
    }

    /// The sources of which the group has no offset. The list is empty if an ACL hides the offsets.
    async fn sources_without_offsets(&self, admin: &KafkaAdmin, group: &str) -> Result<Vec<&str>, String> {
        let Some(offsets) = unless_refused(admin.committed(group, None).await)? else {
            return Ok(Vec::new());
        };

        let lacks_offsets = |source: &&str| offsets.keys().all(|key| &*key.topic != *source);
        Ok(self.sources.iter().map(|source| &**source).filter(lacks_offsets).collect())
    }
}

/// `None` if an ACL is missing, which the member reports when it needs that.
fn unless_refused<T>(result: Result<T, AdminError>) -> Result<Option<T>, String> {
    match result {
        Ok(answer) => Ok(Some(answer)),
        Err(AdminError::Refused { .. }) => Ok(None),
        Err(error) => Err(error.to_string()),
    }
}

async fn has_had_records(
    client: &ClusterClient,
    admin: &KafkaAdmin,
    topic: &Arc<str>,
) -> Result<bool, String> {
    let leaders = client.clone().leaders(Topics::from([Arc::clone(topic)]), BTreeSet::new()).await?;
    let partitions = 0..leaders.partitions_of(topic) as i32;
    let keys = Vec::from_iter(partitions.map(|partition| TopicPartition::new(Arc::clone(topic), partition)));

    let mut has_records = false;
    for end in admin.log_offsets(&keys, LATEST).await.into_values() {
        has_records |= end? > Some(0);
    }
    Ok(has_records)
}
