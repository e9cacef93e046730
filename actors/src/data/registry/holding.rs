//! The pulled records that a program without explicit acknowledgements still *holds* when it pulls again.
//!
//! Such a record is open, so no automatic commit passes it. It is finished by the first pull that begins
//! after the program has dropped it. The drop alone finishes nothing, because `insert(&records).await?` drops
//! its records after a failure too.
//!
//! A loop pulls 0, keeps it, and pulls 1, which opens 0. It stores both, drops them, and pulls 2, which
//! finishes 0 and acknowledges 1.
//!
//! Unlike the open records of `pull_with_acks`, held ones count as handled and toward no limit, and nothing
//! waits for them. The program has not promised to finish them, and `chunks(500)` would wait for more records
//! while the member waits for its chunk.

use std::ops::Range;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::{Arc, Mutex, Weak};
use std::task::Waker;

use futures_util::task::AtomicWaker;
use kafka_troupe_proto::progress::Attempt;

use super::{OwnedPartition, Retried};
use crate::base::sync::lock;

/// The report on a record that is held for long.
const STILL_HELD: &str = "the program still holds this pulled record, so no commit passes it; keep \
                          value_bytes() or the decoded value instead of the Record, or call ack()";

/// The holds of one stream.
#[derive(Default)]
pub(crate) struct Holds {
    /// The records that the program has dropped since the last pull began.
    dropped: Mutex<Vec<HeldRecords>>,
    /// Wakes the pull that waits for further records.
    waker: AtomicWaker,
}

// A `Record` refers to these, and applications pass records to `catch_unwind`. No panic can break the waker,
// which keeps its state in an atomic.
impl UnwindSafe for Holds {}
impl RefUnwindSafe for Holds {}

/// One pulled record or batch.
#[derive(Clone)]
struct HeldRecords {
    claim: Weak<OwnedPartition>,
    offsets: Range<i64>,
    attempt: Attempt,
}

/// Lives as long as the program has a pulled record or batch, or a clone of it.
pub(crate) struct Hold {
    records: HeldRecords,
    holds: Arc<Holds>,
}

impl Drop for Hold {
    fn drop(&mut self) {
        lock(&self.holds.dropped).push(self.records.clone());
        self.holds.waker.wake();
    }
}

/// What one pull has finished.
pub(crate) struct Finished {
    pub(crate) holds: usize,
    /// Those of their records that no `ack` or commit had finished before.
    pub(crate) records: usize,
}

impl Holds {
    /// Opens the records at these ascending offsets until the result is dropped. Call this before they are
    /// acknowledged.
    pub(crate) fn hold(self: &Arc<Self>, claim: &Arc<OwnedPartition>, offsets: &[i64]) -> Option<Hold> {
        // The loop may have committed its last record itself.
        let committed = claim.commits.committed();
        let offsets = &offsets[offsets.partition_point(|offset| *offset < committed)..];
        let range = *offsets.first()?..offsets.last()? + 1;

        let attempt = claim.positions.progress(|progress| {
            progress.open(offsets.iter().copied());
            progress.attempt()
        });

        let records = HeldRecords { claim: Arc::downgrade(claim), offsets: range, attempt };
        Some(Hold { records, holds: Arc::clone(self) })
    }

    /// Finishes the dropped records, except those of the `exempt` claims, because a pull begins. The next
    /// drop wakes `waker`.
    pub(crate) fn finish_dropped(&self, waker: &Waker, exempt: &[Weak<OwnedPartition>]) -> Finished {
        self.waker.register(waker);
        let dropped = std::mem::take(&mut *lock(&self.dropped));

        let mut finished = Finished { holds: dropped.len(), records: 0 };
        for HeldRecords { claim, offsets, attempt } in dropped {
            let is_exempt = exempt.iter().any(|other| other.ptr_eq(&claim));
            if !is_exempt && let Some(claim) = claim.upgrade() {
                finished.records += claim.positions.progress(|progress| progress.close(offsets, attempt));
            }
        }
        finished
    }
}

impl OwnedPartition {
    /// Finishes the held records before `offset`, although the program has not dropped them. Returns their
    /// number.
    pub(crate) fn finish_held_before(&self, offset: i64) -> usize {
        if self.settings.has_handler {
            return 0;
        }

        self.positions.with(|outbox| {
            if !outbox.has_held_records() {
                return 0;
            }

            let progress = &mut outbox.progress;
            let end = offset.min(progress.acked());
            progress.close(i64::MIN..end, progress.attempt())
        })
    }

    /// The report on the first held record.
    pub(crate) fn first_held(&self) -> Option<Retried> {
        if self.settings.has_handler {
            return None;
        }

        let first =
            self.positions.with(|outbox| outbox.first_open().filter(|_| outbox.has_held_records()))?;
        Some(Retried::waiting(first.record, first.since, STILL_HELD))
    }
}
