//! When a rebalance listener is called, and what waits for its reply.

use kafka_troupe::messages::ReleaseReason::{self, Rebalance, Restarted, Shutdown};
use tokio::sync::watch;

use crate::harness::*;

/// The records in each partition of [`with_backlog`].
const BACKLOG: usize = 2000;

/// One partition's part of a call to a listener.
#[derive(Clone, Debug, PartialEq)]
enum Call {
    Start { partition: i32, position: Option<i64> },
    Release { partition: i32, position: Option<i64>, why: ReleaseReason },
    Loss { partition: i32, why: String },
}

/// A member whose listener records its calls, and replies unless it is held.
struct Member {
    handle: ConsumerHandle,
    calls: Recorder<Call>,
    /// For each start, the assigned thread of each partition of the group.
    assignments: Recorder<Vec<String>>,
    is_held: watch::Sender<bool>,
}

impl Member {
    async fn start(cluster: &TestCluster, id: &str, properties: &[Property<'_>], script: &Script) -> Self {
        let (calls, call_sink) = Recorder::pair();
        let (assignments, assignment_sink) = Recorder::pair();
        let (is_held, held) = watch::channel(false);
        let consumer_id = format!("g_{id}");
        let listener = listener(move |notice| {
            match notice {
                Notice::Start(start) => {
                    assert_eq!(start.consumer_id, consumer_id);
                    assignment_sink.push(start.assignment.values().map(ToString::to_string).collect());
                    for (key, position) in start.partitions {
                        call_sink.push(Call::Start { partition: key.partition, position });
                    }
                }
                Notice::Release(release) => {
                    assert_eq!(release.consumer_id, consumer_id);
                    for (key, position) in release.partitions {
                        call_sink.push(Call::Release {
                            partition: key.partition,
                            position,
                            why: release.why,
                        });
                    }
                }
                Notice::Loss(loss) => {
                    assert_eq!(loss.consumer_id, consumer_id);
                    for key in loss.partitions {
                        call_sink.push(Call::Loss { partition: key.partition, why: loss.why.clone() });
                    }
                }
            }
            let mut held = held.clone();
            async move { drop(held.wait_for(|is_held| !is_held).await) }
        });
        let builder = builder(cluster, id, properties).rebalance_listener(listener);
        let handle = builder.subscription(topic().handle(script.factory())).start().await.unwrap();
        Self { handle, calls, assignments, is_held }
    }

    fn hold_replies(&self) {
        self.is_held.send_replace(true);
    }

    fn reply(&self) {
        self.is_held.send_replace(false);
    }
}

/// Starts member `a` on a backlog, and waits until both partitions flow. A second member will take partition 1.
async fn with_backlog(cluster: &TestCluster, properties: &[Property<'_>]) -> (Member, Script) {
    cluster.create_topic("orders", 2);
    cluster.brokers().append(&orders(0), &["kept"; BACKLOG]);
    cluster.brokers().append(&orders(1), &["moved"; BACKLOG]);
    let script = Script::always(Action::Sleep(millis(1)));
    let a = Member::start(cluster, "a", properties, &script).await;
    assert_eq!(a.calls.take(2).await, [0, 1].map(|partition| Call::Start { partition, position: None }));
    assert_eq!(a.assignments.next().await, ["g_a-0", "g_a-0"]);
    until_moved_flows(&script).await;
    (a, script)
}

/// The offset after the last delivered record of partition 1.
fn moved_position(script: &Script) -> Option<i64> {
    Some(script.seen.all().iter().filter(|value| *value == "moved").count() as i64)
}

async fn until_moved_flows(script: &Script) {
    let before = moved_position(script);
    until("partition 1 flows", || moved_position(script) > before).await;
}

/// Whether partition 0 flows for 200 ms, while partition 1 has a backlog and does not.
async fn only_kept_flows(script: &Script) -> bool {
    script.seen.unread();
    sleep(millis(200)).await;
    let mut delivered = script.seen.unread();
    delivered.dedup();
    delivered == ["kept"] && moved_position(script) < Some(BACKLOG as i64)
}

#[test]
fn a_release_and_a_start_wait_for_the_listener_while_kept_partitions_flow() {
    run(async |cluster| {
        let (a, script) = with_backlog(cluster, &[]).await;
        let kept_since = status(&a.handle).await.partitions[0].owned_since_ms;
        a.hold_replies();
        let b = Member::start(cluster, "b", &[], &script).await;
        b.hold_replies();
        a.calls.next().await;
        assert!(only_kept_flows(&script).await);
        assert_eq!(owner(cluster, 1).unwrap(), "g_a-0");

        a.reply();
        assert_eq!(b.calls.next().await, Call::Start { partition: 1, position: moved_position(&script) });
        assert_eq!(b.assignments.next().await, ["g_a-0", "g_b-0"]);
        assert!(only_kept_flows(&script).await);
        assert_eq!(owner(cluster, 1).unwrap(), "g_b-0");
        b.reply();
        until_moved_flows(&script).await;

        a.hold_replies();
        b.handle.shutdown().await;
        assert_eq!(a.calls.next().await, Call::Start { partition: 1, position: moved_position(&script) });
        assert!(only_kept_flows(&script).await);
        a.reply();
        until_moved_flows(&script).await;
        let now = status(&a.handle).await;
        let listener = now.listener.unwrap();
        assert!(listener.name.ends_with("Listener") && listener.late == 0, "{listener:?}");
        assert_eq!(now.partitions[0].owned_since_ms, kept_since);
    });
}

#[test]
fn delivery_of_a_backlog_stops_before_the_listener_is_called() {
    run(async |cluster| {
        let (a, script) = with_backlog(cluster, &[]).await;
        a.hold_replies();
        let _b = Member::start(cluster, "b", &[], &script).await;
        let release = a.calls.next().await;
        assert!(only_kept_flows(&script).await);
        assert_eq!(
            release,
            Call::Release { partition: 1, position: moved_position(&script), why: Rebalance }
        );
    });
}

/// Only the test commits, so without its commits the next owner would deliver duplicates.
#[test]
fn revoked_partitions_can_be_committed_before_the_listener_replies() {
    run(async |cluster| {
        let (a, script) = with_backlog(cluster, &[NO_AUTO_COMMIT]).await;
        let commit_at_release = async |member: &Member, why| {
            let release = member.calls.next().await;
            assert!(only_kept_flows(&script).await, "{why:?}");
            assert_eq!(release, Call::Release { partition: 1, position: moved_position(&script), why });
            member.handle.commit().await.unwrap().all().unwrap();
            member.reply();
        };
        a.hold_replies();
        let b = Member::start(cluster, "b", &[NO_AUTO_COMMIT], &script).await;
        commit_at_release(&a, Rebalance).await;
        let position = moved_position(&script);
        assert_eq!(b.calls.next().await, Call::Start { partition: 1, position });
        until_moved_flows(&script).await;

        b.hold_replies();
        tokio::join!(b.handle.shutdown(), commit_at_release(&b, Shutdown));
        group(cluster).until_handled("orders").await;
        assert_eq!(script.seen.count(), 2 * BACKLOG);
    });
}

/// Starts a member, and waits until it has handled the record "0".
async fn after_one_record(cluster: &TestCluster) -> (Member, Script) {
    produce(cluster, &["0"]);
    let script = Script::default();
    let member = Member::start(cluster, "a", &[], &script).await;
    assert_eq!(member.calls.settled().await, [Call::Start { partition: 0, position: None }]);
    (member, script)
}

#[test]
fn a_restarted_coordinator_releases_the_partitions_that_it_started() {
    run(async |cluster| {
        let (member, script) = after_one_record(cluster).await;
        crash(&member.handle, "rebalance-coordinator");
        let release = Call::Release { partition: 0, position: Some(1), why: Restarted };
        assert_eq!(member.calls.settled().await, [release, Call::Start { partition: 0, position: Some(1) }]);
        produce(cluster, &["1"]);
        assert_eq!(script.seen.settled().await, ["0", "1"]);
    });
}

#[test]
fn a_partition_whose_owner_node_is_deleted_is_lost() {
    run(async |cluster| {
        let (member, script) = after_one_record(cluster).await;
        member.handle.commit().await.unwrap().all().unwrap();
        cluster.zookeeper().remove("/consumers/g/owners/orders/0");
        let loss = Call::Loss { partition: 0, why: "owner node of orders-0 was deleted".into() };
        assert_eq!(member.calls.settled().await, [loss, Call::Start { partition: 0, position: Some(1) }]);
        produce(cluster, &["1"]);
        assert_eq!(script.seen.settled().await, ["0", "1"]);
    });
}
