//! Reads what a restore must know about the changelog's topic.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::{ErrorCode, TopicId};

use crate::clients::brokers::{Acl, ClusterClient, Topics};
use crate::services::admin::KafkaAdmin;
use crate::services::admin::tombstones::DEFAULT_RETENTION;

/// What a batch with one record takes beside that record's key and value, with the header of an expiry.
const BATCH_OVERHEAD: usize = 128;
/// What the header of an expiry counts towards the member's limit on a record.
const HEADER_BYTES: usize = 24;

/// The changelog's topic, as the brokers describe it.
#[derive(Clone)]
pub(super) struct TopicFacts {
    pub(super) id: Option<TopicId>,
    /// 0 if the topic does not exist.
    pub(super) partitions: usize,
    /// `None` without the ACL DescribeConfigs.
    pub(super) cleanup_policy: Option<String>,
    pub(super) delete_retention: Duration,
    max_message_bytes: Option<usize>,
}

/// The most bytes of an entry's key and value.
#[derive(Clone, Copy)]
pub(super) struct RecordLimit {
    pub(super) bytes: usize,
    /// The setting that decides it.
    pub(super) setting: &'static str,
}

impl TopicFacts {
    /// Asks the brokers. The error says why they have not answered.
    pub(super) async fn read(client: &ClusterClient, topic: &Arc<str>) -> Result<Self, String> {
        let leaders = client.clone().leaders(Topics::from([Arc::clone(topic)]), BTreeSet::new()).await?;
        if let Some(error) =
            leaders.refusal(topic).filter(|error| *error != ErrorCode::UnknownTopicOrPartition)
        {
            return Err(Acl::Describe.explain(error, topic));
        }

        let admin = KafkaAdmin::with(client.clone()).asking_once();
        let setting = async |key| admin.topic_setting(topic, key).await.map_err(|error| error.to_string());

        let cleanup_policy = setting("cleanup.policy").await?;
        let retention_ms = setting("delete.retention.ms").await?.and_then(|millis| millis.parse().ok());
        let max_message_bytes = setting("max.message.bytes").await?.and_then(|bytes| bytes.parse().ok());

        Ok(Self {
            id: leaders.topic_id(topic),
            partitions: leaders.partitions_of(topic),
            cleanup_policy,
            delete_retention: retention_ms.map_or(DEFAULT_RETENTION, Duration::from_millis),
            max_message_bytes,
        })
    }

    /// The lower of the topic's limit and the member's `troupe.output.record.max.bytes`.
    pub(super) fn record_limit(&self, of_member: usize) -> RecordLimit {
        let of_member = of_member.saturating_sub(HEADER_BYTES);

        match self.max_message_bytes.map(|bytes| bytes.saturating_sub(BATCH_OVERHEAD)) {
            Some(bytes) if bytes < of_member => {
                RecordLimit { bytes, setting: "the changelog's max.message.bytes" }
            }
            _ => RecordLimit { bytes: of_member, setting: "troupe.output.record.max.bytes" },
        }
    }
}
