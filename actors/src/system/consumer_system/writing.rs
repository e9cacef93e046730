//! Decides whether a member needs a writer, and checks the settings of its retry topics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::Partitioner;
use kafka_troupe_proto::config::ConsumerConfig;

use super::ConsumerSystem;
use super::children::{LETTERS, WRITER};
use crate::base::sync::lock;
use crate::clients::brokers::ClusterClient;
use crate::services::admin::KafkaAdmin;
use crate::services::writer::{Output, WriterSetup};
use crate::system::subscription::subscribed::{Subscribed, dead_letter_topics};

/// What a member writes.
pub(super) struct Writing {
    pub(super) setup: WriterSetup,
    /// The writer's name in the status; `None` if the member needs no writer.
    pub(super) name: Option<&'static str>,
    /// A failure policy names a dead-letter or retry topic.
    pub(super) has_letters: bool,
    /// The retry topics and their delays.
    pub(super) delays: BTreeMap<Arc<str>, Duration>,
}

impl Writing {
    /// `output` is set if the application has asked for one.
    pub(super) fn new(
        config: &ConsumerConfig,
        output: Option<&Output>,
        subscribed: &[Subscribed],
        client: ClusterClient,
    ) -> Result<Self, String> {
        if let Some((property, why)) = config.refuses_transactions() {
            return Err(format!("{property}: {why}"));
        }
        let partitioner = output.map_or(Ok(Partitioner::default()), |_| Output::check(config))?;
        let handlers = subscribed.iter().filter_map(|it| it.handler.as_ref());
        let delays: BTreeMap<_, _> =
            handlers.flat_map(|it| it.handling().on_failure.stages()).cloned().collect();
        let topics = dead_letter_topics(subscribed);
        let has_letters = !topics.is_empty() || !delays.is_empty();
        // the released name is a metric label
        let name = (has_letters || output.is_some() || config.exactly_once).then_some(if topics.is_empty() {
            WRITER
        } else {
            LETTERS
        });
        let output = output.cloned().unwrap_or_else(|| Output::of(config));
        let setup = WriterSetup::new(output, client, partitioner, config.refresh_leader_backoff);
        lock(&setup.ledger).letters.topics = topics;
        Ok(Self { setup, name, has_letters, delays })
    }
}

impl ConsumerSystem {
    /// Reports retry topics that could delete a record before it is due.
    pub(super) fn check_retry_topics(&self, ctx: &mut Context<Self>) {
        for (topic, delay) in self.parts.writing.delays.clone() {
            let brokers = KafkaAdmin::with(self.parts.client());
            ctx.spawn(fut::wrap_future(async move {
                let retention = brokers.topic_setting(&topic, "retention.ms").await.ok().flatten();
                match retention.and_then(|it| it.parse::<i64>().ok()) {
                    Some(retention_ms) if (0..=delay.as_millis() as i64).contains(&retention_ms) => {
                        tracing::error!(%topic, retention_ms, ?delay, "the retry topic can delete records before they are due; raise its retention.ms well above the delay");
                    }
                    Some(_) => {}
                    None => tracing::info!(%topic, "the retention of the retry topic was not checked, which needs the topic, Kafka 1.1 and the ACL DescribeConfigs"),
                }
                if brokers.is_compacted(&topic).await == Ok(true) {
                    tracing::error!(%topic, "the retry topic is compacted, so a record can replace an earlier one that waits; set cleanup.policy=delete");
                }
            }));
        }
    }
}
