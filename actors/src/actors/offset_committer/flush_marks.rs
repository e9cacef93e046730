//! The positions that claims had before the application flushed its buffer.

use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use crate::data::registry::{OwnedPartition, TopicRegistry};

/// The offset that a claim could commit at one moment.
#[derive(Clone)]
pub(crate) struct FlushMark {
    pub(crate) claim: Arc<OwnedPartition>,
    pub(crate) offset: i64,
    /// After a further reset, `offset` may lie behind other records.
    resets: u64,
}

impl FlushMark {
    pub(crate) fn of(claim: Arc<OwnedPartition>) -> Self {
        // In this order, a reset between the two reads invalidates the mark.
        let resets = claim.positions.resets();
        let offset = claim.committable();

        Self { claim, offset, resets }
    }

    /// Whether the mark is beyond the committed offset.
    pub(crate) fn is_ahead(&self) -> bool {
        self.offset > self.claim.commits.committed()
    }

    /// Whether the claim is still that of its partition, and has only moved forward. The same offset may be
    /// committable for a later claim or in a later log, whose records the flush has not seen.
    ///
    /// The result holds only under the commit lock, which seeks and offset resets take too.
    fn is_continued_in(&self, registry: &TopicRegistry) -> bool {
        let Some(current) = registry.committable_one(&self.claim.topic_partition) else { return false };
        let now = Self::of(current);

        Arc::ptr_eq(&now.claim, &self.claim) && now.resets == self.resets && now.offset >= self.offset
    }
}

impl PartialEq for FlushMark {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.claim, &other.claim) && self.offset == other.offset && self.resets == other.resets
    }
}

impl Eq for FlushMark {}

impl fmt::Debug for FlushMark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.claim.topic_partition, self.offset)
    }
}

/// The marks of one flush.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FlushMarks(Vec<FlushMark>);

// `ToCommit` has always been unwind-safe. A mark is only compared with its claim, which a panic cannot make
// unsafe.
impl UnwindSafe for FlushMarks {}
impl RefUnwindSafe for FlushMarks {}

impl FlushMarks {
    pub(crate) fn new(marks: Vec<FlushMark>) -> Self {
        Self(marks)
    }

    pub(crate) fn includes(&self, claim: &OwnedPartition) -> bool {
        self.0.iter().any(|mark| std::ptr::eq(&*mark.claim, claim))
    }

    /// The marks that this registry's member can still commit.
    pub(super) fn valid_in(&self, registry: &TopicRegistry) -> impl Iterator<Item = &FlushMark> {
        self.0.iter().filter(|mark| mark.is_ahead() && mark.is_continued_in(registry))
    }
}
