//! Asks for the settings of a topic, and judges whether they let it keep records that wait.

use std::time::Duration;

use kafka_troupe_proto::kafka::describe_configs::{DescribeConfigsRequest, DescribeConfigsResponse};

use super::{ClusterClient, Connection, Unanswered};

/// The resource type of a topic in DescribeConfigs.
const TOPIC_RESOURCE: i8 = 2;
pub(crate) const CLEANUP_POLICY: &str = "cleanup.policy";
const RETENTION: &str = "retention.ms";

/// Whether a topic keeps each record until it is used.
pub(crate) enum Keeping {
    Safe,
    /// A setting lets the brokers delete records early.
    Unsafe {
        /// The setting and its remedy, as a predicate of the topic: "is compacted, so ...".
        why: String,
    },
    /// The brokers are older than Kafka 1.1, the client lacks the ACL DescribeConfigs, or there is no such
    /// topic.
    Unknown,
}

impl ClusterClient {
    /// Judges the settings of a topic whose records wait for `delay`, or without one for an operator.
    pub(crate) async fn keeping(&self, topic: &str, delay: Option<Duration>) -> Result<Keeping, Unanswered> {
        let request = &settings_request(topic, &[CLEANUP_POLICY, RETENTION]);
        let describe = |mut connection: Connection| async move {
            match connection.version_of::<DescribeConfigsRequest>() {
                Ok(_) => connection.call(request).await.map(Some),
                Err(_) => Ok(None),
            }
        };

        let (_, response) = self.ask_any(self.candidates(), describe).await?;
        Ok(response.map_or(Keeping::Unknown, |response| judge(&response, delay)))
    }
}

fn judge(settings: &DescribeConfigsResponse, delay: Option<Duration>) -> Keeping {
    if reports_compaction(settings) {
        let why =
            "is compacted, so a record can replace an earlier one of its key; set cleanup.policy=delete";
        return Keeping::Unsafe { why: why.to_owned() };
    }

    let retention_ms = settings.value(RETENTION).and_then(|text| text.parse::<i64>().ok());
    match (retention_ms, delay.map(|delay| delay.as_millis() as i64)) {
        (None, _) => Keeping::Unknown,
        // A negative retention has no limit.
        (Some(retention_ms), Some(delay_ms)) if (0..=delay_ms).contains(&retention_ms) => Keeping::Unsafe {
            why: format!(
                "can delete records before they are due; raise its retention.ms from {retention_ms} to well \
                 above the delay of {delay_ms} ms"
            ),
        },
        _ => Keeping::Safe,
    }
}

pub(crate) fn settings_request(topic: &str, keys: &[&str]) -> DescribeConfigsRequest {
    let keys = keys.iter().map(|key| (*key).into()).collect();
    DescribeConfigsRequest { resource_type: TOPIC_RESOURCE, name: topic.into(), keys: Some(keys) }
}

pub(crate) fn reports_compaction(response: &DescribeConfigsResponse) -> bool {
    response.value(CLEANUP_POLICY).is_some_and(|policy| policy.contains("compact"))
}
