//! A move survives lost sessions, restarted actors and mistakes of the operator.

use super::*;

#[test]
fn a_bridge_that_cannot_join_keeps_its_share_and_does_not_acknowledge() {
    moving(async |it| {
        let ([_a, b], _c) = (it.pair().await, it.start("c", "bridge").await);
        let all = ["a", "b", "c"];
        it.read_by(&all).await;
        let since = Instant::now();
        it.cut_from_coordinator("b");
        it.to_kafka(&["a", "c"]).await;
        fails_with(&b, "coordinator").await;
        it.read_by(&all).await;
        assert_eq!(it.acknowledged("b"), None);
        it.heal();
        it.to_kafka(&all).await;
        it.read_by(&all).await;
        it.assert_no_repeats();
        it.assert_each("moved", |one, next| one.at < since || one.member == next.member);
    });
}

#[test]
fn bridges_that_the_broker_refuses_keep_reading_and_can_move_back() {
    moving(async |it| {
        let [a, _b] = it.pair().await;
        it.cluster.brokers().set_script(|request| match request.api == ApiKey::JoinGroup.code() {
            true => Fate::Refuse(ErrorCode::InvalidSessionTimeout.code()),
            false => Fate::Respond,
        });
        it.mark();
        fails_with(&a, "session.timeout.ms").await;
        it.read_by(&["a", "b"]).await;
        it.to_zookeeper().await;
        stops_failing(&a).await;
        it.heal();
        it.to_kafka(&["a", "b"]).await;
        it.assert_no_repeats();
    });
}

#[test]
fn a_granted_bridge_without_its_coordinator_stops_with_the_lease_and_frees_its_nodes() {
    moving(async |it| {
        let _members = it.mixed().await;
        it.cut_from_coordinator("a");
        let end = Instant::now() + SESSION * 2 / 3;
        it.read_by(&["b", "x"]).await;
        assert!(it.calls.all().iter().all(|call| call.member != "a" || call.at <= end));
        assert!((0..PARTITIONS).filter_map(|at| owner(&it.cluster, at)).all(|it| !it.starts_with("g_a")));
        it.heal();
        it.read_by(&["a", "b", "x"]).await;
        it.assert_one_reader();
    });
}

#[test]
fn a_granted_bridge_without_zookeeper_leaves_the_broker_group() {
    moving(async |it| {
        let _members = it.mixed().await;
        let leaves = requests(&it.cluster, ApiKey::LeaveGroup);
        it.cluster.zookeeper().suspend(it.cluster.zookeeper().sessions_of("a")[0]);
        leaves.reaches(1).await;
        it.read_by(&["a", "b", "x"]).await;
        it.to_kafka(&["a"]).await;
        it.assert_one_reader();
    });
}

#[test]
fn a_bridge_leaves_the_broker_group_if_its_session_expires_during_a_restart() {
    moving(async |it| {
        let [a, _b, _x] = it.mixed().await;
        let leaves = requests(&it.cluster, ApiKey::LeaveGroup);
        crash(&a, "rebalance-coordinator");
        sleep(millis(10)).await;
        it.cluster.zookeeper().expire(it.cluster.zookeeper().sessions_of("a")[0]);
        leaves.reaches(1).await;
        it.read_by(&["a", "b", "x"]).await;
        it.assert_one_reader();
    });
}

#[test]
fn a_recreated_marker_is_acknowledged_again() {
    moving(async |it| {
        let _pair = it.pair().await;
        it.to_kafka(&["a", "b"]).await;
        for gap in [0, 10, 50, 100, 150, 200, 500] {
            it.cluster.zookeeper().remove(MARKER);
            sleep(millis(gap)).await;
            it.to_kafka(&["a", "b"]).await;
            it.read_by(&["a", "b"]).await;
        }
        it.assert_no_repeats();
    });
}

#[test]
fn zookeeper_carries_the_offsets_while_a_killed_bridge_blocks_the_way_back() {
    moving(async |it| {
        let _a = it.start("a", "bridge").await;
        let b = it.member("b", "bridge", &[("session.timeout.ms", "30000")]).start().await.unwrap();
        it.to_kafka(&["a", "b"]).await;
        it.read_by(&["a", "b"]).await;
        it.cluster.kill(&b).await;
        it.cluster.zookeeper().remove(MARKER);
        it.read_by(&["a"]).await;
        let in_kafka = || it.cluster.brokers().stored_offset("g", &orders(0));
        let in_zookeeper = committed(&it.cluster, 0);
        assert!(in_kafka() < in_zookeeper && it.cluster.brokers().group("g").members.len() == 1);
        until("Kafka catches up", || in_kafka() >= in_zookeeper).await;
        it.assert_one_reader();
    });
}

#[test]
fn bridges_keep_their_grants_if_the_marker_is_deleted_while_an_outsider_reads() {
    moving(async |it| {
        let [a, _b, x] = it.mixed().await;
        it.cluster.zookeeper().remove(MARKER);
        fails_with(&a, "is not a bridge").await;
        it.read_by(&["a", "b", "x"]).await;
        x.shutdown().await;
        it.to_zookeeper().await;
        stops_failing(&a).await;
        it.read_by(&["a", "b"]).await;
        it.assert_no_repeats();
    });
}

#[test]
fn bridges_claim_nothing_after_zookeeper_has_lost_the_marker_and_their_sessions() {
    moving(async |it| {
        let [a, _b, _x] = it.mixed().await;
        let zookeeper = it.cluster.zookeeper();
        zookeeper.sessions().into_iter().for_each(|session| zookeeper.expire(session));
        zookeeper.remove(MARKER);
        fails_with(&a, "--force").await;
        it.read_by(&["x"]).await;
        it.to_kafka(&["a", "b"]).await;
        it.read_by(&["a", "b", "x"]).await;
        stops_failing(&a).await;
        it.assert_one_reader();
    });
}

#[test]
fn an_outsider_that_joins_before_the_move_is_reported() {
    moving(async |it| {
        let [a, _b] = it.pair().await;
        let x = it.member("x", "kafka", &[("client.id", "too-early")]).start().await.unwrap();
        fails_with(&a, "two readers: client \"too-early\"").await;
        x.shutdown().await;
        stops_failing(&a).await;
    });
}

#[test]
fn a_move_survives_a_restart_of_each_actor_at_each_stage() {
    let children =
        ["rebalance-coordinator", "group-session", "zk-session", "offset-committer", "fetcher-manager"];
    for child in children {
        moving(async |it| {
            let [a, b] = it.pair().await;
            crash(&a, child);
            it.read_by(&["a", "b"]).await;
            it.mark();
            sleep(millis(100)).await;
            crash(&b, child);
            it.to_kafka(&["a", "b"]).await;
            let x = it.start("x", "kafka").await;
            it.read_by(&["a", "b", "x"]).await;
            crash(&a, child);
            sleep(SESSION).await;
            it.read_by(&["a", "b", "x"]).await;
            x.shutdown().await;
            it.until_tagged().await;
            crash(&b, child);
            it.to_zookeeper().await;
            it.read_by(&["a", "b"]).await;
            assert_eq!([it.acknowledged("a"), it.acknowledged("b")], [None, None], "{child}");
            match child {
                // a lost membership or a restarting committer makes no final commit
                "group-session" | "offset-committer" => it.assert_one_reader(),
                _ => it.assert_no_repeats(),
            }
        });
    }
}

#[test]
fn a_claim_is_not_committed_in_a_later_broker_session() {
    moving(async |it| {
        let properties = [("troupe.coordination", "bridge"), ("zookeeper.connect", "zookeeper:2181")];
        let properties = [
            &properties[..],
            &[("troupe.drain.timeout.ms", "20000"), ("rebalance.max.retries", "20"), DAILY_COMMIT],
        ]
        .concat();
        let script = Script::always(Action::Sleep(HANDLER));
        let a = start(&it.cluster, &properties, topic().handle(script.factory())).await;
        it.to_kafka(&["a"]).await;
        script.done.reaches(100).await;
        script.set("x", Action::Block);
        sleep(secs(1)).await;
        // the restarted actor waits for the handler, and so does not learn of the loss
        crash(&a, "rebalance-coordinator");
        let brokers = it.cluster.brokers();
        assert!(brokers.evict("g", "g_a"));
        brokers.store_offset("g", &orders(0), 2500);
        until_promptly("it has joined again", || {
            brokers.group("g").members.iter().any(|it| !it.assigned.is_empty())
        })
        .await;
        sleep(secs(1)).await;
        script.unblock();
        sleep(secs(5)).await;
        assert_eq!(brokers.stored_offset("g", &orders(0)), Some(2500));
    });
}
