//! Applies a fetch response to the rotation, part by part.

use std::ops::Range;
use std::sync::Arc;

use actix::Recipient;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::health::skip_advice;
use kafka_troupe_proto::kafka::error_code::Disposition;
use kafka_troupe_proto::kafka::fetch::FetchedPartition;
use tokio::time::Instant;

use super::entry::{Entry, Request};
use super::growth::{Observed, Timing};
use super::{Rotation, Stream};
use crate::actors::broker_fetcher::verdict::{Verdict, judge};
use crate::actors::broker_fetcher::{FailedPartition, FetchSettings};
use crate::data::registry::{Credit, FetchedChunk, OwnedPartition};

/// The result of applying a part of a fetch response.
#[derive(Default)]
pub(in super::super) struct FetchOutcome {
    /// The chunks and their streams, in response order.
    pub(in super::super) chunks: Vec<(Recipient<FetchedChunk>, FetchedChunk)>,
    /// Partitions removed from the rotation because of an error.
    pub(in super::super) failed: Vec<FailedPartition>,
    /// Partitions removed because their next batch exceeds the fetch size limit.
    pub(in super::super) oversize: Vec<FailedPartition>,
    /// Partitions removed because the leader redirected them, each with the id of the preferred replica.
    pub(in super::super) moved: Vec<(Arc<OwnedPartition>, i32)>,
}

type Part = [(TopicPartition, FetchedPartition)];

impl Rotation {
    /// Notes that the response to the last request began to arrive `at` that time.
    pub(in super::super) fn response_began(&mut self, at: Instant) {
        self.response_began = Some(at);
        for stream in &mut self.streams {
            let (was_crowded, was_empty) = (stream.credit.is_half_full(), stream.credit.used().1 == 0);
            stream.growth.last = Observed { was_crowded, was_empty, ..Observed::default() };
        }
    }

    /// The full streams that have records in this part.
    pub(in super::super) fn full_streams(&self, part: &Part) -> Vec<Arc<Credit>> {
        let entries = part
            .iter()
            .filter_map(|(key, fetched)| self.entries.get(key).filter(|it| overflows(it, fetched)));
        entries.map(|entry| Arc::clone(&entry.assigned.partition.credit)).collect()
    }

    /// Discards this part's records for full streams, and the rest of their record sets. They are requested again.
    pub(in super::super) fn discard_overflow(&mut self, part: &Part) {
        for (key, fetched) in part {
            if let Some(entry) = self.entries.get_mut(key).filter(|entry| overflows(entry, fetched)) {
                entry.request = Request::None;
                self.streams[entry.stream].growth.last.has_overflowed = true;
                self.activate(key);
            }
        }
    }

    /// Applies a part of a response.
    pub(in super::super) fn apply(
        &mut self,
        part: Vec<(TopicPartition, FetchedPartition)>,
        settings: &FetchSettings,
    ) -> FetchOutcome {
        let mut outcome = FetchOutcome::default();
        for (key, fetched) in part {
            self.take(&key, fetched, settings, &mut outcome);
        }
        if !outcome.chunks.is_empty() {
            self.note_waiting();
        }
        outcome
    }

    /// Adapts the fetch sizes to a response that has been applied.
    pub(in super::super) fn response_ended(&mut self, timing: Timing, settings: &FetchSettings) {
        let most = usize::try_from(settings.adaptive_max_bytes).unwrap_or_default();
        for Stream { credit, growth, .. } in &mut self.streams {
            // no lag is known before the first response, but a fast handler shows by its end
            growth.last.was_starved |= growth.last.was_empty && credit.used().1 < growth.last.bytes / 2;
            growth.adapt(timing, settings.chunk_bytes(), most);
        }
    }

    /// Confirms the log ends of the partitions that the last response omitted because nothing has changed. Quiet
    /// partitions are confirmed once per review.
    pub(in super::super) fn confirm_omitted(&mut self) {
        let now = Instant::now();
        let confirm = |entry: &Entry| {
            if entry.request == Request::Sent {
                entry.assigned.partition.log.confirm_high_watermark(now);
            }
        };
        match std::mem::take(&mut self.was_reviewed) {
            true => self.entries.values().for_each(confirm),
            false => self.active_entries().for_each(confirm),
        }
    }

    fn take(
        &mut self,
        key: &TopicPartition,
        fetched: FetchedPartition,
        settings: &FetchSettings,
        outcome: &mut FetchOutcome,
    ) {
        let order = self.take_order();
        self.activate(key);
        let Some(entry) = self.entries.get_mut(key) else { return };
        let is_first = match entry.request {
            Request::None | Request::Empty => return,
            Request::Sent => true,
            Request::Served => false,
        };
        if is_first {
            entry.request = Request::Empty;
        }
        let partition = Arc::clone(&entry.assigned.partition);
        match judge(&key.topic, entry.next, entry.follows, &fetched) {
            Verdict::Nothing => {
                note_end(&partition, &fetched, settings);
                if entry.next == fetched.high_watermark {
                    partition.found_log_end(entry.next);
                }
            }
            Verdict::Records { next_offset, bytes, leader_epoch } => {
                let observed = &mut self.streams[entry.stream].growth.last;
                observed.was_starved |= is_first && partition.queue.is_idle() && entry.is_behind();
                observed.bytes += bytes;
                note_end(&partition, &fetched, settings);
                (entry.order, entry.due_by) = (order, None);
                self.served += u64::from(is_first);
                outcome.chunks.push(entry.chunk(fetched, bytes, next_offset, leader_epoch));
                observed.has_backlog |= entry.is_behind();
            }
            // the broker cut the record set inside its last batch
            Verdict::Oversize { .. } if !is_first => {}
            Verdict::Oversize { size, next_offset } => {
                if let Some(raised) = raised(entry.max_bytes(), size, settings) {
                    entry.raised = Some(raised);
                } else if let Some(next_offset) = partition.omits(entry.next) {
                    // the batch is skipped, so a chunk without records moves the stream past it
                    outcome.chunks.push(entry.chunk(fetched, 0, next_offset, -1));
                } else {
                    let mut why = too_large(entry.next, size, settings);
                    if let Some(next_offset) = next_offset {
                        why = offer_skip(&partition, entry.next..next_offset, &why);
                    }
                    partition.problems.set_oversized_batch(entry.next);
                    outcome.oversize.push((partition, Disposition::Retry, why));
                    self.remove(key);
                }
            }
            Verdict::ReadFrom(replica) => {
                outcome.moved.push((partition, replica));
                self.remove(key);
            }
            Verdict::Failed(disposition, why) => {
                outcome.failed.push((partition, disposition, why));
                self.remove(key);
            }
        }
    }
}

fn overflows(entry: &Entry, fetched: &FetchedPartition) -> bool {
    let is_wanted = entry.request != Request::None && !fetched.records.is_empty();
    is_wanted && entry.assigned.partition.credit.free_bytes() == 0
}

/// Returns the next fetch size after `asked` bytes did not hold a batch of `size`, or `None` if no allowed size helps.
pub(super) fn raised(asked: i32, size: Option<usize>, settings: &FetchSettings) -> Option<i32> {
    let limit = settings.partition_max_bytes_limit;
    let wanted =
        size.map_or(asked.saturating_mul(2).min(limit), |size| i32::try_from(size).unwrap_or(i32::MAX));
    (asked < wanted && wanted <= limit).then_some(wanted)
}

fn too_large(offset: i64, size: Option<usize>, settings: &FetchSettings) -> String {
    let size = size.map_or("of unknown size".to_owned(), |size| format!("of {size} bytes"));
    format!(
        "the batch at offset {offset}, {size}, exceeds fetch.message.max.bytes ({}): raise it, or \
         troupe.fetch.message.max.bytes.limit ({})",
        settings.partition_max_bytes, settings.partition_max_bytes_limit
    )
}

/// Lets an operator or the application skip the batch with these offsets. Returns `why` with advice on how.
fn offer_skip(partition: &OwnedPartition, offsets: Range<i64>, why: &str) -> String {
    let TopicPartition { topic, partition: number, .. } = &partition.topic_partition;
    let advice = if offsets.end == offsets.start + 1 {
        skip_advice(topic, *number, offsets.start)
    } else {
        format!("to give up its records, use Skip in the dashboard, or seek to offset {}", offsets.end)
    };

    partition.name(partition.blocking_input(offsets, why, 1));
    format!("{why}; {advice}")
}

/// Records a successful fetch and the log end, which is the last stable offset under `read_committed`.
fn note_end(partition: &OwnedPartition, fetched: &FetchedPartition, settings: &FetchSettings) {
    partition.problems.clear_fetch_failure();
    let stable = fetched.last_stable_offset.filter(|_| settings.read_committed());
    let end = stable.unwrap_or(fetched.high_watermark);
    if end >= 0 {
        partition.log.set_high_watermark(end);
    }
}
