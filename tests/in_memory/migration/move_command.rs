//! The admin client on a moving group. Most tests write the bridges' nodes, to control when each one acknowledges.

use kafka_troupe::admin::{
    AdminError, GroupMove, KafkaAdmin, MovePlan, MoveStage, MoveStep, MoveTarget, ZooKeeperAdmin,
};
use kafka_troupe_actors::broker_connection::{ConnectOptions, Transport};
use kafka_troupe_proto::config::ServerAddress;
use kafka_troupe_proto::group::verify::{ReasonKind, verify};

use crate::harness::*;

const MARKER: &str = "/consumers/g/ids/moved-to-kafka";
const BRIDGE: &str = "/consumers/g/bridges/g_x";
const SESSION: i64 = 77;

struct Admin {
    zookeeper: ZooKeeperAdmin,
    kafka: KafkaAdmin,
}

impl Admin {
    async fn move_to(&self, to: MoveTarget) -> Result<MovePlan, AdminError> {
        self.zookeeper.move_group("g", &self.kafka, GroupMove::to(to).with_timeout(secs(10)), |_| {}).await
    }

    /// Runs a move until its timeout, and returns its only blocker.
    async fn blocker(&self, to: MoveTarget) -> &'static str {
        match self.move_to(to).await {
            Err(AdminError::MoveIncomplete { plan, .. }) if plan.blockers.len() == 1 => {
                plan.blockers[0].name()
            }
            other => panic!("{other:?}"),
        }
    }
}

/// Runs a test on a group with one bridge. Members that the test starts use no ZooKeeper.
fn with_a_bridge(test: impl AsyncFnOnce(&TestCluster, &Admin)) {
    run_on(
        || TestCluster::without_zookeeper(1).topic("__consumer_offsets", 1),
        async |cluster| {
            let nodes = cluster.zookeeper();
            for parent in ["ids", "bridges", "owners/orders"] {
                nodes.put(&format!("/consumers/g/{parent}"), b"");
            }
            let registration =
                br#"{"version":1,"subscription":{"orders":1},"pattern":"static","timestamp":"1"}"#;
            nodes.put_ephemeral(BRIDGE, b"", SESSION);
            nodes.put_ephemeral("/consumers/g/ids/g_x", registration, SESSION);
            let zookeeper = ZooKeeperAdmin::over(nodes, "memory".parse().unwrap(), secs(6)).await.unwrap();
            let servers = vec![ServerAddress::new("broker-0", 9092)];
            let mut options = ConnectOptions::new("admin", secs(10));
            options.transport =
                Transport::Memory { brokers: cluster.brokers().clone(), client: "admin".into() };
            let kafka = KafkaAdmin::connect(servers, options).await.unwrap();
            test(cluster, &Admin { zookeeper, kafka: kafka.with_timeout(secs(1)) }).await;
        },
    );
}

fn acknowledge(cluster: &TestCluster) {
    let marker = cluster.zookeeper().node(MARKER).map(|it| it.stat.czxid.to_string());
    cluster.zookeeper().put(BRIDGE, marker.unwrap_or_default().as_bytes());
}

#[test]
fn a_cancelled_move_continues_without_a_second_write() {
    with_a_bridge(async |cluster, admin| {
        let (writes, sink) = Recorder::pair();
        cluster.zookeeper().observe(move |path, _| sink.push(path.to_owned()));
        for (to, blocker) in [(MoveTarget::Kafka, "not_joined"), (MoveTarget::ZooKeeper, "not_left")] {
            let plan = admin.zookeeper.plan_move("g", &admin.kafka, GroupMove::to(to)).await.unwrap();
            assert_eq!(plan.step, MoveStep::Switch);
            timeout(secs(2), admin.move_to(to)).await.unwrap_err();
            assert_eq!(admin.blocker(to).await, blocker);
            acknowledge(cluster);
            assert_eq!(admin.move_to(to).await.unwrap().step, MoveStep::Done);
        }
        assert_eq!(writes.all(), [MARKER, BRIDGE, MARKER, BRIDGE]);
    });
}

#[test]
fn a_blocked_move_creates_no_marker() {
    with_a_bridge(async |cluster, admin| {
        let (outsider, _stream) = pull(cluster, &[("group.protocol", "consumer")]).await;
        assert_eq!(admin.blocker(MoveTarget::Kafka).await, "outsider");
        outsider.shutdown().await;
        assert_eq!(admin.blocker(MoveTarget::Kafka).await, "not_committed");
        // the node of a killed bridge that had the same id
        cluster.zookeeper().remove(BRIDGE);
        cluster.zookeeper().put_ephemeral(BRIDGE, b"", SESSION - 1);
        assert_eq!(admin.blocker(MoveTarget::Kafka).await, "not_bridge");
        cluster.zookeeper().put(OFFSET, b"garbage");
        assert_mentions(&admin.move_to(MoveTarget::Kafka).await.unwrap_err().to_string(), &[OFFSET]);
        assert!(cluster.zookeeper().node(MARKER).is_none());
    });
}

#[test]
fn a_waiting_move_outlasts_a_coordinator_outage_and_fails_if_the_marker_changes() {
    with_a_bridge(async |cluster, admin| {
        for is_recreated in [false, true] {
            let (moved, ()) = tokio::join!(admin.move_to(MoveTarget::Kafka), async {
                sleep(secs(1)).await;
                cluster.brokers().set_coordinator(Some(0), secs(3));
                sleep(secs(5)).await;
                cluster.zookeeper().remove(MARKER);
                if is_recreated {
                    cluster.zookeeper().put(MARKER, b"");
                    acknowledge(cluster);
                }
            });
            assert!(matches!(moved, Err(AdminError::MoveReversed { .. })), "{moved:?}");
        }
    });
}

#[test]
fn a_moved_group_is_read_from_both_systems_and_is_not_deleted_while_it_runs() {
    with_a_bridge(async |cluster, Admin { zookeeper, kafka }| {
        cluster.zookeeper().put(MARKER, b"");
        cluster.zookeeper().put(OFFSET, b"9");
        let (outsider, _stream) = pull(cluster, &[]).await;
        sleep(secs(10)).await;
        let view = zookeeper.view("g", Some(kafka)).await.unwrap();
        assert_eq!((view.members.len(), view.partitions[0].committed()), (2, Some(0)));
        assert!(verify(&view, &view).is_good(), "{view:?}");

        cluster.zookeeper().put_ephemeral("/consumers/g/owners/orders/0", b"g_x-0", SESSION);
        let view = zookeeper.view("g", Some(kafka)).await.unwrap();
        assert_eq!(
            Vec::from_iter(verify(&view, &view).reasons.iter().map(|it| it.kind)),
            [ReasonKind::TwoOwners]
        );

        cluster.zookeeper().remove("/consumers/g/ids/g_x");
        assert!(matches!(zookeeper.delete_group("g").await, Err(AdminError::Moved { .. })));
        assert!(matches!(zookeeper.delete_moved_group("g", kafka).await, Err(AdminError::Active { .. })));
        outsider.shutdown().await;
        zookeeper.delete_group_topic("g", "orders").await.unwrap();
        assert_eq!(zookeeper.move_stage("g").await, Ok(MoveStage::Kafka));
        zookeeper.delete_moved_group("g", kafka).await.unwrap();
        assert_eq!(zookeeper.group_exists("g").await, Ok(false));
    });
}

#[test]
fn a_bridge_reports_its_membership_both_leases_and_the_members_without_zookeeper() {
    with_a_bridge(async |cluster, admin| {
        cluster.zookeeper().remove("/consumers/g/ids/g_x");
        let properties = [("zookeeper.connect", "zookeeper"), ("troupe.coordination", "bridge")];
        let (bridge, _stream) = pull(cluster, &properties).await;
        let state = async || {
            sleep(secs(10)).await;
            (bridge.health().await, bridge.status().await.unwrap().membership.unwrap().state)
        };
        assert_eq!(state().await, (Health::Healthy, "idle"));
        admin.move_to(MoveTarget::Kafka).await.unwrap();
        let _outsider = pull_from(builder(cluster, "b", &[]), "orders").await;
        assert_eq!(state().await, (Health::Healthy, "stable"));
        let members = bridge.group().await.unwrap().members;
        let members = Vec::from_iter(members.iter().map(|it| (it.is_own, it.is_registered(), it.owned)));
        assert_eq!(members, [(false, false, 0), (true, true, 1)]);
        cluster.brokers().set_coordinator(None, Duration::ZERO);
        sleep(secs(32)).await;
        assert_eq!(status(&bridge).await.session.unwrap().lease_remaining_ms, 0);
    });
}
