//! Applies a fetch response to the rotation, part by part.

use std::ops::Range;
use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::error_code::Disposition;
use kafka_troupe_proto::kafka::fetch::FetchedPartition;
use tokio::time::Instant;

use super::entry::{AddressedChunk, Entry, RequestState};
use super::growth::{Observed, Timing};
use super::{Rotation, Stream};
use crate::actors::broker_fetcher::partition_result::{PartitionResult, interpret};
use crate::actors::broker_fetcher::{FailedPartition, FetchSettings};
use crate::data::registry::{Credit, NO_EPOCH, OwnedPartition};

/// The result of applying a part of a fetch response.
#[derive(Default)]
pub(in super::super) struct FetchOutcome {
    /// In response order.
    pub(in super::super) chunks: Vec<AddressedChunk>,
    /// Partitions removed from the rotation because of an error.
    pub(in super::super) failed: Vec<FailedPartition>,
    /// Partitions removed because their next batch exceeds the fetch size limit.
    pub(in super::super) oversize: Vec<FailedPartition>,
    /// Partitions removed because the leader redirected them, each with the id of the preferred replica.
    pub(in super::super) moved: Vec<(Arc<OwnedPartition>, i32)>,
    /// Whether a chunk has records that an earlier response has shown to exist.
    has_backlog: bool,
}

/// The partitions of a response that were read together.
type Part = [(TopicPartition, FetchedPartition)];

impl Rotation {
    /// Notes that the response to the last request began to arrive `at` that time.
    pub(in super::super) fn response_began(&mut self, at: Instant) {
        self.response_began = Some(at);

        for stream in &mut self.streams {
            let was_half_full = stream.credit.is_half_full();
            let (_, queued_bytes) = stream.credit.used();
            let was_empty = queued_bytes == 0;
            stream.growth.last = Observed { was_half_full, was_empty, ..Observed::default() };
        }
    }

    /// The full streams that have records in this part.
    pub(in super::super) fn full_streams(&self, part: &Part) -> Vec<Arc<Credit>> {
        let entries = part
            .iter()
            .filter_map(|(key, fetched)| self.entries.get(key).filter(|entry| overflows(entry, fetched)));
        entries.map(|entry| Arc::clone(&entry.assigned.partition.credit)).collect()
    }

    /// Discards this part's records for full streams, and the rest of their record sets. They are requested
    /// again.
    pub(in super::super) fn discard_overflow(&mut self, part: &Part) {
        for (key, fetched) in part {
            if let Some(entry) = self.entries.get_mut(key).filter(|entry| overflows(entry, fetched)) {
                // Later parts of this record set must be ignored too, or the stream would miss the discarded
                // offsets.
                entry.request = RequestState::None;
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
            self.apply_partition(&key, fetched, settings, &mut outcome);
        }

        if !outcome.chunks.is_empty() {
            self.note_records(outcome.has_backlog);
        }
        outcome
    }

    /// Adapts the fetch sizes to a response that has been applied.
    pub(in super::super) fn response_ended(&mut self, timing: Timing, settings: &FetchSettings) {
        if timing.is_throttled {
            self.note_throttling();
        }

        let max_bytes = usize::try_from(settings.adaptive_max_bytes).unwrap_or_default();

        for Stream { credit, growth, .. } in &mut self.streams {
            // No lag is known before the first response. But a stream that was empty, and has less than half
            // of the response queued by its end, has kept pace with it.
            let (_, queued_bytes) = credit.used();
            growth.last.was_starved |= growth.last.was_empty && queued_bytes < growth.last.bytes / 2;

            growth.adapt(timing, settings.chunk_bytes(), max_bytes);
        }
    }

    /// Confirms the log ends of the partitions that the last response omitted because nothing has changed.
    /// Quiet partitions are confirmed once per review.
    pub(in super::super) fn confirm_omitted(&mut self) {
        let now = Instant::now();
        let confirm = |entry: &Entry| {
            if entry.request == RequestState::Sent {
                entry.assigned.partition.log.confirm_high_watermark(now);
            }
        };

        if self.was_reviewed {
            self.was_reviewed = false;
            for entry in self.entries.values() {
                confirm(entry);
            }
        } else {
            for entry in self.active_entries() {
                confirm(entry);
            }
        }
    }

    /// Applies what a part of a response says about one partition. A large record set spans several parts.
    fn apply_partition(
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
            RequestState::None | RequestState::Empty => return,
            RequestState::Sent => true,
            RequestState::Served => false,
        };
        if is_first {
            entry.request = RequestState::Empty;
        }

        let claim = Arc::clone(&entry.assigned.partition);
        match interpret(&key.topic, entry.next, entry.follows, &fetched) {
            PartitionResult::Nothing => {
                entry.is_new = false;
                note_end(&claim, &fetched, settings);
                if entry.next == fetched.high_watermark {
                    claim.found_log_end(entry.next);
                }
            }
            PartitionResult::Records { next_offset, bytes, leader_epoch } => {
                // This lag is what earlier responses have shown, so it is read before the new log end is
                // noted.
                let observed = &mut self.streams[entry.stream].growth.last;
                observed.was_starved |= is_first && claim.queue.is_idle() && entry.is_behind();
                outcome.has_backlog |= entry.is_behind();
                observed.bytes += bytes;
                note_end(&claim, &fetched, settings);

                entry.order = order;
                entry.due_by = None;
                self.record_sets += u64::from(is_first);

                let chunk = entry.chunk(fetched, bytes, next_offset, leader_epoch);
                outcome.chunks.push(chunk);
                observed.has_backlog |= entry.is_behind();
            }
            // Whole batches came before this one, so the broker has merely cut the record set inside its last
            // batch.
            PartitionResult::Oversize { .. } if !is_first => {}
            PartitionResult::Oversize { size, next_offset } => {
                if let Some(raised) = raised(entry.max_bytes(), size, settings) {
                    entry.raised = Some(raised);
                } else if let Some(next_offset) = claim.omits(entry.next) {
                    // The batch has been given up, so a chunk without records moves the stream past it.
                    let chunk = entry.chunk(fetched, 0, next_offset, NO_EPOCH);
                    outcome.chunks.push(chunk);
                } else {
                    let mut why = too_large(entry.next, size, settings);
                    if let Some(next_offset) = next_offset {
                        why = offer_skip(&claim, entry.next..next_offset, &why);
                    }

                    claim.problems.set_oversized_batch(entry.next);
                    outcome.oversize.push((claim, Disposition::Retry, why));
                    self.remove(key);
                }
            }
            PartitionResult::ReadFrom(replica) => {
                outcome.moved.push((claim, replica));
                self.remove(key);
            }
            PartitionResult::Failed(disposition, why) => {
                outcome.failed.push((claim, disposition, why));
                self.remove(key);
            }
        }
    }
}

/// Whether `fetched` brings requested records for a stream without free bytes.
fn overflows(entry: &Entry, fetched: &FetchedPartition) -> bool {
    let is_wanted = entry.request != RequestState::None && !fetched.records.is_empty();
    is_wanted && entry.assigned.partition.credit.free_bytes() == 0
}

/// Returns the next fetch size after `asked` bytes did not hold a batch of `size`, or `None` if no allowed
/// size helps.
pub(super) fn raised(asked: i32, size: Option<usize>, settings: &FetchSettings) -> Option<i32> {
    let limit = settings.partition_max_bytes_limit;
    let wanted = match size {
        Some(size) => i32::try_from(size).unwrap_or(i32::MAX),
        None => asked.saturating_mul(2).min(limit),
    };

    (asked < wanted && wanted <= limit).then_some(wanted)
}

/// The error message for a batch that no allowed fetch size can hold.
fn too_large(offset: i64, size: Option<usize>, settings: &FetchSettings) -> String {
    let size = size.map_or("of unknown size".to_owned(), |size| format!("of {size} bytes"));
    format!(
        "the batch at offset {offset}, {size}, exceeds troupe.decompressed.batch.max.bytes ({}): raise it",
        settings.partition_max_bytes_limit
    )
}

/// Lets an operator or the application skip the batch with these offsets. Returns `why` with advice on how.
fn offer_skip(claim: &OwnedPartition, offsets: Range<i64>, why: &str) -> String {
    let TopicPartition { topic, partition, .. } = &claim.topic_partition;
    let advice = if offsets.end == offsets.start + 1 {
        let offset = offsets.start;
        format!(
            "to give up this record, use Skip in the dashboard, or call skip({topic:?}, {partition}, \
             {offset})"
        )
    } else {
        format!("to give up its records, use Skip in the dashboard, or seek to offset {}", offsets.end)
    };

    // The log and the status will name this batch, so the claim remembers it as a blocking input.
    let attempts = 1;
    claim.remember_named(claim.blocking_input(offsets, why, attempts));
    format!("{why}; {advice}")
}

/// Records a successful fetch and where the log ends.
fn note_end(claim: &OwnedPartition, fetched: &FetchedPartition, settings: &FetchSettings) {
    claim.problems.clear_fetch_failure();

    let end = match fetched.last_stable_offset {
        Some(stable) if settings.read_committed() => stable,
        _ => fetched.high_watermark,
    };
    if end >= 0 {
        claim.log.set_ends(end, fetched.high_watermark);
    }
}
