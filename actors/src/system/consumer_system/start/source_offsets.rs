//! Refuses to start a join that would forward its sources a second time.
//!
//! Only the group's offsets say what was forwarded. If they have expired, or the group has a new name, the sources would start
//! where `auto.offset.reset` says, while the fed topic already has their records. This check precedes the join of the group, which
//! would store those starts.

use std::collections::{BTreeMap, BTreeSet};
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
    sources: Vec<Source>,
}

struct Source {
    topic: Arc<str>,
    /// Set if the source has durable state itself.
    changelog: Option<Arc<str>>,
}

/// A group's offset for each partition that has one.
type Offsets = BTreeMap<TopicPartition, i64>;

impl Join {
    pub(super) fn of(fed: &Subscribed, all: &[Subscribed]) -> Option<Self> {
        let changelog_of = |topic: &str| {
            let subscribed = all.iter().find(|subscribed| subscribed.topics.name() == Some(topic))?;
            subscribed.handler.as_ref()?.handling().changelog.clone()
        };
        let source = |topic: &Arc<str>| Source { topic: Arc::clone(topic), changelog: changelog_of(topic) };

        let sources = fed.handler.as_ref()?.handling().sources.as_ref()?;
        Some(Self { fed_topic: fed.topics.name()?.into(), sources: sources.iter().map(source).collect() })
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
        let former_groups = Vec::from_iter(config.former_group_ids.iter().filter(|former| former != group));

        for former in &former_groups {
            let described = unless_refused(admin.consumers(former).await)?.flatten();
            if described.is_some_and(|described| !described.members.is_empty()) {
                return Ok(Some(format!(
                    "the former group {former:?} is still running, and both would forward the sources; stop it, and give this \
                     group its offsets"
                )));
            }
        }

        if used_partitions(client, &admin, &self.fed_topic).await?.is_empty() {
            return Ok(None);
        }

        // The offsets are read last, because a member that is starting too stores them when it forwards.
        let sources = self.sources_that_need_offsets(client, &admin).await?;
        let Some(offsets) = offsets_of(&admin, group, &sources).await? else { return Ok(None) };

        for former in former_groups {
            let former_offsets = offsets_of(&admin, former, &sources).await?.unwrap_or_default();
            let ahead = former_offsets.iter().find(|(key, offset)| offsets.get(*key) < Some(*offset));

            if let Some((key, offset)) = ahead {
                return Ok(Some(format!(
                    "the former group {former:?} has forwarded {key} up to offset {offset}, and group {group:?} would not \
                     continue there; give it all offsets of the sources with `troupe groups reset`, or if you have rewound it on \
                     purpose, remove the name from troupe.former.group.ids"
                )));
            }
        }

        if offsets.is_empty() && !sources.is_empty() {
            return Ok(Some(format!(
                "it has had records, but group {group:?} has no offset of its sources {}, so their records would be forwarded \
                 twice or skipped; use `troupe groups reset` to continue each source at its first record that was not forwarded",
                sources.join(", ")
            )));
        }

        self.warn_of_missing_offsets(client, &admin, &sources, &offsets).await?;
        Ok(None)
    }

    /// Leaves out the sources with durable state that continue at the offsets in their changelogs.
    async fn sources_that_need_offsets(
        &self,
        client: &ClusterClient,
        admin: &KafkaAdmin,
    ) -> Result<Vec<Arc<str>>, String> {
        let mut topics = Vec::new();

        for Source { topic, changelog } in &self.sources {
            let has_used_changelog = match changelog {
                Some(changelog) => !used_partitions(client, admin, changelog).await?.is_empty(),
                None => false,
            };
            if !has_used_changelog {
                topics.push(Arc::clone(topic));
            }
        }
        Ok(topics)
    }

    /// A source or a partition that has just been added lacks its offset too, so the start does not refuse this case.
    async fn warn_of_missing_offsets(
        &self,
        client: &ClusterClient,
        admin: &KafkaAdmin,
        sources: &[Arc<str>],
        offsets: &Offsets,
    ) -> Result<(), String> {
        let mut lacking = Vec::new();
        for source in sources {
            let used = used_partitions(client, admin, source).await?;
            lacking.extend(used.iter().filter(|key| !offsets.contains_key(key)).map(ToString::to_string));
        }

        if !lacking.is_empty() {
            warn!(
                topic = %self.fed_topic,
                partitions = %lacking.join(", "),
                "the group has no offset of these partitions of the sources; unless they are new to the join, their records \
                 will be forwarded twice or skipped"
            );
        }
        Ok(())
    }
}

/// A group's offsets in these topics, or `None` if an ACL hides them.
async fn offsets_of(admin: &KafkaAdmin, group: &str, topics: &[Arc<str>]) -> Result<Option<Offsets>, String> {
    let Some(committed) = unless_refused(admin.committed(group, None).await)? else { return Ok(None) };

    let in_topics = committed.into_iter().filter(|(key, _)| topics.contains(&key.topic));
    Ok(Some(in_topics.map(|(key, committed)| (key, committed.offset)).collect()))
}

/// `None` if an ACL is missing, which the member reports when it needs that.
fn unless_refused<T>(result: Result<T, AdminError>) -> Result<Option<T>, String> {
    match result {
        Ok(answer) => Ok(Some(answer)),
        Err(AdminError::Refused { .. }) => Ok(None),
        Err(error) => Err(error.to_string()),
    }
}

/// The partitions of a topic that have had records.
async fn used_partitions(
    client: &ClusterClient,
    admin: &KafkaAdmin,
    topic: &Arc<str>,
) -> Result<Vec<TopicPartition>, String> {
    let leaders = client.clone().leaders(Topics::from([Arc::clone(topic)]), BTreeSet::new()).await?;
    let partitions = 0..leaders.partitions_of(topic) as i32;
    let keys = Vec::from_iter(partitions.map(|partition| TopicPartition::new(Arc::clone(topic), partition)));

    let mut used = Vec::new();
    for (key, end) in admin.log_offsets(&keys, LATEST).await {
        if end? > Some(0) {
            used.push(key);
        }
    }
    Ok(used)
}
