//! The delivery checker of all tests, the simulation, `cargo chaos`, the benchmarks and the demo.
//!
//! A caller reports what it observes, in the order in which it happened. No check reads a clock, so neither load nor a
//! paused process can distort a result.

mod readers;
mod seed;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::Range;

pub use readers::Readers;
pub use seed::seed;

/// Which earlier records of a partition must precede a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// All earlier records are handled.
    Sequential,
    /// All earlier records are delivered.
    Window,
    /// All earlier records with the same [key](Audit::set_key) are handled.
    ByKey,
}

/// Checks that one group skips no record and commits none early. `P` names a partition, whose first offset is 0 unless
/// [`Audit::start_at`] sets another. Each error describes the broken guarantee.
#[derive(Debug)]
pub struct Audit<P = i32> {
    partitions: BTreeMap<P, Progress>,
    distinct: u64,
    repeated: u64,
}

#[derive(Debug, Default)]
struct Progress {
    /// The first offset that is not handled.
    next: i64,
    /// Handled offsets above `next`.
    ahead: BTreeSet<i64>,
    /// Delivered offsets from `next` on.
    delivered: BTreeSet<i64>,
    /// The records that later ones may overtake, although no commit may.
    awaiting_letter: BTreeSet<i64>,
    /// The keys of the records from `next` on.
    keys: BTreeMap<i64, String>,
    committed: i64,
    /// The offset of each [cut](Audit::cut).
    cuts: Vec<i64>,
}

impl Progress {
    fn is_handled(&self, offset: i64) -> bool {
        offset < self.next || self.ahead.contains(&offset)
    }

    /// Moves `next` to at least `offset`, and past the handled records that follow.
    fn advance(&mut self, offset: i64) {
        self.next = self.next.max(offset);
        while self.ahead.first().is_some_and(|first| *first <= self.next) {
            self.next += i64::from(self.ahead.pop_first() == Some(self.next));
        }
        if !self.delivered.is_empty() || !self.keys.is_empty() {
            self.delivered = self.delivered.split_off(&self.next);
            self.keys = self.keys.split_off(&self.next);
        }
    }
}

impl<P> Default for Audit<P> {
    fn default() -> Self {
        Self { partitions: BTreeMap::new(), distinct: 0, repeated: 0 }
    }
}

impl<P: Ord + Clone + Display> Audit<P> {
    fn progress(&mut self, partition: &P) -> &mut Progress {
        self.partitions.entry(partition.clone()).or_default()
    }

    /// Exempts the records before `offset`, which retention or a reset has removed.
    pub fn start_at(&mut self, partition: &P, offset: i64) {
        self.progress(partition).advance(offset);
    }

    /// Forgets the records from `offset` on, which a truncation or the deletion of their topic has destroyed.
    pub fn cut(&mut self, partition: &P, offset: i64) {
        let it = self.progress(partition);
        (it.next, it.committed) = (it.next.min(offset), it.committed.min(offset));
        it.ahead.retain(|it| *it < offset);
        it.delivered.retain(|it| *it < offset);
        it.awaiting_letter.retain(|it| *it < offset);
        it.keys.retain(|it, _| *it < offset);
        it.cuts.push(offset);
    }

    /// How often the partition was [cut](Self::cut). With its offset, this number identifies a record written now.
    pub fn cuts(&self, partition: &P) -> usize {
        self.partitions.get(partition).map_or(0, |it| it.cuts.len())
    }

    /// Whether a later cut has destroyed the record that was written after this many cuts.
    pub fn is_destroyed(&self, partition: &P, offset: i64, cuts: usize) -> bool {
        self.partitions.get(partition).is_some_and(|it| it.cuts.iter().skip(cuts).any(|cut| *cut <= offset))
    }

    /// Exempts records that need not be handled, such as those that a member has reported as skipped.
    pub fn exempt(&mut self, partition: &P, offsets: Range<i64>) {
        let it = self.progress(partition);
        it.ahead.extend(offsets);
        it.advance(it.next);
    }

    /// Reports that a record is about to be dead-lettered. Later records may be delivered, but not committed.
    pub fn awaits_letter(&mut self, partition: &P, offset: i64) {
        self.progress(partition).awaiting_letter.insert(offset);
    }

    /// Sets a record's key, for [`Order::ByKey`].
    pub fn set_key(&mut self, partition: &P, offset: i64, key: &str) {
        self.progress(partition).keys.insert(offset, key.to_owned());
    }

    /// Reports that a handler has received a record. Fails if the record overtakes one that `order` puts first.
    pub fn delivered(&mut self, partition: &P, offset: i64, order: Order) -> Result<(), String> {
        let it = self.progress(partition);
        it.delivered.insert(offset);
        let key = it.keys.get(&offset);
        let overtaken = (it.next..offset)
            .filter(|earlier| !it.is_handled(*earlier) && !it.awaiting_letter.contains(earlier))
            .find(|earlier| match order {
                Order::Sequential => true,
                Order::Window => !it.delivered.contains(earlier),
                Order::ByKey => key.is_some() && it.keys.get(earlier) == key,
            });
        overtaken.map_or(Ok(()), |earlier| Err(loss(partition, offset, earlier)))
    }

    /// Reports that a record is handled, skipped or dead-lettered. Returns whether that is a repeat.
    pub fn handled(&mut self, partition: &P, offset: i64) -> bool {
        let it = self.progress(partition);
        let is_repeat = it.is_handled(offset);
        if offset == it.next {
            it.advance(offset + 1);
        } else if !is_repeat {
            it.ahead.insert(offset);
        }
        *(if is_repeat { &mut self.repeated } else { &mut self.distinct }) += 1;
        is_repeat
    }

    /// Reports a record that is handled in [sequence](Order::Sequential). Fails if an earlier record is not handled, or
    /// if the record is below a [commit](Self::committed).
    pub fn handled_in_order(&mut self, partition: &P, offset: i64) -> Result<(), String> {
        let Progress { next, committed, .. } = *self.progress(partition);
        if offset > next {
            return Err(loss(partition, offset, next));
        } else if offset < committed {
            return Err(format!("{partition}@{offset} was repeated, although {committed} was committed"));
        }
        self.handled(partition, offset);
        Ok(())
    }

    /// Reports a commit. Fails if it covers a record that is not handled.
    pub fn committed(&mut self, partition: &P, offset: i64) -> Result<(), String> {
        let it = self.progress(partition);
        it.committed = it.committed.max(offset);
        if offset > it.next {
            return Err(format!(
                "loss: {partition} was committed at {offset}, but {} is not handled",
                it.next
            ));
        }
        Ok(())
    }

    /// Fails unless each of these partitions is handled up to its end offset.
    pub fn check_reached(&self, ends: impl IntoIterator<Item = (P, i64)>) -> Result<(), String> {
        ends.into_iter().try_for_each(|(partition, end)| match self.next(&partition) {
            next if next < end => Err(format!("partition {partition} is at {next} of {end}")),
            _ => Ok(()),
        })
    }

    /// The partition's first offset that is not handled.
    pub fn next(&self, partition: &P) -> i64 {
        self.partitions.get(partition).map_or(0, |it| it.next)
    }

    /// Whether the record is handled.
    pub fn is_handled(&self, partition: &P, offset: i64) -> bool {
        self.partitions.get(partition).is_some_and(|it| it.is_handled(offset))
    }

    /// The number of handled records, each counted once.
    pub fn distinct(&self) -> u64 {
        self.distinct
    }

    /// How often a record was handled again.
    pub fn repeated(&self) -> u64 {
        self.repeated
    }

    /// The number of unhandled records between the handled ones of each partition.
    pub fn gaps(&self) -> u64 {
        let gaps = |it: &Progress| {
            let first = if it.next > 0 { it.next } else { *it.ahead.first()? };
            Some(it.ahead.last()?.abs_diff(first) + 1 - it.ahead.len() as u64)
        };
        self.partitions.values().filter_map(gaps).sum()
    }
}

fn loss(partition: &impl Display, offset: i64, earlier: i64) -> String {
    format!("loss: {partition}@{offset} overtook offset {earlier}")
}

#[cfg(test)]
mod tests;
