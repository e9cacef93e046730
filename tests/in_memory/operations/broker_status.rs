//! Status, health, metrics and the group view of members without ZooKeeper.

use kafka_troupe::metrics::{emit_status, scrape};
use kafka_troupe::status::GroupMembership;

use crate::harness::*;

/// Runs a test on one broker, and passes it the value of `group.protocol`.
fn under_both_protocols(test: impl AsyncFn(&TestCluster, &str)) {
    for kind in protocols().filter(has_default_assignor) {
        let protocol = if kind == Group::Consumer { "consumer" } else { "classic" };
        run_on(|| cluster_in(kind, 1), async |cluster| test(cluster, protocol).await);
    }
}

async fn join(cluster: &TestCluster, id: &str, topic: &str) -> (ConsumerHandle, KafkaStream) {
    let member = pull_from(builder(cluster, id, &[("client.id", id)]), topic).await;
    sleep(secs(60)).await;
    member
}

async fn membership(member: &ConsumerHandle) -> GroupMembership {
    member.status().await.unwrap().membership.unwrap()
}

#[test]
fn status_and_metrics_describe_the_membership_and_never_mention_zookeeper() {
    under_both_protocols(async |cluster, protocol| {
        let (a, _stream) = join(cluster, "a", "orders").await;
        cluster.expire_session(&a).await;
        sleep(secs(60)).await;
        let (shown, status, text) = (membership(&a).await, status(&a).await, scrape([&a]).await);
        assert_eq!((shown.state, shown.sessions, shown.lost_sessions), ("stable", 2, 1));
        assert_eq!(shown.is_leader, protocol == "classic");
        assert_eq!(shown.assignor.as_deref(), shown.is_leader.then_some("cooperative-sticky"));
        assert_eq!(status.session.as_ref().unwrap().negotiated_timeout_ms, 45_000);
        let labels = [
            ("protocol", protocol),
            ("member_id", &shown.member_id.unwrap()),
            ("coordinator", "broker-0:9092"),
        ];
        labels.iter().for_each(|(name, value)| assert_mentions(&text, &[&format!("{name}={value:?}")]));
        let documented =
            include_str!("../../../docs/metrics.md").lines().filter(|it| it.starts_with("| `troupe_group_"));
        let values = documented.map(|row| {
            let series =
                text.lines().find(|line| line.starts_with(row.split('`').nth(1).unwrap())).expect(row);
            series.rsplit(' ').next().unwrap().parse::<i32>().unwrap()
        });
        assert_eq!(Vec::from_iter(values), [1, shown.generation.unwrap(), shown.is_leader.into(), 2, 1]);
        assert!(!text.to_lowercase().contains("zookeeper") && !text.contains("zk-"), "{text}");
    });
}

#[test]
fn only_a_member_with_partitions_needs_a_lease_but_all_need_the_coordinator() {
    under_both_protocols(async |cluster, _| {
        let (owner, _stream) = join(cluster, "a", "orders").await;
        let (spare, _stream) = join(cluster, "b", "orders").await;
        assert_eq!([owner.health().await, spare.health().await], [Health::Healthy, Health::Healthy]);
        for (member, needs_lease) in [(&owner, true), (&spare, false)] {
            assert_eq!(scrape([member]).await.contains("troupe_session_lease_seconds"), needs_lease);
        }
        cluster.brokers().set_coordinator(None, Duration::ZERO);
        sleep(secs(20)).await;
        assert_eq!(status(&spare).await.session.unwrap().state().word(), "suspended");
        for member in [&owner, &spare] {
            let said = format!("{:?} {}", member.health().await, member.group().await.unwrap_err());
            assert!(said.starts_with("Failing") && !said.to_lowercase().contains("zookeeper"), "{said}");
        }
        cluster.brokers().set_coordinator(Some(0), Duration::ZERO);
        for member in [&owner, &spare] {
            until_async("the member recovers", async || member.health().await == Health::Healthy).await;
        }
    });
}

#[test]
fn the_view_has_all_members_with_their_topics_and_lag() {
    under_both_protocols(async |cluster, _| {
        cluster.create_topic("returns", 1);
        cluster.brokers().append(&TopicPartition::new("returns", 0), &["a", "b", "c"]);
        group(cluster).commit("returns", 0, 1);
        let (a, _stream) = join(cluster, "a", "orders").await;
        let (b, _stream) = join(cluster, "b", "returns").await;
        let (spare, _stream) = join(cluster, "c", "returns").await;
        let view = a.group().await.unwrap();
        assert_eq!((view.members.len(), &view.errors), (3, &Vec::new()));
        for (member, subscription, is_own, lags) in [
            (&a, "orders (client a at 127.0.0.1)", true, vec![0]),
            (&b, "returns (client b at 127.0.0.1)", false, vec![2]),
            (&spare, "returns (client c at 127.0.0.1)", false, vec![]),
        ] {
            let id = membership(member).await.member_id.unwrap();
            let shown = view.members.iter().find(|it| it.id == id).unwrap();
            assert_eq!((&*shown.subscription, shown.is_own), (subscription, is_own));
            let owned =
                view.partitions.iter().filter(|it| it.owner_member == id && it.problems().count() == 0);
            assert_eq!(Vec::from_iter(owned.filter_map(|it| it.lag)), lags);
        }
    });
}

#[test]
fn a_classic_rebalance_shows_in_the_health_and_keeps_the_lag_in_the_view() {
    run_on(
        || TestCluster::without_zookeeper(1),
        async |cluster| {
            let (a, _stream) = join(cluster, "a", "orders").await;
            let (b, _stream) = join(cluster, "b", "orders").await;
            let (c, _stream) = join(cluster, "c", "orders").await;
            produce(cluster, &["a", "b"]);
            // the rebalance waits for the killed member
            cluster.kill(&b).await;
            c.shutdown().await;
            sleep(secs(10)).await;
            assert_eq!(a.health().await, Health::Rebalancing);
            let shown = a.group().await.unwrap().partitions.remove(0);
            assert!(shown.lag == Some(2) && shown.error.contains("rebalance"), "{shown:?}");
        },
    );
}

#[test]
fn the_brokers_tell_a_compacted_tail_from_a_stall() {
    for (policy, is_ready) in [("delete", false), ("compact,delete", true)] {
        run_on(
            || TestCluster::without_zookeeper(1),
            async |cluster| {
                cluster.brokers().set_cleanup_policy("orders", policy);
                produce(cluster, &["removed, or unreadable"]);
                cluster.brokers().set_read_time(&orders(0), secs(3600));
                let (member, _stream) = join(cluster, "a", "orders").await;
                assert_eq!(member.health().await.is_ready(), is_ready, "{policy}");
            },
        );
    }
}

#[test]
fn the_status_and_its_series_include_nested_members() {
    under_both_protocols(async |cluster, _| {
        let (member, _stream) = join(cluster, "a", "orders").await;
        let added =
            member.subscribe().subscription(Subscription::topic("orders").pull()).start().await.unwrap();
        let _nested =
            added.subscribe().subscription(Subscription::topic("orders").pull()).start().await.unwrap();
        sleep(secs(60)).await;
        let status = member.status().await.unwrap();
        let snapshot = &status.snapshot;

        let ids = [snapshot, &snapshot.added[0], &snapshot.added[0].added[0]].map(|it| &it.consumer_id);
        assert_eq!(Vec::from_iter(status.members().iter().map(|it| &it.consumer_id)), ids);
        assert_eq!(status.snapshot.added[0], status.added[0].snapshot);

        let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
        metrics::with_local_recorder(&recorder, || emit_status(&status));
        assert_eq!(recorder.handle().render().matches("\ntroupe_group_member_info{").count(), 3);
    });
}

#[test]
fn a_view_that_is_read_during_the_first_join_knows_the_member_as_its_own() {
    for delay in (0..400).step_by(20) {
        run_timed_on(
            || TestCluster::without_zookeeper(1),
            async |cluster| {
                let describe = ApiKey::DescribeGroups.code();
                let fate = move |api| {
                    if api == describe { Fate::ApplyLate(millis(900)) } else { Fate::RespondLate(millis(20)) }
                };
                cluster.brokers().set_script(move |it| fate(it.api));
                let member = builder(cluster, "a", &[])
                    .subscription(Subscription::topic("orders").pull())
                    .spawn()
                    .await
                    .unwrap();
                sleep(millis(delay)).await;
                let Ok(view) = member.group().await else { return };
                assert!(view.members.iter().all(|it| it.is_own), "after {delay} ms: {view:?}");
            },
        );
    }
}
