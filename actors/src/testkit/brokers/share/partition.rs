//! The locks of one group in one partition.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use kafka_troupe_proto::kafka::share_fetch::Ack;
use tokio::time::Instant;

use super::super::Log;
use super::{Error, LockEnd, Settings, ShareLock, ShareRecord, ShareState};

/// What one fetch may acquire in one partition.
pub(super) struct Demand {
    pub(super) lock: ShareLock,
    pub(super) records: i64,
    pub(super) bytes: usize,
    /// Acquire mode 1. Otherwise a fetch acquires whole batches.
    pub(super) is_exact: bool,
}

/// The result of a fetch in one partition.
#[derive(Default)]
pub(super) struct Acquired {
    /// Offsets with their delivery count.
    pub(super) ranges: Vec<(Range<i64>, i16)>,
    /// The whole batches that hold them.
    pub(super) batches: Vec<u8>,
}

pub(super) struct SharePartition {
    /// The offset of `records[0]`.
    first: i64,
    /// Every offset that a fetch has reached. Settled ones stay, for tests to inspect.
    records: Vec<ShareRecord>,
    /// The first offset that was not settled when the state was last stored.
    start: i64,
    /// The aborted records that were passed since the state was last stored. They still count as lag.
    unstored_gaps: i64,
    /// The state was stored at least once. Until then, the coordinator reports neither a start offset nor a lag.
    is_stored: bool,
    /// The offsets that each fetch has added. The broker redelivers by these spans.
    spans: VecDeque<Range<i64>>,
    /// The broker that has loaded the state.
    leader: Option<i32>,
    /// The rejected and dropped records that are not yet in the broker's dead-letter topic.
    letters: Vec<ShareRecord>,
}

impl SharePartition {
    pub(super) fn new(first: i64) -> Self {
        Self {
            first,
            records: Vec::new(),
            start: first,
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

    /// Keeps only what the state topic holds, which knows nothing of the current locks.
    pub(super) fn unload(&mut self) {
        self.leader = None;
        for offset in self.locked(|_| true) {
            self.at(offset).unlock(ShareState::Available, LockEnd::LeaderMoved);
            self.at(offset).delivery_count -= 1;
        }
    }

    pub(super) fn records(&self, log_end: i64) -> Vec<ShareRecord> {
        self.records.iter().cloned().chain((self.end()..log_end).map(ShareRecord::new)).collect()
    }

    /// The start offset and the lag.
    pub(super) fn progress(&self, log_end: i64) -> (i64, i64) {
        let settled = self.in_flight().iter().filter(|it| it.state.is_settled()).count();
        (self.start, (log_end - self.start - settled as i64 + self.unstored_gaps).max(0))
    }

    pub(super) fn is_stored(&self) -> bool {
        self.is_stored
    }

    pub(super) fn take_letters(&mut self) -> Vec<ShareRecord> {
        std::mem::take(&mut self.letters)
    }

    pub(super) fn next_expiry(&self) -> Option<Instant> {
        self.in_flight().iter().filter_map(|it| Some(it.lock()?.until)).min()
    }

    pub(super) fn expire(&mut self, settings: &Settings) {
        let now = Instant::now();
        self.release_all(|lock| lock.until <= now, LockEnd::Expired, settings);
    }

    pub(super) fn release_all(
        &mut self,
        which: impl Fn(&ShareLock) -> bool,
        end: LockEnd,
        settings: &Settings,
    ) {
        let locked = self.locked(which);
        for offset in &locked {
            self.release(*offset, end, settings);
        }

        if !locked.is_empty() {
            self.advance();
        }
    }

    /// Applies all acknowledgements or none, except that the renewals before a failure stay. Offsets before the start
    /// offset succeed, whoever has settled them.
    pub(super) fn acknowledge(
        &mut self,
        member: &str,
        acks: &[(Range<i64>, Ack)],
        settings: &Settings,
        write_error: Option<Error>,
    ) -> Result<(), Error> {
        if acks.iter().any(|(it, _)| it.is_empty()) || acks.windows(2).any(|it| it[1].0.start < it[0].0.end) {
            return Err(Error::InvalidRequest);
        }
        let mut changes = Vec::new();
        for (offsets, ack) in acks {
            if offsets.end > self.end() {
                return Err(if self.spans.is_empty() {
                    Error::InvalidRecordState
                } else {
                    Error::InvalidRequest
                });
            }
            for offset in offsets.start.max(self.start)..offsets.end {
                let record = self.at(offset);
                match ack {
                    _ if record.lock().is_none_or(|it| &*it.member != member) => {
                        return Err(Error::InvalidRecordState);
                    }
                    Ack::Renew if !settings.allows_renewal => return Err(Error::InvalidRecordState),
                    Ack::Renew => record.renew(Instant::now() + settings.lock),
                    Ack::Gap => changes.push((offset, ShareState::Gap)),
                    Ack::Accept => changes.push((offset, ShareState::Accepted)),
                    Ack::Reject => changes.push((offset, ShareState::Rejected)),
                    Ack::Release => changes.push((offset, ShareState::Available)),
                }
            }
        }
        if let Some(error) = write_error.filter(|_| !changes.is_empty()) {
            return Err(error);
        }

        // renewals are not stored
        let is_stored = !changes.is_empty();
        for (offset, state) in changes {
            match state {
                ShareState::Available => self.release(offset, LockEnd::Released, settings),
                state => self.unlock(offset, state, LockEnd::Acknowledged),
            }
        }
        if is_stored {
            self.advance();
        }
        Ok(())
    }

    /// The batches that a fetch would read, with their offsets. There are none at the lock limit.
    pub(super) fn read<'a>(
        &self,
        log: &'a Log,
        most: usize,
        settings: &Settings,
    ) -> Vec<(Range<i64>, &'a Bytes)> {
        let next = self.next();
        if next == self.end() && self.free_locks(settings) <= 0 {
            return Vec::new();
        }
        let end = if settings.is_read_committed { log.stable_end() } else { log.end() };
        let mut bytes = 0;
        let batches = log.batches_from(next).take_while(|(offsets, batch)| {
            let is_first = bytes == 0;
            bytes += batch.len();
            offsets.start < end && (is_first || bytes <= most)
        });
        batches.collect()
    }

    /// Settles the available offsets that retention or compaction has removed before the next batch.
    pub(super) fn skip_deleted(&mut self, log: &Log) {
        let next = self.next();
        let present = log.batches_from(next).next().map_or(log.start(), |(offsets, _)| offsets.start);
        if present <= next {
            return;
        }

        self.extend(present);
        for offset in self.available(next..present) {
            self.at(offset).state = ShareState::Gap;
        }
        self.advance();
    }

    pub(super) fn acquire(&mut self, log: &Log, demand: &Demand, settings: &Settings) -> Acquired {
        let batches = self.read(log, demand.bytes, settings);
        let mut ranges: Vec<(Range<i64>, i16)> = Vec::new();
        for offset in self.choose(&batches, demand, settings) {
            let record = self.at(offset);
            if settings.is_read_committed && log.is_aborted(offset) {
                record.state = ShareState::Gap;
                self.unstored_gaps += 1;
                continue;
            }
            record.acquire(demand.lock.clone());
            match ranges.last_mut() {
                Some((last, count)) if last.end == offset && *count == record.delivery_count => last.end += 1,
                _ => ranges.push((offset..offset + 1, record.delivery_count)),
            }
        }

        let (Some((first, _)), Some((last, _))) = (ranges.first(), ranges.last()) else {
            return Acquired::default();
        };
        let needed =
            batches.iter().filter(|(offsets, _)| first.start < offsets.end && offsets.start < last.end);
        Acquired { batches: Vec::from_iter(needed.map(|(_, batch)| &batch[..])).concat(), ranges }
    }

    /// The offsets that a fetch gets: available ones in flight, and then new ones.
    fn choose(&mut self, batches: &[(Range<i64>, &Bytes)], demand: &Demand, settings: &Settings) -> Vec<i64> {
        let Some((last, _)) = batches.last().filter(|_| demand.records > 0) else { return Vec::new() };
        let (most, end) = match self.free_locks(settings) {
            ..=0 => (demand.records as usize, last.end.min(self.end())),
            free => (demand.records.min(free) as usize, last.end),
        };
        let limit = if demand.is_exact { most } else { usize::MAX };
        let mut chosen = Vec::new();
        for span in &self.spans {
            let available = self.available(span.start..span.end.min(end));
            match self.throttled(span, &available, settings) {
                Some(count) if chosen.is_empty() => return available[..count.min(limit)].to_vec(),
                Some(_) => return chosen,
                None => chosen.extend(available.into_iter().take(limit - chosen.len())),
            }
            if chosen.len() >= most {
                return chosen;
            }
        }
        let first = self.end();
        let wanted = first + (most - chosen.len()) as i64;
        let batch_end = batches.iter().map(|(offsets, _)| offsets.end).find(|it| *it >= wanted);
        self.extend(batch_end.unwrap_or(end).min(end));
        chosen.extend((first..self.end()).take(limit - chosen.len()));
        chosen
    }

    /// How many of a span's available offsets a fetch gets, if some were delivered often. From half of the delivery limit
    /// on, each delivery halves the number, and a record's last delivery is alone in its response.
    fn throttled(&self, span: &Range<i64>, available: &[i64], settings: &Settings) -> Option<usize> {
        let limit = settings.delivery_limit;
        let threshold = ((limit + 1) / 2).max(2);
        let mut counts = available.iter().map(|it| self.records[self.index(*it)].delivery_count);
        let (index, count) = counts.clone().enumerate().find(|(_, count)| *count >= threshold)?;
        let halved = ((span.end - span.start) as usize).unbounded_shr((count - threshold + 1) as u32).max(1);
        let before_last = counts.position(|count| count == limit - 1).map_or(available.len(), |it| it.max(1));
        Some(if index < halved { halved.min(before_last) } else { before_last })
    }

    fn release(&mut self, offset: i64, end: LockEnd, settings: &Settings) {
        let was_last = self.at(offset).delivery_count >= settings.delivery_limit;
        self.unlock(offset, if was_last { ShareState::Dropped } else { ShareState::Available }, end);
    }

    fn unlock(&mut self, offset: i64, state: ShareState, end: LockEnd) {
        let record = self.at(offset);
        record.unlock(state, end);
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

    /// Moves the start offset, as a broker does whenever it stores the partition's state. It stores nothing when it passes
    /// aborted records, so those keep counting toward the limit of locks until the next acknowledgement.
    fn advance(&mut self) {
        self.unstored_gaps = 0;
        self.is_stored = true;

        self.start += self.in_flight().iter().take_while(|it| it.state.is_settled()).count() as i64;
        self.spans.drain(..self.spans.partition_point(|it| it.end <= self.start));
    }

    /// Settled offsets behind an unsettled one count toward the limit.
    fn free_locks(&self, settings: &Settings) -> i64 {
        settings.lock_limit - (self.end() - self.start)
    }

    fn next(&self) -> i64 {
        self.in_flight().iter().find(|it| it.is_available()).map_or(self.end(), |it| it.offset)
    }

    fn available(&self, offsets: Range<i64>) -> Vec<i64> {
        offsets.filter(|it| self.records[self.index(*it)].is_available()).collect()
    }

    fn locked(&self, which: impl Fn(&ShareLock) -> bool) -> Vec<i64> {
        self.in_flight().iter().filter(|it| it.lock().is_some_and(&which)).map(|it| it.offset).collect()
    }

    fn in_flight(&self) -> &[ShareRecord] {
        &self.records[self.index(self.start)..]
    }

    fn end(&self) -> i64 {
        self.first + self.records.len() as i64
    }

    fn index(&self, offset: i64) -> usize {
        (offset - self.first) as usize
    }

    fn at(&mut self, offset: i64) -> &mut ShareRecord {
        let index = self.index(offset);
        &mut self.records[index]
    }
}
