//! The state of one partition. No I/O.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::error_code::{Disposition, ErrorCode};
use kafka_troupe_proto::kafka::fetch::{FetchPartition, FetchedPartition};
use kafka_troupe_proto::kafka::metadata::TopicId;
use kafka_troupe_proto::kafka::offset_for_leader_epoch::{EpochEnd, EpochPartition};
use kafka_troupe_proto::kafka::records::extent;
use kafka_troupe_proto::lineage::{LOWER_EPOCH_GRACE, Lineage, Verdict};
use tokio::time::Instant;

use super::retry::{Patience, Retry};
use super::walk::Chunk;
use super::{PartitionReadError, PartitionReadOptions, ReadUntil, StartAt};
use crate::clients::brokers::{Acl, BrokerAddress};
use crate::data::registry::NO_EPOCH;

/// The progress of reading one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReadProgress {
    /// The offset at which reading began.
    pub start: i64,
    /// The next offset to read.
    pub position: i64,
    /// The log end offset when reading began. Under `read_committed` it is the last stable offset, except
    /// with [`ReadUntil::HighWatermark`]. The reader lowers it if the log was truncated, or ends in a
    /// compacted gap.
    pub log_end: i64,
    /// The high watermark when reading began. If it exceeds `log_end` from the start, a transaction was open.
    pub high_watermark: i64,
}

/// The log offsets that the leader reported.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    pub(super) log_start: i64,
    /// The last stable offset under `read_committed`.
    pub(super) log_end: i64,
    pub(super) high_watermark: i64,
    /// Asked only if [`BoundsQuery::asks_for_policy`].
    pub(super) is_compacted: bool,
    /// The offset for the requested timestamp.
    pub(super) at_time: Option<i64>,
}

impl Bounds {
    /// The offset that `start` stands for. It may lie outside the log.
    fn resolve(&self, start: StartAt) -> i64 {
        match start {
            StartAt::Earliest => self.log_start,
            StartAt::Latest => self.log_end,
            StartAt::BeforeEnd(count) => {
                let count = i64::try_from(count).unwrap_or(i64::MAX);
                self.log_end.saturating_sub(count).max(self.log_start)
            }
            StartAt::Offset(offset) => offset,
            StartAt::Time(_) => self.at_time.unwrap_or(self.log_end),
        }
    }
}

/// What a partition asks its leader besides the log start and end offsets.
#[derive(Clone, Copy, Default)]
pub(super) struct BoundsQuery {
    /// A timestamp to look up.
    pub(super) time: Option<i64>,
    /// Whether to ask for the topic's `cleanup.policy`.
    pub(super) asks_for_policy: bool,
}

/// How many consecutive metadata responses must lack a partition before it counts as missing: a broker may be
/// behind.
const MISSING_CHECKS: u32 = 3;

/// How often the leader is looked up again before a log counts as truncated: a deposed leader has a shorter
/// log too.
const TRUNCATION_CHECKS: u32 = 3;

/// How long fetches must stay empty before the log end is checked again. The high watermark of a newly
/// elected leader lags until its followers have fetched.
const QUIET_PERIOD: Duration = Duration::from_secs(5);

/// After this many [`QUIET_PERIOD`]s before the end of a compacted log, the reader concludes that the log
/// cleaner has removed the remaining batches.
const TAIL_CHECKS: u32 = 3;

/// What the partition needs next from its leader.
#[derive(Clone, Copy, Debug)]
enum Place {
    /// The log bounds, to resolve the start position.
    Begin(StartAt),
    /// The log bounds, to confirm that this offset is out of range. A fetch error alone does not prove it.
    Outside(i64),
    /// Records.
    At(ReadProgress),
    /// The log end again, because fetches are empty before the expected end.
    End(ReadProgress),
}

/// The position of one partition, its leader, and the evidence about its log that is not yet conclusive.
pub(super) struct PartitionState {
    pub(super) key: Arc<TopicPartition>,
    /// The presumed leader.
    pub(super) leader: Option<BrokerAddress>,
    /// Its epoch in the metadata.
    pub(super) leader_epoch: Option<i32>,
    /// Whether that metadata had an id for the topic. If not, the leader may know none either.
    pub(super) leader_has_ids: bool,
    pub(super) lineage: Lineage,
    /// The topic was recreated, so the progress refers to the deleted one.
    is_outdated: bool,
    place: Place,
    /// The last progress, kept while `place` has none.
    last_progress: Option<ReadProgress>,
    /// The fetch size, which grows to fit the largest batch.
    pub(super) fetch_bytes: i32,
    /// Set by a permanent error or by `leave`, and cleared by a seek.
    stopped: bool,
    /// A fetched chunk is waiting to be decoded.
    pub(super) is_queued: bool,
    pub(super) retry: Retry,
    /// The explanation of the last authorization error.
    pub(super) denial: Option<String>,
    /// How often in a row the leader has reported a log that is too short for the position; see
    /// [`TRUNCATION_CHECKS`].
    short_logs: u32,
    /// Since when fetches have been empty.
    quiet_since: Option<Instant>,
    /// How often in a row the leader has returned no record of any partition for [`QUIET_PERIOD`], although
    /// this one has lag.
    pub(super) quiet_periods: u32,
    /// The offset of the last open transaction that was logged.
    reported_transaction: Option<i64>,
    /// How many consecutive metadata responses lacked the partition.
    omissions: u32,
    /// Since when every lookup has named a leader of an earlier epoch than the position's.
    lower_epoch_since: Option<Instant>,
}

impl PartitionState {
    pub(super) fn new(key: TopicPartition, start: StartAt, fetch_bytes: i32) -> Self {
        Self {
            key: Arc::new(key),
            leader: None,
            leader_epoch: None,
            leader_has_ids: false,
            place: Place::Begin(start),
            last_progress: None,
            fetch_bytes,
            stopped: false,
            is_queued: false,
            lineage: Lineage::default(),
            is_outdated: false,
            quiet_periods: 0,
            reported_transaction: None,
            retry: Retry::default(),
            denial: None,
            short_logs: 0,
            quiet_since: None,
            omissions: 0,
            lower_epoch_since: None,
        }
    }

    /// A copy of the key, for an error or a request.
    pub(super) fn partition(&self) -> TopicPartition {
        TopicPartition::clone(&self.key)
    }

    pub(super) fn progress(&self) -> Option<ReadProgress> {
        match self.place {
            Place::At(progress) | Place::End(progress) => Some(progress),
            Place::Begin(_) | Place::Outside(_) => self.last_progress,
        }
    }

    /// `Some` if the log bounds are needed.
    pub(super) fn wants_bounds(&self) -> Option<BoundsQuery> {
        // The validation comes first, because the point of a truncation is more exact than the end of the
        // log.
        if self.wants_validation().is_some() {
            return None;
        }

        match self.place {
            Place::At(_) => None,
            Place::Begin(StartAt::Time(time)) => {
                Some(BoundsQuery { time: Some(time), ..BoundsQuery::default() })
            }
            Place::Begin(_) | Place::Outside(_) => Some(BoundsQuery::default()),
            Place::End(_) => {
                let is_last_check = self.quiet_periods + 1 >= TAIL_CHECKS;
                Some(BoundsQuery { time: None, asks_for_policy: is_last_check })
            }
        }
    }

    /// `Some` if a new leader must confirm the position.
    pub(super) fn wants_validation(&self) -> Option<EpochPartition> {
        self.lineage.question(self.key.partition, self.leader_epoch)
    }

    pub(super) fn leader_id(&self) -> Option<i32> {
        self.leader.as_ref().map(|leader| leader.id)
    }

    /// Whether the last fetch returned no records.
    pub(super) fn is_quiet(&self) -> bool {
        self.quiet_since.is_some()
    }

    /// Whether the start position is resolved, or the partition is stopped.
    pub(super) fn is_begun(&self) -> bool {
        self.stopped || self.progress().is_some()
    }

    /// The offset before which reading ends. `None` if it never ends, or the log end is not known yet.
    pub(super) fn end_offset(&self, until: ReadUntil) -> Option<i64> {
        match until {
            ReadUntil::Forever => None,
            ReadUntil::LogEnd | ReadUntil::HighWatermark => self.progress().map(|progress| progress.log_end),
            ReadUntil::Offset(offset) => Some(offset),
        }
    }

    /// Whether the partition is stopped or has reached its end.
    pub(super) fn is_over(&self, until: ReadUntil) -> bool {
        let reached = |end: i64| matches!(self.place, Place::At(progress) if progress.position >= end);
        self.stopped || self.end_offset(until).is_some_and(reached)
    }

    /// The offset to fetch from, if it is to be fetched.
    pub(super) fn fetch_offset(&self, until: ReadUntil) -> Option<i64> {
        let Place::At(progress) = self.place else { return None };

        let must_wait = self.is_queued || self.wants_validation().is_some();
        if must_wait || self.is_over(until) {
            return None;
        }
        Some(progress.position)
    }

    /// Marks the offsets before `position` as read.
    pub(super) fn advance(&mut self, position: i64) {
        if let Place::At(progress) = &mut self.place {
            progress.position = progress.position.max(position);
        }
    }

    pub(super) fn seek(&mut self, offset: i64) {
        self.stopped = false;
        self.is_queued = false;
        self.quiet_since = None;
        self.quiet_periods = 0;
        self.retry.reset();
        self.lineage.moved(None);

        // The bounds of a deleted topic say nothing about the new one, so they are requested again.
        if self.is_outdated {
            self.is_outdated = false;
            self.last_progress = None;
            self.place = Place::Begin(StartAt::Offset(offset));
            return;
        }

        self.place = match self.progress() {
            Some(progress) => Place::At(ReadProgress { position: offset, ..progress }),
            None => Place::Begin(StartAt::Offset(offset)),
        };
    }

    pub(super) fn stop(&mut self) {
        self.stopped = true;
    }

    /// Takes the topic's id, which has passed its check. Returns the error to report if it replaces another.
    pub(super) fn identify(&mut self, id: TopicId) -> Option<PartitionReadError> {
        let is_recreated = self.lineage.is_other_topic(Some(id));
        self.lineage.set_topic_id(Some(id));

        if is_recreated { self.recreated() } else { None }
    }

    /// Checks the `epoch` of the leader that a lookup names. One below the position's comes from a stale
    /// broker, or from a recreated topic, which restarts at epoch 0. It counts after [`LOWER_EPOCH_GRACE`],
    /// and that leader must then validate the position.
    pub(super) fn check_epoch(&mut self, epoch: Option<i32>) -> Result<(), Failed> {
        let since = self.lower_epoch_since.take().unwrap_or_else(Instant::now);
        if !self.lineage.is_ahead_of(epoch) {
            return Ok(());
        }
        if since.elapsed() < LOWER_EPOCH_GRACE {
            return Err(Failed::LowerEpoch { since });
        }

        self.lineage.follow(None);
        Ok(())
    }

    /// Applies the leader's answer to [`Self::wants_validation`]. Returns the error to report, if any.
    pub(super) fn validated(
        &mut self,
        answer: Option<&EpochEnd>,
        options: &PartitionReadOptions,
    ) -> Option<PartitionReadError> {
        let position = self.progress()?.position;

        match self.lineage.judge(self.leader_epoch, answer, position) {
            Verdict::Same => {
                self.lineage.follow(self.leader_epoch);
                None
            }
            Verdict::CutAt { offset, .. } => {
                self.changed(PartitionReadError::Truncated { partition: self.partition(), offset, position })
            }
            Verdict::Recreated => self.recreated(),
            Verdict::Unknown(error) => {
                let failed = self.refused(error, options);
                self.fail(failed, options)
            }
        }
    }

    /// A partition without a position is unaffected by a recreation.
    fn recreated(&mut self) -> Option<PartitionReadError> {
        self.progress()?;

        self.is_outdated = true;
        self.lineage.recreated();
        self.changed(PartitionReadError::Recreated { partition: self.partition() })
    }

    /// Stops the partition, because its log has changed. Returns `error`, unless it was already stopped.
    fn changed(&mut self, error: PartitionReadError) -> Option<PartitionReadError> {
        self.leader = None;

        let was_stopped = std::mem::replace(&mut self.stopped, true);
        (!was_stopped).then_some(error)
    }

    /// Applies the log bounds, which resolve the start position, or confirm an offset or the end of the log.
    pub(super) fn apply_bounds(
        &mut self,
        bounds: Bounds,
        options: &PartitionReadOptions,
    ) -> Result<(), Failed> {
        self.omissions = 0;
        self.retry.reset();

        let Bounds { log_start, log_end, high_watermark, .. } = bounds;
        let end = if options.until == ReadUntil::HighWatermark { high_watermark } else { log_end };
        // A log that seems too short is believed only after several checks; see `TRUNCATION_CHECKS`.
        let is_truncated = match self.place {
            Place::Outside(position) => position > log_end,
            Place::End(progress) => progress.position >= end,
            Place::Begin(_) | Place::At(_) => false,
        };
        if is_truncated && self.short_logs < TRUNCATION_CHECKS {
            self.short_logs += 1;
            return Err(Failed::Unconfirmed);
        }
        self.short_logs = 0;

        let was_fetch_rejected = matches!(self.place, Place::Outside(_));
        let position = match self.place {
            Place::Begin(start) => bounds.resolve(start),
            Place::Outside(offset) => offset,
            Place::At(progress) => progress.position,
            Place::End(mut progress) => {
                // A log that is truncated, or whose last batches are cleaned, will not reach its former end.
                if is_truncated || self.check_tail(progress.position, bounds) {
                    progress.log_end = progress.position;
                }
                self.place = Place::At(progress);
                return Ok(());
            }
        };

        let progress = match self.last_progress {
            Some(earlier) => ReadProgress { position, ..earlier },
            None => ReadProgress { start: position, position, log_end: end, high_watermark },
        };
        self.place = Place::At(progress);
        self.last_progress = Some(progress);

        // Under `read_committed`, `log_end` is the last stable offset. A later offset is then out of range
        // only if a fetch was rejected too.
        let is_after_end = position > log_end && (was_fetch_rejected || !options.read.read_committed);
        if position < log_start || is_after_end {
            let partition = self.partition();
            let error = PartitionReadError::OutOfRange { partition, offset: position, log_start, log_end };
            return Err(self.stop_with(error));
        }
        Ok(())
    }

    /// Stops the partition because of a permanent error.
    fn stop_with(&mut self, error: PartitionReadError) -> Failed {
        self.stopped = true;
        Failed::Permanent(error)
    }

    /// Handles a period in which fetches were empty before the expected end. Returns whether compaction has
    /// removed all remaining records; see [`TAIL_CHECKS`].
    ///
    /// If the position is at the last stable offset, an open transaction explains the empty fetches. That is
    /// logged, and the period is not counted.
    fn check_tail(&mut self, position: i64, bounds: Bounds) -> bool {
        if position < bounds.log_end {
            self.quiet_periods += 1;
            let has_open_transaction = bounds.log_end != bounds.high_watermark;
            return self.quiet_periods >= TAIL_CHECKS && bounds.is_compacted && !has_open_transaction;
        }

        if self.reported_transaction != Some(position) {
            self.reported_transaction = Some(position);
            tracing::warn!(
                partition = %self.key,
                offset = position,
                "the reader waits for an open transaction, which hides the later records"
            );
        }
        false
    }

    /// Classifies an error code that a broker returned for the partition.
    pub(super) fn refused(&mut self, error: ErrorCode, options: &PartitionReadOptions) -> Failed {
        let is_fatal = match error {
            ErrorCode::TopicAuthorizationFailed => !options.retry_in_background,
            _ => error.disposition() == Disposition::Fatal,
        };
        if is_fatal {
            return self.stop_with(PartitionReadError::Refused { partition: self.partition(), error });
        }

        if error.disposition() == Disposition::ResetOffset
            && let Place::At(progress) = self.place
        {
            self.last_progress = Some(progress);
            self.place = Place::Outside(progress.position);
            return Failed::Unconfirmed;
        }

        let why = Acl::Read.explain(error, &self.key.topic);
        self.denial = (error == ErrorCode::TopicAuthorizationFailed).then(|| why.clone());
        Failed::Retriable(why)
    }

    /// Notes that a broker's metadata lacks the partition. That broker may be behind, so others are asked
    /// first.
    pub(super) fn omitted(&mut self, partitions: usize) -> Failed {
        self.omissions += 1;
        if self.omissions < MISSING_CHECKS {
            return Failed::Unconfirmed;
        }

        self.stop_with(PartitionReadError::NoSuchPartition { partition: self.partition(), partitions })
    }

    /// Forgets the leader and schedules the next attempt. Returns the error to report, if one is due.
    pub(super) fn fail(
        &mut self,
        failed: Failed,
        options: &PartitionReadOptions,
    ) -> Option<PartitionReadError> {
        self.leader = None;
        self.lower_epoch_since = None;

        match failed {
            Failed::Permanent(error) => Some(error),
            Failed::Unconfirmed => {
                self.retry.delay(options.backoff);
                None
            }
            Failed::LowerEpoch { since } => {
                self.lower_epoch_since = Some(since);
                self.retry.delay(options.backoff);
                None
            }
            Failed::Retriable(why) => match self.retry.fail(&why, options) {
                Patience::Remains => self.report(options),
                Patience::Exhausted => {
                    let offset = self.progress().map(|progress| progress.position);
                    if offset.is_none() && !options.retry_in_background {
                        self.stopped = true;
                    }
                    Some(PartitionReadError::Unavailable { partition: self.partition(), offset, why })
                }
            },
        }
    }

    /// The notice that the partition is being retried, if one is due.
    pub(super) fn report(&mut self, options: &PartitionReadOptions) -> Option<PartitionReadError> {
        let why = self.retry.report(options.patience)?;
        options.retry_in_background.then(|| PartitionReadError::Retrying { partition: self.partition(), why })
    }

    /// Applies a fetch response, and returns the chunk to decode, if any.
    pub(super) fn fetched(
        &mut self,
        asked: FetchPartition,
        response: FetchedPartition,
        options: &PartitionReadOptions,
    ) -> Result<Option<Chunk>, PartitionReadError> {
        self.retry.reset();

        // A late response confirms the position only under the leader that was asked.
        self.lineage.follow((asked.leader_epoch != NO_EPOCH).then_some(asked.leader_epoch));

        let from = asked.offset;
        let FetchedPartition { records, aborted, high_watermark, .. } = response;
        let extent = extent(&records);
        if extent.is_oversize() {
            let batch_size = extent.partial.and_then(|partial| partial.size);
            self.grow_fetch_size(&records, batch_size, options.most_fetch_bytes)?;
            return Ok(None);
        }

        if extent.entries == 0 && extent.error.is_none() {
            if from == high_watermark {
                self.lineage.found_log_end();
            }
            self.note_empty_fetch(options.until);
            return Ok(None);
        }

        self.quiet_since = None;
        self.is_queued = true;
        self.lineage.fetched(extent.leader_epoch);
        let next = extent.next_offset.unwrap_or(from);
        Ok(Some(Chunk { partition: Arc::clone(&self.key), from, next, records, aborted }))
    }

    /// Notes an empty fetch. After [`QUIET_PERIOD`] of empty fetches, a read that stops at the log end looks
    /// up the leader and the log end again.
    fn note_empty_fetch(&mut self, until: ReadUntil) {
        let now = Instant::now();
        let quiet_since = *self.quiet_since.get_or_insert(now);

        if let Place::At(progress) = self.place
            && until.ends_with_log()
            && now.duration_since(quiet_since) >= QUIET_PERIOD
        {
            self.place = Place::End(progress);
            self.quiet_since = None;
            self.leader = None;
        }
    }

    /// Raises the fetch size. KIP-74 guarantees a whole batch only for the first partition of a response.
    fn grow_fetch_size(
        &mut self,
        records: &Bytes,
        batch_size: Option<usize>,
        most: i32,
    ) -> Result<(), PartitionReadError> {
        let too_small = self.fetch_bytes.max(i32::try_from(records.len()).unwrap_or(i32::MAX));
        let needed = batch_size.map_or(0, |size| i32::try_from(size).unwrap_or(i32::MAX));
        if too_small >= most || needed > most {
            self.stopped = true;
            let offset = self.progress().map_or(0, |progress| progress.position);
            return Err(PartitionReadError::TooLarge { partition: self.partition(), offset, most });
        }

        self.fetch_bytes = too_small.saturating_mul(2).max(needed).min(most);
        Ok(())
    }
}

/// How a request failed.
pub(super) enum Failed {
    /// The error is reported at once.
    Permanent(PartitionReadError),
    /// The request is retried, and the error is reported if it persists.
    Retriable(String),
    /// The answer may come from a broker with stale metadata: look up the leader again before reporting
    /// anything.
    Unconfirmed,
    /// Like `Unconfirmed`: each lookup `since` then has named a leader of an earlier epoch.
    LowerEpoch { since: Instant },
}
