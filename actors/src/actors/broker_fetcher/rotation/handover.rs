//! Moves partitions between the two connections of a fetcher. The source must have no request in flight.

use kafka_troupe_proto::TopicPartition;

use super::entry::{Entry, RequestState};
use super::{Rotation, Stream};
use crate::actors::broker_fetcher::FetchSettings;

impl Rotation {
    /// Moves every second partition with lag to `other`, if the link idles between fetches, or if even the largest
    /// fetches leave the streams waiting.
    pub(in super::super) fn share_backlog(&mut self, other: &mut Self, settings: &FetchSettings) {
        let limited = self.streams.iter().filter(|stream| stream.growth.is_too_small);
        let bytes = limited.map(|stream| stream.growth.bytes).fold(0, usize::saturating_add);
        let max_bytes = usize::try_from(settings.adaptive_max_bytes).unwrap_or_default();
        let is_largest = bytes > 0 && bytes >= max_bytes;

        let waits = |stream: &Stream| stream.growth.has_idled || (is_largest && stream.growth.is_too_small);
        if !self.streams.iter().any(waits) {
            return;
        }

        let behind =
            self.active_entries().filter(|entry| waits(&self.streams[entry.stream]) && entry.is_behind());
        let half = behind.skip(1).step_by(2).map(key).collect();
        self.hand_over(half, other);
    }

    /// Moves the partitions that no longer need a second connection to `other`.
    pub(in super::super) fn return_caught_up(&mut self, other: &mut Self) {
        let is_done = |entry: &&Entry| self.streams[entry.stream].growth.bytes == 0 || !entry.is_behind();
        let done = self.entries.values().filter(is_done).map(key).collect();
        self.hand_over(done, other);
    }

    fn hand_over(&mut self, keys: Vec<TopicPartition>, other: &mut Self) {
        for key in keys {
            let Some(entry) = self.remove(&key) else { continue };

            // The stream keeps its grown size on the other connection.
            let grown_bytes = self.streams[entry.stream].growth.bytes;
            let stream = other.stream_of(&entry.assigned);
            let growth = &mut other.streams[stream].growth;
            growth.bytes = grown_bytes.max(growth.bytes);

            let order = other.take_order();
            other.insert(Entry { stream, order, request: RequestState::None, due_by: None, ..entry });
        }
    }
}

fn key(entry: &Entry) -> TopicPartition {
    entry.assigned.partition.topic_partition.clone()
}
