//! How many records a subscription acquires, and how many it returns.
//!
//! A *place* is the capacity for one handler call: 4 streams with 8 concurrent calls each have 32 places.
//!
//! A record that waits in one member is kept from all others, and a partition has only 2,000 locks by
//! default. A subscription therefore holds as many records as its handlers have places, or as they have
//! finished within the last *horizon* if that is more. At an even pace, each record is then finished within
//! one horizon.
//!
//! The pace says nothing about the next records, so there is also a *limit*. For example, a member that has
//! just finished 1,000 instant jobs would otherwise take all of the next 45, although each of those lasts a
//! second.
//!
//! The default limit begins small, and the member *earns* a larger one:
//!
//! * The *streak* counts the records that were finished since the last *setback*. The limit is a 32nd of the
//!   streak.
//! * A setback is a record that has waited three horizons without beginning, a redelivered record, or a lost
//!   lock.
//! * When a record has waited that long, the member *returns* to the broker what it holds beyond the first
//!   limit.
//!
//! After 100,000 instant jobs, a member with one place may take 3,125. If it gets 45 slow ones, it returns 37
//! after 600 ms. A return uses up a delivery, so only a first delivery is returned, and only in a group that
//! allows at least five.
//!
//! A *probe* is a fetch of one record while no other fetch is in flight. A broker gets probes for as long as
//! one of its partitions may have a record that is near its delivery limit, so that the member never gets two
//! of those at once.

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
/// The first limit of a subscription with few places.
const LEAST_DEFAULT_LIMIT: usize = 8;
const GREATEST_EARNED_LIMIT: usize = 100_000;
/// The finished records that earn one more record of the limit, and the right to return one.
const FINISHED_PER_EARNED: usize = 32;
/// How many horizons a record may wait without beginning.
const TOLERATED_HORIZONS: u32 = 3;
/// The least delivery limit with which the delivery after a return is still of [low risk](super::Risk::Low).
const DELIVERIES_FOR_RETURNS: u16 = 5;
/// From this many records, a fetch locks whole batches. Handlers at that pace finish the excess quickly, and
/// the broker need not track each offset, which makes it several times faster.
const WHOLE_BATCHES_FROM: usize = 2_000;

/// What one fetch may ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Portion {
    /// The most records.
    pub records: usize,
    /// How long the broker may wait for records.
    pub wait: Duration,
}

impl Portion {
    /// Whether the fetch gets no more than `records`. Otherwise the broker adds the rest of the last batch.
    pub fn is_exact(&self) -> bool {
        self.records < WHOLE_BATCHES_FROM
    }
}

/// Divides a subscription's room for records among its brokers, in the order in which they ask.
#[derive(Debug, Default)]
pub struct Demand {
    /// The calls that the handlers can have at once, up to `limit`.
    places: usize,
    limit: Limit,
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

/// The most records to hold, however quick the handlers are.
#[derive(Debug, Default)]
struct Limit {
    /// The limit at the start and after a setback.
    first: usize,
    /// The application has not set `troupe.share.max.records`.
    is_default: bool,
    /// The group is known to allow [`DELIVERIES_FOR_RETURNS`] deliveries.
    has_spare_delivery: bool,
    /// The records that were finished since the last setback.
    streak: usize,
    /// All finished records, less [`FINISHED_PER_EARNED`] for each returned one.
    credit: usize,
}

impl Limit {
    fn can_grow(&self) -> bool {
        self.is_default && self.has_spare_delivery
    }

    fn records(&self) -> usize {
        if !self.can_grow() {
            return self.first;
        }

        let earned = (self.streak / FINISHED_PER_EARNED).min(GREATEST_EARNED_LIMIT);
        earned.max(self.first)
    }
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
        let first = limit.map_or(default_limit, |limit| limit as usize);
        let limit = Limit { first, is_default: limit.is_none(), ..Limit::default() };

        Self { places: places.min(first), limit, max_wait, brokers: 1, ..Self::default() }
    }

    /// Sets the group's delivery limit, if that is known.
    pub fn set_delivery_limit(&mut self, deliveries: Option<u16>) {
        self.limit.has_spare_delivery = deliveries >= Some(DELIVERIES_FOR_RETURNS);
    }

    /// The limit at the start and after a setback.
    pub fn first_limit(&self) -> usize {
        self.limit.first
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

        self.limit.streak = self.limit.streak.saturating_add(records);
        self.limit.credit = self.limit.credit.saturating_add(records);
    }

    /// Ends the streak, so that the member must earn its limit anew.
    pub fn set_back(&mut self) {
        self.limit.streak = 0;
    }

    /// How long a record may wait without beginning, before that is a setback. `None` if the limit cannot
    /// grow.
    pub fn tolerated_wait(&self) -> Option<Duration> {
        self.limit.can_grow().then(|| self.horizon() * TOLERATED_HORIZONS)
    }

    /// How many of the `held` records the member returns, if one has waited for too long.
    ///
    /// It returns at most a 32nd of what it has finished, except after a fetch that was not
    /// [exact](Portion::is_exact). Such a fetch can ask for 2,000 records, and get a batch of 9,000 slow
    /// ones, which would block their partition.
    pub fn excess(&self, held: usize) -> usize {
        let excess = held.saturating_sub(self.limit.first);
        let earned = self.limit.credit / FINISHED_PER_EARNED;
        let may_hold_whole_batches = earned >= WHOLE_BATCHES_FROM;

        if may_hold_whole_batches { excess } else { excess.min(earned) }
    }

    /// Counts records of the [excess](Self::excess) that the member has returned.
    pub fn count_returned(&mut self, records: usize) {
        self.limit.credit = self.limit.credit.saturating_sub(records * FINISHED_PER_EARNED);
    }

    /// Notes how long a request took beyond the wait that it allowed.
    pub fn note_round_trip(&mut self, took: Duration) {
        self.round_trip = (self.round_trip * 7 + took.min(LONGEST_HORIZON)) / 8;
    }

    /// The records that the handlers finish in a millisecond.
    pub fn pace(&self) -> usize {
        self.finished_sum / self.horizon().as_millis() as usize
    }

    /// Whether the handlers are so quick that they would get far more records, if the limit could grow.
    pub fn is_limited(&self) -> bool {
        !self.limit.can_grow() && self.finished_sum / 8 >= self.limit.first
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

        let target = self.finished_sum.clamp(self.places, self.limit.records());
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

    /// Returns the portion of `broker`, or queues it. `held` counts the records that the handlers have yet to
    /// finish.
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

        // Suppose that one place serves three brokers, and only the first has records. While the second waits
        // for a record, it has all the room, and the handler is idle. So the wait is short if the handlers
        // have been busy lately.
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
    fn only_the_default_limit_grows_and_only_with_five_deliveries() {
        for (limit, deliveries, finished, expected) in [
            (None, Some(5), 255, 8),
            (None, Some(5), 100_000, 3_125),
            (None, Some(10), 10_000_000, 100_000),
            (None, Some(4), 100_000, 8),
            (None, None, 100_000, 8),
            (Some(8), Some(5), 100_000, 8),
        ] {
            let mut demand = Demand::new(1, limit, ms(100));
            demand.set_delivery_limit(deliveries);
            demand.count_finished(finished, ms(0));

            assert_eq!(ask(&mut demand, 1, 0, 0), Some(expected), "{limit:?}, {deliveries:?}, {finished}");
            assert_eq!(demand.tolerated_wait().is_some(), limit.is_none() && deliveries >= Some(5));
        }
    }

    #[test]
    fn a_setback_restores_the_first_limit_and_returns_cost_what_was_finished() {
        let mut demand = Demand::new(1, None, ms(100));
        demand.set_delivery_limit(Some(5));
        demand.count_finished(3_200, ms(0));
        assert_eq!(demand.tolerated_wait(), Some(ms(600)));

        demand.set_back();
        assert_eq!(ask(&mut demand, 1, 0, 0), Some(8));
        assert_eq!([5, 45, 500].map(|held| demand.excess(held)), [0, 37, 100]);

        demand.count_returned(37);
        assert_eq!(demand.excess(500), 63);

        // enough for a fetch of whole batches
        demand.count_finished(64_000, ms(0));
        assert_eq!(demand.excess(9_008), 9_000);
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
