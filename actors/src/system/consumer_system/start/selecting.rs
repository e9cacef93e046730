//! Lets a member without a group choose its partitions and start offsets.

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::ConsumerConfig;

use crate::actors::coordinator::Selection;
use crate::system::consumer_system::Builder;
use crate::system::subscription::subscribed::{Subscribed, Topics};

impl Builder {
    /// Reads only these partitions of a subscribed topic, and none that is added later. This needs
    /// `troupe.coordination=none`, where a member otherwise reads all partitions. Further calls add to the
    /// list.
    ///
    /// The member is failing while one of the partitions does not exist, unless `troupe.allow.missing.topics`
    /// is set.
    pub fn partitions(mut self, topic: &str, partitions: impl IntoIterator<Item = i32>) -> Self {
        self.selection.partitions.entry(topic.into()).or_default().extend(partitions);
        self
    }

    /// Starts partitions at these offsets, each the next one to consume. This needs
    /// `troupe.coordination=none`.
    ///
    /// `auto.offset.reset` applies to the other partitions, and to an offset before the log's start. One
    /// beyond its end by default stops the partition. If a reset skips records, the member logs a warning and
    /// counts them.
    ///
    /// This call implies [`stores_offsets`](Self::stores_offsets), with its refusals, unless you call
    /// [`only_rewinds`](Self::only_rewinds).
    pub fn start_offsets(mut self, offsets: impl IntoIterator<Item = (TopicPartition, i64)>) -> Self {
        self.selection.offsets.extend(offsets);
        self.has_start_offsets = true;
        self
    }
}

/// Checks that the subscriptions and the selection fit each other and the coordination.
pub(crate) fn check(
    config: &ConsumerConfig,
    selection: &Selection,
    all: &[Subscribed],
) -> Result<(), String> {
    if config.has_group() {
        if selection.partitions.is_empty() && selection.offsets.is_empty() {
            return Ok(());
        }

        let why = "a group assigns the partitions and stores their offsets; remove Builder::partitions and \
                   Builder::start_offsets, or set troupe.coordination=none";
        return Err(why.to_owned());
    }

    if config.bootstrap_servers.is_empty() && !config.finds_brokers_in_zookeeper() {
        return Err(
            "the configuration names no server; set bootstrap.servers or zookeeper.connect".to_owned()
        );
    }

    for Subscribed { topics, handler, .. } in all {
        if handler.as_ref().is_some_and(|handler| !handler.handling().on_failure.stages().is_empty()) {
            return Err(format!(
                "{topics}: with troupe.coordination=none, every process would handle the retries of all \
                 others; remove the retry topics, or use a group"
            ));
        }
    }

    if let Some((topic, _)) = selection.partitions.iter().find(|(_, chosen)| chosen.is_empty()) {
        return Err(format!(
            "topic {topic}: the list of Builder::partitions is empty; name at least one partition"
        ));
    }

    for key in selection.named() {
        if let Err(why) = check_partition(config, selection, all, &key) {
            return Err(format!("partition {} of {}: {why}", key.partition, key.topic));
        }
    }

    Ok(())
}

/// Checks a partition that the selection lists, or for which it has a start offset.
fn check_partition(
    config: &ConsumerConfig,
    selection: &Selection,
    all: &[Subscribed],
    key: &TopicPartition,
) -> Result<(), &'static str> {
    let is_subscribed = all.iter().any(|subscribed| match &subscribed.topics {
        Topics::Named(names) => names.iter().any(|name| **name == *key.topic),
        Topics::Matching(filter) => filter.allows(&key.topic, config.kept_out_topics()),
    });
    if !is_subscribed {
        return Err("its topic has no subscription; add one, or correct the name");
    }
    if key.partition < 0 {
        return Err("partitions are numbered from 0");
    }

    let Some(&start_offset) = selection.offsets.get(key) else { return Ok(()) };
    if start_offset < 0 {
        return Err("its start offset is negative; pass 0 or more, or omit it to apply auto.offset.reset");
    }
    if !selection.includes(key) {
        return Err("it has a start offset, but Builder::partitions omits it; list it there");
    }

    Ok(())
}
