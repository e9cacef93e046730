//! Tells a simulation what has become of the records: the commits of a group, offset resets, and the verdicts
//! of a failure policy.
//!
//! Without the feature `testkit` nothing can observe, and every function here compiles to nothing.

use std::sync::Arc;

#[cfg(not(feature = "testkit"))]
use kafka_troupe_proto::TopicPartition;

use crate::data::record::RecordId;

/// What a member does with a record that has failed for good.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The record is acknowledged without a copy.
    Skip,
    /// The record goes to this dead-letter topic.
    DeadLetter(Arc<str>),
    /// The record goes to this retry topic.
    Retry(Arc<str>),
    /// The record's partition delivers no further record.
    StopPartition,
    /// The record's stream delivers no further record.
    StopStream,
}

/// A record that has failed for good.
#[derive(Clone, Debug)]
#[cfg_attr(not(feature = "testkit"), expect(dead_code, reason = "only a simulation reads the fields"))]
pub struct Judged {
    /// The record.
    pub record: RecordId,
    /// What the member does with the record.
    pub verdict: Verdict,
    /// The number of attempts to handle the record.
    pub attempts: u32,
    /// The last error.
    pub why: String,
}

#[cfg(feature = "testkit")]
pub use enabled::*;

#[cfg(not(feature = "testkit"))]
#[inline(always)]
pub(crate) fn report_verdict(_: impl FnOnce() -> Judged) {}

#[cfg(not(feature = "testkit"))]
#[inline(always)]
pub(crate) fn report_reset(_: &TopicPartition, _: i64, _: &str) {}

#[cfg(feature = "testkit")]
mod enabled {
    use std::cell::Cell;
    use std::ops::Range;
    use std::sync::Arc;

    use kafka_troupe_proto::TopicPartition;

    use super::Judged;

    /// Something that has become of some records.
    #[derive(Clone, Debug)]
    pub enum Decision {
        /// A server in memory has stored one request of a group.
        Commit(Vec<Committed>),
        /// A member has given up on a record.
        Verdict(Judged),
        /// A member has reset the position of a partition.
        Reset(Reset),
    }

    /// An offset reset.
    #[derive(Clone, Debug)]
    pub struct Reset {
        /// The partition.
        pub partition: TopicPartition,
        /// The offset of the next record to deliver.
        pub offset: i64,
        /// The cause of the reset.
        pub why: String,
    }

    /// Records that a group does not receive again.
    #[derive(Clone, Debug)]
    pub struct Committed {
        /// The group id.
        pub group: Arc<str>,
        /// The partition of the records.
        pub partition: TopicPartition,
        /// A commit of offset 7 covers `0..7`. A share group acknowledges any range.
        pub offsets: Range<i64>,
    }

    thread_local! {
        static OBSERVER: Cell<Option<fn(Decision)>> = const { Cell::new(None) };
    }

    /// Calls `observer` for each decision on this thread from now on. It may run under a lock of a server in
    /// memory, and must therefore call none of them.
    pub fn observe_decisions(observer: fn(Decision)) {
        OBSERVER.set(Some(observer));
    }

    pub(crate) fn report_commit(committed: impl FnOnce() -> Vec<Committed>) {
        if let Some(observer) = OBSERVER.get() {
            observer(Decision::Commit(committed()));
        }
    }

    pub(crate) fn report_reset(partition: &TopicPartition, offset: i64, why: &str) {
        if let Some(observer) = OBSERVER.get() {
            observer(Decision::Reset(Reset { partition: partition.clone(), offset, why: why.to_owned() }));
        }
    }

    pub(crate) fn report_verdict(judged: impl FnOnce() -> Judged) {
        if let Some(observer) = OBSERVER.get() {
            observer(Decision::Verdict(judged()));
        }
    }
}
