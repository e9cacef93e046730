//! How far one partition has been redriven, and its form as a committed offset.
//!
//! The offset is that of the first unfinished record. The metadata is `CHECKSUM`, or `CHECKSUM END GAP...` if
//! later records are finished. The running sums of the gaps are the offsets of the unfinished records before
//! `END`. For example, offset 2 with `fe 8 2 3` means that all records before 8 are finished, except 2 and 5.

use std::collections::BTreeSet;

use kafka_troupe::Record;

/// Which records of one partition are finished: those that were redriven, or need not be.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Checkpoint {
    /// The offset after the last finished record.
    pub end: i64,
    /// The checksum of that record, or empty if it is unknown. It reveals a log that was truncated or
    /// recreated and has grown again.
    checksum: String,
    /// The offsets of the letters before `end` whose writes failed. They are never more than one window of
    /// `redrive`, which stops after a window with a failure.
    failed: BTreeSet<i64>,
}

impl Checkpoint {
    /// A checkpoint at which all records before `end` are finished, and no checksum is known.
    pub fn at(end: i64) -> Self {
        Self { end, ..Self::default() }
    }

    /// Reads a committed offset and its metadata.
    pub fn decode(offset: i64, metadata: &str) -> Self {
        match Self::with_gaps(metadata) {
            // `groups reset` may have moved the offset past some of the failed letters.
            Some(checkpoint) => checkpoint.skip_to(offset),
            None => Self { checksum: metadata.to_owned(), ..Self::at(offset) },
        }
    }

    /// Parses `CHECKSUM END GAP...`. Returns `None` for metadata of any other form.
    fn with_gaps(metadata: &str) -> Option<Self> {
        let mut words = metadata.split(' ');
        let checksum = words.next()?.to_owned();
        let end = words.next()?.parse().ok()?;

        let mut failed = BTreeSet::new();
        for word in words {
            let gap: i64 = word.parse().ok()?;
            let previous = failed.last().copied().unwrap_or(0);
            failed.insert(gap.checked_add(previous)?);
        }

        Some(Self { end, checksum, failed })
    }

    /// Whether a reset to `offset` would skip one of the failed letters that the committed `metadata` lists.
    pub fn skips_letter(metadata: &str, offset: i64) -> bool {
        Self::with_gaps(metadata).is_some_and(|checkpoint| checkpoint.offset() < offset)
    }

    /// The offset of the first unfinished record.
    pub fn offset(&self) -> i64 {
        self.failed.first().copied().unwrap_or(self.end)
    }

    /// The metadata to commit with [`offset`](Self::offset).
    pub fn metadata(&self) -> String {
        if self.failed.is_empty() {
            return self.checksum.clone();
        }

        let mut metadata = format!("{} {}", self.checksum, self.end);
        let mut previous = 0;
        for &offset in &self.failed {
            metadata += &format!(" {}", offset - previous);
            previous = offset;
        }

        metadata
    }

    /// Forgets the records before `offset`.
    pub fn skip_to(mut self, offset: i64) -> Self {
        self.failed.retain(|failed_offset| *failed_offset >= offset);
        if offset < self.end { self } else { Self::at(offset) }
    }

    /// The offset at which reading starts. If there is a checksum to verify, reading includes the last
    /// finished record.
    pub fn read_from(&self) -> i64 {
        let latest_start = if self.checksum.is_empty() { self.end } else { self.end - 1 };
        self.offset().min(latest_start)
    }

    pub fn is_finished(&self, offset: i64) -> bool {
        offset < self.end && !self.failed.contains(&offset)
    }

    /// Whether the checksum shows that an earlier run saw a different record at the offset of `record`.
    pub fn contradicts(&self, record: &Record) -> bool {
        let is_last_finished = record.offset() + 1 == self.end;
        is_last_finished && !self.checksum.is_empty() && self.checksum != checksum(record)
    }

    /// Finishes all records up to this one, except those at the offsets `failed`.
    pub fn finish(&mut self, record: &Record, failed: &[i64]) {
        self.failed.retain(|failed_offset| *failed_offset > record.offset());
        self.failed.extend(failed);

        if record.offset() >= self.end {
            self.end = record.offset() + 1;
            self.checksum = checksum(record);
        }
    }
}

/// A hash of the record's timestamp, key and value, in hexadecimal.
fn checksum(record: &Record) -> String {
    let bytes = record.key().into_iter().chain(record.value()).flatten();
    let seed = record.timestamp().unwrap_or(0);
    let sum = bytes.fold(seed, |sum, byte| sum.wrapping_mul(31) ^ i64::from(*byte));

    format!("{sum:x}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stored_form_names_the_unfinished_records() {
        for (stored, read_from, unfinished, next) in [
            ((7, ""), 7, &[7, 8][..], (7, "")),
            ((7, "1234"), 6, &[7, 8], (7, "1234")),
            ((2, "fe 8 2 3"), 2, &[2, 5, 8], (2, "fe 8 2 3")),
            // after `groups reset`
            ((3, "fe 8 2 3"), 5, &[5, 8], (5, "fe 8 5")),
            ((6, "fe 8 2 3"), 7, &[8], (8, "fe")),
            ((9, "fe 8 2 3"), 9, &[], (9, "")),
        ] {
            let checkpoint = Checkpoint::decode(stored.0, stored.1);
            assert_eq!(checkpoint.read_from(), read_from, "{stored:?}");
            assert_eq!(Vec::from_iter((0..9).filter(|it| !checkpoint.is_finished(*it))), unfinished);
            assert_eq!((checkpoint.offset(), checkpoint.metadata().as_str()), next);
        }
    }
}
