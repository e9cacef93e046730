//! The testkit's brokers respond to share requests as Kafka 4.4.0 does: each scenario runs on both.

use kafka_troupe_actors::testkit::clock::on_paused_clock;
use kafka_troupe_actors::testkit::{MemoryBrokers, ShareSupport};
use kafka_troupe_proto::ErrorCode::{
    self, FencedMemberEpoch, GroupIdNotFound, InvalidRecordState, InvalidRequest, InvalidShareSessionEpoch,
    ShareSessionNotFound, UnknownMemberId, UnknownTopicOrPartition, UnsupportedVersion,
};
use kafka_troupe_proto::kafka::describe_configs::DescribeConfigsRequest;
use kafka_troupe_proto::kafka::list_groups::ListGroupsRequest;
use kafka_troupe_proto::kafka::share_fetch::Ack::{Accept, Gap, Reject, Release, Renew};
use kafka_troupe_proto::kafka::share_fetch::ShareSession;
use kafka_troupe_proto::kafka::share_group_describe::ShareGroupDescribeRequest;
use kafka_troupe_proto::kafka::share_group_heartbeat::ShareGroupHeartbeatRequest as Heartbeat;
use tokio::time::{Instant, sleep, timeout};
use troupe_cluster::until_async;

use super::stage::{Acquired, Member, Servers, Stage, VALUE_BYTES, acquired};
use crate::support::*;

const LOCK: &str = "share.record.lock.duration.ms";
const STATE_REPLICAS: &str = "share.coordinator.state.topic.replication.factor";

/// Declares the tests `scenario::in_memory` and `scenario::on_kafka`. The attributes apply to the second.
macro_rules! on_both {
    ($memory:expr, $real:expr => $($(#[$attribute:meta])* $name:ident),+ $(,)?) => {$(
        mod $name {
            use super::*;

            #[test]
            fn in_memory() {
                on_paused_clock(Box::pin($name(Stage::new(Servers::Memory($memory), stringify!($name)))));
            }

            #[test]
            $(#[$attribute])*
            fn on_kafka() {
                $name(Stage::new(Servers::Real($real), stringify!($name))).wait();
            }
        }
    )+};
}

on_both! { MemoryBrokers::new(1), crate::share::cluster() =>
    five_releases_drop_a_record,
    renewals_keep_a_lock_that_otherwise_expires,
    a_disconnect_frees_records_and_uses_up_a_delivery,
    a_disconnect_during_the_last_delivery_drops_the_record,
    the_dead_letter_topic_keeps_dropped_and_rejected_records,
    one_lost_offset_fails_all_acknowledgements_of_its_partition,
    one_held_record_stops_delivery_at_the_lock_limit,
    only_the_exact_mode_locks_part_of_a_batch,
    markers_are_acquired_and_aborted_records_are_not,
    a_fetch_cannot_renew_and_a_group_can_forbid_renewal,
    a_member_that_has_left_still_fetches_and_accepts,
    a_new_group_starts_at_the_end_and_reports_its_settings,
    a_throttled_fetch_acquires_records_that_it_does_not_return,
    records_that_were_delivered_often_come_in_smaller_numbers,
    a_waiting_fetch_gets_a_new_record,
    a_session_checks_its_epochs_and_releases_when_it_closes,
    the_coordinator_lists_describes_and_fences_members,
}

on_both! { MemoryBrokers::new(2), &Cluster::start(V4_4_0, 2).unwrap() =>
    a_leader_move_ends_locks_and_uses_up_no_delivery,
}

on_both! {
    without_state_topic(),
    &Cluster::builder().kafka(V4_4_0).broker_property(STATE_REPLICAS, "3").start().unwrap() =>
    #[ignore = "long run: rare set-up"]
    a_broker_that_is_not_set_up_assigns_nothing_or_refuses,
}

fn without_state_topic() -> MemoryBrokers {
    let brokers = MemoryBrokers::new(1);
    brokers.set_share_support(ShareSupport::NoStateTopic);
    brokers
}

/// Acquires and releases offset 0.
async fn release(member: &mut Member, times: i16) {
    for delivery in 1..=times {
        assert_eq!(member.take(1).await, [(0..1, delivery)]);
        member.ack(0..1, Release).await.unwrap();
    }
}

/// Acquires records before their former lock of 60 s could expire.
async fn take_freed(member: &mut Member) -> Acquired {
    timeout(Duration::from_secs(40), member.take(10)).await.expect("the records are still locked")
}

async fn five_releases_drop_a_record(stage: Stage<'_>) {
    let mut a = stage.begin(1, &[]).await;
    release(&mut a, 5).await;
    stage.until_lag(0).await;
    stage.produce(1);
    assert_eq!(a.take(10).await, [(1..2, 1)]);
}

async fn renewals_keep_a_lock_that_otherwise_expires(stage: Stage<'_>) {
    let mut a = stage.begin(2, &[(LOCK, "4000")]).await;
    let mut b = stage.join("b").await;
    let response = a.fetch(2).await;
    assert_eq!((acquired(&response), response.lock_ms), (vec![(0..2, 1)], 4000));
    let expired = until_async("the end of the other lock", async || {
        a.ack(0..1, Renew).await.unwrap();
        Some(b.poll().await).filter(|it| !it.is_empty())
    });
    assert_eq!(expired.await, [(1..2, 2)]);
    assert_eq!(a.ack(1..2, Accept).await, Err(InvalidRecordState));
    assert_eq!(a.ack(0..1, Accept).await, Ok(()));
}

async fn a_disconnect_frees_records_and_uses_up_a_delivery(stage: Stage<'_>) {
    let mut a = stage.begin(3, &[(LOCK, "60000")]).await;
    let mut b = stage.join("b").await;
    assert_eq!(a.take(3).await, [(0..3, 1)]);
    assert_eq!(b.poll().await, []);
    let session = a.session.clone();
    drop(a);
    assert_eq!(take_freed(&mut b).await, [(0..3, 2)]);
    let mut reconnected = stage.join("a").await;
    reconnected.session = session;
    assert_eq!(reconnected.ack(0..3, Accept).await, Err(ShareSessionNotFound));
}

async fn a_disconnect_during_the_last_delivery_drops_the_record(stage: Stage<'_>) {
    let mut a = stage.begin(1, &[]).await;
    release(&mut a, 4).await;
    assert_eq!(a.take(1).await, [(0..1, 5)]);
    stage.until_lag(1).await;
    drop(a);
    stage.until_lag(0).await;
    stage.produce(1);
    assert_eq!(stage.join("b").await.take(10).await, [(1..2, 1)]);
}

async fn the_dead_letter_topic_keeps_dropped_and_rejected_records(stage: Stage<'_>) {
    let topic = "dlq.conformance";
    stage.create_topic(topic, &[("errors.deadletterqueue.group.enable", "true")]);
    let settings =
        [("errors.deadletterqueue.topic.name", topic), ("errors.deadletterqueue.copy.record.enable", "true")];
    let mut a = stage.begin(2, &settings).await;
    let mut reader = stage.join_for(topic, "reader").await;
    let mut next_letter =
        async || String::from_utf8_lossy(&reader.fetch(1).await.partitions[0].records).into_owned();
    let value = "x".repeat(VALUE_BYTES);

    release(&mut a, 5).await;
    // the byte between a header's name and its value is the value's length
    let headers = ["__dlq.errors.offset\u{2}0", "__dlq.errors.delivery.count\u{2}5"];
    let letter = next_letter().await;
    assert_contains(&letter, &headers);
    assert_contains(&letter, &[&value, &stage.name, "Offset delivery count exceeded the threshold."]);

    assert_eq!(a.take(1).await, [(1..2, 1)]);
    a.ack(1..2, Reject).await.unwrap();
    assert_contains(
        &next_letter().await,
        &[&value, "__dlq.errors.offset\u{2}1", "Offset rejected by client."],
    );
}

async fn one_lost_offset_fails_all_acknowledgements_of_its_partition(stage: Stage<'_>) {
    let mut a = stage.begin(5, &[]).await;
    assert_eq!(a.take(5).await, [(0..5, 1)]);
    a.ack(2..3, Release).await.unwrap();
    assert_eq!(a.ack(0..5, Accept).await, Err(InvalidRecordState));
    assert_eq!(a.ack_all(&[(0..1, Accept), (2..3, Accept)]).await, Err(InvalidRecordState));
    assert_eq!(a.ack(4..6, Accept).await, Err(InvalidRequest));
    stage.until_lag(5).await;
    assert_eq!(a.ack_all(&[(0..2, Accept), (3..5, Accept)]).await, Ok(()));
    stage.until_lag(1).await;
    // only the offsets before the start offset can be acknowledged again
    assert_eq!(a.ack(3..5, Accept).await, Err(InvalidRecordState));
    assert_eq!(a.ack(0..2, Accept).await, Ok(()));
    assert_eq!(a.ack(0..2, Renew).await, Ok(()));
}

async fn one_held_record_stops_delivery_at_the_lock_limit(stage: Stage<'_>) {
    let mut a = stage.begin(1000, &[]).await;
    stage.produce(1000);
    stage.produce(10);
    assert_eq!(a.take(5000).await, [(0..2000, 1)]);
    a.ack(1..2000, Accept).await.unwrap();
    let mut b = stage.join("b").await;
    assert_eq!(b.poll().await, []);
    a.ack(0..1, Accept).await.unwrap();
    assert_eq!(b.take(5000).await, [(2000..2010, 1)]);
}

async fn only_the_exact_mode_locks_part_of_a_batch(stage: Stage<'_>) {
    let mut a = stage.begin(500, &[]).await;
    stage.produce(500);
    stage.produce(500);
    for (is_exact, offsets) in [(false, 0..500), (true, 500..505), (true, 505..510), (false, 510..1000)] {
        a.is_exact = is_exact;
        let response = a.fetch(5).await;
        assert_eq!(acquired(&response), [(offsets, 1)]);
        assert_eq!(response.partitions[0].records.len() / (500 * VALUE_BYTES), 1, "one whole batch");
    }
}

async fn markers_are_acquired_and_aborted_records_are_not(stage: Stage<'_>) {
    stage.produce_transactions();
    let mut a = stage.begin(1, &[("share.isolation.level", "read_committed")]).await;
    assert_eq!(a.take(10).await, [(0..2, 1), (3..5, 1)]);
    a.ack_all(&[(0..1, Accept), (4..5, Accept)]).await.unwrap();
    stage.until_lag(2).await;
    a.ack_all(&[(1..2, Gap), (3..4, Gap)]).await.unwrap();
    stage.until_lag(0).await;
}

async fn a_fetch_cannot_renew_and_a_group_can_forbid_renewal(stage: Stage<'_>) {
    let mut a = stage.begin(1, &[("share.renew.acknowledge.enable", "false")]).await;
    assert_eq!(a.take(1).await, [(0..1, 1)]);
    assert_eq!(a.fetch_with(1, 0, &[(0..1, Renew)]).await.result.unwrap_err().error, InvalidRequest);
    // a refused request does not use its epoch
    a.session.epoch -= 1;
    assert_eq!(a.ack(0..1, Renew).await, Err(InvalidRecordState));
    assert_eq!(a.ack(0..1, Accept).await, Ok(()));
}

async fn a_member_that_has_left_still_fetches_and_accepts(stage: Stage<'_>) {
    let mut a = stage.begin(2, &[]).await;
    assert_eq!(a.take(1).await, [(0..1, 1)]);
    assert_eq!(stage.heartbeat("a", Heartbeat::LEAVE).await.error, ErrorCode::None);
    assert_eq!(a.take(1).await, [(1..2, 1)]);
    assert_eq!(a.ack(0..2, Accept).await, Ok(()));
    stage.until_lag(0).await;
}

async fn a_new_group_starts_at_the_end_and_reports_its_settings(stage: Stage<'_>) {
    stage.produce(3);
    let mut a = stage.join("a").await;
    // the leader chooses the start some time after the first fetch
    let first = until_async("a new record", async || {
        let first = a.poll().await.first().cloned();
        stage.produce(1);
        first
    });
    assert!(first.await.0.start >= 3);
    for (key, default) in [
        ("share.auto.offset.reset", "latest"),
        ("share.isolation.level", "read_uncommitted"),
        ("share.renew.acknowledge.enable", "true"),
        ("share.delivery.count.limit", "5"),
        ("share.partition.max.record.locks", "2000"),
        (LOCK, "30000"),
        ("errors.deadletterqueue.topic.name", ""),
        ("errors.deadletterqueue.copy.record.enable", "false"),
    ] {
        assert_eq!(stage.setting(DescribeConfigsRequest::GROUP, &stage.name, key).await, default, "{key}");
    }
}

async fn a_throttled_fetch_acquires_records_that_it_does_not_return(stage: Stage<'_>) {
    // a broker allows the bytes of ten seconds at once, and the second batch is a little larger
    stage.set_fetch_quota(5_000);
    let mut a = stage.begin(1, &[]).await;
    assert_eq!(a.take(1).await, [(0..1, 1)]);
    stage.produce(550);
    let response = a.fetch_with(5, 30_000, &[(0..1, Accept)]).await;
    assert!(response.throttle_ms > 0, "{:?}", acquired(&response));
    assert_eq!((acquired(&response), response.lock_ms), (vec![], 30_000));
    assert_eq!(response.partitions[0].acknowledged, Ok(()));
    assert_eq!(a.ack(1..6, Renew).await, Ok(()), "the member holds the locks");
    assert_eq!(a.ack(6..7, Renew).await, Err(InvalidRecordState));
}

async fn records_that_were_delivered_often_come_in_smaller_numbers(stage: Stage<'_>) {
    let mut a = stage.begin(8, &[]).await;
    for (offsets, delivery) in [(0..8, 1), (0..8, 2), (0..8, 3), (0..4, 4)] {
        assert_eq!(a.take(100).await, [(offsets.clone(), delivery)]);
        a.ack(offsets, Release).await.unwrap();
    }
    stage.produce(2);
    for expected in [(0..1, 5), (1..2, 5), (2..3, 5), (3..4, 5), (4..8, 4), (8..10, 1)] {
        assert_eq!(a.take(100).await, [expected]);
    }
}

async fn a_waiting_fetch_gets_a_new_record(stage: Stage<'_>) {
    let mut a = stage.begin(1, &[]).await;
    let mut b = stage.join("b").await;
    assert_eq!(a.take(1).await, [(0..1, 1)]);
    // a fetch for no records does not wait, or its connection would time out
    assert_eq!(acquired(&b.fetch_with(0, i32::MAX, &[]).await), []);
    let produce = async {
        sleep(Duration::from_millis(100)).await;
        stage.produce(1);
    };
    let (response, ()) = tokio::join!(b.fetch_with(1, 600_000, &[]), produce);
    assert_eq!(acquired(&response), [(1..2, 1)]);
}

async fn a_session_checks_its_epochs_and_releases_when_it_closes(stage: Stage<'_>) {
    let mut a = stage.begin(3, &[(LOCK, "60000")]).await;
    assert_eq!(a.take(3).await, [(0..3, 1)]);
    for epoch in [ShareSession::OPEN, a.session.epoch + 1] {
        a.session.epoch = epoch;
        assert_eq!(a.ack(0..1, Accept).await, Err(InvalidShareSessionEpoch));
    }
    a.session.epoch = ShareSession::OPEN;
    assert_eq!(a.fetch_with(1, 0, &[(0..1, Accept)]).await.result.unwrap_err().error, InvalidRequest);
    a.session.epoch = ShareSession::OPEN;
    assert_eq!(a.poll().await, [], "a new session inherits the locks");
    a.session.epoch = ShareSession::CLOSE;
    assert_eq!(a.ack(0..1, Accept).await, Ok(()));
    assert_eq!(take_freed(&mut stage.join("b").await).await, [(1..3, 2)]);
}

async fn the_coordinator_lists_describes_and_fences_members(stage: Stage<'_>) {
    let request = ShareGroupDescribeRequest { groups: vec![Arc::clone(&stage.name)] };
    assert_eq!(stage.heartbeat("a", 1).await.error, GroupIdNotFound);
    assert_eq!(stage.ask(&request).await.groups[0].error, GroupIdNotFound);
    assert_eq!(stage.heartbeat("a", Heartbeat::JOIN).await.assignment, Some(vec![]));
    stage.join("a").await;
    assert_eq!(stage.heartbeat("a", 1000).await.error, FencedMemberEpoch);
    assert_eq!(stage.heartbeat("b", 1).await.error, UnknownMemberId);

    let group = stage.ask(&request).await.groups.remove(0);
    assert_eq!((&*group.state, &*group.assignor, group.members.len()), ("Stable", "simple", 1));
    let member = &group.members[0];
    assert_eq!((&*member.member, &member.client_id), ("a", &stage.name));
    assert_eq!(member.partitions, [stage.partition()]);

    assert_eq!(stage.heartbeat("a", Heartbeat::LEAVE).await.epoch, Heartbeat::LEAVE);
    let list =
        async || stage.ask(&ListGroupsRequest).await.groups.into_iter().find(|it| it.group == stage.name);
    let listed = until_async("the group in the list", list).await;
    assert_eq!((listed.group_type.as_deref(), &*listed.protocol_type), (Some("share"), "share"));
    assert_eq!(listed.state.as_deref(), Some("Empty"));
}

async fn a_leader_move_ends_locks_and_uses_up_no_delivery(stage: Stage<'_>) {
    let mut a = stage.begin(3, &[(LOCK, "60000")]).await;
    release(&mut a, 1).await;
    assert_eq!(a.take(3).await, [(0..1, 2), (1..3, 1)]);
    a.ack(1..2, Accept).await.unwrap();
    stage.move_leader().await;
    let refusal = until_async("the former leader's refusal", async || a.ack(0..1, Renew).await.err()).await;
    assert_eq!(refusal, UnknownTopicOrPartition);
    assert_eq!(stage.join("b").await.take(3).await, [(0..1, 2), (2..3, 1)]);
}

async fn a_broker_that_is_not_set_up_assigns_nothing_or_refuses(stage: Stage<'_>) {
    const BROKER: i8 = 4;
    assert_eq!(stage.setting(BROKER, "0", STATE_REPLICAS).await, "3");
    let (began, mut epoch) = (Instant::now(), Heartbeat::JOIN);
    while began.elapsed() < Duration::from_secs(5) {
        let response = stage.heartbeat("a", epoch).await;
        assert_eq!((response.error, response.assignment), (ErrorCode::None, Some(vec![])));
        epoch = response.epoch;
        sleep(Duration::from_millis(200)).await;
    }
    stage.disable_share_groups();
    let refusal =
        until_async("a refusal", async || stage.heartbeat("a", Heartbeat::JOIN).await.error.ok().err());
    assert_eq!(refusal.await, UnsupportedVersion);
}
