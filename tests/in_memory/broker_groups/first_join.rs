//! A member's first join: waiting for it, interrupting it, and finding an assignor that the group accepts.

use super::*;

const EAGER_PEER: Property = ("partition.assignment.strategy", "range,roundrobin");

fn processes(cluster: &TestCluster) -> Vec<String> {
    cluster.brokers().group("g").members.iter().map(|it| it.process.to_string()).collect()
}

/// Kills the group's only member, so that the next join waits for its session timeout of 45 s.
async fn block_joins(cluster: &TestCluster) {
    let (killed, _stream) = pull_from(builder(cluster, "killed", &[]), "orders").await;
    settled(cluster, 1).await;
    cluster.kill(&killed).await;
}

async fn spawn(cluster: &TestCluster, properties: &[Property<'_>]) -> ConsumerHandle {
    let began = Instant::now();
    let member = builder(cluster, "a", properties).subscription(topic().pull()).spawn().await.unwrap();
    assert_eq!(began.elapsed(), Duration::ZERO);
    member
}

#[test]
fn a_spawned_member_is_live_and_becomes_ready_when_it_has_joined() {
    run_in(Group::Cooperative, async |cluster| {
        block_joins(cluster).await;
        let member = spawn(cluster, &[]).await;
        let mut stream = member.streams("orders").remove(0);
        while timeout(secs(1), member.joined()).await.is_err() {
            assert_eq!(member.health().await, Health::Suspended);
        }
        assert_eq!(processes(cluster), ["g_a"]);
        assert_delivered(cluster, &mut stream, "first").await;
        assert!(member.health().await.is_ready());
    });
}

#[test]
fn a_shutdown_interrupts_the_first_join_and_leaves_the_group() {
    run_in(Group::Cooperative, async |cluster| {
        block_joins(cluster).await;
        let member = spawn(cluster, &[]).await;
        until_promptly("the member waits in the group", || processes(cluster).len() == 2).await;
        assert!(timeout(secs(1), member.shutdown()).await.unwrap().is_complete());
        assert_eq!(processes(cluster), ["g_killed"]);
        assert_mentions(&member.joined().await.unwrap_err().to_string(), &["shut down"]);
    });
}

#[test]
fn a_spawned_member_that_is_refused_ends_and_says_why() {
    run_in(Group::Cooperative, async |cluster| {
        let (log, _logged) = Log::begin();
        let member = spawn(cluster, &[("session.timeout.ms", "1")]).await;
        until_async("the member ends", async || !member.health().await.is_live()).await;
        let logged = log.lines().find(|it| it.contains("could not start")).unwrap();
        let joined = member.joined().await.unwrap_err().to_string();
        for text in [logged, joined, member.shutdown().await.cut_off.concat()] {
            assert_mentions(&text, &["session.timeout.ms=1 "]);
        }
    });
}

#[test]
fn a_dropped_start_leaves_the_group() {
    run_in(Group::Cooperative, async |cluster| {
        block_joins(cluster).await;
        let start = builder(cluster, "a", &[]).subscription(topic().pull()).start();
        assert!(timeout(secs(5), start).await.is_err());
        assert_eq!(processes(cluster).len(), 2);
        sleep(secs(1)).await;
        assert_eq!(processes(cluster), ["g_killed"]);
    });
}

#[test]
fn a_member_without_a_strategy_falls_back_to_the_assignors_of_its_group() {
    for assignor in ["range", "roundrobin"] {
        run_in(Group::Cooperative, async |cluster| {
            let (log, _logged) = Log::begin();
            cluster.create_topic("orders", 2);
            let _peer = pull_from(builder(cluster, "peer", &[(EAGER_PEER.0, assignor)]), "orders").await;
            let (member, _stream) = pull(cluster, &[]).await;
            settled(cluster, 2).await;
            assert_eq!(cluster.brokers().group("g").assignor, assignor);
            crash(&member, "group-session");
            sleep(secs(15)).await;
            assert_eq!(member.health().await, Health::Healthy);
            let warnings = log.lines().filter(|it| it.contains("WARN") && it.contains(EAGER_PEER.0));
            assert_eq!(warnings.count(), 1);
        });
    }
}

#[test]
fn a_pause_outlasts_the_eager_rebalances_of_a_member_that_fell_back() {
    run_in(Group::Cooperative, async |cluster| {
        cluster.create_topic("refunds", 1);
        let (peer, _stream) = pull_from(builder(cluster, "peer", &[EAGER_PEER]), "refunds").await;
        let (seen, make) = recording();
        let member = start(cluster, &[], topic().handle(make)).await;
        sleep(secs(5)).await;
        member.pause([orders(0)]).await.unwrap();
        peer.shutdown().await;
        produce(cluster, &["paused"]);
        assert_eq!(seen.settled().await, [""; 0]);
        member.resume([orders(0)]).await.unwrap();
        assert_eq!(seen.next().await, "paused");
    });
}

#[test]
fn an_operator_can_resume_a_partition_that_an_eager_rebalance_has_revoked() {
    use kafka_troupe_actors::consumer_system::actions::Action;

    run_in(Group::Eager, async |cluster| {
        cluster.create_topic("refunds", 1);
        let (peer, _stream) = pull_from(builder(cluster, "peer", &[]), "refunds").await;
        let (seen, make) = recording();
        let member = start(cluster, &[], topic().handle(make)).await;
        member.caught_up().await.unwrap();
        member.act(orders(0), Action::Pause).await.unwrap();

        // The next rebalance waits for the dead peer.
        cluster.kill(&peer).await;
        let _joining =
            builder(cluster, "b", &[]).subscription(Subscription::topic("refunds").pull()).spawn().await;
        until_async("the revocation", async || status(&member).await.partitions.is_empty()).await;
        member.act(orders(0), Action::Resume).await.unwrap();

        produce(cluster, &["resumed"]);
        until("the record", || seen.all() == ["resumed"]).await;
    });
}

#[test]
fn a_group_becomes_cooperative_once_its_eager_clients_have_left() {
    run_in(Group::Cooperative, async |cluster| {
        cluster.create_topic("orders", 2);
        let (peer, _stream) = pull_from(builder(cluster, "peer", &[EAGER_PEER]), "orders").await;
        let _first = pull(cluster, &[]).await;
        peer.shutdown().await;
        let _second = pull_from(builder(cluster, "b", &[]), "orders").await;
        settled(cluster, 2).await;
        assert_eq!(cluster.brokers().group("g").assignor, "cooperative-sticky");
    });
}

#[test]
fn a_strategy_that_is_set_has_no_fallback() {
    run_in(Group::Cooperative, async |cluster| {
        let _peer = pull_from(builder(cluster, "peer", &[EAGER_PEER]), "orders").await;
        let member =
            builder(cluster, "a", &[(EAGER_PEER.0, "cooperative-sticky")]).subscription(topic().pull());
        let error = member.start().await.unwrap_err().to_string();
        assert_mentions(&error, &["partition.assignment.strategy=cooperative-sticky "]);
    });
}

#[test]
fn the_first_member_of_a_new_group_warns_of_nothing() {
    in_each(protocols(), async |cluster| {
        let (log, _guard) = Log::begin();
        produce(cluster, &["first"]);

        let (_member, mut stream) = pull(cluster, &[]).await;
        assert_eq!(next(&mut stream).await, "first");
        assert_eq!(log.warnings(), [""; 0]);
    });
}
