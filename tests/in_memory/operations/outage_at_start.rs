//! A member that starts while no server responds.

use kafka_troupe::error::StartError;
use kafka_troupe_actors::zookeeper::{
    ConnectError, ConnectFuture, ConnectSpec, EventSink, ZkConnector, ZkError,
};

use crate::harness::*;

const OUTAGE: Duration = secs(100);

/// Spawns a member, and calls `recover` after the [`OUTAGE`].
async fn assert_outlasts(cluster: &TestCluster, member: Builder, recover: impl FnOnce()) {
    let member = member.subscription(topic().pull()).spawn().await.unwrap();
    sleep(OUTAGE).await;
    let health = member.health().await;
    assert!(health.is_live() && !health.is_ready(), "{health:?}");
    recover();
    assert_delivered(cluster, &mut member.streams("orders").remove(0), "first").await;
    member.joined().await.unwrap();
    assert_eq!(member.health().await, Health::Healthy);
}

#[test]
fn a_spawned_member_waits_for_the_brokers_unless_its_join_is_awaited() {
    for property in [
        ("group.protocol", "classic"),
        ("group.protocol", "consumer"),
        ("troupe.exactly.once", "true"),
        ("troupe.coordination", "none"),
    ] {
        run_on(
            || TestCluster::without_zookeeper(1),
            async |cluster| {
                cluster.stop_broker(0);
                let member = |id| builder(cluster, id, &[property, EARLIEST]);
                let awaited = member("awaited").subscription(topic().pull()).spawn().await.unwrap();
                let error = timeout(PATIENCE, awaited.joined()).await.unwrap().unwrap_err();
                assert_mentions(&error.to_string(), &["bootstrap.servers"]);

                let has_group = property != ("troupe.coordination", "none");
                let beginning =
                    if has_group { "could not join the group: " } else { "could not start the member: " };
                assert!(error.to_string().starts_with(beginning), "{error}");
                match error {
                    StartError::Group(_) => assert!(has_group),
                    StartError::WithoutGroup(_) => assert!(!has_group),
                    other => panic!("{other:?}"),
                }

                assert_outlasts(cluster, member("a"), || cluster.start_broker(0)).await;
            },
        );
    }
}

/// Fails each connect with an error of this `kind`, until the flag is set.
struct Unavailable {
    cluster: TestCluster,
    kind: fn(ZkError) -> ConnectError,
    is_back: AtomicBool,
}

impl ZkConnector for Unavailable {
    fn connect(&self, spec: ConnectSpec, events: EventSink) -> ConnectFuture {
        if self.is_back.load(SeqCst) {
            return self.cluster.zookeeper().connector("a").connect(spec, events);
        }
        let error = (self.kind)(ZkError::Connect { connect: spec.servers.to_string(), why: "no".to_owned() });
        Box::pin(async {
            sleep(secs(6)).await;
            Err(error)
        })
    }
}

#[test]
fn a_spawned_member_waits_for_zookeeper_unless_that_refuses_it() {
    run(async |cluster| {
        let failing = |kind| Arc::new(Unavailable { cluster: cluster.clone(), kind, is_back: false.into() });
        let refused = builder(cluster, "b", &[]).connector(failing(ConnectError::Other));
        let refused = refused.subscription(topic().pull()).spawn().await.unwrap();
        until_async("the member ends", async || !refused.health().await.is_live()).await;
        let zookeeper = failing(ConnectError::Outage);
        let member = builder(cluster, "a", &[]).connector(zookeeper.clone());
        assert_outlasts(cluster, member, || zookeeper.is_back.store(true, SeqCst)).await;
    });
}
