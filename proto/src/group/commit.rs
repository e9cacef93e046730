//! When an offset node in ZooKeeper may be written, so that a former owner cannot overwrite its successor
//! (rule 10).
//!
//! Each write is conditional on the last known version. On a conflict, the committer reads the offset first
//! and the owner node second, and [`resolve`] decides.
//!
//! The order of those reads matters. If the member still owns the partition after it has read the offset's
//! version, no successor has written that version, and a successor's later write makes this member's next one
//! fail. In the opposite order, a successor could claim and commit between the reads, and the former owner
//! would write over that commit.

use super::Owner;
use crate::group::SessionNumber;
use crate::zk::ConsumerThreadId;

/// The action after a version conflict on an offset node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resolution {
    /// The member still owns the partition, and writes a value that is at least the stored one.
    Write {
        /// Next offset to consume.
        value: i64,
        /// Version of the node that was read before the owner.
        version: i32,
    },
    /// The partition is lost. The member must not commit or deliver it.
    Lost,
}

/// Resolves a version conflict on an offset node.
///
/// `stored` is the node's value and version, read *before* `owner`. `ours` is the offset to commit.
pub fn resolve(
    stored: (Option<i64>, i32),
    owner: Option<&Owner>,
    session: SessionNumber,
    thread: &ConsumerThreadId,
    ours: i64,
) -> Resolution {
    let (value, version) = stored;
    if !owner.is_some_and(|owner| owner.is(session, thread)) {
        return Resolution::Lost;
    }

    let value = value.map_or(ours, |value| value.max(ours));
    Resolution::Write { value, version }
}

/// The reason for rejecting an explicit commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The offset is negative.
    Negative,
    /// The stored offset is larger.
    Backwards,
    /// The offset would skip records that have not been delivered.
    NotDelivered,
}

/// Validates an explicit commit. `delivered` is the next offset to deliver; it and `stored` are negative if
/// absent.
///
/// # Errors
/// Returns a [`Refusal`] if `offset` is negative or outside `stored..=delivered`.
pub fn may_commit(offset: i64, stored: i64, delivered: i64) -> Result<(), Refusal> {
    if offset < 0 {
        Err(Refusal::Negative)
    } else if offset < stored {
        Err(Refusal::Backwards)
    } else if offset > delivered {
        Err(Refusal::NotDelivered)
    } else {
        Ok(())
    }
}

/// Returns the value that a commit writes, which is at least `stored` (negative if absent). Returns `None` if
/// `offset` is not ahead, unless `takes_back` is set. That means that a seek has failed but may have written
/// its offset to the node, which this commit must overwrite.
pub fn to_write(offset: i64, stored: i64, takes_back: bool) -> Option<i64> {
    let is_needed = offset >= 0 && (offset > stored || takes_back);
    if !is_needed {
        return None;
    }

    // Undoing a seek must not undo an explicit commit that is ahead of `offset`.
    Some(offset.max(stored))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_is_committed_between_what_is_stored_and_what_was_delivered() {
        for (offset, stored, delivered, outcome) in [
            (-1, -1, 9, Err(Refusal::Negative)),
            (-2, 5, -1, Err(Refusal::Negative)),
            (4, 5, 9, Err(Refusal::Backwards)),
            (4, 5, -1, Err(Refusal::Backwards)),
            (5, 5, 9, Ok(())),
            (9, 5, 9, Ok(())),
            (0, -1, 0, Ok(())),
            (10, 5, 9, Err(Refusal::NotDelivered)),
            (0, -1, -1, Err(Refusal::NotDelivered)),
        ] {
            let at = format!("{offset} of {stored}..={delivered}");
            assert_eq!(may_commit(offset, stored, delivered), outcome, "{at}");
        }
    }

    #[test]
    fn only_a_larger_offset_is_written_unless_a_seek_is_undone() {
        for (offset, stored, takes_back, written) in [
            (-1, -1, false, None),
            (-1, 5, true, None),
            (0, -1, false, Some(0)),
            (6, 5, false, Some(6)),
            (5, 5, false, None),
            (4, 5, false, None),
            (5, 5, true, Some(5)),
            (4, 5, true, Some(5)),
            (6, 5, true, Some(6)),
        ] {
            let at = format!("{offset} over {stored}, takes back: {takes_back}");
            assert_eq!(to_write(offset, stored, takes_back), written, "{at}");
        }
    }

    fn owner(session: i64, thread: &str) -> Owner {
        Owner { session: SessionNumber(session), thread: thread.to_owned() }
    }

    #[test]
    fn an_owner_writes_the_larger_value() {
        let me = ConsumerThreadId::new("g_a", 0);
        let at = |stored| resolve((stored, 7), Some(&owner(5, "g_a-0")), SessionNumber(5), &me, 10);
        assert_eq!(at(Some(8)), Resolution::Write { value: 10, version: 7 });
        assert_eq!(at(Some(12)), Resolution::Write { value: 12, version: 7 });
        assert_eq!(at(None), Resolution::Write { value: 10, version: 7 });
    }

    #[test]
    fn anybody_else_has_lost_the_partition() {
        let me = ConsumerThreadId::new("g_a", 0);
        for other in [None, Some(owner(6, "g_a-0")), Some(owner(5, "g_b-0")), Some(owner(5, "g_a-1"))] {
            assert_eq!(resolve((Some(8), 7), other.as_ref(), SessionNumber(5), &me, 10), Resolution::Lost);
        }
    }
}
