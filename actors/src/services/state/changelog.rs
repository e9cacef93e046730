//! The settings of a subscription's durable state.

use std::sync::Arc;

const DEFAULT_MAX_BYTES: usize = 256 << 20;

/// The compacted topic that stores a subscription's durable state. Its partition *n* belongs to input partition *n*.
///
/// Troupe does not create the topic. It needs `cleanup.policy=compact`, at least as many partitions as the input, and the ACLs
/// Read, Write and DescribeConfigs. Nothing else may write to it.
#[derive(Clone, Debug)]
#[must_use = "pass the changelog to Subscription::handle_state"]
pub struct Changelog {
    pub(crate) topic: Arc<str>,
    pub(crate) max_bytes: usize,
}

impl Changelog {
    /// Stores the state in this topic.
    pub fn topic(name: impl Into<String>) -> Self {
        Self { topic: name.into().into(), max_bytes: DEFAULT_MAX_BYTES }
    }

    /// Limits the memory for the state of all partitions that this member owns (default 256 MiB). An entry counts with its
    /// name, key and value, and about 80 bytes more; a timer or an expiry adds its key and about 50.
    ///
    /// A write past the limit fails, and its record is retried until you raise it or add members. Leave room for the
    /// partitions of a member that has crashed: a partition that does not fit is stopped.
    pub fn max_bytes(mut self, bytes: usize) -> Self {
        self.max_bytes = bytes;
        self
    }
}
