//! What a record of a share group knows of its lock, and of the call that has received it.

use std::any::Any;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::records::{RawRecord, RecordBatch};
use kafka_troupe_proto::kafka::share_fetch::Ack;
use kafka_troupe_proto::share::{LockId, Risk};
use tokio::time::timeout;

use super::{ReadFrom, Record, SharedBatch};
use crate::base::clock;
use crate::base::signal::Signal;
use crate::base::supervise::Inbox;
use crate::base::sync::lock;
use crate::base::tasks::with_runtime;
use crate::data::lease::BootInstant;

/// The most consecutive offsets that share one [`Locked`].
pub(crate) const SPAN: usize = 256;

/// The deadline of a lock that has ended.
const ENDED: u64 = 0;

/// How often a call that waits for its release looks at the lock's deadline.
const DEADLINE_CHECK: Duration = Duration::from_secs(1);

/// The handlers are done with these offsets of a lock.
#[derive(actix::Message)]
#[rtype(result = "()")]
pub(crate) struct Finished {
    pub(crate) lock: LockId,
    pub(crate) offsets: Range<i64>,
    pub(crate) ack: Ack,
}

/// The streams' view of a broker's acquisition lock on one range of offsets. It is not a mutex.
pub(crate) struct Lock {
    pub(crate) id: LockId,
    pub(crate) partition: TopicPartition,
    /// How often the records have been delivered to any member, from 1.
    pub(crate) delivery: u16,
    /// The broker may give up the records after this delivery.
    pub(crate) is_last: bool,
    /// How near `delivery` is to the broker's delivery limit.
    pub(crate) risk: Risk,
    /// The deadline on the lease's clock, or [`ENDED`].
    pub(crate) until: AtomicU64,
    /// The offsets that were released because the handlers could not begin them in time.
    pub(crate) returned: Mutex<Vec<Range<i64>>>,
    /// The share fetcher that has acquired the lock, and that acknowledges its records to the broker.
    pub(crate) fetcher: Inbox<Finished>,
    /// The beginning of the member's shutdown.
    pub(crate) shutdown: Signal,
}

impl Lock {
    /// Whether a call may begin at this time. A last delivery outlasts its lock, because no other member
    /// would get its records.
    #[inline]
    pub(crate) fn is_open_at(&self, now: BootInstant) -> bool {
        now.0 < self.until.load(Relaxed) || self.is_last
    }

    pub(crate) fn is_open(&self) -> bool {
        self.is_open_at(BootInstant::now())
    }

    /// Whether the records' next delivery is to come, because the member shuts down or the lock has ended. A
    /// last delivery has no next, so it keeps its time until the drain is over.
    pub(crate) fn is_released(&self) -> bool {
        !self.is_last && (self.shutdown.is_raised() || !self.is_open())
    }

    /// Waits until the lock [is released](Self::is_released).
    pub(crate) async fn released(&self) {
        if self.is_last {
            return std::future::pending().await;
        }

        while !self.is_released() {
            let _ = with_runtime(async { timeout(DEADLINE_CHECK, self.shutdown.raised()).await }).await;
        }
    }

    /// Whether each record is handled while the subscription handles no other.
    pub(crate) fn is_isolated(&self) -> bool {
        self.risk == Risk::High
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.until.load(Relaxed) == ENDED
    }

    pub(crate) fn set_deadline(&self, until: Duration) {
        self.until.store(clock::nanos(until), Relaxed);
    }

    /// Acknowledges those of `offsets` that have no acknowledgement yet.
    pub(crate) fn finish(&self, offsets: Range<i64>, ack: Ack) {
        (self.fetcher)(Finished { lock: self.id, offsets, ack });
    }

    /// Notes that the release of these offsets is a return, and no sign of a fault.
    pub(crate) fn note_returned(&self, offsets: Range<i64>) {
        lock(&self.returned).push(offsets);
    }

    /// How many of these offsets were returned.
    pub(crate) fn count_returned(&self, offsets: &Range<i64>) -> u64 {
        let overlap =
            |returned: &Range<i64>| returned.start.max(offsets.start)..returned.end.min(offsets.end);
        lock(&self.returned).iter().map(|returned| overlap(returned).count() as u64).sum()
    }
}

/// A record that a call has emitted. Only the writer knows its type.
pub(crate) type Staged = Box<dyn Any + Send>;

/// Where the bytes of locked records are.
#[derive(Clone, Copy, Default)]
pub(crate) enum Memory {
    /// In a copy, which holds only those records.
    #[default]
    Copied,
    /// In their response, which each record keeps alive.
    InPlace,
}

/// One attempt at each of some records of a lock.
pub(crate) struct Locked {
    pub(crate) lock: Arc<Lock>,
    /// The earlier attempts under this lock.
    pub(super) failures: u32,
    calls: Mutex<Calls>,
}

/// The state of the calls with the records of one [`Locked`].
struct Calls {
    /// Whether each record's call has ended, at the index that [`slot`] gives.
    has_ended: [bool; SPAN],
    /// The output of the running calls, in the order of emission.
    staged: Vec<StagedOutput>,
}

struct StagedOutput {
    /// The offset of the record whose call has emitted this.
    input: i64,
    output: Staged,
}

/// The index of a record in [`Calls::has_ended`]. No two offsets within one [`SPAN`] share it.
#[inline(always)]
fn slot(offset: i64) -> usize {
    offset as usize % SPAN
}

impl Locked {
    /// Returns a batch with the bytes of `records`, and changes their byte ranges to point into it. Their
    /// offsets must lie within one [`SPAN`].
    #[cfg(feature = "share")]
    pub(crate) fn batch(
        batch: &RecordBatch,
        records: &mut [RawRecord],
        lock: &Arc<Lock>,
        memory: Memory,
        failures: u32,
    ) -> Arc<SharedBatch> {
        let bytes = RawRecord::cut_all(records, &batch.payload);
        let mut batch = batch.clone();
        batch.payload = match memory {
            Memory::Copied => Bytes::copy_from_slice(bytes),
            Memory::InPlace => batch.payload.slice_ref(bytes),
        };

        let calls = Mutex::new(Calls { has_ended: [false; SPAN], staged: Vec::new() });
        let locked = Box::new(Self { lock: Arc::clone(lock), failures, calls });
        SharedBatch::new(batch, ReadFrom::Lock(locked))
    }

    /// Keeps output until the call with the record at `offset` ends. Returns `false` if that call has ended.
    pub(crate) fn stage(&self, offset: i64, output: Staged) -> bool {
        let mut calls = lock(&self.calls);
        if calls.has_ended[slot(offset)] {
            return false;
        }

        calls.staged.push(StagedOutput { input: offset, output });
        true
    }

    /// Ends the call with the record at `offset`, and returns its output.
    #[inline(always)]
    pub(crate) fn end_call(&self, offset: i64) -> Vec<Staged> {
        let mut calls = lock(&self.calls);
        calls.has_ended[slot(offset)] = true;
        if calls.staged.is_empty() {
            return Vec::new();
        }

        let of_call = calls.staged.extract_if(.., |staged| staged.input == offset);
        of_call.map(|staged| staged.output).collect()
    }
}

impl<T> Record<T> {
    #[inline]
    pub(crate) fn locked(&self) -> Option<&Locked> {
        self.batch.from.locked()
    }

    /// A copy of a locked record for the attempt that follows its `failures`.
    #[cfg(feature = "share")]
    pub(crate) fn for_next_attempt(&self, lock: &Arc<Lock>, failures: u32) -> Record {
        let mut raw = [self.raw];
        let batch = Locked::batch(&self.batch.batch, &mut raw, lock, Memory::Copied, failures);
        Record::new(batch, raw[0])
    }
}
