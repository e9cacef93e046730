//! The chunks of a stream: one queue per partition, served round-robin.

use std::collections::VecDeque;
use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;

use crate::actors::stream_queue::FetchedChunk;
use crate::data::registry::OwnedPartition;

#[derive(Default)]
pub(crate) struct Queues {
    queues: OrderedMap<TopicPartition, VecDeque<FetchedChunk>>,
    /// The keys of `queues`, in the order of their next turns.
    order: VecDeque<TopicPartition>,
}

impl Queues {
    fn queue_of(&mut self, chunk: &FetchedChunk) -> &mut VecDeque<FetchedChunk> {
        let key = &chunk.partition.topic_partition;
        self.queues.entry(key.clone()).or_insert_with(|| {
            self.order.push_back(key.clone());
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

    /// Takes the first chunk of the next partition that is not waiting.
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

    /// Takes the first chunk of one claim, unless it is waiting. A stream uses either this or [`next`](Self::next).
    pub(crate) fn next_of(&mut self, claim: &Arc<OwnedPartition>) -> Option<FetchedChunk> {
        let queue = self.queues.get_mut(&claim.topic_partition)?;
        queue.retain(FetchedChunk::is_current);

        let is_ready = Arc::ptr_eq(&queue.front()?.partition, claim) && !claim.queue.is_waiting();
        if is_ready { queue.pop_front() } else { None }
    }

    /// Whether no partition has a queue. A queue may outlast its chunks.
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
