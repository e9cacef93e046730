//! Finds out at each pull which of the earlier records the program still
//! [holds](crate::data::registry::Hold).
//!
//! Each record has an `Arc` of its producer batch. While a loop drops each record before its next pull, only
//! the reader has that batch, and one comparison shows it. Otherwise the reader continues with a copy, so
//! that the original stands for the last record alone, and gets a hold that ends with it.

use std::sync::{Arc, Weak};
use std::task::Waker;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::compression::Decompressor;

use super::seeking::{NOTHING_HELD, TakenBack};
use crate::actors::stream_queue::delivery::ALL_OFFSETS;
use crate::actors::stream_queue::delivery::reader::ChunkReader;
use crate::data::record::SharedBatch;
use crate::data::registry::{Holds, OwnedPartition};

/// What a stream without explicit acknowledgements knows of the records that it has returned.
#[derive(Default)]
pub(super) struct Holding {
    holds: Arc<Holds>,
    /// The holds that no pull has finished yet.
    unfinished: usize,
    /// The claims that may have held records.
    claims: Vec<Weak<OwnedPartition>>,
    /// The claims that a seek has taken back. No drop finishes their records.
    taken_back: Vec<Weak<OwnedPartition>>,
    /// The producer batches of the last pull, if that has returned a batch.
    last_batch: Vec<Weak<SharedBatch>>,
}

impl Holding {
    /// Whether the program may still have a record, or has dropped one that the next pull must finish.
    #[inline(always)]
    pub(super) fn may_hold(&self, reader: &ChunkReader) -> bool {
        self.unfinished > 0 || reader.is_batch_shared()
    }

    /// Notes the producer batches of the batch that a pull is about to return.
    pub(super) fn lend_batch<'a>(&mut self, parts: impl Iterator<Item = &'a Arc<SharedBatch>>) {
        self.last_batch.clear();
        self.last_batch.extend(parts.map(Arc::downgrade));
    }

    /// Finishes the records that the program has dropped, and returns their number. The next drop wakes
    /// `waker`.
    pub(super) fn finish_dropped(&mut self, waker: &Waker) -> usize {
        if self.unfinished == 0 {
            return 0;
        }

        let finished = self.holds.finish_dropped(waker, &self.taken_back);
        self.unfinished -= finished.holds;
        finished.records
    }

    /// Opens the reader's unacknowledged record or batch if the program still has it. Returns whether it has
    /// done so.
    pub(super) fn hold_last(&mut self, reader: &mut ChunkReader, decompressor: &mut Decompressor) -> bool {
        let open_part = reader.unshare_batch();
        let is_batch = !self.last_batch.is_empty();
        let parts = if is_batch { self.take_surviving_parts(reader) } else { Vec::from_iter(open_part) };

        if parts.is_empty() && self.unfinished == 0 {
            return false;
        }
        if reader.first_held().is_none() {
            return false;
        }

        // Behind an open record, an acknowledgement releases no output by itself.
        let claim = reader.claim();
        claim.positions.succeed(ALL_OFFSETS);
        if parts.is_empty() {
            return false;
        }

        let offsets = reader.offsets_held(decompressor);
        let Some(hold) = self.holds.hold(claim, &offsets).map(Arc::new) else { return false };

        for part in parts {
            part.hold.get_or_init(|| Arc::clone(&hold));
        }
        self.unfinished += 1;
        self.remember(claim);
        true
    }

    /// The producer batches of the last batch to which the program still refers.
    fn take_surviving_parts(&mut self, reader: &ChunkReader) -> Vec<Arc<SharedBatch>> {
        let parts = self.last_batch.drain(..).filter_map(|part| part.upgrade());
        parts.filter(|part| !reader.is_reading(part)).collect()
    }

    fn remember(&mut self, claim: &Arc<OwnedPartition>) {
        let is_other = |other: &Weak<OwnedPartition>| other.as_ptr() != Arc::as_ptr(claim);

        if self.claims.last().is_none_or(is_other) {
            self.claims.retain(|other| is_other(other) && other.strong_count() > 0);
            self.claims.push(Arc::downgrade(claim));
        }
    }

    /// Keeps later pulls and `ack` from finishing the held records of a partition, and returns their claim.
    ///
    /// The program fails to store 5 to 9, seeks to 5 and drops them. If that seek fails because the partition
    /// is being revoked, the next pull must not let the final commit pass them.
    pub(super) fn take_back(&mut self, partition: &TopicPartition) -> Option<TakenBack> {
        let mut claims = self.claims.iter().filter_map(Weak::upgrade);
        let claim = claims.rfind(|claim| claim.topic_partition == *partition)?;
        claim.first_held()?;

        self.claims.retain(|other| other.as_ptr() != Arc::as_ptr(&claim));
        self.taken_back.retain(|earlier| earlier.strong_count() > 0);
        self.taken_back.push(Arc::downgrade(&claim));
        Some(TakenBack { claim, held_from: NOTHING_HELD })
    }

    /// Forgets the last batch, because the reader that has returned it is gone.
    pub(super) fn forget_last_batch(&mut self) {
        self.last_batch.clear();
    }

    /// Finishes all held records, and returns their number.
    pub(super) fn ack(&mut self) -> usize {
        let claims = self.claims.drain(..).filter_map(|claim| claim.upgrade());
        claims.map(|claim| claim.finish_held_before(ALL_OFFSETS.end)).sum()
    }
}
