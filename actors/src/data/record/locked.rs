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

use super::{ReadFrom, Record, SharedBatch};
use crate::base::clock;
use crate::base::supervise::Inbox;
use crate::base::sync::lock;

/// The most consecutive offsets that share one [`Locked`].
pub(crate) const SPAN: usize = 256;

/// The handlers are done with these offsets of a lock.
#[derive(actix::Message)]
#[rtype(result = "()")]
pub(crate) struct Finished(pub(crate) LockId, pub(crate) Range<i64>, pub(crate) Ack);

/// The streams' view of one acquired range of offsets.
pub(crate) struct Lock {
    pub(crate) id: LockId,
    pub(crate) partition: TopicPartition,
    pub(crate) delivery: u16,
    /// The broker may give up the records after this delivery.
    pub(crate) is_last: bool,
    pub(crate) risk: Risk,
    /// The deadline on the lease's clock, or 0 once the lock has ended.
    pub(crate) until: AtomicU64,
    pub(crate) fetcher: Inbox<Finished>,
}

impl Lock {
    /// Whether a call may begin at this time of the lease's clock. A last delivery outlasts its lock, because no other member
    /// would get its records.
    #[inline]
    pub(crate) fn is_open_at(&self, now: u64) -> bool {
        now < self.until.load(Relaxed) || self.is_last
    }

    pub(crate) fn is_open(&self) -> bool {
        self.is_open_at(clock::lease_nanos())
    }

    /// Whether each record is handled while the subscription handles no other.
    pub(crate) fn is_isolated(&self) -> bool {
        self.risk == Risk::High
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.until.load(Relaxed) == 0
    }

    pub(crate) fn set_deadline(&self, until: Duration) {
        self.until.store(clock::nanos(until), Relaxed);
    }

    /// Acknowledges those of `offsets` that have no acknowledgement yet.
    pub(crate) fn finish(&self, offsets: Range<i64>, ack: Ack) {
        (self.fetcher)(Finished(self.id, offsets, ack));
    }
}

/// A record that a call has emitted. Only the writer knows its type.
pub(crate) type Staged = Box<dyn Any + Send>;

/// Where the bytes of locked records are.
#[derive(Clone, Copy, Default)]
pub(crate) enum Memory {
    #[default]
    Copied,
    /// In their response, which each record keeps alive.
    InPlace,
}

/// One attempt at each of some records of a lock.
pub(crate) struct Locked {
    pub(crate) lock: Arc<Lock>,
    calls: Mutex<Calls>,
}

struct Calls {
    /// By offset modulo [`SPAN`].
    has_ended: [bool; SPAN],
    staged: Vec<(i64, Staged)>,
}

impl Locked {
    /// Returns the part of `batch` that has `records`, and makes them refer to it. They must lie within one [`SPAN`].
    pub(crate) fn batch(
        batch: &RecordBatch,
        records: &mut [RawRecord],
        lock: &Arc<Lock>,
        memory: Memory,
    ) -> Arc<SharedBatch> {
        let (bytes, mut batch) = (RawRecord::cut_all(records, &batch.payload), batch.clone());
        batch.payload = match memory {
            Memory::Copied => Bytes::copy_from_slice(bytes),
            Memory::InPlace => batch.payload.slice_ref(bytes),
        };
        let calls = Mutex::new(Calls { has_ended: [false; SPAN], staged: Vec::new() });
        Arc::new(SharedBatch {
            batch,
            from: ReadFrom::Lock(Box::new(Self { lock: Arc::clone(lock), calls })),
        })
    }

    /// Keeps output until the call with the record at `offset` ends. Returns `false` if that call has ended.
    pub(crate) fn stage(&self, offset: i64, output: Staged) -> bool {
        let mut calls = lock(&self.calls);
        let is_running = !calls.has_ended[offset as usize % SPAN];
        calls.staged.extend(is_running.then_some((offset, output)));
        is_running
    }

    /// Ends the call with the record at `offset`, and returns its output.
    #[inline(always)]
    pub(crate) fn end_call(&self, offset: i64) -> Vec<Staged> {
        let mut calls = lock(&self.calls);
        calls.has_ended[offset as usize % SPAN] = true;
        if calls.staged.is_empty() {
            return Vec::new();
        }
        calls.staged.extract_if(.., |(input, _)| *input == offset).map(|(_, output)| output).collect()
    }
}

impl<T> Record<T> {
    #[inline]
    pub(crate) fn locked(&self) -> Option<&Locked> {
        if let ReadFrom::Lock(locked) = &self.batch.from { Some(locked) } else { None }
    }

    /// A copy of a locked record for its next attempt.
    pub(crate) fn for_next_attempt(&self, lock: &Arc<Lock>) -> Record {
        let mut raw = [self.raw];
        Record::new(Locked::batch(&self.batch.batch, &mut raw, lock, Memory::Copied), raw[0])
    }
}
