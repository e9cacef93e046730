//! What never changes about a stream, for its claims and its driver.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::FailurePolicy;
use kafka_troupe_proto::config::GroupIds;

use crate::data::start_offset::Declaration;

/// The settings of one stream, which follow from its subscription and its member. The default is a pulled
/// stream without a group.
#[derive(Debug, Default)]
pub struct StreamSettings {
    /// The member's group, which is empty if it has none.
    pub(crate) group: Arc<str>,
    /// The group's earlier names.
    pub(crate) former_groups: GroupIds,
    /// `troupe.drain.timeout.ms`.
    pub(crate) drain_timeout: Duration,
    /// `troupe.handler.stuck.ms`.
    pub(crate) handler_stuck: Duration,
    /// The member commits by itself, and its commits carry stamps.
    pub(crate) has_stamps: bool,

    /// The stream calls a handler. Otherwise the application pulls its records.
    pub(crate) has_handler: bool,
    /// Each of the stream's partitions has its own actor.
    pub(crate) has_partition_actors: bool,
    /// The changelog of those actors, if they have durable state.
    pub(crate) changelog: Option<Arc<str>>,
    /// A record may finish before an earlier one of its partition.
    pub(crate) has_overtaking_calls: bool,
    /// How old a record must be before the stream delivers it.
    pub(crate) delay: Option<Duration>,
    /// The policy of the stream's handler, which the writer applies to totals.
    pub(crate) failure_policy: FailurePolicy,

    /// What the application has said about its start offsets.
    pub(crate) declaration: Declaration,
    /// This member stores offsets, or the one that it was added to does.
    pub(crate) stores_offsets: bool,
    /// The stream's handler may store offsets, although nothing has declared or shown that.
    pub(crate) may_store_offsets: bool,
    /// A stored offset could pass any output that the stream's handler emits.
    pub(crate) forbids_emit: bool,
}

impl StreamSettings {
    /// The member's group, if it has one.
    pub(crate) fn named_group(&self) -> Option<&str> {
        (!self.group.is_empty()).then_some(&self.group)
    }
}
