//! The records that wait for a batch, and the rule for when one is due.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as Task, Poll};

use futures_util::StreamExt as _;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::group::Gather;
use tokio::time::{Instant, Sleep, sleep_until};

use super::piece::Piece;
use crate::actors::stream_queue::delivery::in_flight::{Memory, Size};
use crate::actors::stream_queue::queue::turn::Wait;
use crate::data::registry::{OwnedPartition, Round};

pub(super) struct Backlog {
    limits: Gather,
    memory: Memory,
    /// The pieces that the next batches take, in order. No deadline is earlier than one before it.
    queue: VecDeque<Piece>,
    queued: Size,
    /// By partition and not by claim: records also wait for a call under an earlier claim.
    blocked: OrderedMap<TopicPartition, Blocked>,
    /// The records in `blocked` for each [`Blocker`].
    behind: [Size; 2],
    timer: Option<Pin<Box<Sleep>>>,
    /// The latest round of each claim that has had records, by the claim's address.
    rounds: OrderedMap<usize, Round>,
    /// The ends of those rounds. Each future keeps its claim, so that no other can have that address.
    ends: FuturesUnordered<LocalBoxFuture<'static, (usize, Round)>>,
}

/// Why no batch may take the records of a partition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Blocker {
    /// A batch in flight has earlier records.
    Batch,
    /// An earlier record is handled alone, and may wait for a retry or a letter.
    Record,
}

struct Blocked {
    by: Blocker,
    pieces: VecDeque<Piece>,
    size: Size,
    /// The partition sits out its turns.
    waits: Vec<Wait>,
}

impl Backlog {
    pub(super) fn new(limits: Gather, memory: Memory) -> Self {
        let (queue, queued, blocked, behind, timer, rounds, ends) = Default::default();
        Self { limits, memory, queue, queued, blocked, behind, timer, rounds, ends }
    }

    /// The size of this many full batches.
    pub(super) fn batches(&self, count: usize) -> Size {
        let (records, bytes) = (self.limits.most_records(), self.limits.most_bytes());
        Size { records: records.saturating_mul(count), bytes: bytes.saturating_mul(count) }
    }

    /// What the next batch lacks, unless it is full.
    pub(super) fn room(&self) -> Option<Size> {
        self.room_after(self.queued)
    }

    /// Each partition that fails can set batches aside, so batches shrink to a partition's share once such records crowd
    /// the memory.
    fn room_after(&self, gathered: Size) -> Option<Size> {
        let room = self.batches(1).after(gathered)?;
        if self.memory.is_crowded_by(self.behind[Blocker::Record as usize].weight()) {
            return (gathered.weight() <= self.memory.share()).then_some(Size { records: 1, ..room });
        }
        Some(room)
    }

    /// How much of a partition may be read now. Behind a batch in flight, the next one gathers.
    pub(super) fn room_for(&self, partition: &TopicPartition) -> Option<Size> {
        match self.blocked.get(partition) {
            None => self.room(),
            Some(Blocked { by: Blocker::Record, .. }) => None,
            Some(Blocked { by, size, .. }) => {
                self.batches(self.limits.most_in_flight()).after(self.behind[*by as usize])?;
                self.room_after(*size)
            }
        }
    }

    /// Holds `wait` for as long as the partition is blocked.
    pub(super) fn suspend(&mut self, partition: &TopicPartition, wait: Option<Wait>) {
        if let Some(blocked) = self.blocked.get_mut(partition) {
            blocked.waits.extend(wait);
        }
    }

    /// Appends a piece. Those before it wait no longer than it does.
    pub(super) fn push(&mut self, piece: Piece) {
        let pieces = self.admit(&piece);
        let later = pieces.iter_mut().rev().take_while(|it| it.deadline > piece.deadline);
        later.for_each(|it| it.deadline = piece.deadline);
        pieces.push_back(piece);
    }

    /// Returns the rest of the piece that was just [popped](Self::pop).
    pub(super) fn push_front(&mut self, piece: Piece) {
        self.admit(&piece).push_front(piece);
    }

    /// Returns pieces to the front, where they are due. Each stays behind the earlier records of its claim, which another
    /// batch may have returned.
    pub(super) fn put_back(&mut self, returned: impl DoubleEndedIterator<Item = Piece>) {
        for piece in returned.rev() {
            let (may_overtake, extent) = (self.limits.allows_reordering(), piece.run.extent());
            let pieces = self.admit(&piece);
            let is_earlier =
                |it: &Piece| it.run.origin == extent.origin && it.run.range().start < extent.first;
            let earlier = may_overtake.then(|| pieces.iter().rposition(is_earlier)).flatten();
            pieces.insert(earlier.map_or(0, |at| at + 1), Piece { deadline: None, ..piece });
        }
    }

    /// Counts a piece, and returns the queue that it must be added to.
    fn admit(&mut self, piece: &Piece) -> &mut VecDeque<Piece> {
        let size = piece.run.size();
        match self.blocked.get_mut(piece.partition()) {
            Some(blocked) => {
                blocked.size += size;
                self.behind[blocked.by as usize] += size;
                &mut blocked.pieces
            }
            None => {
                self.queued += size;
                &mut self.queue
            }
        }
    }

    /// How many records the next batch has at most.
    pub(super) fn next_length(&self) -> usize {
        self.queue
            .front()
            .map_or(0, |first| first.limit.min(self.queued.records).min(self.limits.most_records()))
    }

    pub(super) fn pop(&mut self) -> Option<Piece> {
        self.queue.pop_front().inspect(|piece| self.queued -= piece.run.size())
    }

    pub(super) fn pieces(&self) -> impl Iterator<Item = &Piece> {
        self.queue.iter().chain(self.blocked.values().flat_map(|blocked| &blocked.pieces))
    }

    /// Keeps the partitions of these pieces, which have just left the queue, out of other batches.
    pub(super) fn block(&mut self, pieces: &[Piece], by: Blocker) {
        for piece in pieces {
            let blocked =
                || Blocked { by, pieces: VecDeque::new(), size: Size::default(), waits: Vec::new() };
            self.blocked.entry(piece.partition().clone()).or_insert_with(blocked);
        }
        self.memory.forget_share();
        self.take_queue().into_iter().for_each(|piece| self.push(piece));
    }

    /// Lets batches take the partition's records again. Those behind a lone record have waited long enough, and a drain may
    /// be waiting for those of an ended round.
    pub(super) fn unblock(&mut self, partition: &TopicPartition) {
        let Some(Blocked { by, pieces, size, .. }) = self.blocked.remove(partition) else { return };
        self.behind[by as usize] -= size;
        match by {
            Blocker::Record => self.put_back(pieces.into_iter()),
            Blocker::Batch => {
                for piece in pieces {
                    self.push(Piece { deadline: piece.deadline.filter(|_| piece.run.is_current()), ..piece });
                }
            }
        }
    }

    /// Removes and returns the queued pieces whose rounds have ended.
    pub(super) fn take_ended(&mut self) -> Vec<Piece> {
        let (current, ended): (Vec<_>, _) =
            self.take_queue().into_iter().partition(|piece| piece.run.is_current());
        current.into_iter().for_each(|piece| self.push(piece));
        ended
    }

    fn take_queue(&mut self) -> VecDeque<Piece> {
        self.queued = Size::default();
        std::mem::take(&mut self.queue)
    }

    /// Ready when a batch is full, or its first record has waited long enough.
    pub(super) fn poll_due(&mut self, task: &mut Task<'_>) -> Poll<()> {
        let Some(first) = self.queue.front() else { return Poll::Pending };
        let Some(deadline) = first.deadline.filter(|it| self.room().is_some() && *it > Instant::now()) else {
            return Poll::Ready(());
        };
        self.timer.take_if(|timer| timer.deadline() != deadline);
        self.timer.get_or_insert_with(|| Box::pin(sleep_until(deadline))).as_mut().poll(task)
    }

    /// Makes [`poll_ends`](Self::poll_ends) report the end of this round.
    pub(super) fn watch(&mut self, claim: &Arc<OwnedPartition>, round: Round) {
        let address = Arc::as_ptr(claim).addr();
        if self.rounds.insert(address, round) != Some(round) {
            self.memory.forget_share();
            let claim = Arc::clone(claim);
            self.ends.push(Box::pin(async move {
                claim.gate.round_ended(round).await;
                (address, round)
            }));
        }
    }

    /// Makes the queued records due if a round of any of them has just ended, because a drain may be waiting for them.
    /// Returns whether it did.
    pub(super) fn poll_ends(&mut self, task: &mut Task<'_>) -> bool {
        let mut has_ended = false;
        while let Poll::Ready(Some((address, round))) = self.ends.poll_next_unpin(task) {
            has_ended = true;
            if self.rounds.get(&address) == Some(&round) {
                self.rounds.remove(&address);
            }
        }
        let is_due = has_ended && self.queue.iter().any(|piece| !piece.run.is_current());
        if is_due {
            self.queue.iter_mut().for_each(|piece| piece.deadline = None);
        }
        is_due
    }
}
