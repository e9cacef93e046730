//! How many records a subscription acquires.
//!
//! A *place* is the capacity for one handler call: 4 streams with 8 concurrent calls each have 32 places.
//!
//! A record that waits in one member is kept from all others, and a partition has only 2,000 locks by default. A
//! subscription therefore holds as many records as its handlers have places, or as they have finished within the last
//! *horizon* if that is more. At an even pace, each record is then finished within one horizon.
//!
//! The pace says nothing about the next records, so there is also a *limit*. For example, a member that has just finished
//! 1,000 instant jobs would otherwise take all of the next 45, although each of those lasts a second.
//!
//! A *probe* is a fetch of one record while no other fetch is in flight. A broker gets probes for as long as one of its
//! partitions may have a record that is near its delivery limit, so that the member never gets two of those at once.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The horizon of a member near its brokers. Four round trips are added to it.
const SHORTEST_HORIZON: Duration = Duration::from_millis(200);
const LONGEST_HORIZON: Duration = Duration::from_secs(1);
const MILLISECOND: Duration = Duration::from_millis(1);
/// How long a silent broker keeps its reservation from the others, beyond the wait that its request allows.
const SILENCE_TOLERANCE: Duration = Duration::from_secs(1);
/// How long a probe waits for a record. Only those that are already available matter.
const PROBE_WAIT: Duration = Duration::from_millis(20);
/// The default limit of a subscription with few places.
const LEAST_DEFAULT_LIMIT: usize = 8;

/// What one fetch may ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Portion {
    /// The most records.
    pub records: usize,
    /// How long the broker may wait for records.
    pub wait: Duration,
}

/// Divides a subscription's room for records among its brokers, in the order in which they ask.
#[derive(Debug, Default)]
pub struct Demand {
    /// The calls that the handlers can have at once, up to `limit`.
    places: usize,
    /// The most records to hold, however quick the handlers are.
    limit: usize,
    /// How long a fetch may wait for records.
    max_wait: Duration,
    /// The number of brokers that lead assigned partitions, or 1 if none does.
    brokers: usize,
    /// The records that were finished within the horizon, the oldest first.
    finished: VecDeque<FinishedRecords>,
    /// The sum of `finished`.
    finished_sum: usize,
    last_finished: Duration,
    /// The moving average of how long requests took beyond the wait that they allowed.
    round_trip: Duration,
    /// The fetch in flight of each broker.
    reserved: BTreeMap<i32, Reservation>,
    /// The brokers that have asked for room in vain, in the order of their first attempts.
    waiting: VecDeque<i32>,
    /// The brokers that need probes, and until when the others wait for each.
    probing: BTreeMap<i32, Duration>,
}

/// The records that were finished within one millisecond from `at`.
#[derive(Clone, Copy, Debug)]
struct FinishedRecords {
    at: Duration,
    records: usize,
}

/// The room that a fetch in flight takes.
#[derive(Debug)]
struct Reservation {
    records: usize,
    /// From then on the other brokers may use the room.
    until: Duration,
}

/// The room for records that no handler has and no fetch has reserved.
struct Room {
    /// What the next fetch may ask for.
    for_fetch: usize,
    /// What is left for other brokers after that.
    left: usize,
}

impl Demand {
    /// The demand of handlers that have `places` records at once. `limit` is `troupe.share.max.records`.
    pub fn new(places: usize, limit: Option<u32>, max_wait: Duration) -> Self {
        let default_limit = places.saturating_mul(2).max(LEAST_DEFAULT_LIMIT);
        let limit = limit.map_or(default_limit, |limit| limit as usize);

        Self { places: places.min(limit), limit, max_wait, brokers: 1, ..Self::default() }
    }

    /// Sets the number of brokers that lead assigned partitions.
    pub fn set_brokers(&mut self, brokers: usize) {
        self.brokers = brokers.max(1);
    }

    /// Counts records that the handlers have finished, which sets their pace.
    pub fn count_finished(&mut self, records: usize, now: Duration) {
        match self.finished.back_mut() {
            Some(latest) if now < latest.at + MILLISECOND => latest.records += records,
            _ => self.finished.push_back(FinishedRecords { at: now, records }),
        }

        self.finished_sum += records;
        self.last_finished = now;
    }

    /// Notes how long a request took beyond the wait that it allowed.
    pub fn note_round_trip(&mut self, took: Duration) {
        self.round_trip = (self.round_trip * 7 + took.min(LONGEST_HORIZON)) / 8;
    }

    /// The records that the handlers finish in a millisecond.
    pub fn pace(&self) -> usize {
        self.finished_sum / self.horizon().as_millis() as usize
    }

    /// Whether the handlers are so quick that they would get far more records without the limit.
    pub fn is_limited(&self) -> bool {
        self.finished_sum / 8 >= self.limit
    }

    fn horizon(&self) -> Duration {
        LONGEST_HORIZON.min(SHORTEST_HORIZON + self.round_trip * 4)
    }

    fn forget_beyond_horizon(&mut self, now: Duration) {
        while let Some(&oldest) = self.finished.front()
            && oldest.at + self.horizon() < now
        {
            self.finished.pop_front();
            self.finished_sum -= oldest.records;
        }
    }

    /// The free room, if it is worth a request.
    fn room(&mut self, held: usize, now: Duration) -> Option<Room> {
        self.forget_beyond_horizon(now);

        let in_flight = self.reserved.values().filter(|reservation| now < reservation.until);
        let reserved: usize = in_flight.map(|reservation| reservation.records).sum();
        let taken = held + reserved;

        let target = self.finished_sum.clamp(self.places, self.limit);
        let free = target.saturating_sub(taken);
        let per_broker = (target / self.brokers).max(1);

        // An empty place is always worth a request. Records in advance are fetched only in larger amounts.
        let is_worth_request = taken < self.places || free >= per_broker / 4;
        if free == 0 || !is_worth_request {
            return None;
        }

        Some(Room { for_fetch: free.min(per_broker), left: free.saturating_sub(per_broker) })
    }

    /// Says whether the next fetch from `broker` must be a probe. A `true` expires unless it is repeated.
    pub fn set_probing(&mut self, broker: i32, needs_probe: bool, now: Duration) {
        if needs_probe {
            self.probing.insert(broker, now + SILENCE_TOLERANCE);
        } else {
            self.probing.remove(&broker);
        }
    }

    /// Whether the next fetch from `broker` must be a probe.
    pub fn needs_probe(&self, broker: i32) -> bool {
        self.probing.contains_key(&broker)
    }

    /// Whether a broker that needs probes has a fetch in flight.
    pub fn is_probe_in_flight(&self) -> bool {
        self.probing.keys().any(|broker| self.reserved.contains_key(broker))
    }

    /// The queued broker that is next. Probes go before other fetches, one at a time.
    fn first_in_line(&mut self, now: Duration) -> Option<i32> {
        self.probing.retain(|_, until| now < *until);
        if self.probing.is_empty() {
            return self.waiting.front().copied();
        }

        if self.reserved.values().any(|reservation| now < reservation.until) {
            return None;
        }
        self.waiting.iter().copied().find(|broker| self.probing.contains_key(broker))
    }

    /// Returns the portion of `broker`, or queues it. `held` counts the records that the handlers have yet to finish.
    pub fn reserve(&mut self, broker: i32, held: usize, now: Duration) -> Option<Portion> {
        if !self.waiting.contains(&broker) {
            self.waiting.push_back(broker);
        }

        let room = self.room(held, now)?;
        if self.first_in_line(now) != Some(broker) {
            return None;
        }
        self.waiting.retain(|other| *other != broker);

        if self.probing.contains_key(&broker) {
            self.reserved
                .insert(broker, Reservation { records: 1, until: now + PROBE_WAIT + SILENCE_TOLERANCE });
            return Some(Portion { records: 1, wait: PROBE_WAIT });
        }

        // Suppose that one place serves three brokers, and only the first has records. While the second waits for a
        // record, it has all the room, and the handler is idle. So the wait is short if the handlers have been busy
        // lately.
        let keeps_others_waiting = room.left == 0 && self.reserved.len() + 1 < self.brokers;
        let idle_for = now.saturating_sub(self.last_finished);
        let short_wait = (idle_for / 4).min(self.max_wait / self.brokers as u32);
        let wait = if keeps_others_waiting { short_wait.max(MILLISECOND) } else { self.max_wait };

        let records = room.for_fetch;
        self.reserved.insert(broker, Reservation { records, until: now + wait + SILENCE_TOLERANCE });
        Some(Portion { records, wait })
    }

    /// Ends the reservation of `broker`, and its place in the queue.
    pub fn withdraw(&mut self, broker: i32) {
        self.reserved.remove(&broker);
        self.waiting.retain(|other| *other != broker);
    }

    /// The queued broker that would get a portion now.
    pub fn next(&mut self, held: usize, now: Duration) -> Option<i32> {
        self.room(held, now)?;
        self.first_in_line(now)
    }

    /// Whether a fetch may still bring records.
    pub fn is_fetching(&self) -> bool {
        !self.reserved.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn ask(demand: &mut Demand, broker: i32, held: usize, at: u64) -> Option<usize> {
        demand.reserve(broker, held, ms(at)).map(|it| it.records)
    }

    #[test]
    fn only_quick_handlers_get_records_in_advance() {
        let mut demand = Demand::new(4, Some(1_000), ms(100));
        for (finished, at, expected) in [(0, 0, 4), (4, 60_000, 4), (50, 60_100, 54), (0, 61_000, 4)] {
            demand.count_finished(finished, ms(at));
            assert_eq!(ask(&mut demand, 1, 0, at), Some(expected), "at {at}");
            demand.withdraw(1);
        }
        assert_eq!(ask(&mut demand, 1, 4, 61_000), None);
    }

    #[test]
    fn no_pace_exceeds_the_limit() {
        for (places, limit, expected) in [(1, None, 8), (32, None, 64), (32, Some(5), 5), (1, Some(500), 500)]
        {
            let mut demand = Demand::new(places, limit, ms(100));
            demand.count_finished(1_000, ms(0));
            assert_eq!(ask(&mut demand, 1, 0, 0), Some(expected), "{places} places, {limit:?}");
        }
    }

    #[test]
    fn a_probe_goes_first_and_alone_but_a_silent_broker_loses_that_right() {
        let mut demand = Demand::new(8, None, ms(100));
        demand.set_brokers(2);
        assert_eq!(ask(&mut demand, 1, 0, 0), Some(4));

        demand.set_probing(2, true, ms(0));
        assert_eq!(ask(&mut demand, 2, 0, 0), None);

        demand.withdraw(1);
        assert_eq!([1, 2, 1].map(|broker| ask(&mut demand, broker, 0, 10)), [None, Some(1), None]);
        assert_eq!(ask(&mut demand, 1, 0, 1_100), Some(4));
    }

    #[test]
    fn brokers_take_turns_with_one_place_and_a_silent_one_loses_its_turn() {
        let mut demand = Demand::new(1, None, ms(90));
        demand.set_brokers(3);
        assert_eq!(demand.reserve(1, 0, ms(5_000)), Some(Portion { records: 1, wait: ms(30) }));
        assert_eq!([2, 3].map(|broker| ask(&mut demand, broker, 0, 5_000)), [None, None]);
        demand.withdraw(1);
        assert_eq!([1, 3, 2].map(|broker| ask(&mut demand, broker, 0, 5_030)), [None, None, Some(1)]);
        assert_eq!([5_100, 6_100].map(|at| demand.next(0, ms(at))), [None, Some(3)]);
    }
}
