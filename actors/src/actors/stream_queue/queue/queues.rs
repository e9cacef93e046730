//! The chunks of a stream: one queue per partition, served round-robin.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;

use crate::actors::stream_queue::FetchedChunk;
use crate::data::registry::OwnedPartition;

#[derive(Default)]
pub(crate) struct Queues {
    queues: OrderedMap<TopicPartition, VecDeque<FetchedChunk>>,
    /// The keys of `queues` that are not `in_turn`, in the order of their next turns.
    order: VecDeque<TopicPartition>,
    /// The partitions whose turn has not ended, if several have turns at once.
    in_turn: BTreeSet<TopicPartition>,
}

impl Queues {
    fn queue_of(&mut self, chunk: &FetchedChunk) -> &mut VecDeque<FetchedChunk> {
        let key = &chunk.partition.topic_partition;
        self.queues.entry(key.clone()).or_insert_with(|| {
            if !self.in_turn.contains(key) {
                self.order.push_back(key.clone());
            }
            VecDeque::new()
        })
    }

    /// Appends a fetched chunk to the queue of its partition.
    pub(crate) fn push(&mut self, chunk: FetchedChunk) {
        self.queue_of(&chunk).push_back(chunk);
    }

    /// Puts an unfinished chunk back at the head of its queue.
    pub(crate) fn put_back(&mut self, chunk: FetchedChunk) {
        self.queue_of(&chunk).push_front(chunk);
    }

    /// Takes the first chunk of the next partition that is neither waiting nor in a turn.
    pub(crate) fn next(&mut self) -> Option<FetchedChunk> {
        for _ in 0..self.order.len() {
            let Some(key) = self.order.pop_front() else { continue };
            let Some(queue) = self.queues.get_mut(&key) else { continue };

            while queue.front().is_some_and(|chunk| !chunk.is_current()) {
                queue.pop_front();
            }
            let is_ready = queue.front().is_some_and(|chunk| !chunk.partition.queue.is_waiting());
            let chunk = if is_ready { queue.pop_front() } else { None };

            if queue.is_empty() {
                self.queues.remove(&key);
            } else {
                self.order.push_back(key);
            }

            if chunk.is_some() {
                return chunk;
            }
        }

        None
    }

    /// Gives a partition no further turn until [`end_turn`](Self::end_turn).
    pub(crate) fn begin_turn(&mut self, partition: &TopicPartition) {
        // Taking its chunk has moved the partition to the back.
        if let Some(position) = self.order.iter().rposition(|key| key == partition) {
            self.order.remove(position);
        }
        self.in_turn.insert(partition.clone());
    }

    /// Lets a partition have turns again, after all that are waiting for one.
    pub(crate) fn end_turn(&mut self, partition: TopicPartition) {
        let was_in_turn = self.in_turn.remove(&partition);
        if was_in_turn && self.queues.contains_key(&partition) {
            self.order.push_back(partition);
        }
    }

    pub(crate) fn end_all_turns(&mut self) {
        while let Some(partition) = self.in_turn.first().cloned() {
            self.end_turn(partition);
        }
    }

    /// Takes the first chunk of one claim, unless it is waiting. A stream uses either this or
    /// [`next`](Self::next).
    pub(crate) fn next_of(&mut self, claim: &Arc<OwnedPartition>) -> Option<FetchedChunk> {
        let queue = self.queues.get_mut(&claim.topic_partition)?;
        queue.retain(FetchedChunk::is_current);

        let is_ready = Arc::ptr_eq(&queue.front()?.partition, claim) && !claim.queue.is_waiting();
        if is_ready { queue.pop_front() } else { None }
    }

    /// Removes the queues without chunks. [`next`](Self::next) does that as it passes them, but
    /// [`next_of`](Self::next_of) never visits a partition that has left.
    pub(crate) fn remove_empty(&mut self) {
        self.queues.retain(|_, queue| !queue.is_empty());
        self.order.retain(|partition| self.queues.contains_key(partition));
    }

    /// Whether no partition outside a turn has a queue. A queue may outlast its chunks.
    pub(crate) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    /// The first chunk of each queue.
    pub(crate) fn heads(&self) -> impl Iterator<Item = &FetchedChunk> {
        self.queues.values().filter_map(VecDeque::front)
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(&FetchedChunk) -> bool) {
        for queue in self.queues.values_mut() {
            queue.retain(&keep);
        }
    }
}
