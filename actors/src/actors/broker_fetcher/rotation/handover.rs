//! Moves partitions between the two connections of a fetcher.
//!
//! A connection has one request in flight, so it receives nothing for a round trip after each response. With
//! a distant broker, the streams can run empty in that time. A second connection has its own request in
//! flight, so its records can arrive meanwhile. It takes half of the partitions with lag, and returns them as
//! they catch up.
//!
//! The connection that gives up a partition must have no request in flight.

use kafka_troupe_proto::TopicPartition;

use super::entry::{Entry, RequestState};
use super::{Rotation, Stream};
use crate::actors::broker_fetcher::FetchSettings;

impl Rotation {
    /// Moves half of the partitions with lag to `other`, for the streams that one connection cannot keep
    /// busy.
    ///
    /// Such a stream ran empty during the round trip to a distant broker, or it needs larger responses
    /// although those have reached `troupe.fetch.adaptive.max.bytes`.
    pub(in super::super) fn split_backlog(&mut self, other: &mut Self, settings: &FetchSettings) {
        let wanting_more = self.streams.iter().filter(|stream| stream.growth.is_too_small);
        let grown_bytes = wanting_more.map(|stream| stream.growth.bytes).fold(0, usize::saturating_add);
        let max_bytes = usize::try_from(settings.adaptive_max_bytes).unwrap_or_default();
        let is_at_max = grown_bytes > 0 && grown_bytes >= max_bytes;

        let is_undersupplied = |stream: &Stream| {
            stream.growth.wants_second_connection || (is_at_max && stream.growth.is_too_small)
        };
        if !self.streams.iter().any(is_undersupplied) {
            return;
        }

        let behind = self
            .active_entries()
            .filter(|entry| is_undersupplied(&self.streams[entry.stream]) && entry.is_behind());
        let half = behind.skip(1).step_by(2).map(key).collect();
        self.hand_over(half, other);
    }

    /// Moves the partitions to `other` that have no lag, or whose stream is back at the configured fetch
    /// size.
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

            // A partition that the broker passes over stays overdue. With a new deadline, its stall would
            // seem to end at each move.
            let is_overdue = entry.due_by.is_some_and(|due_by| self.record_sets > due_by);
            let due_by = is_overdue.then_some(0);

            let order = other.take_order();
            other.insert(Entry { stream, order, request: RequestState::None, due_by, ..entry });
        }
    }
}

fn key(entry: &Entry) -> TopicPartition {
    entry.assigned.partition.topic_partition.clone()
}
