//! Divides a rejected batch, so that its good records are stored without the bad ones.
//!
//! A broker rejects a whole batch for one invalid record. From Kafka 2.4 it names the invalid ones (KIP-467).
//! Otherwise only further requests can find them, one after another, because the records keep their order.
//!
//! A *suspect* is a record that will probably be rejected. It gets a batch of its own, so a batch of 100
//! records with suspect 40 becomes the batches 0 to 39, 40, and 41 to 99.

use std::collections::{BTreeMap, VecDeque};

use super::batch::{Batch, Batches, Queued};
use super::{OutputProblem, Ticket};

/// The most suspects that get batches of their own at a time. If the topic is repaired, thousands of small
/// batches would take as many requests.
const MAX_SUSPECTS: usize = 32;

/// Records that are rejected for the same reason.
pub(super) struct Dropped {
    pub(super) tickets: Vec<Ticket>,
    pub(super) problem: OutputProblem,
}

/// A batch whose invalid records the broker has named.
pub(super) struct Sorted {
    /// The batches to send instead.
    pub(super) kept: VecDeque<Batch>,
    pub(super) dropped: Vec<Dropped>,
}

/// Drops the `named` records of the impatient sender. Those of other senders become suspects, because each
/// may have to wait for a decision of its sender.
pub(super) fn sort_out(
    batch: &Batch,
    mut named: BTreeMap<usize, OutputProblem>,
    impatient_sender: Option<u64>,
) -> Sorted {
    let mut pieces = Pieces::default();
    let mut dropped = Vec::<Dropped>::new();

    for (index, record) in batch.records().enumerate() {
        match named.remove(&index) {
            None => pieces.push(record),
            Some(_) if Some(record.ticket.sender) != impatient_sender => pieces.push_suspect(record),
            Some(problem) => match dropped.last_mut() {
                Some(last) if last.problem == problem => last.tickets.push(record.ticket),
                _ => dropped.push(Dropped { tickets: vec![record.ticket], problem }),
            },
        }
    }

    Sorted { kept: pieces.finish(), dropped }
}

/// Makes the records without a key suspects, which a compacted topic rejects.
pub(super) fn around_keyless(batch: &Batch) -> VecDeque<Batch> {
    let mut pieces = Pieces::default();

    for record in batch.records() {
        if record.key().is_some() {
            pieces.push(record);
        } else {
            pieces.push_suspect(record);
        }
    }
    pieces.finish()
}

pub(super) fn halves(batch: &Batch) -> VecDeque<Batch> {
    let middle = batch.tickets().len().div_ceil(2);
    let mut pieces = Pieces::default();

    for (index, record) in batch.records().enumerate() {
        if index == middle {
            pieces.cut();
        }
        pieces.push(record);
    }
    pieces.finish()
}

/// The batches into which a batch is divided.
#[derive(Default)]
struct Pieces {
    complete: VecDeque<Batch>,
    current: Batches,
    suspects: usize,
}

impl Pieces {
    fn push(&mut self, record: Queued<'_>) {
        self.current.push(record, usize::MAX);
    }

    fn push_suspect(&mut self, record: Queued<'_>) {
        self.suspects += 1;
        if self.suspects > MAX_SUSPECTS {
            return self.push(record);
        }

        self.cut();
        self.push(record);
        self.cut();
    }

    fn cut(&mut self) {
        self.complete.append(&mut self.current.queue);
    }

    fn finish(mut self) -> VecDeque<Batch> {
        self.cut();
        self.complete
    }
}
