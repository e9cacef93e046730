use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;

fn partition(number: i32) -> TopicPartition {
    TopicPartition::new("topic", number)
}

/// Takes a run of one record.
fn take(tracker: &mut OffsetTracker, offset: i64) -> bool {
    tracker.take_run(offset..offset + 1, 1)
}

#[test]
fn a_limit_of_zero_or_one_is_sequential() {
    let limited = [0, 1].into_iter().flat_map(|most| [InFlight::window(most), InFlight::by_key(most)]);
    for one in limited.chain([InFlight::default()]) {
        assert_eq!(one, InFlight::one());
        assert!(one.is_one() && one.most() == 1 && !one.is_by_key());
    }
}

#[test]
fn a_lane_belongs_to_a_key_of_a_partition_and_only_by_key() {
    let by_key = InFlight::by_key(2);
    let lane = |number, key: &str| by_key.lane(&partition(number), Some(key.as_bytes()));
    assert_eq!(lane(0, "a"), lane(0, "a"));
    assert!(lane(0, "a").is_some() && lane(0, "").is_some());
    assert_eq!(BTreeSet::from([lane(0, "a"), lane(0, "b"), lane(1, "a"), lane(0, "")]).len(), 4);
    assert_eq!(by_key.lane(&partition(0), None), None);
    assert_eq!(InFlight::window(2).lane(&partition(0), Some(b"a")), None);
}

#[test]
fn gaps_are_acknowledged_with_the_surrounding_records() {
    let mut tracker = OffsetTracker::new(5);
    assert!(take(&mut tracker, 5));
    // 6 to 8 were compacted away
    assert!(take(&mut tracker, 9));
    tracker.pass(12);
    assert_eq!((tracker.acked(), tracker.reached()), (5, 12));
    assert!(tracker.finish(5));
    assert_eq!(tracker.acked(), 9);
    assert!(tracker.finish(9));
    assert_eq!(tracker.acked(), 12);
    tracker.pass(10);
    assert_eq!(tracker.acked(), 12);
}

#[test]
fn an_offset_is_taken_and_finished_at_most_once() {
    let mut tracker = OffsetTracker::new(5);
    assert!(!tracker.finish(5) && !take(&mut tracker, 4));
    assert!(take(&mut tracker, 5) && !take(&mut tracker, 5));
    assert!(tracker.finish(5) && !tracker.finish(5));
    assert_eq!(tracker.acked(), 6);
}

/// A generated record, which follows `gap` unused offsets.
#[derive(Clone, Debug)]
struct Logged {
    gap: i64,
    partition: usize,
    key: Option<u8>,
}

fn a_log() -> impl Strategy<Value = Vec<Logged>> {
    let record = (prop_oneof![4 => Just(0), 1 => 1..4_i64], 0..3_usize, prop::option::of(0..4_u8));
    prop::collection::vec(record.prop_map(|(gap, partition, key)| Logged { gap, partition, key }), 0..200)
}

/// A stream whose records finish in the order that the test chooses.
struct Stream {
    limit: InFlight,
    lanes: Lanes<(usize, i64)>,
    trackers: Vec<OffsetTracker>,
    log: std::vec::IntoIter<Logged>,
    keys: BTreeMap<(usize, i64), Option<u8>>,
    unfinished: BTreeSet<(usize, i64)>,
    running: Vec<(usize, i64)>,
    begun: Vec<(usize, i64)>,
    ended: Vec<(usize, i64)>,
}

impl Stream {
    fn new(limit: InFlight, log: Vec<Logged>) -> Self {
        Self {
            limit,
            lanes: Lanes::new(limit),
            trackers: vec![OffsetTracker::new(0); 3],
            log: log.into_iter(),
            keys: BTreeMap::new(),
            unfinished: BTreeSet::new(),
            running: Vec::new(),
            begun: Vec::new(),
            ended: Vec::new(),
        }
    }

    fn lane(&self, place: (usize, i64)) -> Option<u64> {
        let key = self.keys[&place].map(|key| vec![key]);
        self.limit.lane(&partition(place.0 as i32), key.as_deref())
    }

    fn begin(&mut self, place: (usize, i64)) {
        self.begun.push(place);
        self.running.push(place);
    }

    fn fill(&mut self) {
        while self.lanes.has_place() && self.lanes.waiting < 4 * self.lanes.most {
            let Some(record) = self.log.next() else { return };
            let tracker = &mut self.trackers[record.partition];
            let place = (record.partition, tracker.reached() + record.gap);
            assert!(take(tracker, place.1));
            self.unfinished.insert(place);
            self.keys.insert(place, record.key);
            if let Some(place) = self.lanes.take_or(self.lane(place), place, |_| {}) {
                self.begin(place);
            }
        }
    }

    fn end(&mut self, which: usize) {
        let place = self.running.remove(which % self.running.len());
        assert!(self.trackers[place.0].finish(place.1));
        self.unfinished.remove(&place);
        self.ended.push(place);
        if let Some(next) = self.lanes.finish(self.lane(place)) {
            self.begin(next);
        }
    }

    /// Checks that the acknowledged offset is the first unfinished one.
    fn check_acked(&self) {
        for (number, tracker) in self.trackers.iter().enumerate() {
            let places = (number, 0)..(number + 1, 0);
            let expected = self.unfinished.range(places.clone()).next().map(|place| place.1);
            assert_eq!(tracker.acked(), expected.unwrap_or(tracker.reached()));
            let acked = self.keys.range((number, 0)..(number, tracker.acked())).count();
            assert_eq!(tracker.acked_records(), acked as u64);
            assert!(self.keys.range(places).next_back().is_none_or(|(place, _)| place.1 < tracker.reached()));
        }
    }

    fn check_running(&self) {
        assert!(self.running.len() <= self.limit.most());
        assert_eq!(self.running.len(), self.lanes.in_flight());
        let lanes: Vec<_> = self.running.iter().filter_map(|place| self.lane(*place)).collect();
        assert_eq!(lanes.iter().collect::<BTreeSet<_>>().len(), lanes.len(), "two of a lane at once");
        assert!(
            self.unfinished
                .iter()
                .all(|(partition, offset)| self.trackers[*partition].is_unfinished(*offset))
        );
        assert_eq!(self.unfinished.len(), self.running.len() + self.lanes.waiting());
    }

    fn in_lane(&self, order: &[(usize, i64)], lane: u64) -> Vec<(usize, i64)> {
        order.iter().copied().filter(|place| self.lane(*place) == Some(lane)).collect()
    }
}

proptest! {
    #[test]
    fn any_completion_order_keeps_acknowledgements_lanes_and_the_limit(
        log in a_log(),
        most in 1..9_usize,
        by_key: bool,
        ends in prop::collection::vec(any::<usize>(), 200),
    ) {
        let count = log.len();
        let limit = if by_key { InFlight::by_key(most) } else { InFlight::window(most) };
        let mut stream = Stream::new(limit, log);
        for which in ends {
            stream.fill();
            stream.check_running();
            // a slot stays free only if the log is exhausted or the lanes are full
            let is_full = stream.running.len() == most;
            prop_assert!(is_full || stream.log.len() == 0 || stream.lanes.waiting() == 4 * most);
            if stream.running.is_empty() {
                break;
            }
            stream.end(which);
            stream.check_acked();
        }
        stream.fill();
        prop_assert_eq!(stream.ended.len(), count, "something starved");
        prop_assert_eq!(stream.lanes.waiting() + stream.lanes.in_flight(), 0);
        for tracker in &stream.trackers {
            prop_assert_eq!(tracker.acked(), tracker.reached());
        }
        let lanes: BTreeSet<_> = stream.keys.keys().filter_map(|place| stream.lane(*place)).collect();
        for lane in lanes {
            for order in [&stream.begun, &stream.ended] {
                prop_assert!(stream.in_lane(order, lane).is_sorted(), "{order:?}");
            }
        }
        if !by_key {
            let per_partition = |number| stream.begun.iter().filter(move |place| place.0 == number);
            prop_assert!((0..3).all(|number| per_partition(number).is_sorted()));
        }
    }
}

#[test]
fn by_partition_has_one_lane_for_each_partition() {
    let limit = InFlight::by_partition(2);
    let lane = |topic, partition, key| limit.lane(&TopicPartition::new(topic, partition), key);

    assert!(limit.is_by_partition() && !limit.is_by_key() && !limit.is_one());
    assert_eq!([InFlight::by_partition(0), InFlight::by_partition(1)], [InFlight::one(); 2]);
    assert!(lane("a", 0, None).is_some());
    assert_eq!(lane("a", 0, None), lane("a", 0, Some(b"key")));
    assert_ne!(lane("a", 0, None), lane("a", 1, None));
    assert_ne!(lane("a", 0, None), lane("b", 0, None));
}

#[test]
fn the_offsets_of_overtaking_runs_adjoin_across_gaps_and_splits() {
    let mut tracker = OffsetTracker::new(5);
    take(&mut tracker, 5);
    tracker.pass(7);
    tracker.take_run(8..14, 4);
    tracker.split(8, 2, 11);

    let overtaking = [5, 8, 11, 12].map(|first| tracker.overtaking(first));
    assert_eq!(overtaking, [None, Some(6..11), Some(11..14), None]);

    tracker.finish(5);
    assert_eq!(tracker.overtaking(8), None);
}
