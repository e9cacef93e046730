//! The state of one partition. No I/O.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::error_code::{Disposition, ErrorCode};
use kafka_troupe_proto::kafka::fetch::FetchedPartition;
use kafka_troupe_proto::kafka::offset_for_leader_epoch::EpochPartition;
use kafka_troupe_proto::kafka::records::extent;
use tokio::time::Instant;

use super::lineage::{Change, Lineage};
use super::retry::Retry;
use super::walk::Chunk;
use super::{PartitionReadError, PartitionReadOptions, ReadUntil, StartAt};
use crate::clients::brokers::{Acl, BrokerAddress};

/// The progress of reading one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReadProgress {
    /// The offset at which reading began.
    pub start: i64,
    /// The next offset to read.
    pub position: i64,
    /// The log end offset when reading began. Under `read_committed` it is the last stable offset, except with
    /// [`ReadUntil::HighWatermark`]. The reader lowers it if the log was truncated, or ends in a compacted gap.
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
    /// Asked only if [`Question::asks_for_policy`].
    pub(super) is_compacted: bool,
    /// The offset for the requested timestamp.
    pub(super) at_time: Option<i64>,
}

/// What a partition needs to know beside the ends of its log.
#[derive(Clone, Copy, Default)]
pub(super) struct Question {
    /// A timestamp to look up.
    pub(super) time: Option<i64>,
    /// Whether to ask for the topic's `cleanup.policy`.
    pub(super) asks_for_policy: bool,
}

/// How many consecutive metadata responses must lack a partition before it counts as missing: a broker may be behind.
const UNKNOWN_MOST: u32 = 3;

/// How often the leader is looked up again before a log counts as truncated: a deposed leader has a shorter log too.
const TRUNCATION_CHECKS: u32 = 3;

/// How long fetches must stay empty before the log end is checked again. The high watermark of a newly elected leader
/// lags until its followers have fetched.
const QUIET: Duration = Duration::from_secs(5);

/// After this many such periods below the end of a compacted log, the cleaner has removed the last batches whole.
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

pub(super) struct PartitionState {
    pub(super) key: Arc<TopicPartition>,
    /// The presumed leader.
    pub(super) leader: Option<BrokerAddress>,
    pub(super) lineage: Lineage,
    /// The progress is that of a deleted topic.
    is_outdated: bool,
    place: Place,
    /// The last progress, kept while `place` has none.
    known: Option<ReadProgress>,
    pub(super) fetch_bytes: i32,
    /// Set by a permanent error or by `leave`, and cleared by a seek.
    stopped: bool,
    /// A fetched chunk is waiting to be decoded.
    pub(super) is_queued: bool,
    pub(super) retry: Retry,
    /// The explanation of the last authorization error.
    pub(super) denial: Option<String>,
    /// How often in a row the log ended before the position.
    truncated: u32,
    /// Since when fetches have been empty.
    quiet_since: Option<Instant>,
    /// How often in a row the leader has returned no record of any partition for [`QUIET`], although this one has lag.
    pub(super) quiet_periods: u32,
    /// The offset of the last open transaction that was logged.
    reported_transaction: Option<i64>,
    /// How many consecutive metadata responses lacked the partition.
    unknown: u32,
}

impl PartitionState {
    pub(super) fn new(key: TopicPartition, start: StartAt, fetch_bytes: i32) -> Self {
        Self {
            key: Arc::new(key),
            leader: None,
            place: Place::Begin(start),
            known: None,
            fetch_bytes,
            stopped: false,
            is_queued: false,
            lineage: Lineage::default(),
            is_outdated: false,
            quiet_periods: 0,
            reported_transaction: None,
            retry: Retry::default(),
            denial: None,
            truncated: 0,
            quiet_since: None,
            unknown: 0,
        }
    }

    pub(super) fn progress(&self) -> Option<ReadProgress> {
        match self.place {
            Place::At(progress) | Place::End(progress) => Some(progress),
            Place::Begin(_) | Place::Outside(_) => self.known,
        }
    }

    /// `Some` if the log bounds are needed.
    pub(super) fn wants_bounds(&self) -> Option<Question> {
        match self.place {
            Place::At(_) => None,
            // the point of a truncation is more exact than the end of the log
            _ if self.wants_validation().is_some() => None,
            Place::Begin(StartAt::Time(time)) => Some(Question { time: Some(time), ..Question::default() }),
            Place::Begin(_) | Place::Outside(_) => Some(Question::default()),
            Place::End(_) => {
                Some(Question { time: None, asks_for_policy: self.quiet_periods + 1 >= TAIL_CHECKS })
            }
        }
    }

    /// `Some` if a new leader must confirm the position.
    pub(super) fn wants_validation(&self) -> Option<EpochPartition> {
        self.lineage.question(self.key.partition)
    }

    pub(super) fn leader_id(&self) -> Option<i32> {
        self.leader.as_ref().map(|it| it.id)
    }

    /// Whether the last fetch returned no records.
    pub(super) fn is_quiet(&self) -> bool {
        self.quiet_since.is_some()
    }

    pub(super) fn is_begun(&self) -> bool {
        self.stopped || self.progress().is_some()
    }

    pub(super) fn until(&self, until: ReadUntil) -> Option<i64> {
        match until {
            ReadUntil::Forever => None,
            ReadUntil::LogEnd | ReadUntil::HighWatermark => self.progress().map(|progress| progress.log_end),
            ReadUntil::Offset(offset) => Some(offset),
        }
    }

    /// Whether the partition is stopped or has reached its end.
    pub(super) fn is_over(&self, until: ReadUntil) -> bool {
        let reached = |end: i64| matches!(self.place, Place::At(progress) if progress.position >= end);
        self.stopped || self.until(until).is_some_and(reached)
    }

    /// The offset to fetch from, if it is to be fetched.
    pub(super) fn due(&self, until: ReadUntil) -> Option<i64> {
        match self.place {
            _ if self.wants_validation().is_some() => None,
            Place::At(progress) if !self.is_queued && !self.is_over(until) => Some(progress.position),
            _ => None,
        }
    }

    /// Marks the offsets before `position` as read.
    pub(super) fn advance(&mut self, position: i64) {
        if let Place::At(progress) = &mut self.place {
            progress.position = progress.position.max(position);
        }
    }

    pub(super) fn seek(&mut self, offset: i64) {
        (self.stopped, self.is_queued) = (false, false);
        (self.quiet_since, self.quiet_periods) = (None, 0);
        self.retry.reset();
        self.lineage.forget_position();
        if std::mem::take(&mut self.is_outdated) {
            (self.place, self.known) = (Place::Begin(StartAt::Offset(offset)), None);
        }
        self.place = match self.progress() {
            Some(progress) => Place::At(ReadProgress { position: offset, ..progress }),
            None => Place::Begin(StartAt::Offset(offset)),
        };
    }

    pub(super) fn stop(&mut self) {
        self.stopped = true;
    }

    /// Stops the partition, because its log has changed. Returns the error, unless nothing depends on the old log.
    pub(super) fn changed(&mut self, change: Change) -> Option<PartitionReadError> {
        let (partition, position) = (TopicPartition::clone(&self.key), self.progress()?.position);
        self.leader = None;
        self.is_outdated |= matches!(change, Change::Recreated);
        let was_stopped = std::mem::replace(&mut self.stopped, true);
        (!was_stopped).then_some(match change {
            Change::Recreated => PartitionReadError::Recreated { partition },
            Change::Truncated(offset) => PartitionReadError::Truncated { partition, offset, position },
        })
    }

    /// Applies the log bounds. Under `read_committed` the end is the last stable offset, so a later offset is out of
    /// range only if a fetch was rejected too.
    pub(super) fn bounded(&mut self, bounds: Bounds, options: &PartitionReadOptions) -> Result<(), Failed> {
        let is_reported = matches!(self.place, Place::Outside(_)) || !options.read.read_committed;
        self.unknown = 0;
        self.retry.reset();
        let Bounds { log_start, log_end, high_watermark, at_time, .. } = bounds;
        let end = if options.until == ReadUntil::HighWatermark { high_watermark } else { log_end };
        let is_truncated = match self.place {
            Place::Outside(position) => position > log_end,
            Place::End(progress) => progress.position >= end,
            Place::Begin(_) | Place::At(_) => false,
        };
        if is_truncated && self.truncated < TRUNCATION_CHECKS {
            self.truncated += 1;
            return Err(Failed::Unconfirmed);
        }
        self.truncated = 0;
        let position = match self.place {
            Place::Begin(StartAt::Earliest) => log_start,
            Place::Begin(StartAt::Latest) => log_end,
            Place::Begin(StartAt::BeforeEnd(count)) => {
                log_end.saturating_sub(i64::try_from(count).unwrap_or(i64::MAX)).max(log_start)
            }
            Place::Begin(StartAt::Offset(offset)) | Place::Outside(offset) => offset,
            Place::Begin(StartAt::Time(_)) => at_time.unwrap_or(log_end),
            Place::At(progress) => progress.position,
            Place::End(progress) => {
                // a truncated log will not reach its former end
                let log_end = if is_truncated || self.is_at_tail(progress.position, bounds) {
                    progress.position
                } else {
                    progress.log_end
                };
                self.place = Place::At(ReadProgress { log_end, ..progress });
                return Ok(());
            }
        };
        let progress =
            self.known.unwrap_or(ReadProgress { start: position, position, log_end: end, high_watermark });
        let progress = ReadProgress { position, ..progress };
        (self.place, self.known) = (Place::At(progress), Some(progress));
        if position >= log_start && (position <= log_end || !is_reported) {
            return Ok(());
        }
        self.stopped = true;
        let partition = TopicPartition::clone(&self.key);
        Err(Failed::Now(PartitionReadError::OutOfRange { partition, offset: position, log_start, log_end }))
    }

    /// Whether a partition whose fetches are empty before its end has no further record.
    fn is_at_tail(&mut self, position: i64, bounds: Bounds) -> bool {
        if position < bounds.log_end {
            self.quiet_periods += 1;
            return self.quiet_periods >= TAIL_CHECKS
                && bounds.is_compacted
                && bounds.log_end == bounds.high_watermark;
        }
        if self.reported_transaction.replace(position) != Some(position) {
            tracing::warn!(partition = %self.key, offset = position, "the reader waits for an open transaction, which hides the later records");
        }
        false
    }

    /// Classifies an error code that a broker returned for the partition.
    pub(super) fn refused(&mut self, error: ErrorCode, options: &PartitionReadOptions) -> Failed {
        let is_fatal = match error {
            ErrorCode::TopicAuthorizationFailed => !options.retry_in_background,
            _ => error.disposition() == Disposition::Fatal,
        };
        match (error.disposition(), self.place) {
            _ if is_fatal => {
                self.stopped = true;
                Failed::Now(PartitionReadError::Refused {
                    partition: TopicPartition::clone(&self.key),
                    error,
                })
            }
            (Disposition::ResetOffset, Place::At(progress)) => {
                (self.known, self.place) = (Some(progress), Place::Outside(progress.position));
                Failed::Unconfirmed
            }
            _ => {
                let why = Acl::Read.explain(error, &self.key.topic);
                self.denial = (error == ErrorCode::TopicAuthorizationFailed).then(|| why.clone());
                Failed::Try(why)
            }
        }
    }

    /// A broker's metadata lacks the partition. That broker may be behind, so others are asked first.
    pub(super) fn not_known(&mut self, partitions: usize) -> Failed {
        self.unknown += 1;
        if self.unknown < UNKNOWN_MOST {
            return Failed::Unconfirmed;
        }
        self.stopped = true;
        Failed::Now(PartitionReadError::NoSuchPartition {
            partition: TopicPartition::clone(&self.key),
            partitions,
        })
    }

    /// Forgets the leader and schedules the next attempt. Returns the error to report, if one is due.
    pub(super) fn fail(
        &mut self,
        failed: Failed,
        options: &PartitionReadOptions,
    ) -> Option<PartitionReadError> {
        self.leader = None;
        match failed {
            Failed::Now(error) => Some(error),
            Failed::Unconfirmed => {
                self.retry.delay(options.backoff);
                None
            }
            Failed::Try(why) if self.retry.fail(&why, options) => {
                let offset = self.progress().map(|it| it.position);
                self.stopped |= offset.is_none() && !options.retry_in_background;
                Some(PartitionReadError::Unavailable {
                    partition: TopicPartition::clone(&self.key),
                    offset,
                    why,
                })
            }
            Failed::Try(_) => self.report(options),
        }
    }

    /// The notice that the partition is being retried, if one is due.
    pub(super) fn report(&mut self, options: &PartitionReadOptions) -> Option<PartitionReadError> {
        let why = self.retry.report(options.patience).filter(|_| options.retry_in_background)?;
        Some(PartitionReadError::Retrying { partition: TopicPartition::clone(&self.key), why })
    }

    /// Applies a fetch response, and returns the chunk to decode, if any.
    pub(super) fn fetched(
        &mut self,
        from: i64,
        answer: FetchedPartition,
        options: &PartitionReadOptions,
    ) -> Result<Option<Chunk>, PartitionReadError> {
        self.retry.reset();
        let FetchedPartition { records, aborted, high_watermark, .. } = answer;
        let extent = extent(&records);
        if extent.is_oversize() {
            let size = extent.partial.and_then(|it| it.size);
            return self.grow(&records, size, options.most_fetch_bytes).map(|()| None);
        }
        if extent.entries == 0 && extent.error.is_none() {
            if from == high_watermark {
                self.lineage.found_log_end();
            }
            self.nothing_came(options.until);
            return Ok(None);
        }
        self.quiet_since = None;
        self.is_queued = true;
        self.lineage.fetched(extent.leader_epoch);
        let next = extent.next_offset.unwrap_or(from);
        Ok(Some(Chunk { partition: Arc::clone(&self.key), from, next, records, aborted }))
    }

    fn nothing_came(&mut self, until: ReadUntil) {
        let now = Instant::now();
        let since = *self.quiet_since.get_or_insert(now);
        if let (Place::At(progress), ReadUntil::LogEnd | ReadUntil::HighWatermark) = (self.place, until)
            && now.duration_since(since) >= QUIET
        {
            (self.place, self.quiet_since, self.leader) = (Place::End(progress), None, None);
        }
    }

    /// Raises the fetch size. KIP-74 guarantees a whole batch only for the first partition of a response.
    fn grow(&mut self, records: &Bytes, size: Option<usize>, most: i32) -> Result<(), PartitionReadError> {
        let asked = self.fetch_bytes.max(i32::try_from(records.len()).unwrap_or(i32::MAX));
        let size = size.map_or(0, |size| i32::try_from(size).unwrap_or(i32::MAX));
        if asked >= most || size > most {
            self.stopped = true;
            let (partition, offset) = (TopicPartition::clone(&self.key), self.progress());
            let offset = offset.map_or(0, |progress| progress.position);
            return Err(PartitionReadError::TooLarge { partition, offset, most });
        }
        self.fetch_bytes = asked.saturating_mul(2).max(size).min(most);
        Ok(())
    }
}

/// How a request failed.
pub(super) enum Failed {
    /// A permanent error.
    Now(PartitionReadError),
    /// A retriable error.
    Try(String),
    /// The answer may come from a broker with stale metadata: look up the leader again before reporting anything.
    Unconfirmed,
}
