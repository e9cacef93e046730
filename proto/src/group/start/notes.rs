//! The optional keys after a [`Stamp`], with which a partition's owner informs the next one. Members of all
//! later versions must agree on their text.

use std::fmt;

use super::letter_runs::LetterRuns;
use super::stamp::{PREFIX, Stamp};

/// What a commit says about the records around its offset. Its text follows that of the stamp, as in
/// `,emitted=5,seen=9@1700000000000`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notes {
    /// `state`: with durable state, the last seal that the commit includes. Otherwise 0.
    pub seal: u64,
    /// `emitted`: the offset from which no input has had output, if that is below the committed one.
    pub output_end: Option<i64>,
    /// `seen`: since when the records that wait for a delay are known to exist.
    pub sighting: Option<Sighting>,
    /// `letters`: the last records that have a dead letter or a retry.
    pub letters: LetterRuns,
}

/// A time at which a log already had all offsets before `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sighting {
    /// The end of the log at that time.
    pub end: i64,
    /// The time, in Unix milliseconds.
    pub at: i64,
}

impl Notes {
    /// Parses an offset's metadata. A key whose value is malformed counts as absent.
    pub fn parse(text: &str) -> Self {
        let fields = text.strip_prefix(PREFIX).unwrap_or_default().split(',');
        let mut notes = Self::default();

        for (key, value) in fields.filter_map(|field| field.split_once('=')) {
            match key {
                "state" => notes.seal = value.parse().unwrap_or(0),
                "emitted" => notes.output_end = value.parse().ok(),
                "seen" => notes.sighting = Sighting::parse(value),
                "letters" => notes.letters = LetterRuns::parse(value).unwrap_or_default(),
                _ => {}
            }
        }
        notes
    }

    /// Parses the metadata for an owner of the topic that `now` describes. What was noted about the records
    /// of another cluster, or of a deleted topic, is left out.
    pub fn inherited(text: &str, now: &Stamp) -> Self {
        let notes = Self::parse(text);
        let is_same_log = |stamp: Stamp| !stamp.is_foreign(now) && stamp.is_of_other_topic(now) != Some(true);

        if Stamp::parse(text).is_some_and(is_same_log) {
            notes
        } else {
            Self { sighting: None, letters: LetterRuns::default(), ..notes }
        }
    }

    /// An upper bound for the length of the text, in bytes.
    pub fn max_len(&self) -> usize {
        const KEY_AND_NUMBER: usize = 29;

        let numbers = usize::from(self.seal > 0)
            + usize::from(self.output_end.is_some())
            + 2 * usize::from(self.sighting.is_some())
            + 3 * self.letters.run_count();
        numbers * KEY_AND_NUMBER
    }
}

impl Sighting {
    fn parse(text: &str) -> Option<Self> {
        let (end, at) = text.split_once('@')?;
        Some(Self { end: end.parse().ok()?, at: at.parse().ok()? })
    }
}

impl fmt::Display for Notes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.seal > 0 {
            write!(f, ",state={}", self.seal)?;
        }
        if let Some(output_end) = self.output_end {
            write!(f, ",emitted={output_end}")?;
        }
        if let Some(Sighting { end, at }) = self.sighting {
            write!(f, ",seen={end}@{at}")?;
        }
        if self.letters.run_count() > 0 {
            write!(f, ",letters={}", self.letters)?;
        }
        Ok(())
    }
}
