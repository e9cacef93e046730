//! Which leader wrote which offsets, so that a commit can name the epoch of its last record (KIP-320).

use super::entry::{Scanned, scan_entry};

/// The number of epochs to keep. Offsets before them are committed without an epoch.
const KEPT_EPOCHS: usize = 64;

/// The leader epochs of the offsets that one reader has fetched.
///
/// The *initial offset* is where the reader begins. The record before it is not fetched, so its epoch is
/// given to [`Self::at`]. That epoch is only an upper bound: after an offset reset, it is the current
/// leader's.
#[derive(Clone, Debug, Default)]
pub struct LeaderEpochs {
    /// Pairs of an epoch's first known offset and that epoch, by ascending offset. The epoch is -1 below
    /// magic 2.
    starts: Vec<(i64, i32)>,
    /// The offset after the last one whose epoch is known.
    end: i64,
    has_fetched: bool,
}

impl LeaderEpochs {
    /// Begins at the initial `offset`. The record before it has `epoch`.
    pub fn at(offset: i64, epoch: Option<i32>) -> Self {
        Self {
            starts: Vec::from_iter(epoch.map(|epoch| (offset - 1, epoch))),
            end: offset,
            has_fetched: false,
        }
    }

    /// The epoch of the record before `offset`, if it is known.
    pub fn before(&self, offset: i64) -> Option<i32> {
        self.epoch_of(offset - 1).filter(|epoch| *epoch >= 0 && offset <= self.end)
    }

    /// The initial offset, if it was given with an epoch and nothing is fetched yet. That epoch is known to
    /// reach up to this offset.
    pub fn start(&self) -> Option<i64> {
        (!self.has_fetched && !self.starts.is_empty()).then_some(self.end)
    }

    fn epoch_of(&self, offset: i64) -> Option<i32> {
        self.starts.iter().rfind(|(start, _)| *start <= offset).map(|(_, epoch)| *epoch)
    }

    /// Learns the epochs of `records`, which were fetched at `from` and end before `to`. `last` is the epoch
    /// of their last entry.
    pub fn fetched(&mut self, records: &[u8], from: i64, to: i64, last: i32) {
        let leaves_gap = from > self.end;
        if leaves_gap {
            self.starts.clear();
        }

        // Epochs never decrease within a log, so an unchanged epoch needs no scan. The initial epoch is
        // only an upper bound, so the first records are always scanned.
        if !self.has_fetched || !self.has_epoch_throughout(from, to, last) {
            self.scan(records, from);
        }

        self.has_fetched = true;
        self.end = self.end.max(to);
    }

    /// Notes the epoch of each entry in `records`, which were fetched at `from`.
    fn scan(&mut self, mut records: &[u8], from: i64) {
        // If the record before `from` has no epoch, it takes that of the first batch as an upper bound. While
        // the handler fails on the first record, `from` is the offset that is committed, and without an epoch
        // the partition's next owner would miss a truncation.
        let lacks_epoch = from > 0 && self.epoch_of(from - 1).is_none();
        let mut unknown_predecessor = lacks_epoch.then(|| from - 1);

        while let Ok(Scanned::Entry(entry)) = scan_entry(records) {
            let first = match unknown_predecessor.take() {
                Some(predecessor) => predecessor.min(entry.base_offset),
                None => entry.base_offset,
            };
            self.note(first, entry.next_offset, entry.leader_epoch);
            records = &records[entry.size..];
        }
    }

    /// Notes that the offsets `from..to` have `epoch`.
    fn note(&mut self, from: i64, to: i64, epoch: i32) {
        if self.has_epoch_throughout(from, to, epoch) {
            return;
        }

        // The epochs noted from `from` on describe records that a truncation has removed.
        self.starts.retain(|(start, _)| *start < from);

        let surplus = self.starts.len().saturating_sub(KEPT_EPOCHS - 1);
        self.starts.drain(..surplus);
        self.starts.push((from, epoch));
        self.end = to;
    }

    /// Whether the first and the last of the offsets `from..to` are already noted with `epoch`.
    fn has_epoch_throughout(&self, from: i64, to: i64, epoch: i32) -> bool {
        self.epoch_of(from) == Some(epoch) && self.epoch_of(to - 1) == Some(epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{NewRecord, RecordBatchWriter};
    use super::*;

    /// Fetches consecutive batches of two records from offset `from`.
    fn fetch(known: &mut LeaderEpochs, from: i64, epochs: &[i32]) {
        let (mut records, mut to) = (Vec::new(), from);
        for epoch in epochs {
            let mut writer = RecordBatchWriter::new(to);
            (0..2).for_each(|_| writer.push(&NewRecord::default()));
            let mut batch = writer.finish().unwrap().to_vec();
            batch[12..16].copy_from_slice(&epoch.to_be_bytes());
            records.extend(batch);
            to += 2;
        }
        known.fetched(&records, from, to, epochs[epochs.len() - 1]);
    }

    #[test]
    fn each_offset_has_the_epoch_of_its_own_batch() {
        let mut known = LeaderEpochs::at(10, Some(1));
        fetch(&mut known, 10, &[1, 3, 4]);
        let at = |known: &LeaderEpochs| [9, 10, 12, 13, 14, 16, 17].map(|it| known.before(it).unwrap_or(-1));
        assert_eq!(at(&known), [-1, 1, 1, 3, 3, 4, -1]);
        fetch(&mut known, 10, &[1, 3]);
        assert_eq!(at(&known), [-1, 1, 1, 3, 3, 4, -1], "fetched again");
        fetch(&mut known, 12, &[2]);
        assert_eq!(at(&known), [-1, 1, 1, 2, 2, -1, -1], "replaced by another leader");
    }

    /// A reset knows only the epoch of the current leader, which may be later than those of the records.
    #[test]
    fn fetched_batches_correct_the_epoch_of_a_reset() {
        let mut known = LeaderEpochs::at(10, Some(5));
        fetch(&mut known, 10, &[2, 5]);
        assert_eq!([10, 12, 14].map(|it| known.before(it)), [Some(5), Some(2), Some(5)]);
    }

    #[test]
    fn a_start_without_an_epoch_takes_that_of_the_first_batch() {
        for (offset, epoch, start) in [(10, Some(1), Some(10)), (14, None, None)] {
            let mut known = LeaderEpochs::at(offset, epoch);
            assert_eq!(known.start(), start);
            fetch(&mut known, 14, &[2, 3]);
            assert_eq!(known.start(), None);
            assert_eq!([13, 14, 15, 17].map(|it| known.before(it)), [None, Some(2), Some(2), Some(3)]);
        }
    }

    #[test]
    fn only_the_latest_epochs_are_kept() {
        let mut known = LeaderEpochs::at(0, None);
        fetch(&mut known, 0, &Vec::from_iter(0..100));
        assert_eq!([72, 73, 200].map(|it| known.before(it)), [None, Some(36), Some(99)]);
    }
}
