//! The locks of one group in one partition, with the rules of Kafka's `SharePartition` (KIP-932).

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use kafka_troupe_proto::kafka::share_fetch::Ack;
use tokio::time::Instant;

use super::super::Log;
use super::{Error, LockEnd, Settings, ShareLock, ShareRecord, ShareState};

/// A fetch limits its redeliveries (see [`SharePartition::throttled`]) only for records with at least this
/// many deliveries (`SharePartition.MINIMUM_THROTTLE_RECORDS_DELIVERY_LIMIT`).
const MIN_THROTTLED_DELIVERY_COUNT: i16 = 2;

/// A batch of the log, with its offsets.
type Batch<'a> = (Range<i64>, &'a Bytes);

/// What a member reports about a range of offsets.
#[derive(Clone)]
pub(super) struct Acknowledgement {
    pub(super) offsets: Range<i64>,
    pub(super) ack: Ack,
}

/// What one fetch may acquire in one partition.
pub(super) struct Demand {
    /// The lock that each acquired record gets.
    pub(super) lock: ShareLock,
    /// How many records the fetch still wants. It is negative if earlier partitions have exceeded the limit.
    pub(super) records: i64,
    pub(super) bytes: usize,
    /// Whether `records` is a strict limit (KIP-1206). Otherwise a fetch acquires whole batches.
    pub(super) is_strict: bool,
}

/// The result of a fetch in one partition.
#[derive(Default)]
pub(super) struct Acquired {
    /// The acquired offsets, in ascending order.
    pub(super) ranges: Vec<AcquiredRange>,
    /// The whole batches that hold them.
    pub(super) batches: Vec<u8>,
}

/// Consecutive offsets with the same delivery count.
pub(super) struct AcquiredRange {
    pub(super) offsets: Range<i64>,
    pub(super) delivery_count: i16,
}

impl Acquired {
    /// The number of acquired offsets.
    pub(super) fn count(&self) -> i64 {
        self.ranges.iter().map(|range| range.offsets.end - range.offsets.start).sum()
    }

    fn add(&mut self, offset: i64, delivery_count: i16) {
        match self.ranges.last_mut() {
            Some(last) if last.offsets.end == offset && last.delivery_count == delivery_count => {
                last.offsets.end += 1;
            }
            _ => self.ranges.push(AcquiredRange { offsets: offset..offset + 1, delivery_count }),
        }
    }

    /// The offsets from the first acquired one to the last, or `None` if nothing was acquired.
    fn extent(&self) -> Option<Range<i64>> {
        Some(self.ranges.first()?.offsets.start..self.ranges.last()?.offsets.end)
    }
}

/// The state of one share group in one partition.
///
/// ```text
/// ── settled ──┤── in flight: available, acquired or settled ──┤── never fetched ──▶
///            start                                           end()
/// ```
///
/// A fetch locks available offsets that are in flight, and then new ones. A lock ends with an
/// acknowledgement, its expiry, the end of the member's session, or a change of the leader. The record is
/// then settled, or available again.
///
/// Unlike a broker, this keeps a state for each offset instead of each batch, and its writes take no time.
pub(super) struct SharePartition {
    /// The offset at which the group began, which is that of `records[0]`. It never changes.
    origin: i64,
    /// Every offset that a fetch has reached. Settled ones stay, for tests to inspect.
    records: Vec<ShareRecord>,
    /// The start offset: the first offset that was not settled when the state was last stored.
    start: i64,
    /// The aborted records that were passed since the state was last stored. They still count as lag.
    unstored_gaps: i64,
    /// The state was stored at least once. Until then, the coordinator reports neither a start offset nor a
    /// lag.
    is_stored: bool,
    /// The offsets that each fetch has added (Kafka's `InFlightBatch`). The broker redelivers by these spans.
    spans: VecDeque<Range<i64>>,
    /// The broker that has loaded the state.
    leader: Option<i32>,
    /// The rejected and dropped records that are not yet in the broker's dead-letter topic.
    letters: Vec<ShareRecord>,
}

impl SharePartition {
    pub(super) fn new(origin: i64) -> Self {
        Self {
            origin,
            records: Vec::new(),
            start: origin,
            unstored_gaps: 0,
            is_stored: false,
            spans: VecDeque::new(),
            leader: None,
            letters: Vec::new(),
        }
    }

    pub(super) fn leader(&self) -> Option<i32> {
        self.leader
    }

    pub(super) fn load(&mut self, leader: i32) {
        self.leader = Some(leader);
    }

    /// Keeps only what the state topic holds. Locks are not stored, so each locked record becomes available
    /// again, and its current delivery does not count.
    pub(super) fn unload(&mut self) {
        self.leader = None;
        for offset in self.locked(|_| true) {
            let record = self.record_mut(offset);
            record.unlock(ShareState::Available, LockEnd::LeaderMoved);
            record.delivery_count -= 1;
        }
    }

    /// The state of every offset from where the group began to the end of the log.
    pub(super) fn records(&self, log_end: i64) -> Vec<ShareRecord> {
        let never_fetched = (self.end()..log_end).map(ShareRecord::new);
        self.records.iter().cloned().chain(never_fetched).collect()
    }

    /// The start offset and the lag. The lag counts the offsets from the start offset on, except those that
    /// are stored as settled (KIP-1226).
    pub(super) fn progress(&self, log_end: i64) -> (i64, i64) {
        let settled = self.in_flight().iter().filter(|record| record.state.is_settled()).count() as i64;
        let lag = log_end - self.start - settled + self.unstored_gaps;
        (self.start, lag.max(0))
    }

    pub(super) fn is_stored(&self) -> bool {
        self.is_stored
    }

    pub(super) fn take_letters(&mut self) -> Vec<ShareRecord> {
        std::mem::take(&mut self.letters)
    }

    pub(super) fn next_expiry(&self) -> Option<Instant> {
        self.in_flight().iter().filter_map(ShareRecord::lock).map(|lock| lock.until).min()
    }

    /// Releases the records whose locks have expired (`SharePartition.releaseAcquisitionLockOnTimeout`).
    pub(super) fn expire(&mut self, settings: &Settings) {
        let now = Instant::now();
        self.release_all(|lock| lock.until <= now, LockEnd::Expired, settings);
    }

    /// Releases the records whose locks `which` selects, and stores the state if there were any.
    pub(super) fn release_all(
        &mut self,
        which: impl Fn(&ShareLock) -> bool,
        reason: LockEnd,
        settings: &Settings,
    ) {
        let locked = self.locked(which);
        for offset in &locked {
            self.release(*offset, reason, settings);
        }

        if !locked.is_empty() {
            self.store_state();
        }
    }

    /// Applies all acknowledgements or none, except that the renewals before a failure stay
    /// (`SharePartition.acknowledge` and `rollbackOrProcessStateUpdates`).
    ///
    /// The member must hold the lock of each offset. But offsets before the start offset succeed, whoever has
    /// settled them.
    pub(super) fn acknowledge(
        &mut self,
        member: &str,
        acks: &[Acknowledgement],
        settings: &Settings,
        write_error: Option<Error>,
    ) -> Result<(), Error> {
        check_order(acks)?;

        let mut changes = Vec::new();
        for Acknowledgement { offsets, ack } in acks {
            self.check_fetched(offsets)?;

            for offset in offsets.start.max(self.start)..offsets.end {
                let record = self.record_mut(offset);
                let holds_lock = record.lock().is_some_and(|lock| &*lock.member == member);
                if !holds_lock {
                    return Err(Error::InvalidRecordState);
                }

                match ack {
                    Ack::Renew if !settings.allows_renewal => return Err(Error::InvalidRecordState),
                    Ack::Renew => record.renew(Instant::now() + settings.lock_duration),
                    Ack::Gap => changes.push((offset, ShareState::Gap)),
                    Ack::Accept => changes.push((offset, ShareState::Accepted)),
                    Ack::Reject => changes.push((offset, ShareState::Rejected)),
                    Ack::Release => changes.push((offset, ShareState::Available)),
                }
            }
        }

        // Renewals are not stored, so a request that has nothing else needs no write.
        if changes.is_empty() {
            return Ok(());
        }
        if let Some(error) = write_error {
            return Err(error);
        }

        for (offset, state) in changes {
            match state {
                ShareState::Available => self.release(offset, LockEnd::Released, settings),
                state => self.unlock(offset, state, LockEnd::Acknowledged),
            }
        }
        self.store_state();
        Ok(())
    }

    /// Checks that fetches have reached all of these offsets. The error depends on whether anything is in
    /// flight (`SharePartition.fetchSubMapForAcknowledgementBatch`).
    fn check_fetched(&self, offsets: &Range<i64>) -> Result<(), Error> {
        if offsets.end <= self.end() {
            Ok(())
        } else if self.spans.is_empty() {
            Err(Error::InvalidRecordState)
        } else {
            Err(Error::InvalidRequest)
        }
    }

    /// The batches that a fetch would read. Only the first may exceed `max_bytes`.
    ///
    /// At the lock limit there are none, unless a record in flight is available
    /// (`SharePartition.canAcquireRecords`).
    pub(super) fn read<'a>(&self, log: &'a Log, max_bytes: usize, settings: &Settings) -> Vec<Batch<'a>> {
        let next = self.next_fetch_offset();
        if next == self.end() && self.free_locks(settings) <= 0 {
            return Vec::new();
        }

        let readable_end = if settings.is_read_committed { log.stable_end() } else { log.end() };
        let mut batches = Vec::new();
        let mut bytes = 0;
        for (offsets, batch) in log.batches_from(next) {
            let fits = bytes == 0 || bytes + batch.len() <= max_bytes;
            if offsets.start >= readable_end || !fits {
                break;
            }
            bytes += batch.len();
            batches.push((offsets, batch));
        }
        batches
    }

    /// Settles the available offsets that retention or compaction has removed before the next batch
    /// (`SharePartition.updateCacheAndOffsets` and `maybeArchiveStaleBatches`).
    pub(super) fn skip_deleted(&mut self, log: &Log) {
        let next = self.next_fetch_offset();
        let present = log.batches_from(next).next().map_or(log.start(), |(offsets, _)| offsets.start);
        if present <= next {
            return;
        }

        self.extend(present);
        for offset in self.available(next..present) {
            self.record_mut(offset).state = ShareState::Gap;
        }
        self.store_state();
    }

    /// Locks records for a fetch (`SharePartition.acquire`).
    ///
    /// With `read_committed`, the broker settles aborted records instead of delivering them
    /// (`SharePartition.maybeFilterAbortedTransactionalAcquiredRecords`).
    pub(super) fn acquire(&mut self, log: &Log, demand: &Demand, settings: &Settings) -> Acquired {
        let batches = self.read(log, demand.bytes, settings);

        let mut acquired = Acquired::default();
        for offset in self.choose(&batches, demand, settings) {
            let record = self.record_mut(offset);
            if settings.is_read_committed && log.is_aborted(offset) {
                record.state = ShareState::Gap;
                self.unstored_gaps += 1;
            } else {
                record.acquire(demand.lock.clone());
                acquired.add(offset, record.delivery_count);
            }
        }

        let Some(extent) = acquired.extent() else { return acquired };
        let needed =
            batches.iter().filter(|(offsets, _)| extent.start < offsets.end && offsets.start < extent.end);
        acquired.batches = Vec::from_iter(needed.map(|(_, batch)| &batch[..])).concat();
        acquired
    }

    /// The offsets that a fetch gets: available ones in flight, and then new ones, which it adds as a span.
    fn choose(&mut self, batches: &[Batch<'_>], demand: &Demand, settings: &Settings) -> Vec<i64> {
        let Some((last_batch, _)) = batches.last() else { return Vec::new() };
        if demand.records <= 0 {
            return Vec::new();
        }

        // At the lock limit, a fetch gets only offsets that are already in flight. Below it, the fetch wants
        // no more than the free locks (`SharePartition.lastOffsetAndMaxRecordsToAcquire`).
        let free_locks = self.free_locks(settings);
        let is_at_limit = free_locks <= 0;
        let end = if is_at_limit { last_batch.end.min(self.end()) } else { last_batch.end };
        let wanted = if is_at_limit { demand.records } else { demand.records.min(free_locks) } as usize;

        // Without a strict limit, a fetch completes the span or the batch in which it reaches `wanted`.
        let strict_limit = if demand.is_strict { wanted } else { usize::MAX };

        let mut chosen = Vec::new();
        for span in &self.spans {
            let available = self.available(span.start..span.end.min(end));

            // The records of a throttled span never share a fetch with others of the partition.
            match self.throttled(span, &available, settings) {
                Some(count) if chosen.is_empty() => return available[..count.min(strict_limit)].to_vec(),
                Some(_) => return chosen,
                None => chosen.extend(available.into_iter().take(strict_limit - chosen.len())),
            }
            if chosen.len() >= wanted {
                return chosen;
            }
        }

        // The new span ends where a batch ends (`SharePartition.acquireNewBatchRecords`).
        let first_new = self.end();
        let wanted_end = first_new + (wanted - chosen.len()) as i64;
        let batch_end =
            batches.iter().map(|(offsets, _)| offsets.end).find(|batch_end| *batch_end >= wanted_end);
        self.extend(batch_end.unwrap_or(end).min(end));

        chosen.extend((first_new..self.end()).take(strict_limit - chosen.len()));
        chosen
    }

    /// How many of a span's available offsets a fetch gets, or `None` if none of them was delivered often.
    ///
    /// One bad record must not use up the deliveries of its neighbours. So from half of the delivery limit
    /// on, each delivery halves the number, and a record's last delivery is alone in its response. With a
    /// limit of 5, a span of 100 records is delivered whole three times, then 50 at a time, and then one at a
    /// time (`SharePartition.shouldThrottleRecordsDelivery` and `acquireSubsetBatchRecords`).
    fn throttled(&self, span: &Range<i64>, available: &[i64], settings: &Settings) -> Option<usize> {
        let limit = settings.delivery_limit;
        let threshold = ((limit + 1) / 2).max(MIN_THROTTLED_DELIVERY_COUNT);
        let mut counts = available.iter().map(|offset| self.record(*offset).delivery_count);
        let (first_throttled, count) = counts.clone().enumerate().find(|(_, count)| *count >= threshold)?;

        let span_length = (span.end - span.start) as usize;
        let halvings = (count - threshold + 1) as u32;
        let halved = span_length.unbounded_shr(halvings).max(1);

        // The fetch stops before a record that has one delivery left. If that record comes first, the fetch
        // gets it alone.
        let last_delivery = counts.position(|count| count == limit - 1);
        let until_last = last_delivery.map_or(available.len(), |index| index.max(1));

        // The halved number applies only if the first throttled record is among that many available ones.
        Some(if first_throttled < halved { halved.min(until_last) } else { until_last })
    }

    /// Makes a record available again, or drops it if it has reached the delivery limit
    /// (`InFlightState.tryUpdateState`).
    fn release(&mut self, offset: i64, reason: LockEnd, settings: &Settings) {
        let was_last = self.record(offset).delivery_count >= settings.delivery_limit;
        self.unlock(offset, if was_last { ShareState::Dropped } else { ShareState::Available }, reason);
    }

    /// Ends a record's lock. A rejected or dropped record is due for a dead letter (KIP-1191).
    fn unlock(&mut self, offset: i64, state: ShareState, reason: LockEnd) {
        let record = self.record_mut(offset);
        record.unlock(state, reason);
        if matches!(record.state, ShareState::Rejected | ShareState::Dropped) {
            let letter = record.clone();
            self.letters.push(letter);
        }
    }

    /// Adds a span that ends at `end`, if that lies ahead.
    fn extend(&mut self, end: i64) {
        let span = self.end()..end;
        if !span.is_empty() {
            self.records.extend(span.clone().map(ShareRecord::new));
            self.spans.push_back(span);
        }
    }

    /// Stands for a write to the state topic, with which the start offset moves past the settled records at
    /// the front (`SharePartition.maybeUpdateCachedStateAndOffsets`).
    ///
    /// A broker writes nothing when a fetch passes aborted records. So those keep counting toward the lock
    /// limit until the next write, such as for an acknowledgement.
    fn store_state(&mut self) {
        self.unstored_gaps = 0;
        self.is_stored = true;

        self.start += self.in_flight().iter().take_while(|record| record.state.is_settled()).count() as i64;
        let passed_spans = self.spans.partition_point(|span| span.end <= self.start);
        self.spans.drain(..passed_spans);
    }

    /// How many more offsets may be in flight. Settled offsets after an unsettled one count toward the lock
    /// limit. The result can be negative, because a span is extended to the end of a batch.
    fn free_locks(&self, settings: &Settings) -> i64 {
        settings.lock_limit - (self.end() - self.start)
    }

    /// The first available offset in flight, or else the first new one (`SharePartition.nextFetchOffset`).
    fn next_fetch_offset(&self) -> i64 {
        let available = self.in_flight().iter().find(|record| record.is_available());
        available.map_or(self.end(), |record| record.offset)
    }

    fn available(&self, offsets: Range<i64>) -> Vec<i64> {
        offsets.filter(|offset| self.record(*offset).is_available()).collect()
    }

    /// The offsets whose current locks `which` selects.
    fn locked(&self, which: impl Fn(&ShareLock) -> bool) -> Vec<i64> {
        let records = self.in_flight().iter().filter(|record| record.lock().is_some_and(&which));
        records.map(|record| record.offset).collect()
    }

    fn in_flight(&self) -> &[ShareRecord] {
        &self.records[self.index(self.start)..]
    }

    /// The first offset that no fetch has reached.
    fn end(&self) -> i64 {
        self.origin + self.records.len() as i64
    }

    fn index(&self, offset: i64) -> usize {
        (offset - self.origin) as usize
    }

    fn record(&self, offset: i64) -> &ShareRecord {
        &self.records[self.index(offset)]
    }

    fn record_mut(&mut self, offset: i64) -> &mut ShareRecord {
        let index = self.index(offset);
        &mut self.records[index]
    }
}

/// Checks that the ranges ascend, and that none is empty or overlaps another
/// (`KafkaApis.validateAcknowledgementBatches`). A broker is less strict here: it lets a range begin with the
/// last offset of the previous one.
fn check_order(acks: &[Acknowledgement]) -> Result<(), Error> {
    let has_empty_range = acks.iter().any(|ack| ack.offsets.is_empty());
    let is_ascending = acks.windows(2).all(|pair| pair[0].offsets.end <= pair[1].offsets.start);
    if has_empty_range || !is_ascending { Err(Error::InvalidRequest) } else { Ok(()) }
}
