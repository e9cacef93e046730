//! The gate and the positions of one claim.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::start::InKafka;
use kafka_troupe_proto::group::{Generation, SessionNumber};
use kafka_troupe_proto::zk::ConsumerThreadId;

use super::history::MAX_DELETED_TOPICS;
use super::{Claim, Gate, Joint, OwnedPartition, PausedBy, Position, TopicRegistry};
use crate::data::lease::{BootInstant, Lease, SessionEpoch};
use crate::data::registry::Credit;

const SESSION: SessionEpoch = SessionEpoch(1);

fn claim(offset: Option<i64>) -> (Arc<OwnedPartition>, Arc<Lease>) {
    let lease = Arc::new(Lease::new());
    lease.extend_to(SESSION, BootInstant::now() + Duration::from_secs(60));
    let claim = Claim {
        topic_partition: TopicPartition::new("t", 0),
        generation: Generation(1),
        session: SessionNumber(7),
        epoch: SESSION,
        thread: ConsumerThreadId::new("g_a", 0),
        appeared: false,
        position: Position { offset, in_zookeeper: offset, ..Position::NONE },
    };
    let credit = Arc::new(Credit::new(2, 1 << 20));
    (Arc::new(OwnedPartition::new(claim, credit, Arc::default(), Arc::clone(&lease))), lease)
}

#[test]
fn a_record_is_delivered_only_under_the_lease_of_its_own_session() {
    let (partition, lease) = claim(Some(0));
    assert_eq!(partition.gate.enter(partition.gate.round()), Gate::Open);
    partition.gate.leave();
    lease.close(SESSION);
    assert_eq!(partition.gate.enter(partition.gate.round()), Gate::Fenced);
    // the next session's lease does not cover a claim of the last one
    lease.extend_to(SessionEpoch(2), BootInstant::now() + Duration::from_secs(60));
    assert_eq!(partition.gate.enter(partition.gate.round()), Gate::Fenced);
    partition.gate.close();
    assert_eq!(partition.gate.enter(partition.gate.round()), Gate::Closed);
}

#[actix::test]
async fn draining_waits_for_the_handler_and_is_bounded() {
    let (partition, _lease) = claim(Some(0));
    assert!(partition.gate.drained(Duration::ZERO).await, "nothing is in hand");
    assert_eq!(partition.gate.enter(partition.gate.round()), Gate::Open);
    partition.gate.close();
    assert!(!partition.gate.drained(Duration::from_millis(5)).await, "the handler is not done");
    let waiting = {
        let partition = Arc::clone(&partition);
        actix::spawn(async move { partition.gate.drained(Duration::from_secs(60)).await })
    };
    tokio::task::yield_now().await;
    partition.gate.leave();
    assert!(waiting.await.unwrap());
}

#[test]
fn chunks_overlap_repeat_and_leave_gaps() {
    let (partition, _lease) = claim(Some(10));
    assert_eq!(partition.positions.advance_fetched(10, 20), Joint::Next);
    // a fetcher that restarted at 10, before the chunk above was queued
    assert_eq!(partition.positions.advance_fetched(10, 15), Joint::Repeated);
    assert_eq!(partition.positions.advance_fetched(15, 25), Joint::Next);
    assert_eq!(partition.positions.fetched(), 25);
    // rewound while a chunk of the old position was on its way
    partition.positions.advance_delivered(12);
    partition.positions.ack(12);
    assert_eq!(partition.positions.rewind(), 12);
    assert_eq!(partition.positions.advance_fetched(25, 30), Joint::Gap);
    assert_eq!(partition.positions.fetched(), 12);
    assert_eq!(partition.positions.advance_fetched(12, 30), Joint::Next);
}

#[test]
fn positions_never_go_back_but_for_a_reset() {
    let (partition, _lease) = claim(Some(10));
    partition.positions.advance_delivered(20);
    partition.positions.ack(20);
    partition.positions.ack(15);
    partition.positions.advance_delivered(5);
    assert_eq!((partition.positions.delivered(), partition.positions.acked()), (20, 20));
    partition.reset(3);
    let positions = &partition.positions;
    assert_eq!((positions.fetched(), positions.delivered(), positions.acked()), (3, 3, 3));
}

#[test]
fn a_reset_discards_queued_chunks() {
    let (partition, _lease) = claim(Some(10));
    let before = partition.gate.round();
    partition.reset(3);
    assert_eq!(
        (partition.gate.enter(before), partition.gate.enter(partition.gate.round())),
        (Gate::Halted, Gate::Open)
    );
    assert!(!partition.gate.is_halted() && !partition.gate.end_round(), "it is in hand");
    partition.gate.leave();
    assert!(partition.gate.end_round());
    partition.gate.close();
    partition.reset(0);
    assert_eq!(partition.gate.enter(partition.gate.round()), Gate::Closed);
}

#[test]
fn lag_is_known_after_the_first_fetch_and_never_negative() {
    let (partition, _lease) = claim(None);
    assert_eq!(partition.lag(), None);
    partition.log.set_ends(5, 5);
    assert_eq!(partition.lag(), None, "no position yet");
    partition.reset(9);
    assert_eq!(partition.lag(), Some(0));
    partition.log.set_ends(12, 12);
    assert_eq!(partition.lag(), Some(3));
}

#[test]
fn a_renewed_claim_begins_at_the_acknowledged_position() {
    let (partition, _lease) = claim(Some(10));
    partition.commits.set_in_zookeeper(10, 4);
    partition.positions.advance_fetched(10, 40);
    partition.positions.advance_delivered(15);
    partition.positions.ack(14);
    partition.gate.close();
    let renewed = partition.renewed();
    assert_eq!((renewed.positions.fetched(), renewed.positions.acked()), (14, 14));
    assert_eq!((renewed.commits.committed(), renewed.commits.offset_version()), (10, 4));
    assert_eq!(
        (partition.gate.enter(partition.gate.round()), renewed.gate.enter(renewed.gate.round())),
        (Gate::Closed, Gate::Open)
    );
}

#[test]
fn a_retired_claim_can_be_committed_until_its_last_flush_and_a_lost_one_not_at_all() {
    let (registry, tp) = (TopicRegistry::default(), TopicPartition::new("t", 0));
    let is_committable = |registry: &TopicRegistry| !registry.committable().is_empty();
    for lost in [false, true] {
        registry.insert(claim(Some(0)).0);
        let retired = registry.retire(&tp).unwrap();
        assert!(registry.all().is_empty() && is_committable(&registry));
        if lost {
            registry.forget(&tp);
        }
        assert_eq!(is_committable(&registry), !lost);
        assert_eq!(registry.settle(vec![retired]).len(), usize::from(!lost));
        assert!(!is_committable(&registry));
    }
    // the stop of an earlier claim does not touch the next one
    registry.insert(claim(Some(0)).0);
    let earlier = registry.retire(&tp).unwrap();
    registry.forget(&tp);
    registry.insert(claim(Some(0)).0);
    registry.retire(&tp);
    assert!(registry.settle(vec![earlier]).is_empty() && is_committable(&registry));
}

#[test]
fn a_claim_that_is_being_flushed_learns_that_its_topic_was_recreated() {
    let (registry, tp) = (TopicRegistry::default(), TopicPartition::new("t", 0));
    registry.insert(claim(Some(0)).0);
    let flushed = registry.settle(vec![registry.retire(&tp).unwrap()]);
    assert!(registry.may_be_written(&tp) && flushed[0].commits.may_commit());
    assert_eq!(registry.unflushed().len(), 1);
    registry.topic_remade(&tp);
    assert!(!flushed[0].commits.may_commit());
    drop(flushed);
    assert!(!registry.may_be_written(&tp) && registry.unflushed().is_empty());
}

/// A stream's restart renews its claims, at whatever moment.
#[test]
fn a_renewed_claim_needs_a_new_position_exactly_if_the_one_before_did() {
    let (partition, _lease) = claim(Some(10));
    partition.log.update_lineage(|lineage| lineage.fetched(4));
    assert!(!partition.renewed().commits.incarnation.is_outdated());
    partition.topic_recreated();
    let renewed = partition.renewed();
    assert!(renewed.commits.incarnation.is_outdated() && renewed.log.has_appeared());
    assert_eq!(
        (renewed.positions.acked(), renewed.log.lineage().last_epoch()),
        (10, None),
        "the new topic counts from 0"
    );
    renewed.reset(0);
    assert_eq!((renewed.commits.incarnation.is_outdated(), renewed.log.has_appeared()), (false, true));
    assert!(!renewed.renewed().commits.incarnation.is_outdated());
}

#[test]
fn counters_continue_across_claims() {
    let registry = TopicRegistry::default();
    let (first, _) = claim(Some(0));
    registry.insert(Arc::clone(&first));
    first.positions.count(10);
    first.positions.count(20);
    registry.retire(&first.topic_partition);
    let (second, _) = claim(Some(2));
    registry.insert(Arc::clone(&second));
    assert_eq!(registry.counted_of(&second), (2, 30));
    second.positions.count(5);
    let renewed = Arc::new(second.renewed());
    assert!(registry.renew(&second, Arc::clone(&renewed)));
    assert_eq!((registry.counted_of(&renewed), registry.counted()), ((3, 35), (3, 35)));
}

#[test]
fn a_deleted_topic_keeps_its_counters_and_warnings_until_it_is_forgotten() {
    let registry = TopicRegistry::default();
    let set_topic = |name: &str| {
        registry.history.set_topics([(name.into(), None)].into_iter());
        if let Some(remembered) = registry.remembered_topics() {
            registry.retain_topics(&remembered);
        }
    };

    set_topic("t");
    let (lost, _) = claim(Some(0));
    registry.insert(Arc::clone(&lost));
    lost.positions.count(10);
    registry.pause(&lost.topic_partition, PausedBy::Operator);
    registry.retire(&lost.topic_partition);
    registry.forget(&lost.topic_partition);

    let (recreated, _) = claim(Some(0));
    (0..MAX_DELETED_TOPICS).for_each(|number| set_topic(&number.to_string()));
    assert_eq!(registry.counted_of(&recreated), (1, 10));
    assert_eq!(registry.ended_pauses().len(), 1);

    set_topic("one more");
    assert_eq!(registry.counted_of(&recreated), (0, 0));
    assert_eq!(registry.ended_pauses().len(), 0);
    assert_eq!(registry.counted(), (1, 10), "the member's total never decreases");
}

#[test]
fn a_partition_knows_since_when_it_cannot_be_fetched_until_it_can() {
    let (partition, _) = claim(Some(0));
    assert_eq!(partition.problems.fetch_failure(), None);
    partition.problems.set_fetch_failure("refused");
    let since = partition.problems.fetch_failure().unwrap().since;
    partition.problems.set_fetch_failure("no answer");
    let failure = partition.problems.fetch_failure().unwrap();
    assert_eq!(failure.since, since);
    assert_eq!(failure.why, "no answer");
    partition.problems.clear_fetch_failure();
    assert_eq!(partition.problems.fetch_failure(), None);
}

#[test]
fn an_offset_from_a_former_coordinator_is_raised_to_the_last_commit_of_the_same_topic() {
    let (partition, _) = claim(Some(0));
    partition.commits.set_in_kafka(20);
    let corrected = |offset| {
        let mut read = InKafka { offset: Some(offset), ..InKafka::default() };
        partition.correct_stale(&mut read);
        read.offset
    };
    assert_eq!([corrected(10), corrected(30)], [Some(20), Some(30)]);
    partition.topic_recreated();
    assert_eq!(corrected(10), Some(10));
}

/// A member may own thousands of claims. Put what few of them need behind a pointer, instead of raising this limit.
#[test]
#[cfg(target_os = "linux")]
fn a_claim_takes_little_memory() {
    let size = size_of::<OwnedPartition>();
    assert!(size <= 1184, "{size} bytes");
}

#[test]
fn a_claim_has_no_outbox_until_it_holds_more_than_a_position() {
    let (partition, _lease) = claim(None);
    let positions = &partition.positions;

    partition.reset(10);
    positions.advance_delivered(13);
    positions.ack(12);
    assert_eq!((positions.settled(), positions.finished(), positions.handled()), (12, 12, 12));
    assert_eq!(positions.held_by_output(), None);
    assert!(!positions.has_allocated_outbox());
    assert!(!partition.renewed().positions.has_allocated_outbox());

    positions.progress(|progress| progress.open([12]));
    positions.ack(13);
    assert!(positions.has_allocated_outbox());
    assert_eq!(positions.settled(), 12, "record 12 is open");
}
