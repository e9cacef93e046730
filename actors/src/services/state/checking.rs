//! Reads what a member must know about the changelog's topic, and about a fed input.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::{ErrorCode, TopicId, TopicPartition};

use super::advice::Problem;
use crate::clients::brokers::{Acl, ClusterClient, Leaders, Topics};
use crate::services::admin::KafkaAdmin;
use crate::services::admin::tombstones::DEFAULT_RETENTION;

/// What a batch with one record takes beside that record's key and value, with the header of an expiry.
const BATCH_OVERHEAD: usize = 128;
/// What the header of an expiry counts towards the member's limit on a record.
const HEADER_BYTES: usize = 24;

/// The changelog's topic, as the brokers describe it.
pub(super) struct TopicFacts {
    pub(super) id: Option<TopicId>,
    /// 0 if the topic does not exist.
    pub(super) partitions: usize,
    /// `None` without the ACL DescribeConfigs.
    pub(super) cleanup_policy: Option<String>,
    pub(super) delete_retention: Duration,
    /// Why the input, which is a fed topic, may lose records.
    pub(super) problem_of_input: Option<Problem>,
    max_message_bytes: Option<usize>,
    leaders: Arc<Leaders>,
}

/// Why the brokers have not described the changelog.
#[derive(Clone)]
pub(super) struct Unanswered {
    pub(super) why: String,
    /// An ACL is missing.
    pub(super) is_denied: bool,
}

impl From<String> for Unanswered {
    fn from(why: String) -> Self {
        Self { why, is_denied: false }
    }
}

/// The most bytes of an entry's key and value.
#[derive(Clone, Copy)]
pub(super) struct RecordLimit {
    pub(super) bytes: usize,
    /// The setting that decides it.
    pub(super) setting: &'static str,
}

impl TopicFacts {
    /// Asks the brokers.
    pub(super) async fn read(
        client: &ClusterClient,
        topic: &Arc<str>,
        fed_topic: Option<&str>,
    ) -> Result<Self, Unanswered> {
        let leaders = client.clone().leaders(Topics::from([Arc::clone(topic)]), BTreeSet::new()).await?;
        if let Some(error) =
            leaders.refusal(topic).filter(|error| *error != ErrorCode::UnknownTopicOrPartition)
        {
            let is_denied = error == ErrorCode::TopicAuthorizationFailed;
            return Err(Unanswered { why: Acl::Describe.explain(error, topic), is_denied });
        }

        let admin = KafkaAdmin::with(client.clone()).asking_once();
        let settings =
            admin.topic_settings(topic, ["cleanup.policy", "delete.retention.ms", "max.message.bytes"]);
        let [cleanup_policy, retention_ms, max_message_bytes] =
            settings.await.map_err(|error| error.to_string())?;

        let retention_ms = retention_ms.and_then(|millis| millis.parse().ok());
        let max_message_bytes = max_message_bytes.and_then(|bytes| bytes.parse().ok());

        let problem_of_input = match fed_topic {
            Some(input) => check_fed_topic(&admin, input).await?,
            None => None,
        };

        Ok(Self {
            id: leaders.topic_id(topic),
            partitions: leaders.partitions_of(topic),
            cleanup_policy,
            delete_retention: retention_ms.map_or(DEFAULT_RETENTION, Duration::from_millis),
            problem_of_input,
            max_message_bytes,
            leaders,
        })
    }

    /// The broker that leads a partition of the changelog.
    pub(super) fn leader_of(&self, partition: &TopicPartition) -> Option<i32> {
        self.leaders.of(partition).ok().map(|led| led.broker)
    }

    /// Whether the topic was deleted or recreated since it had this id.
    pub(super) fn has_replaced(&self, id: Option<TopicId>) -> bool {
        self.partitions == 0 || self.id.zip(id).is_some_and(|(current, earlier)| current != earlier)
    }

    /// The lower of the topic's limit and the member's `troupe.output.record.max.bytes`.
    pub(super) fn record_limit(&self, config: &ConsumerConfig) -> RecordLimit {
        let of_member = (config.output_record_max_bytes as usize).saturating_sub(HEADER_BYTES);

        match self.max_message_bytes.map(|bytes| bytes.saturating_sub(BATCH_OVERHEAD)) {
            Some(bytes) if bytes < of_member => {
                RecordLimit { bytes, setting: "the changelog's max.message.bytes" }
            }
            _ => RecordLimit { bytes: of_member, setting: "troupe.output.record.max.bytes" },
        }
    }
}

/// Finds out whether the cleaner may drop a forwarded record, such as an order in favour of its payment.
async fn check_fed_topic(admin: &KafkaAdmin, topic: &str) -> Result<Option<Problem>, String> {
    let response =
        admin.describe_settings(topic, &["cleanup.policy"]).await.map_err(|error| error.to_string())?;
    if response.results.iter().any(|result| result.error != ErrorCode::None) {
        return Ok(Some(Problem::UnknownInputPolicy));
    }

    let is_compacted = response.value("cleanup.policy").is_some_and(|policy| policy.contains("compact"));
    Ok(is_compacted.then_some(Problem::CompactedInput))
}
