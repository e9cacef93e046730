//! The output that was staged and will never be released. Tracing asks for it, to end the spans of those
//! records.

use super::Progress;

/// The encoded records that were dropped since the caller last took them; `None` until a caller asks for
/// them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Dropped(Option<Vec<Vec<u8>>>);

impl Dropped {
    pub(super) fn add(&mut self, records: impl IntoIterator<Item = Vec<u8>>) {
        if let Some(kept) = &mut self.0 {
            kept.extend(records);
        }
    }
}

#[doc(hidden)]
impl Progress {
    /// From now on, keeps each staged record that is dropped until [`take_dropped`](Self::take_dropped) is
    /// called.
    pub fn keep_dropped(&mut self) {
        self.dropped.0.get_or_insert_default();
    }

    /// Returns the encoded records that were dropped since the last call, such as the output of a failed
    /// attempt.
    pub fn take_dropped(&mut self) -> Vec<Vec<u8>> {
        self.dropped.0.as_mut().map(std::mem::take).unwrap_or_default()
    }
}
