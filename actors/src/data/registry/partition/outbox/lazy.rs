//! Allocates a claim's [`Outbox`] only once it holds more than a position.
//!
//! An outbox takes about 1 KB. Most claims never emit, defer or fail, and for them one offset says the same.

use std::sync::Arc;

use kafka_troupe_proto::progress::Progress;

use super::{LetterWaits, Outbox};
use crate::data::registry::{Credit, StreamSettings, Usage};

/// An [`Outbox`], or all that is needed to recreate a blank one.
pub(crate) enum LazyOutbox {
    Blank { acked: i64, credit: Arc<Credit>, settings: Arc<StreamSettings> },
    Allocated(Box<Outbox>),
}

impl LazyOutbox {
    pub(crate) fn new(outbox: Outbox) -> Self {
        Self::blank_like(&outbox).unwrap_or_else(|| Self::Allocated(Box::new(outbox)))
    }

    fn blank_like(outbox: &Outbox) -> Option<Self> {
        let blank = || Self::Blank {
            acked: outbox.progress.acked(),
            credit: Arc::clone(&outbox.credit),
            settings: Arc::clone(&outbox.settings),
        };
        outbox.is_blank().then(blank)
    }

    /// The position of a blank outbox.
    #[inline]
    pub(crate) fn blank_at(&self) -> Option<i64> {
        match self {
            Self::Blank { acked, .. } => Some(*acked),
            Self::Allocated(_) => None,
        }
    }

    /// Returns the outbox, after allocating it if necessary.
    #[inline]
    pub(crate) fn get(&mut self) -> &mut Outbox {
        if matches!(self, Self::Blank { .. }) {
            self.allocate();
        }

        match self {
            Self::Allocated(outbox) => outbox,
            Self::Blank { .. } => unreachable!("the outbox has just been allocated"),
        }
    }

    #[inline(never)]
    fn allocate(&mut self) {
        if let Self::Blank { acked, credit, settings } = self {
            let outbox = Outbox::new(Progress::at(*acked), Arc::clone(credit), Arc::clone(settings));
            *self = Self::Allocated(Box::new(outbox));
        }
    }

    /// Frees the outbox if it is blank.
    #[inline(never)]
    pub(crate) fn free_if_blank(&mut self) {
        if let Self::Allocated(outbox) = self
            && let Some(blank) = Self::blank_like(outbox)
        {
            *self = blank;
        }
    }
}

impl Outbox {
    /// Whether the outbox is the same as a new one at its acknowledged position.
    fn is_blank(&self) -> bool {
        // The pattern names every field, so that a new one cannot be overlooked and lost when the outbox is
        // freed.
        let Self {
            progress,
            output_binding: None,
            letter_binding: None,
            letters,
            uncommitted_letters,
            letter_waits,
            totals_discarded_up_to: None,
            output_end: 0,
            has_discarded_total: false,
            is_out_of_room: false,
            replacements,
            credit: _,
            settings: _,
            charged: Some(Usage { output_bytes: 0, open_records: 0 }),
            announced_bytes: 0,
            first_unstored: None,
            first_open: None,
            failure: None,
            abort_cause: None,
            spans: None,
        } = self
        else {
            return false;
        };

        letters.is_empty()
            && uncommitted_letters.is_empty()
            && replacements.is_empty()
            && *letter_waits == LetterWaits::default()
            && *progress == Progress::at(progress.acked())
    }
}
