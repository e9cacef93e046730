//! How far a fetch may grow to cross offsets that have no record.
//!
//! A broker counts offsets, and a compacted batch keeps those of its removed records. A member that asks for
//! one record would need 500 fetches for a batch with the offsets 0 to 499, of which only the last has a
//! record. The first response has the whole batch, so the member learns that 498 empty offsets follow, and
//! asks for them with its next fetch.
//!
//! Other members may cross the same gap meanwhile, and such a fetch would then take that many records behind
//! it. A member that has seen others in the partition therefore asks for only a part of the gap at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use crate::kafka::share_fetch::PartitionId;

/// A gap of fewer offsets gets no gap fetch, and is left to the usual fetches.
const SHORTEST_GAP: usize = 4;
/// Beside other members, a fetch crosses one of this many parts of a gap.
const PARTS: usize = 8;
/// Beside other members, a gap is not divided into smaller parts than this.
const SMALLEST_PART: usize = 8;
/// For how long a response shows where the partition stands. Other members may cross the gap while this one
/// handles a job.
const KNOWN_FOR: Duration = Duration::from_millis(50);
/// For how long a partition counts as shared after a sign of another member.
const SHARED_FOR: Duration = Duration::from_secs(10);

/// What one response has shown of a partition.
#[derive(Clone, Debug)]
pub struct Acquisition {
    /// From the first to the last acquired offset.
    pub offsets: Range<i64>,
    /// The first of them begins a batch. A broker skips removed batches by itself, so that is no sign of
    /// another member.
    pub begins_batch: bool,
    /// The first later offset that has a record, or else the end of the last batch.
    pub next_record: i64,
}

/// A *gap fetch*: a fetch of one partition that asks for further offsets, because they have no records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Crossing {
    pub partition: PartitionId,
    /// How many empty offsets the fetch adds to the records that it asks for.
    pub offsets: usize,
}

#[derive(Debug)]
struct Position {
    /// The offset after the last that this member has acquired.
    next: i64,
    /// The offsets from there on that have no record.
    gap: usize,
    /// Until when the partition is assumed to stand at `next`.
    known_until: Duration,
    /// Until when other members are assumed to read the partition too.
    shared_until: Duration,
}

/// The known gaps in the partitions of one share session.
#[derive(Debug, Default)]
pub struct Gaps {
    positions: BTreeMap<PartitionId, Position>,
    /// The partitions whose gaps are worth a fetch.
    due: BTreeSet<PartitionId>,
    /// The last fetch has crossed a gap.
    was_gap_fetch: bool,
}

impl Gaps {
    /// Notes where a response has left a partition.
    pub fn note(&mut self, partition: PartitionId, acquired: &Acquisition, now: Duration) {
        // If the last response ended at offset 9 and this one begins at 15 within a batch, another member has
        // had 10 to 14.
        let shared_until = match self.positions.get(&partition) {
            Some(last) if acquired.begins_batch || acquired.offsets.start == last.next => last.shared_until,
            None if acquired.begins_batch => Duration::ZERO,
            _ => now + SHARED_FOR,
        };

        let next = acquired.offsets.end;
        let gap = usize::try_from(acquired.next_record.saturating_sub(next)).unwrap_or(0);
        self.positions.insert(partition, Position { next, gap, known_until: now + KNOWN_FOR, shared_until });

        if gap >= SHORTEST_GAP {
            self.due.insert(partition);
        } else {
            self.due.remove(&partition);
        }
    }

    /// The gap that the next fetch should cross. Such fetches alternate with those of all `wanted`
    /// partitions.
    pub fn next(&self, wanted: &BTreeSet<PartitionId>, now: Duration) -> Option<Crossing> {
        if self.was_gap_fetch && wanted.len() > 1 {
            return None;
        }

        let is_known = |partition: &PartitionId| now < self.positions[partition].known_until;
        let partition =
            *self.due.iter().find(|partition| wanted.contains(partition) && is_known(partition))?;
        let Position { gap, shared_until, .. } = self.positions[&partition];

        let offsets = if now < shared_until { (gap / PARTS).max(SMALLEST_PART).min(gap) } else { gap };
        Some(Crossing { partition, offsets })
    }

    /// Notes that a fetch is sent. Its response must confirm a gap again.
    pub fn fetching(&mut self, crossing: Option<Crossing>) {
        self.was_gap_fetch = crossing.is_some();

        if let Some(crossing) = crossing {
            self.due.remove(&crossing.partition);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TopicId;

    const FIRST: PartitionId = (TopicId([0; 16]), 0);
    const SECOND: PartitionId = (TopicId([0; 16]), 1);

    /// Notes an acquisition in a batch whose offsets begin at 0, and whose next record has the offset 500.
    fn cross_after(gaps: &mut Gaps, offsets: Range<i64>, second: u64) -> Option<usize> {
        let now = Duration::from_secs(second);
        gaps.note(FIRST, &Acquisition { begins_batch: offsets.start == 0, offsets, next_record: 500 }, now);

        let crossing = gaps.next(&[FIRST].into(), now);
        gaps.fetching(crossing);
        crossing.map(|crossing| crossing.offsets)
    }

    #[test]
    fn a_member_crosses_a_whole_gap_unless_it_has_lately_seen_another() {
        let mut gaps = Gaps::default();

        assert_eq!(cross_after(&mut gaps, 0..1, 0), Some(499));
        assert_eq!(cross_after(&mut gaps, 99..100, 1), Some(50));
        assert_eq!(cross_after(&mut gaps, 100..200, 2), Some(37));
        assert_eq!(cross_after(&mut gaps, 200..300, 11), Some(200));
        assert_eq!(cross_after(&mut gaps, 300..499, 12), None);
    }

    #[test]
    fn a_gap_is_forgotten_while_the_member_handles_a_job() {
        let mut gaps = Gaps::default();
        gaps.note(
            FIRST,
            &Acquisition { offsets: 0..1, begins_batch: true, next_record: 500 },
            Duration::ZERO,
        );

        assert_eq!(gaps.next(&[FIRST].into(), Duration::from_secs(1)), None);
    }

    #[test]
    fn a_gap_starves_no_other_partition() {
        let mut gaps = Gaps::default();
        let wanted = BTreeSet::from([FIRST, SECOND]);

        let turns = [(); 4].map(|()| {
            gaps.note(
                FIRST,
                &Acquisition { offsets: 0..1, begins_batch: true, next_record: 500 },
                Duration::ZERO,
            );
            let crossing = gaps.next(&wanted, Duration::ZERO);
            gaps.fetching(crossing);
            crossing.is_some()
        });
        assert_eq!(turns, [true, false, true, false]);
    }
}
