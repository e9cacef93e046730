//! Commits for one of several buffers. No flush commits a record that another buffer has not stored yet.
//!
//! A buffer that belongs to an actor ends with it. Suppose that the actor has buffered 100 to 149 and then
//! panics. Its successor buffers 150 to 169, and a commit of 170 would lose the first fifty. So the lost
//! buffer still limits commits to 100, and the next flush has the records from there on delivered again.

use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use actix::prelude::*;

use super::flushing::FlushTurns;
use super::unflushed::Unflushed;
use crate::actors::offset_committer::{CommitOutcome, FlushMark};
use crate::base::sync::lock;
use crate::data::record::{HandlerError, Record};
use crate::data::registry::OwnedPartition;
use crate::system::consumer_system::recovery::{Outcome, Reason, Recovery};
use crate::system::consumer_system::{ConsumerSystem, Offsets};

/// Commits the records of one buffer, where a member has several, such as one in each stream's actor. Created
/// by [`Offsets::for_buffer`].
///
/// Use it with `enable.auto.commit=false`, and give every buffer of the member such a handle. Keep the handle
/// with its buffer: when both are dropped, as by a panic of their actor, the next flush of any buffer has the
/// unstored records delivered again. Until that redelivery has caught up, a seek skips none of its records,
/// unless one of them is failing. Clones stand for the same buffer.
#[derive(Clone, Debug)]
pub struct BufferOffsets {
    offsets: Offsets,
    owner: Arc<Owner>,
}

#[derive(Debug, Default)]
struct Buffer {
    unflushed: Mutex<Unflushed>,
    /// The application has dropped all handles.
    is_lost: AtomicBool,
}

/// What the handles of one buffer share.
#[derive(Debug)]
struct Owner {
    buffer: Arc<Buffer>,
    turns: FlushTurns,
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.buffer.is_lost.store(true, SeqCst);
    }
}

impl Offsets {
    /// Returns the handle for a new buffer of acknowledged records. Call this once for each buffer, such as
    /// in the factory of a stream's actor.
    ///
    /// If this is called before the start, that fails in a share group, and in any group with automatic
    /// commits, `commit_after` or transactions.
    pub fn for_buffer(&self) -> BufferOffsets {
        self.has_buffer.store(true, SeqCst);

        let buffer = self.buffers.add();
        BufferOffsets {
            offsets: self.clone(),
            owner: Arc::new(Owner { buffer, turns: FlushTurns::default() }),
        }
    }

    /// Whether [`for_buffer`](Self::for_buffer) has been called for this member.
    pub(crate) fn has_buffer(&self) -> bool {
        self.has_buffer.load(SeqCst)
    }
}

impl BufferOffsets {
    /// Notes that this buffer has `record`. Call this after you have put the record into the buffer, and
    /// before it is acknowledged. Otherwise a flush in between could pass for one that has stored it.
    pub fn add<T>(&self, record: &Record<T>) {
        if let Some((claim, _)) = record.source() {
            lock(&self.owner.buffer.unflushed).add(claim, record.offset());
        }
    }

    /// Calls `flush`, and then commits the records that were acknowledged before that call. In each
    /// partition, the commit stops at the first record that another buffer has not stored.
    ///
    /// `flush` must store the whole buffer, and must keep there what it could not store. The calls for one
    /// buffer take turns. In an actor, run the returned future with `actix::spawn`, or return it as a
    /// `ResponseFuture`.
    ///
    /// # Errors
    /// Those of [`Offsets::flush_and_commit`].
    pub fn flush_and_commit<C, F, E>(
        &self,
        flush: C,
    ) -> impl Future<Output = Result<CommitOutcome, HandlerError>> + use<C, F, E>
    where
        C: FnOnce() -> F,
        F: Future<Output = Result<(), E>>,
        E: Into<HandlerError>,
    {
        let Self { offsets, owner } = self.clone();

        async move {
            let _turn = owner.turns.wait().await;
            let unflushed = &owner.buffer.unflushed;

            lock(unflushed).begin_flush();
            let marks = offsets.mark_positions().await?;

            flush().await.map_err(Into::into)?;
            lock(unflushed).flushed();

            let mut marks = marks?;
            for mark in &mut marks {
                if let Some(redeliver) = offsets.buffers.limit(mark) {
                    offsets.system().do_send(redeliver);
                }
            }
            Ok(offsets.commit_marks(marks).await?)
        }
    }
}

/// The buffers of a member and of its added members, including lost ones whose records are not delivered
/// again yet.
#[derive(Clone, Debug, Default)]
pub(super) struct Buffers(Arc<AssertUnwindSafe<Mutex<Vec<Arc<Buffer>>>>>);

impl Buffers {
    fn add(&self) -> Arc<Buffer> {
        let mut buffers = lock(&self.0);
        buffers.retain(|buffer| !buffer.is_lost.load(SeqCst) || lock(&buffer.unflushed).has_records());

        let buffer = Arc::default();
        buffers.push(Arc::clone(&buffer));
        buffer
    }

    /// Lowers a mark to the first record that a buffer has not stored. Returns the redelivery that lost
    /// buffers need.
    ///
    /// The mark must have been taken before, so that each record before it has been added to its buffer.
    fn limit(&self, mark: &mut FlushMark) -> Option<Redeliver> {
        let marked = mark.offset;
        let mut redeliver =
            Redeliver { claim: Arc::clone(&mark.claim), offset: marked, passed: 0..0, buffers: Vec::new() };

        let sought = mark.claim.read_epoch().from;
        let mut last_before_seek = None;

        for buffer in lock(&self.0).iter() {
            let offsets = lock(&buffer.unflushed).offsets_in(&mark.claim);
            let Some(offsets) = offsets.filter(|offsets| *offsets.start() < marked) else { continue };
            let first = *offsets.start();
            mark.offset = mark.offset.min(first);

            if first < sought {
                last_before_seek = last_before_seek.max(Some(*offsets.end()));
            }
            if buffer.is_lost.load(SeqCst) {
                redeliver.offset = redeliver.offset.min(first);
                redeliver.buffers.push(Arc::clone(buffer));
            }
        }

        redeliver.passed = last_before_seek.map_or(0..0, |last| last + 1..sought);
        (!redeliver.buffers.is_empty()).then_some(redeliver)
    }
}

/// Asks again for the records of one partition that lost buffers have not stored.
#[derive(Message, Clone)]
#[rtype(result = "()")]
struct Redeliver {
    claim: Arc<OwnedPartition>,
    offset: i64,
    /// The records that a later seek has passed, and that no buffer has. They may be the ones that end each
    /// actor.
    passed: Range<i64>,
    buffers: Vec<Arc<Buffer>>,
}

impl Handler<Redeliver> for ConsumerSystem {
    type Result = ();

    fn handle(&mut self, lost: Redeliver, ctx: &mut Self::Context) {
        let Some(claiming) = self.kind.claiming().cloned() else { return };

        let claim = Arc::clone(&lost.claim);
        let current = claiming.registry.get(&claim.topic_partition);
        if !current.is_some_and(|current| Arc::ptr_eq(&current, &claim)) {
            for member in self.member.added.known() {
                member.system.do_send(lost.clone());
            }
            return;
        }

        // A redelivery forgets the attempts at a record, so one that ends each actor must meet the failure
        // policy first.
        let has_failing_record = claim.retried().is_some() || !claim.halts().is_empty();
        if has_failing_record || claim.gate.is_closed() || claim.is_transactional() {
            return;
        }

        tracing::warn!(
            partition = %claim.topic_partition,
            offset = lost.offset,
            "a buffer was dropped before its flush; its records are delivered again"
        );

        ctx.spawn(fut::wrap_future(async move {
            let reason = Reason::LostBuffer { offset: lost.offset, passed: lost.passed };
            let outcome = Recovery::new(&claiming, claim, reason).run().await;

            if matches!(outcome, Outcome::Done) {
                for buffer in &lost.buffers {
                    lock(&buffer.unflushed).forget(&lost.claim);
                }
            }
        }));
    }
}
