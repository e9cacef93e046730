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

use super::queued_run::QueuedRun;
use crate::actors::stream_queue::delivery::in_flight::{Memory, Size};
use crate::actors::stream_queue::turns::turn::Wait;
use crate::data::registry::{OwnedPartition, Round};

/// The records that have been read, and are neither in a batch nor handled alone.
pub(super) struct Backlog {
    limits: Gather,
    memory: Memory,
    /// The runs that the next batches take, in order. No deadline is earlier than one before it.
    queue: VecDeque<QueuedRun>,
    queue_size: Size,
    /// The runs that no batch may take yet. The key is a partition and not a claim, because records also wait
    /// for a call under an earlier claim.
    blocked: OrderedMap<TopicPartition, Blocked>,
    blocked_sizes: BlockedSizes,
    /// Runs until the first deadline in `queue`.
    timer: Option<Pin<Box<Sleep>>>,
    /// The latest round of each claim that has had records, by the claim's address.
    rounds: OrderedMap<usize, Round>,
    /// The ends of those rounds. Each future keeps its claim, so that no other can have that address.
    ends: FuturesUnordered<LocalBoxFuture<'static, EndedRound>>,
}

struct EndedRound {
    claim_address: usize,
    round: Round,
}

/// Why no batch may take the records of a partition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BlockedBy {
    /// A batch in flight has earlier records.
    Batch,
    /// An earlier record is handled alone, or the first ones wait for a retry or a letter.
    Record,
}

/// The runs of a partition that no batch may take yet.
struct Blocked {
    by: BlockedBy,
    runs: VecDeque<QueuedRun>,
    size: Size,
    /// While one of these guards lives, the partition gets no turn.
    waits: Vec<Wait>,
}

/// The blocked records of all partitions, for each [`BlockedBy`].
#[derive(Default)]
struct BlockedSizes {
    by_batch: Size,
    by_record: Size,
}

impl BlockedSizes {
    fn get_mut(&mut self, by: BlockedBy) -> &mut Size {
        match by {
            BlockedBy::Batch => &mut self.by_batch,
            BlockedBy::Record => &mut self.by_record,
        }
    }
}

impl Backlog {
    pub(super) fn new(limits: Gather, memory: Memory) -> Self {
        Self {
            limits,
            memory,
            queue: VecDeque::new(),
            queue_size: Size::default(),
            blocked: OrderedMap::default(),
            blocked_sizes: BlockedSizes::default(),
            timer: None,
            rounds: OrderedMap::default(),
            ends: FuturesUnordered::new(),
        }
    }

    /// The size of this many full batches.
    pub(super) fn size_of_batches(&self, count: usize) -> Size {
        Size {
            records: self.limits.most_records().saturating_mul(count),
            bytes: self.limits.most_bytes().saturating_mul(count),
        }
    }

    /// What the next batch lacks, unless it is full.
    pub(super) fn room(&self) -> Option<Size> {
        self.room_after(self.queue_size)
    }

    /// What a batch lacks after `gathered`, unless it is full.
    fn room_after(&self, gathered: Size) -> Option<Size> {
        let room = self.size_of_batches(1).after(gathered)?;
        if !self.memory.is_crowded_by(self.blocked_sizes.by_record.weight()) {
            return Some(room);
        }

        // Each partition that fails can leave whole batches waiting behind its failed record. Once those
        // crowd the memory, a batch grows record by record, and only up to a partition's share.
        if gathered.weight() > self.memory.share() {
            return None;
        }
        Some(Size { records: 1, ..room })
    }

    /// How much of a partition may be read now. While it has a batch in flight, its next batch is gathered.
    pub(super) fn room_for(&self, partition: &TopicPartition) -> Option<Size> {
        let Some(blocked) = self.blocked.get(partition) else { return self.room() };

        match blocked.by {
            BlockedBy::Record => None,
            BlockedBy::Batch => {
                // All partitions together gather at most one further batch for each that can be in flight.
                let limit_of_all = self.size_of_batches(self.limits.most_in_flight());
                // Return `None` if they have reached that limit.
                limit_of_all.after(self.blocked_sizes.by_batch)?;
                self.room_after(blocked.size)
            }
        }
    }

    /// Holds `wait` for as long as the partition is blocked.
    pub(super) fn suspend(&mut self, partition: &TopicPartition, wait: Option<Wait>) {
        if let Some(blocked) = self.blocked.get_mut(partition) {
            blocked.waits.extend(wait);
        }
    }

    /// Appends a run. Those before it wait no longer than it does.
    pub(super) fn push(&mut self, mut queued: QueuedRun) {
        let runs = self.admit(&mut queued);

        for earlier in runs.iter_mut().rev() {
            if earlier.deadline <= queued.deadline {
                break;
            }
            earlier.deadline = queued.deadline;
        }
        runs.push_back(queued);
    }

    /// Returns the rest of the run that was just [popped](Self::pop).
    pub(super) fn push_front(&mut self, mut queued: QueuedRun) {
        self.admit(&mut queued).push_front(queued);
    }

    /// Returns runs to the front, where they are due. Each stays behind the earlier records of its claim.
    ///
    /// For example, the batches of 0 to 4 and of 5 to 9 are in flight together, and fail in that order. The
    /// second must not get ahead of the first.
    pub(super) fn put_back(&mut self, returned: impl DoubleEndedIterator<Item = QueuedRun>) {
        let may_overtake = self.limits.allows_reordering();

        for mut queued in returned.rev() {
            let extent = queued.run.extent();
            let runs = self.admit(&mut queued);

            let is_earlier = |other: &QueuedRun| {
                other.run.origin == extent.origin && other.run.range().start < extent.first
            };
            let last_earlier = if may_overtake { runs.iter().rposition(is_earlier) } else { None };
            let position = last_earlier.map_or(0, |index| index + 1);

            runs.insert(position, QueuedRun { deadline: None, ..queued });
        }
    }

    /// Counts a run, and returns the queue that it must be added to.
    fn admit(&mut self, queued: &mut QueuedRun) -> &mut VecDeque<QueuedRun> {
        let size = queued.run.size();
        match self.blocked.get_mut(queued.partition()) {
            Some(blocked) => {
                queued.run.leave_chunk();
                blocked.size += size;
                *self.blocked_sizes.get_mut(blocked.by) += size;
                &mut blocked.runs
            }
            None => {
                self.queue_size += size;
                &mut self.queue
            }
        }
    }

    /// How many records the next batch has at most.
    pub(super) fn next_length(&self) -> usize {
        let Some(first) = self.queue.front() else { return 0 };
        first.limit.min(self.queue_size.records).min(self.limits.most_records())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub(super) fn pop(&mut self) -> Option<QueuedRun> {
        let queued = self.queue.pop_front()?;
        self.queue_size -= queued.run.size();
        Some(queued)
    }

    /// All runs, including the blocked ones.
    pub(super) fn runs(&self) -> impl Iterator<Item = &QueuedRun> {
        self.queue.iter().chain(self.blocked.values().flat_map(|blocked| &blocked.runs))
    }

    /// Keeps the records of these partitions out of the next batches.
    pub(super) fn block<'a>(
        &mut self,
        partitions: impl IntoIterator<Item = &'a TopicPartition>,
        by: BlockedBy,
    ) {
        for partition in partitions {
            let blocked = || Blocked { by, runs: VecDeque::new(), size: Size::default(), waits: Vec::new() };
            self.blocked.entry(partition.clone()).or_insert_with(blocked);
        }
        self.memory.forget_share();

        // Pushing the queued runs again moves those of the blocked partitions aside.
        for queued in self.take_queue() {
            self.push(queued);
        }
    }

    /// Lets batches take the partition's records again.
    pub(super) fn unblock(&mut self, partition: &TopicPartition) {
        let Some(Blocked { by, runs, size, .. }) = self.blocked.remove(partition) else { return };
        *self.blocked_sizes.get_mut(by) -= size;

        match by {
            // The records behind one that was handled alone have waited long enough.
            BlockedBy::Record => self.put_back(runs.into_iter()),
            BlockedBy::Batch => {
                for mut queued in runs {
                    // A drain may be waiting for the records of an ended round.
                    if queued.deadline.is_some() && !queued.run.is_current() {
                        queued.deadline = None;
                    }
                    self.push(queued);
                }
            }
        }
    }

    /// Removes and returns the queued runs whose rounds have ended.
    pub(super) fn take_ended(&mut self) -> Vec<QueuedRun> {
        let (current, ended): (Vec<_>, _) =
            self.take_queue().into_iter().partition(|queued| queued.run.is_current());

        for queued in current {
            self.push(queued);
        }
        ended
    }

    fn take_queue(&mut self) -> VecDeque<QueuedRun> {
        self.queue_size = Size::default();
        std::mem::take(&mut self.queue)
    }

    /// Ready when a batch is full, or its first record has waited long enough.
    pub(super) fn poll_due(&mut self, task: &mut Task<'_>) -> Poll<()> {
        let Some(first) = self.queue.front() else { return Poll::Pending };
        let Some(deadline) = first.deadline else { return Poll::Ready(()) };
        if self.room().is_none() || deadline <= Instant::now() {
            return Poll::Ready(());
        }

        if self.timer.as_ref().is_some_and(|timer| timer.deadline() != deadline) {
            self.timer = None;
        }
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        timer.as_mut().poll(task)
    }

    /// Makes [`poll_ends`](Self::poll_ends) report the end of this round.
    pub(super) fn watch(&mut self, claim: &Arc<OwnedPartition>, round: Round) {
        let claim_address = Arc::as_ptr(claim).addr();
        let watched = self.rounds.insert(claim_address, round);
        if watched == Some(round) {
            return;
        }

        self.memory.forget_share();

        let claim = Arc::clone(claim);
        self.ends.push(Box::pin(async move {
            claim.gate.round_ended(round).await;
            EndedRound { claim_address, round }
        }));
    }

    /// Makes the queued records due if a round of any of them has just ended, because a drain may be waiting
    /// for them. Returns whether it did.
    pub(super) fn poll_ends(&mut self, task: &mut Task<'_>) -> bool {
        let mut has_ended = false;
        while let Poll::Ready(Some(ended)) = self.ends.poll_next_unpin(task) {
            has_ended = true;
            if self.rounds.get(&ended.claim_address) == Some(&ended.round) {
                self.rounds.remove(&ended.claim_address);
            }
        }

        let is_due = has_ended && self.queue.iter().any(|queued| !queued.run.is_current());
        if is_due {
            for queued in &mut self.queue {
                queued.deadline = None;
            }
        }
        is_due
    }
}
