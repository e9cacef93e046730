//! Records what handlers do, and checks limits, key order and commits as they happen.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use kafka_troupe_actors::Record;
use kafka_troupe_proto::group::InFlight;
use tokio::time::{Duration, Instant};
use troupe_audit::{Audit, Order};

type Place = (i32, i64);

/// Shared by all handlers of a test.
#[derive(Clone, Default)]
pub struct Journal(Arc<Mutex<Inner>>);

#[derive(Default)]
struct Inner {
    /// By member: what its handlers have in flight.
    running: BTreeMap<String, BTreeMap<Place, Option<String>>>,
    /// How often each record began.
    begun: BTreeMap<Place, u32>,
    audit: Audit,
    most: usize,
    /// In which order records were done.
    order: Vec<Place>,
    first: Option<Instant>,
    last: Option<Instant>,
    wrong: Vec<String>,
}

impl Journal {
    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// A member's handler begins a record, which is over when this is dropped.
    pub fn begin(&self, member: &str, limit: InFlight, record: &Record) -> Running {
        let place = (record.partition(), record.offset());
        let key = record.key().map(|key| String::from_utf8_lossy(key).into_owned());
        let mut inner = self.inner();
        inner.check_order(member, limit, place, key.as_ref());
        let running = inner.running.entry(member.to_owned()).or_default();
        running.insert(place, key);
        let count = running.len();
        if count > limit.most() {
            inner.wrong.push(format!("{count} in flight at {member}, with {limit:?}"));
        }
        inner.most = inner.most.max(count);
        *inner.begun.entry(place).or_default() += 1;
        inner.first.get_or_insert_with(Instant::now);
        Running { journal: self.clone(), member: member.to_owned(), place }
    }

    /// An offset node was written.
    pub fn committed(&self, partition: i32, offset: i64) {
        let mut inner = self.inner();
        let checked = inner.audit.committed(&partition, offset);
        inner.wrong.extend(checked.err());
    }

    /// The first offset of a partition that was never done.
    pub fn handled(&self, partition: i32) -> i64 {
        self.inner().audit.next(&partition)
    }

    /// Records in the order in which they were done, with repetitions.
    pub fn order(&self) -> Vec<Place> {
        self.inner().order.clone()
    }

    /// The most that one member had in flight.
    pub fn most(&self) -> usize {
        self.inner().most
    }

    /// From the first begin to the last end.
    pub fn took(&self) -> Duration {
        let inner = self.inner();
        inner.first.zip(inner.last).map_or(Duration::ZERO, |(first, last)| last - first)
    }

    /// How often a record began.
    pub fn begun(&self, partition: i32, offset: i64) -> u32 {
        self.inner().begun.get(&(partition, offset)).copied().unwrap_or_default()
    }

    /// How many were begun more often than once.
    pub fn again(&self) -> usize {
        self.inner().begun.values().filter(|count| **count > 1).count()
    }

    /// Asserts that no limit, key order or commit rule was violated.
    pub fn check(&self) {
        let inner = self.inner();
        assert!(inner.wrong.is_empty(), "{:#?}", &inner.wrong[..inner.wrong.len().min(10)]);
    }
}

impl Inner {
    /// Every earlier record of the partition must be done, and none may be in flight at this member.
    fn check_partition_order(&mut self, member: &str, place: Place) {
        self.wrong.extend(self.audit.delivered(&place.0, place.1, Order::Sequential).err());

        let mut running = self.running.get(member).into_iter().flat_map(BTreeMap::keys);
        if let Some(beside) = running.find(|(partition, _)| *partition == place.0) {
            self.wrong.push(format!("{place:?} began at {member} while {beside:?} was in flight"));
        }
    }

    /// The record must keep the order of its limit, and no other with its key may be in flight at this member.
    fn check_order(&mut self, member: &str, limit: InFlight, place: Place, key: Option<&String>) {
        if limit.is_by_partition() {
            return self.check_partition_order(member, place);
        }

        let order = if limit.is_by_key() || limit.is_one() { Order::ByKey } else { Order::Window };
        key.inspect(|key| self.audit.set_key(&place.0, place.1, key));
        self.wrong.extend(self.audit.delivered(&place.0, place.1, order).err());
        if key.is_none() || order == Order::Window {
            return;
        }
        let same =
            |(partition, _): &Place, other: &Option<String>| *partition == place.0 && other.as_ref() == key;
        let beside = self.running.get(member).into_iter().flatten().find(|(at, key)| same(at, key));
        if let Some((at, _)) = beside {
            self.wrong.push(format!("{place:?} of {key:?} began at {member} while {at:?} was in flight"));
        }
    }
}

/// A record with a handler.
pub struct Running {
    journal: Journal,
    member: String,
    place: Place,
}

impl Running {
    pub fn done(self) {
        let mut inner = self.journal.inner();
        inner.audit.handled(&self.place.0, self.place.1);
        inner.order.push(self.place);
        inner.last = Some(Instant::now());
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(running) = self.journal.inner().running.get_mut(&self.member) {
            running.remove(&self.place);
        }
    }
}
