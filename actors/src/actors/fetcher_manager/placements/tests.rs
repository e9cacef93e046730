use std::time::Duration;

use actix::Actor;
use kafka_troupe_proto::lineage::LOWER_EPOCH_GRACE;

use super::*;
use crate::actors::broker_fetcher::test_claims::{Sink, assigned, claim};
use crate::data::registry::Credit;

struct Bench {
    placements: Placements,
    now: Instant,
    later: Instant,
    topics: BTreeSet<Arc<str>>,
    claims: Vec<Arc<OwnedPartition>>,
}

/// Partitions 0 and 1 at offset 10, and 2 without an offset.
fn bench() -> Bench {
    let (stream, credit) = (Sink.start(), Arc::new(Credit::new(2, 1_000)));
    let now = Instant::now();
    let mut placements = Placements::default();
    let claims = vec![claim(0, Some(10), &credit), claim(1, Some(10), &credit), claim(2, None, &credit)];
    for claim in &claims {
        assert_eq!(placements.start(assigned(claim, &stream), now), None);
    }
    let topics = placements.due_topics(now);
    Bench { placements, now, later: now + Duration::from_millis(200), topics, claims }
}

/// [`bench`] after the first lookup of the leaders.
fn placed() -> Bench {
    let mut bench = bench();
    bench.find();
    bench
}

impl Bench {
    /// All partitions are led by broker 7, but partition 1 has no leader.
    fn find(&mut self) -> LookupWork {
        let leader =
            |key: &TopicPartition| if key.partition == 1 { Err("no leader".to_owned()) } else { Ok(led(7)) };
        self.placements.leaders_found(&self.topics, leader, self.now, self.later)
    }

    /// Like [`Self::find`], after the backoff.
    fn find_later(&mut self) -> LookupWork {
        self.now = self.later;
        self.find()
    }

    fn fail(&mut self, index: usize, at: Place, disposition: Disposition) -> FailureReport {
        self.placements.failed(&at, &self.claims[index], disposition, "why", self.later)
    }
}

fn led(broker: i32) -> Led {
    Led { broker, epoch: None }
}

const FETCHING: Place = Place::Fetching { broker: 7 };
const RESOLVING: Place = Place::Resolving { broker: 7 };

fn keys(assigned: &[Assigned]) -> Vec<i32> {
    assigned.iter().map(|assigned| assigned.partition.topic_partition.partition).collect()
}

#[actix::test]
async fn a_leaderless_partition_waits_and_the_others_go_on() {
    let mut bench = bench();
    let found = bench.find();
    assert_eq!(keys(&found.fetch[&7]), [0]);
    assert_eq!(found.resolve[&7].len(), 1);
    assert_eq!(found.leaderless, [(TopicPartition::new("topic", 1), "no leader".to_owned())]);
    assert!(bench.placements.due_topics(bench.now).is_empty());
    assert_eq!(bench.placements.next_due(), Some(bench.later));
    assert_eq!(bench.placements.due_topics(bench.later).len(), 1);
    let waiting: Vec<_> = bench
        .placements
        .not_fetching()
        .map(|(key, placed)| (key.partition, placed.last_error.as_deref()))
        .collect();
    assert_eq!(waiting, [(1, Some("no leader")), (2, None)]);
    assert!(bench.find_later().leaderless.is_empty(), "that is known");
}

#[actix::test]
async fn cached_leaders_serve_starting_partitions_but_not_failed_ones() {
    let mut bench = bench();
    let found = bench.placements.leaders_cached(|key| (key.partition != 1).then_some(led(7)), bench.now);
    assert_eq!((keys(&found.fetch[&7]), found.resolve[&7].len()), (vec![0], 1));
    assert_eq!(bench.fail(0, FETCHING, Disposition::FindLeader), FailureReport::New);
    let found = bench.placements.leaders_cached(|_| Some(led(7)), bench.later);
    assert_eq!(keys(&found.fetch[&7]), [1]);
    assert_eq!(bench.placements.due_topics(bench.later).len(), 1, "what failed is looked up");
}

#[actix::test]
async fn an_out_of_range_offset_is_resolved_before_fetching() {
    let mut bench = placed();
    assert_eq!(bench.fail(0, FETCHING, Disposition::ResetOffset), FailureReport::New);
    let found = bench.find_later();
    assert_eq!(found.resolve[&7][0].doubt, Doubt::OutOfRange);
    assert!(found.fetch.is_empty());
    let assigned = bench.placements.resolved(7, &bench.claims[0], bench.now).expect("it is being resolved");
    assert_eq!(keys(&[assigned]), [0]);
    assert!(bench.placements.is_fetching_at(7, |_| true));
    assert!(
        bench.placements.resolved(7, &bench.claims[0], bench.now).is_none(),
        "a second answer starts nothing"
    );
}

#[actix::test]
async fn a_failed_reset_is_retried() {
    let mut bench = placed();
    assert_eq!(bench.fail(2, RESOLVING, Disposition::Retry), FailureReport::New);
    assert_eq!(bench.find_later().resolve[&7][0].doubt, Doubt::Missing);
    assert_eq!(bench.fail(2, RESOLVING, Disposition::Retry), FailureReport::Repeated);
}

#[actix::test]
async fn stale_failure_reports_are_ignored() {
    let mut bench = placed();
    assert_eq!(bench.fail(0, RESOLVING, Disposition::Retry), FailureReport::Stale);
    assert_eq!(bench.fail(0, Place::Fetching { broker: 8 }, Disposition::Retry), FailureReport::Stale);
    let credit = Arc::new(Credit::new(2, 1_000));
    let again = claim(0, Some(3), &credit);
    assert_eq!(bench.placements.start(assigned(&again, &Sink.start()), bench.now), Some(7));
    assert_eq!(bench.fail(0, FETCHING, Disposition::Retry), FailureReport::Stale, "an earlier claim");
}

#[actix::test]
async fn a_forbidden_reset_is_not_due_until_it_is_started_again() {
    let mut bench = placed();
    assert!(bench.placements.forbidden(7, &bench.claims[2], "none", bench.now));
    assert!(bench.placements.not_fetching().any(|(key, placed)| key.partition == 2 && placed.needs_repair));
    assert!(bench.find_later().resolve.is_empty());
    bench.placements.start(assigned(&bench.claims[2], &Sink.start()), bench.now);
    assert_eq!(bench.find().resolve[&7].len(), 1);
}

#[actix::test]
async fn a_restart_does_not_resolve_a_position_twice() {
    let mut bench = placed();
    assert_eq!(bench.placements.start(assigned(&bench.claims[2], &Sink.start()), bench.now), None);
    assert!(bench.find().resolve.is_empty());
    assert!(bench.placements.resolved(7, &bench.claims[2], bench.now).is_some());
}

#[actix::test]
async fn a_fetcher_that_is_gone_leaves_its_partitions_leaderless() {
    let mut bench = placed();
    bench.placements.fetcher_gone(7, |_| true, "it exited", bench.later);
    assert!(!bench.placements.is_fetching_at(7, |_| true));
    assert_eq!(keys(&bench.find_later().fetch[&7]), [0]);
    assert_eq!(bench.placements.stop(&bench.claims[0].topic_partition), Some(7));
    assert_eq!(bench.placements.stop(&bench.claims[0].topic_partition), None);
}

#[actix::test]
async fn a_fetcher_exit_does_not_affect_the_brokers_other_fetchers() {
    let mut bench = placed();
    bench.placements.resolved(7, &bench.claims[2], bench.now).expect("it is being resolved");
    let others = |key: &TopicPartition| key.partition != 0;
    assert!(bench.placements.is_fetching_at(7, others));
    bench.placements.fetcher_gone(7, others, "it exited", bench.later);
    assert!(
        bench.placements.is_fetching_at(7, |key| !others(key)) && !bench.placements.is_fetching_at(7, others)
    );
    bench.placements.fetcher_gone(8, |_| true, "it exited", bench.later);
    assert!(bench.placements.is_fetching_at(7, |_| true));
}

#[actix::test]
async fn recreating_a_topic_removes_its_partitions_from_their_fetchers() {
    let mut bench = placed();
    let partition = bench.claims[0].clone();
    let key = partition.topic_partition.clone();
    assert_eq!(bench.placements.topic_recreated(&key, bench.now), Some(7), "the fetcher must stop");
    assert!(
        bench.placements.leaders_cached(|_| Some(led(7)), bench.now).resolve.is_empty(),
        "that was the earlier's"
    );
    assert_eq!(bench.find().resolve[&7][0].doubt, Doubt::TopicRecreated);
    assert!(partition.commits.incarnation.is_outdated() && partition.log.has_appeared());
    // a fetch that was already in flight fails late
    assert_eq!(bench.fail(0, FETCHING, Disposition::ResetOffset), FailureReport::Stale);
    partition.reset(0);
    assert!(bench.placements.resolved(7, &partition, bench.now).is_some());
    assert!(!partition.commits.incarnation.is_outdated());
    assert_eq!(bench.placements.topic_recreated(&TopicPartition::new("other", 0), bench.now), None);
}

#[actix::test]
async fn a_reset_is_repeated_if_the_topic_was_recreated_meanwhile() {
    for made in [true, false] {
        let mut bench = placed();
        let partition = bench.claims[2].clone();
        assert_eq!(bench.placements.topic_recreated(&partition.topic_partition, bench.now), None);
        assert!(bench.find().resolve.is_empty(), "one is being made");
        if made {
            partition.reset(40);
            assert!(bench.placements.resolved(7, &partition, bench.now).is_none());
        } else {
            assert_eq!(bench.fail(2, RESOLVING, Disposition::FindLeader), FailureReport::New);
        }
        assert_eq!(bench.find_later().resolve[&7][0].doubt, Doubt::TopicRecreated, "made {made}");
        partition.reset(0);
        assert!(bench.placements.resolved(7, &partition, bench.now).is_some());
    }
}

#[actix::test]
async fn a_forbidden_reset_is_retried_when_the_topic_is_recreated() {
    let mut bench = placed();
    assert!(bench.placements.forbidden(7, &bench.claims[2], "none", bench.now));
    bench.placements.topic_recreated(&bench.claims[2].topic_partition, bench.now);
    assert_eq!(bench.find().resolve[&7].len(), 1);
}

#[actix::test]
async fn an_offset_of_a_deleted_topic_is_reset_once_across_restarts() {
    let mut bench = bench();
    let partition = bench.claims[0].clone();
    partition.topic_recreated();
    assert_eq!(bench.find().resolve[&7].len(), 2);
    partition.reset(3);
    assert!(bench.placements.resolved(7, &partition, bench.now).is_some());
    assert_eq!(bench.placements.start(assigned(&partition, &Sink.start()), bench.now), Some(7));
    assert_eq!(keys(&bench.find().fetch[&7]), [0]);
}

#[actix::test]
async fn a_position_is_validated_before_fetching_from_a_new_leader() {
    let mut bench = bench();
    let now = bench.now;
    let lead = |bench: &mut Bench, epoch| {
        bench.placements.leaders_found(&bench.topics, |_| Ok(Led { broker: 7, epoch: Some(epoch) }), now, now)
    };
    let [first, second, _] = &bench.claims[..] else { unreachable!() };
    let (first, second) = (Arc::clone(first), Arc::clone(second));
    let found = lead(&mut bench, 4);
    assert_eq!(keys(&found.fetch[&7]), [0, 1], "nothing was read under another");
    assert_eq!((first.log.leader_epoch(), second.log.leader_epoch()), (4, 4));
    first.log.update_lineage(|lineage| lineage.fetched(4));
    bench.placements.fetcher_gone(7, |_| true, "it exited", now);
    let found = lead(&mut bench, 5);
    assert_eq!((keys(&found.fetch[&7]), found.resolve[&7].len()), (vec![1], 1));
    assert_eq!((found.resolve[&7][0].doubt, found.resolve[&7][0].epoch), (Doubt::NewLeader, Some(5)));
    // the position stays in doubt until validation succeeds
    bench.placements.failed(&RESOLVING, &first, Disposition::Retry, "why", now);
    assert_eq!((lead(&mut bench, 5).resolve[&7].len(), first.log.leader_epoch()), (1, 4));
    assert!(bench.placements.resolved(7, &first, now).is_some());
    assert_eq!(first.log.leader_epoch(), 5);
    bench.placements.fetcher_gone(7, |_| true, "it exited", now);
    assert!(lead(&mut bench, 3).fetch.is_empty(), "stale metadata places nothing");
    assert_eq!((first.log.leader_epoch(), second.log.leader_epoch()), (5, 5));
}

/// Every lookup reports the lower epoch.
#[actix::test]
async fn a_persistent_lower_epoch_is_accepted_and_the_position_validated() {
    let mut bench = bench();
    let (claim, later) = (Arc::clone(&bench.claims[0]), bench.now + LOWER_EPOCH_GRACE);
    claim.log.update_lineage(|lineage| lineage.follow(Some(5)));
    claim.log.update_lineage(|lineage| lineage.fetched(5));
    let lead = |bench: &mut Bench, now, epoch| {
        let led = Led { broker: 7, epoch: Some(epoch) };
        bench.placements.leaders_found(&bench.topics, |_| Ok(led), now, now)
    };
    let now = bench.now;
    let found = lead(&mut bench, now, 0);
    assert_eq!(found.newly_stale.first(), Some(&claim.topic_partition));
    let found = lead(&mut bench, later - Duration::from_millis(1), 0);
    assert_eq!((found.fetch.is_empty(), found.newly_stale.len(), claim.log.leader_epoch()), (true, 0, 5));
    let found = lead(&mut bench, later, 0);
    assert_eq!((found.resolve[&7][0].doubt, found.resolve[&7][0].epoch), (Doubt::NewLeader, Some(0)));
    assert!(bench.placements.resolved(7, &claim, later).is_some());
    assert_eq!(claim.log.leader_epoch(), 0);
}

#[actix::test]
async fn a_lower_epoch_is_not_believed_while_another_broker_disagrees() {
    let of = |epoch| Ok(Led { broker: 7, epoch: Some(epoch) });
    for other in [of(5), Err("no leader".to_owned())] {
        let mut bench = bench();
        let (claim, now) = (Arc::clone(&bench.claims[0]), bench.now);
        claim.log.update_lineage(|lineage| lineage.follow(Some(5)));
        for (at, led) in [(now, of(0)), (now, other.clone()), (now + LOWER_EPOCH_GRACE, of(0))] {
            bench.placements.leaders_found(&bench.topics, |_| led.clone(), at, at);
            bench.placements.failed(&FETCHING, &claim, Disposition::Retry, "why", now);
        }
        assert_eq!(claim.log.leader_epoch(), 5, "{other:?}");
    }
}

struct Following {
    bench: Bench,
    partition: Arc<OwnedPartition>,
    key: TopicPartition,
}

/// Broker 7 leads partition 0, which is read from broker 9 for the first time.
fn following() -> Following {
    let bench = placed();
    let (partition, key) = (Arc::clone(&bench.claims[0]), bench.claims[0].topic_partition.clone());
    let mut it = Following { bench, partition, key };
    assert!(it.moved(8, it.bench.now).is_none(), "8 does not lead it");
    assert_eq!(it.moved(7, it.bench.now), Some(true));
    assert!(it.moved(7, it.bench.now).is_none(), "it is not there any more");
    assert!(
        it.bench.placements.is_fetching_at(9, |_| true) && !it.bench.placements.is_fetching_at(7, |_| true)
    );
    it
}

impl Following {
    /// Redirects from `broker` to broker 9. If the redirect is accepted, returns whether the follower is new.
    fn moved(&mut self, broker: i32, now: Instant) -> Option<bool> {
        self.bench.placements.moved(broker, &self.partition, 9, now).map(|moved| moved.is_new)
    }
}

/// KIP-392.
#[actix::test]
async fn a_replica_is_read_from_for_five_minutes_or_until_it_has_left() {
    let Following { mut bench, key, .. } = following();
    let (now, in_time) = (bench.now, bench.now + FOLLOWS_FOR);
    bench.placements.stop(&bench.claims[1].topic_partition);
    assert_eq!(bench.placements.next_due(), Some(in_time));
    assert!(bench.placements.back_to_leaders(|_| true, now).is_empty());
    assert_eq!(
        bench.placements.back_to_leaders(|_| true, in_time),
        [FetchedAt { broker: 9, partition: key.clone() }]
    );
    assert_eq!(bench.placements.leader_only_until(&key), None, "it may be named again");
    bench.now = in_time;
    assert_eq!(keys(&bench.find().fetch[&7]), [0]);

    let Following { mut bench, key, .. } = following();
    assert_eq!(
        bench.placements.back_to_leaders(|broker| broker != 9, now),
        [FetchedAt { broker: 9, partition: key.clone() }]
    );
    assert_eq!(bench.placements.leader_only_until(&key), Some(now + REPLICA_BACKOFF));

    let Following { mut bench, key, .. } = following();
    assert_eq!(bench.placements.topic_recreated(&key, now), Some(9));
    assert_eq!(bench.placements.stop(&key), None);
}

/// The leader can reach the replica, but the client cannot.
#[actix::test]
async fn a_failed_replica_is_avoided_for_a_while_and_not_logged_again() {
    let mut it = following();
    let bench = &mut it.bench;
    assert_eq!(
        bench.fail(0, FETCHING, Disposition::Retry),
        FailureReport::Stale,
        "the leader has it no more"
    );
    assert_eq!(bench.fail(0, Place::Fetching { broker: 9 }, Disposition::FindLeader), FailureReport::New);
    let until = bench.later + REPLICA_BACKOFF;
    assert_eq!(bench.placements.leader_only_until(&it.key), Some(until));
    let found = bench.find_later();
    assert!(found.resolve.is_empty(), "no reset");
    assert_eq!(keys(&found.fetch[&7]), [0]);
    // the response to a request that still carried the rack
    assert_eq!(it.moved(7, it.bench.now), None);
    assert_eq!(keys(&it.bench.find().fetch[&7]), [0], "the leader has it again");
    assert_eq!(it.moved(7, until), Some(false));
}

#[actix::test]
async fn a_follower_that_names_a_replica_sends_its_partition_back_to_the_leader_at_once() {
    let mut it = following();
    assert!(it.bench.placements.is_fetched_by(9, &it.partition));
    assert_eq!(it.moved(9, it.bench.now), None);
    assert_eq!(keys(&it.bench.find().fetch[&7]), [0]);
}
