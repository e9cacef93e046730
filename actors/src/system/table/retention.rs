//! How long a table's topic keeps its tombstones.

use std::sync::Arc;
use std::time::Duration;

use super::served::Settings;
use crate::system::consumer_system::ConsumerHandle;
use crate::system::consumer_system::catching_up::ReadTopicSetting;

/// Kafka's default of `delete.retention.ms`.
const DEFAULT: Duration = Duration::from_secs(86_400);
/// A served map that is behind for less than this is trusted under any retention, or it would be replaced at each check.
pub(super) const LEAST_OUTAGE: Duration = Duration::from_secs(3);
/// Likewise for a load, which would otherwise never succeed.
const LEAST_LOAD: Duration = Duration::from_secs(60);

/// The topic's `delete.retention.ms`, once it has been asked for.
#[derive(Default)]
pub(super) struct Retention(Option<Duration>);

impl Retention {
    pub(super) fn is_known(&self) -> bool {
        self.0.is_some()
    }

    /// How long a map may be behind before it could miss a tombstone.
    pub(super) fn limit(&self, is_served: bool) -> Duration {
        self.0.unwrap_or(DEFAULT).max(if is_served { LEAST_OUTAGE } else { LEAST_LOAD })
    }

    /// Reads the topic's settings. The first read warns of those under which a table can differ from its topic.
    pub(super) async fn read(&mut self, member: &ConsumerHandle, settings: &Settings) {
        let topic = &settings.topic;
        let read =
            async |key| member.address().send(ReadTopicSetting(Arc::clone(topic), key)).await.ok().flatten();
        let reported =
            read("delete.retention.ms").await.and_then(|it| it.parse().ok()).map(Duration::from_millis);
        let retention = reported.or(self.0).or(settings.delete_retention);
        if self.0.replace(retention.unwrap_or(DEFAULT)).is_some() {
            return;
        }
        match retention {
            None => {
                tracing::warn!(%topic, "the table assumes that its topic keeps tombstones for a day; grant DescribeConfigs on the topic, or set TableBuilder::delete_retention");
            }
            Some(retention) if retention < LEAST_LOAD => {
                tracing::warn!(%topic, ?retention, "the topic can remove a tombstone before the table has read it; raise its delete.retention.ms to 60000 or more");
            }
            Some(_) => {}
        }
        if read("cleanup.policy").await.is_some_and(|policy| policy.contains("delete")) {
            tracing::warn!(%topic, "retention deletes records of the topic, but their keys stay in the table until its next load; set cleanup.policy=compact");
        }
    }
}
