//! Explicit acknowledgements of pulled records. A pull *opens* its records. The stream's acknowledged
//! position then passes them, but commits do not until the application *closes* them with `ack` or a token.

use std::fmt;
use std::ops::Range;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Weak};
use std::task::{Poll, Waker};

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::progress::Attempt;
use tokio::time::Instant;

use super::seeking::{NOTHING_HELD, TakenBack};
use crate::actors::stream_queue::delivery::ALL_OFFSETS;
use crate::data::record::Record;
use crate::data::record::batch::RecordBatch;
use crate::data::registry::{Credit, OwnedPartition, Puller};

/// Acknowledges one pulled record or batch, from any task or thread and in any order. Created by
/// [`Record::ack_token`].
///
/// Commits stop at a partition's first record that is not acknowledged. A revocation, a seek or a shutdown
/// waits up to `troupe.drain.timeout.ms` for the tokens that exist. Dropping a token acknowledges nothing:
/// health reports its record after `troupe.handler.stuck.ms`, and the partition's next owner receives that
/// record again.
#[must_use = "no commit passes the record until `ack` is called"]
pub struct AckToken {
    claim: Weak<OwnedPartition>,
    offsets: Range<i64>,
    attempt: Attempt,
}

/// A record has no [`AckToken`], because a handler's result or the next pull acknowledges it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the record is acknowledged automatically; to use tokens, subscribe with pull_with_acks")]
#[non_exhaustive]
pub struct AckTokenError;

impl AckToken {
    fn new(
        source: Option<(&Arc<OwnedPartition>, Attempt)>,
        offsets: Range<i64>,
    ) -> Result<Self, AckTokenError> {
        let (claim, attempt) = source.ok_or(AckTokenError)?;
        let puller = claim.credit.puller.get().ok_or(AckTokenError)?;

        puller.state().uses_tokens = true;
        claim.tokens.fetch_add(1, SeqCst);
        Ok(Self { claim: Arc::downgrade(claim), offsets, attempt })
    }

    /// Acknowledges the token's record or batch, and no other. This has no effect once the partition has been
    /// released or repositioned.
    pub fn ack(self) {
        if let Some(claim) = self.claim.upgrade() {
            self.close_in(&claim);
        }
    }

    /// Acknowledges the token's record or batch, and all earlier records of its partition, like
    /// `store_offset_from_message` of rdkafka. If records can finish out of order, use [`ack`](Self::ack),
    /// which passes no other record.
    ///
    /// This has no effect if the token's own record is already acknowledged, or if its partition has been
    /// released or repositioned.
    ///
    /// For example, records 5 to 9 are open. After this call for record 7, a commit stores offset 8, even if
    /// the tokens of 5 and 6 still exist.
    pub fn ack_with_earlier(self) {
        let Some(claim) = self.claim.upgrade() else { return };

        // A token whose record is no longer open must close no others. After an offset reset from 8 to 0, the
        // token of the former record 7 would otherwise acknowledge the new records 0 to 6.
        let closed = self.close_in(&claim);
        if closed > 0 {
            claim.close_before(self.offsets.start);
        }
    }

    /// Acknowledges the token's own records, and returns how many of them were open.
    fn close_in(&self, claim: &OwnedPartition) -> usize {
        let Some(puller) = claim.credit.puller.get() else { return 0 };

        let closed = claim.positions.progress(|progress| progress.close(self.offsets.clone(), self.attempt));
        // They count towards `commit_after`.
        (puller.count)(closed);
        closed
    }
}

impl Drop for AckToken {
    fn drop(&mut self) {
        if let Some(claim) = self.claim.upgrade() {
            claim.tokens.fetch_sub(1, SeqCst);
        }
    }
}

impl fmt::Debug for AckToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AckToken").field("offsets", &self.offsets).finish_non_exhaustive()
    }
}

impl<T> Record<T> {
    /// Returns a token that acknowledges this pulled record, and keeps none of its memory. Take the token
    /// before the next pull, so that a rebalance waits for it.
    ///
    /// # Errors
    /// Fails unless the record comes from `pull_with_acks`.
    pub fn ack_token(&self) -> Result<AckToken, AckTokenError> {
        AckToken::new(self.source(), self.offset()..self.offset() + 1)
    }
}

impl RecordBatch {
    /// Returns a token that acknowledges all records of this pulled batch.
    ///
    /// # Errors
    /// Fails unless the batch comes from `pull_with_acks`.
    pub fn ack_token(&self) -> Result<AckToken, AckTokenError> {
        AckToken::new(self.source(), self.first_offset()..self.next_offset())
    }
}

/// The open records of one pulled stream.
pub(crate) struct OpenRecords {
    credit: Arc<Credit>,
    /// The claims that may have open records. The last one is that of the latest pull.
    claims: Vec<Weak<OwnedPartition>>,
    last_pulled: Option<Pulled>,
}

/// Where a pulled record or batch begins.
struct Pulled {
    claim: Weak<OwnedPartition>,
    offset: i64,
}

impl OpenRecords {
    /// Registers `puller` in the stream's credit, where tokens reach it through their claims.
    pub(crate) fn new(credit: Arc<Credit>, puller: Puller) -> Self {
        credit.puller.get_or_init(|| puller);
        Self { credit, claims: Vec::new(), last_pulled: None }
    }

    fn puller(&self) -> &Puller {
        self.credit.puller.get().expect("the constructor has set the puller")
    }

    /// Begins a pull, and returns how many records it may open. Otherwise `waker` is woken when there is
    /// room.
    pub(crate) fn poll_room(&mut self, waker: &Waker) -> Poll<usize> {
        let puller = self.puller();
        puller.waker.register(waker);

        let mut state = puller.state();
        state.busy_since = None;
        state.note_finish();
        let uses_tokens = state.uses_tokens;
        drop(state);

        // Without tokens, a pull means that the attempt at the previous record has succeeded.
        if !uses_tokens && let Some(claim) = self.claims.last().and_then(Weak::upgrade) {
            claim.positions.succeed(ALL_OFFSETS);
        }

        let room = puller.max_open.saturating_sub(self.credit.open_records());
        if room == 0 { Poll::Pending } else { Poll::Ready(room) }
    }

    /// Opens the records that a pull is about to return.
    pub(crate) fn open(&mut self, claim: &Arc<OwnedPartition>, offsets: impl IntoIterator<Item = i64>) {
        let is_other = |other: &Weak<OwnedPartition>| other.as_ptr() != Arc::as_ptr(claim);
        if self.claims.last().is_none_or(is_other) {
            self.claims.retain(|other| is_other(other) && other.strong_count() > 0);
            self.claims.push(Arc::downgrade(claim));
        }

        let mut offsets = offsets.into_iter().peekable();
        self.last_pulled = offsets.peek().map(|&offset| Pulled { claim: Arc::downgrade(claim), offset });

        let mut state = self.puller().state();
        state.busy_since = Some(Instant::now());
        claim.positions.progress(|progress| progress.open(offsets));
    }

    /// Acknowledges all records pulled so far.
    pub(crate) fn ack(&mut self) {
        self.puller().state().note_finish();

        for claim in self.claims.drain(..).filter_map(|claim| claim.upgrade()) {
            claim.close_before(ALL_OFFSETS.end);
        }
    }

    /// Forgets the open records of a partition, so that no later `ack` covers them. Returns their claim, if
    /// it has any.
    pub(super) fn take_back(&mut self, partition: &TopicPartition) -> Option<TakenBack> {
        let mut claims = self.claims.iter().filter_map(Weak::upgrade);
        let claim = claims.rfind(|claim| claim.topic_partition == *partition)?;

        let is_other = |other: &Weak<OwnedPartition>| other.as_ptr() != Arc::as_ptr(&claim);
        self.claims.retain(is_other);

        let last_pulled = self.last_pulled.take_if(|pulled| !is_other(&pulled.claim));
        let held_from = last_pulled.map_or(NOTHING_HELD, |pulled| pulled.offset);
        Some(TakenBack { claim, held_from })
    }
}

impl Drop for OpenRecords {
    fn drop(&mut self) {
        self.puller().state().busy_since = None;
    }
}
