//! How long a table's topic keeps its tombstones.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;

use super::served::Settings;
use crate::services::admin::KafkaAdmin;
use crate::services::admin::tombstones::{DEFAULT_RETENTION, TRUSTED_LOAD_TIME, longest_lag};
use crate::system::consumer_system::{ConsumerHandle, ConsumerSystem};

/// The topic's `delete.retention.ms`, once it has been asked for.
#[derive(Default)]
pub(super) struct Retention(Option<Duration>);

impl Retention {
    pub(super) fn is_known(&self) -> bool {
        self.0.is_some()
    }

    /// How long a map may be behind before it could miss a tombstone. A map `is_served` once lookups use it,
    /// and is loading until then.
    pub(super) fn limit(&self, is_served: bool) -> Duration {
        longest_lag(self.0.unwrap_or(DEFAULT_RETENTION), is_served)
    }

    /// How long a load may take before it could miss a tombstone.
    pub(super) fn limit_of_load(&self) -> Duration {
        self.limit(false)
    }

    /// Reads the topic's settings. The first read warns of those under which a table can differ from its
    /// topic.
    pub(super) async fn read(&mut self, member: &ConsumerHandle, settings: &Settings) {
        let topic = &settings.topic;

        let reported = read_setting(member, topic, "delete.retention.ms").await;
        let reported = reported.and_then(|millis| millis.parse().ok()).map(Duration::from_millis);
        let retention = reported.or(self.0).or(settings.delete_retention);

        let was_known = self.is_known();
        self.0 = Some(retention.unwrap_or(DEFAULT_RETENTION));
        if was_known {
            return;
        }

        match retention {
            None => {
                tracing::warn!(
                    %topic,
                    "the table assumes that its topic keeps tombstones for a day; grant DescribeConfigs on \
                     the topic, or set TableBuilder::delete_retention"
                );
            }
            Some(retention) if retention < TRUSTED_LOAD_TIME => {
                tracing::warn!(
                    %topic,
                    ?retention,
                    "the topic can remove a tombstone before the table has read it; raise its \
                     delete.retention.ms to 60000 or more"
                );
            }
            Some(_) => {}
        }

        let cleanup_policy = read_setting(member, topic, "cleanup.policy").await;
        if cleanup_policy.is_some_and(|policy| policy.contains("delete")) {
            tracing::warn!(
                %topic,
                "retention deletes records of the topic, but their keys stay in the table until its next \
                 load; set cleanup.policy=compact"
            );
        }
    }
}

/// Returns `None` if the brokers do not report the setting, or the member has ended.
async fn read_setting(member: &ConsumerHandle, topic: &Arc<str>, key: &'static str) -> Option<String> {
    let request = ReadTopicSetting { topic: Arc::clone(topic), key };
    member.address().send(request).await.ok().flatten()
}

/// Requests a setting of a topic. The reply is `None` if the brokers do not report it.
#[derive(Message)]
#[rtype(result = "Option<String>")]
struct ReadTopicSetting {
    topic: Arc<str>,
    key: &'static str,
}

impl Handler<ReadTopicSetting> for ConsumerSystem {
    type Result = ResponseFuture<Option<String>>;

    fn handle(&mut self, request: ReadTopicSetting, _: &mut Self::Context) -> Self::Result {
        let admin = KafkaAdmin::with(self.parts.client()).asking_once();
        Box::pin(async move { admin.topic_setting(&request.topic, request.key).await.ok()? })
    }
}
