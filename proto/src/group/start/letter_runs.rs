//! Which of a partition's last records have a dead letter or a retry.
//!
//! An application has stored offset 7, and 8 is committed because record 7 became a dead letter. Each new
//! owner then starts at 7. Only this list tells it that the letter exists.

use std::fmt;

/// The most runs. With more, those with the lowest offsets are forgotten.
const MOST_RUNS: usize = 16;

/// Runs of records with letters, by ascending offset. The text `3-4@0+7-7@2` names the offsets 3 and 4 of
/// leader epoch 0, and offset 7 of epoch 2.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LetterRuns(Vec<Run>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    first: i64,
    last: i64,
    /// The leader epoch of the records. After a truncation, their offsets hold records of a later one.
    epoch: Option<i32>,
}

impl LetterRuns {
    /// Whether a record is known to have a letter.
    pub fn contains(&self, offset: i64, epoch: Option<i32>) -> bool {
        self.0.iter().any(|run| (run.first..=run.last).contains(&offset) && run.epoch == epoch)
    }

    /// Notes the letter of a record.
    pub fn insert(&mut self, offset: i64, epoch: Option<i32>) {
        if self.contains(offset, epoch) {
            return;
        }

        let place = self.0.partition_point(|run| run.first <= offset);
        match self.0[..place].last_mut() {
            Some(before) if before.last == offset - 1 && before.epoch == epoch => before.last = offset,
            _ => self.0.insert(place, Run { first: offset, last: offset, epoch }),
        }

        let surplus = self.0.len().saturating_sub(MOST_RUNS);
        self.0.drain(..surplus);
    }

    /// Forgets the letters of the records from `offset` on.
    pub fn forget_from(&mut self, offset: i64) {
        self.0.retain(|run| run.first < offset);
        self.0.iter_mut().for_each(|run| run.last = run.last.min(offset - 1));
    }

    pub(super) fn run_count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        text.split('+').take(MOST_RUNS).map(Run::parse).collect::<Option<_>>().map(Self)
    }
}

impl Run {
    fn parse(text: &str) -> Option<Self> {
        let (offsets, epoch) = match text.split_once('@') {
            Some((offsets, epoch)) => (offsets, Some(epoch.parse().ok()?)),
            None => (text, None),
        };
        let (first, last) = offsets.split_once('-')?;
        Some(Self { first: first.parse().ok()?, last: last.parse().ok()?, epoch })
    }
}

impl fmt::Display for LetterRuns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, Run { first, last, epoch }) in self.0.iter().enumerate() {
            let separator = if index == 0 { "" } else { "+" };
            write!(f, "{separator}{first}-{last}")?;

            if let Some(epoch) = epoch {
                write!(f, "@{epoch}")?;
            }
        }
        Ok(())
    }
}
