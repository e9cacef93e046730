//! What brokers have reported about a partition's log.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::*};
use std::time::Duration;

use kafka_troupe_proto::kafka::records::RecordTimes;
use kafka_troupe_proto::lineage::Lineage;
use tokio::time::Instant;

use super::{NO_EPOCH, NO_OFFSET};
use crate::base::clock;
use crate::base::sync::lock;

/// The lineage, the end offset and the timestamps of a claim's log.
pub struct LogState {
    lineage: Mutex<Lineage>,
    end: Mutex<LogEnd>,
    appeared: AtomicBool,
    /// Timestamps of fetched records, for [`time_lag`](Self::time_lag).
    times: Mutex<RecordTimes>,
    read_epoch: Mutex<ReadEpoch>,
}

/// One read of a log in order. A new claim, a seek and an offset reset each begin another; a skip does not.
/// It is local to this process, and unrelated to a leader epoch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadEpoch {
    /// A later read has a higher number.
    pub(crate) number: u64,
    /// The first offset, or [`NO_OFFSET`] while the claim has no position.
    pub(crate) from: i64,
}

impl ReadEpoch {
    pub(super) fn at(from: i64) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);

        let number = NEXT.fetch_add(1, Relaxed);
        Self { number, from }
    }
}

struct LogEnd {
    /// Where the records end that the member may read.
    readable: i64,
    /// Boxed, because few logs have one.
    hold: Option<Box<Hold>>,
    /// When the offsets were current; the time of the claim until a broker reports them.
    as_of: Instant,
    last_fetch: Option<Instant>,
}

/// An open transaction that keeps the readable end below the high watermark.
struct Hold {
    high_watermark: i64,
    /// Since when the readable end has had its offset.
    since: Instant,
}

impl LogEnd {
    fn unknown() -> Self {
        Self { readable: NO_OFFSET, hold: None, as_of: Instant::now(), last_fetch: None }
    }

    fn high_watermark(&self) -> i64 {
        self.hold.as_ref().map_or(self.readable, |hold| hold.high_watermark)
    }

    fn set(&mut self, readable: i64, high_watermark: i64, as_of: Instant) {
        let earlier_hold = self.hold.as_ref().filter(|_| readable == self.readable);
        let since = earlier_hold.map_or(as_of, |hold| hold.since);

        self.hold = (readable < high_watermark).then(|| Box::new(Hold { high_watermark, since }));
        self.readable = readable;
        self.as_of = as_of;
    }
}

/// The timestamp of a record that has waited for exactly `delay`.
///
/// The precision of a time lag follows a record's lateness. By its age, a record that is punctual after a day
/// could seem 29 minutes late.
pub(super) fn punctual_timestamp(delay: Duration) -> i64 {
    clock::millis(clock::now()) - delay.as_millis() as i64
}

impl LogState {
    pub(super) fn new(appeared: bool, read_epoch: ReadEpoch) -> Self {
        Self {
            lineage: Mutex::default(),
            end: Mutex::new(LogEnd::unknown()),
            appeared: appeared.into(),
            times: Mutex::default(),
            read_epoch: read_epoch.into(),
        }
    }

    /// A copy without the end offset.
    pub(super) fn renewed(&self) -> Self {
        Self { lineage: self.lineage().into(), ..Self::new(self.has_appeared(), self.read_epoch()) }
    }

    /// What identifies the log of the fetched position. Without a topic id, the partition is fetched by its
    /// topic's name.
    ///
    /// The id is that of the topic that the claim covers, and not the one in the latest leader lookup.
    /// Otherwise a claim at offset 500 of a deleted topic would read on at offset 500 of the new topic, which
    /// may have another owner.
    pub(crate) fn lineage(&self) -> Lineage {
        *lock(&self.lineage)
    }

    pub(crate) fn update_lineage<T>(&self, update: impl FnOnce(&mut Lineage) -> T) -> T {
        update(&mut lock(&self.lineage))
    }

    pub(super) fn read_epoch(&self) -> ReadEpoch {
        *lock(&self.read_epoch)
    }

    pub(super) fn set_read_epoch(&self, read_epoch: ReadEpoch) {
        *lock(&self.read_epoch) = read_epoch;
    }

    pub(super) fn recreated(&self) {
        self.appeared.store(true, Release);
        self.update_lineage(Lineage::recreated);
    }

    /// Whether the partition was created while the group ran, so that `troupe.new.partitions.reset` applies.
    pub(crate) fn has_appeared(&self) -> bool {
        self.appeared.load(Acquire)
    }

    /// The leader epoch that the claim's fetches name (KIP-320), or [`NO_EPOCH`].
    pub(crate) fn leader_epoch(&self) -> i32 {
        self.lineage().leader_epoch().unwrap_or(NO_EPOCH)
    }

    /// The high watermark that a broker last reported, or [`NO_OFFSET`]. The lag counts up to it.
    pub fn high_watermark(&self) -> i64 {
        lock(&self.end).high_watermark()
    }

    /// Where the records end that the member may read, or [`NO_OFFSET`]. Under `read_committed` this is the
    /// last stable offset, and otherwise the high watermark.
    pub(crate) fn readable_end(&self) -> i64 {
        lock(&self.end).readable
    }

    /// For how long an open transaction has kept the readable end at `position`, if it has.
    pub(crate) fn held_at(&self, position: i64) -> Option<Duration> {
        let end = lock(&self.end);
        end.hold.as_ref().filter(|_| position >= end.readable).map(|hold| hold.since.elapsed())
    }

    /// Records the end offsets from a fetch response.
    pub(crate) fn set_ends(&self, readable: i64, high_watermark: i64) {
        let now = Instant::now();

        let mut end = lock(&self.end);
        end.set(readable, high_watermark, now);
        end.last_fetch = Some(now);
    }

    /// Records that the end offset is unchanged: an incremental fetch response omitted the partition.
    pub(crate) fn confirm_high_watermark(&self, now: Instant) {
        let mut end = lock(&self.end);
        if end.readable != NO_OFFSET {
            end.as_of = now;
            end.last_fetch = Some(now);
        }
    }

    /// Records the readable end from a ListOffsets request sent at `sent`, unless a newer one is known.
    pub(crate) fn refresh_readable_end(&self, readable: i64, sent: Instant) {
        let mut end = lock(&self.end);

        if end.as_of < sent {
            let high_watermark = end.hold.as_ref().map_or(readable, |hold| hold.high_watermark);
            end.set(readable, high_watermark, sent);
        }
    }

    /// Completes the refresh that began at `sent`, unless newer offsets are known.
    pub(crate) fn refresh_high_watermark(&self, high_watermark: i64, sent: Instant) {
        let mut end = lock(&self.end);

        if end.as_of == sent {
            let readable = end.readable;
            end.set(readable, high_watermark, sent);
        }
    }

    /// The age of the end offset, or of the claim while no broker has reported one.
    pub(crate) fn high_watermark_age(&self) -> Duration {
        lock(&self.end).as_of.elapsed()
    }

    /// Notes the timestamps of the records that were fetched at `from`. They are meant to wait for `delay`.
    pub(crate) fn note_times(&self, records: &[u8], from: i64, acked: i64, delay: Duration) {
        let end = self.readable_end();
        lock(&self.times).fetched(records, from, end, acked, punctual_timestamp(delay));
    }

    /// The age of the record at `acked`, or zero at the end of the log; `None` if that is unknown.
    pub(crate) fn time_lag(&self, acked: i64) -> Option<Duration> {
        let end = self.readable_end();
        if end == NO_OFFSET || acked == NO_OFFSET {
            return None;
        }

        let age_ms = lock(&self.times).age(acked, end, clock::millis(clock::now()))?;
        Some(Duration::from_millis(age_ms))
    }

    /// When a fetch of the partition last succeeded, with or without records.
    pub(crate) fn last_fetch(&self) -> Option<Instant> {
        lock(&self.end).last_fetch
    }
}
