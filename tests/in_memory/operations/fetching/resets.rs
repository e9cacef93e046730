//! Valid offsets survive false errors and the loss of the group's nodes.

use super::*;

/// Ends the member's session and deletes the group's nodes; `meanwhile` runs before the member rejoins.
async fn wipe(cluster: &TestCluster, meanwhile: impl FnOnce()) {
    let session = cluster.zookeeper().sessions_of("a")[0];
    cluster.zookeeper().suspend(session);
    until_promptly("the session expires", || owner(cluster, 0).is_none()).await;
    remove_tree(cluster, "/consumers");
    meanwhile();
    cluster.zookeeper().reconnect(session);
    until("it owns the partition again", || owner(cluster, 0).is_some()).await;
    sleep(secs(10)).await;
}

fn remove_tree(cluster: &TestCluster, path: &str) {
    cluster
        .zookeeper()
        .children(path)
        .iter()
        .for_each(|child| remove_tree(cluster, &format!("{path}/{child}")));
    cluster.zookeeper().remove(path);
}

fn has_warned(log: &Log, text: &str) -> bool {
    log.lines().any(|line| line.contains("WARN") && line.contains(text))
}

#[test]
fn a_valid_offset_survives_a_false_out_of_range_error() {
    for policy in ["largest", "smallest", "none"] {
        run_timed(async |cluster| {
            let (handle, mut stream) = committed_at_5(cluster, false, &[("auto.offset.reset", policy)]).await;
            cluster.brokers().refuse_fetches(&orders(0), ErrorCode::OffsetOutOfRange, 2);
            produce_range(cluster, 5..9);
            assert_eq!(next(&mut stream).await, "5", "{policy}");
            assert_eq!(committed(cluster, 0), Some(5));
            handle.shutdown().await;
        });
    }
}

#[test]
fn the_policy_none_stays_stopped_when_the_log_grows_past_an_invalid_offset() {
    run_with(Generation::Latest, 1, async |cluster| {
        cluster.zookeeper().put(OFFSET, b"3");
        let (handle, mut stream) = pull(cluster, &[("auto.offset.reset", "none")]).await;
        sleep(secs(5)).await;
        produce_range(cluster, 0..9);
        assert!(timeout(PATIENCE, stream.next()).await.is_err());
        assert!(status(&handle).await.waiting[0].why.contains("auto.offset.reset=none"));
        handle.shutdown().await;
    });
}

#[test]
fn a_member_resumes_at_its_committed_offset_when_the_stored_one_vanishes() {
    for (bootstrap, generation) in
        [(false, Generation::Kafka1_1), (true, Generation::Kafka1_1), (true, Generation::Latest)]
    {
        for policy in ["largest", "smallest", "none"] {
            run_timed(async |cluster| {
                let (log, _logged) = Log::begin();
                cluster.brokers().set_generation(0, generation);
                let (handle, mut stream) =
                    committed_at_5(cluster, bootstrap, &[("auto.offset.reset", policy)]).await;
                wipe(cluster, || produce_range(cluster, 5..9)).await;
                assert_eq!(committed(cluster, 0), Some(5), "{bootstrap} {generation:?} {policy}");
                assert_eq!(next(&mut stream).await, "5");
                assert!(has_warned(&log, "the stored offset has vanished"));
                assert_eq!(handle.status().await.unwrap().skipping_resets, 0);
                handle.shutdown().await;
            });
        }
    }
}

#[test]
fn without_automatic_commits_a_vanished_offset_is_resumed_but_not_stored() {
    run_timed(async |cluster| {
        let (handle, mut stream) = committed_at_5(cluster, false, &[NO_AUTO_COMMIT]).await;
        produce_range(cluster, 5..9);
        for _ in 0..2 {
            wipe(cluster, || {}).await;
            assert_eq!(take(&mut stream, 2).await, ["5", "6"]);
            stream.ack();
            assert_eq!(committed(cluster, 0), None);
        }
        handle.shutdown().await;
    });
}

#[test]
fn a_stored_offset_takes_precedence_over_the_remembered_one() {
    for (stored, first) in [("2", "2"), ("7", "7"), ("-1", "9")] {
        run_timed(async |cluster| {
            let (handle, mut stream) = committed_at_5(cluster, false, &[]).await;
            let meanwhile = || {
                produce_range(cluster, 5..9);
                cluster.zookeeper().put(OFFSET, stored.as_bytes());
            };
            wipe(cluster, meanwhile).await;
            produce_range(cluster, 9..10);
            assert_eq!(next(&mut stream).await, first);
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_remembered_offset_is_not_resumed_in_a_recreated_topic() {
    // in the last case only the missing offset hints at the new topic
    let in_kafka =
        [("offsets.storage", "kafka"), ("dual.commit.enabled", "false"), ("auto.offset.reset", "smallest")];
    for (bootstrap, generation, properties) in [
        (false, Generation::Kafka1_1, &[][..]),
        (true, Generation::Latest, &[]),
        (true, Generation::Kafka1_1, &in_kafka),
    ] {
        run_timed(async |cluster| {
            cluster.brokers().set_generation(0, generation);
            let (handle, mut stream) = committed_at_5(cluster, bootstrap, properties).await;
            let recreate = || {
                cluster.delete_topic("orders");
                cluster.create_topic("orders", 1);
                produce_range(cluster, 0..9);
            };
            wipe(cluster, recreate).await;
            assert_eq!(next(&mut stream).await, "0", "{bootstrap} {generation:?}");
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_remembered_offset_lost_to_retention_is_reset_and_reported() {
    for (policy, stored, skipped) in [("largest", 9, 4), ("smallest", 7, 2)] {
        run_timed(async |cluster| {
            let (log, _logged) = Log::begin();
            let (handle, _stream) = committed_at_5(cluster, false, &[("auto.offset.reset", policy)]).await;
            let meanwhile = || {
                produce_range(cluster, 5..9);
                cluster.brokers().delete_before(&orders(0), 7);
            };
            wipe(cluster, meanwhile).await;
            assert_eq!(committed(cluster, 0), Some(stored));
            assert!(has_warned(&log, &format!("skipped={skipped}")), "{policy}");
            let details = handle.status().await.unwrap();
            assert_eq!((details.skipping_resets, details.records_skipped_by_reset), (1, skipped));
            handle.shutdown().await;
        });
    }
}

#[test]
fn the_first_member_to_rejoin_a_wiped_group_lets_others_restore_their_offsets() {
    for returns in [true, false] {
        run_timed(async |cluster| {
            let (log, _logged) = Log::begin();
            cluster.create_topic("orders", 2);
            let (first, _stream) = committed_at_5(cluster, false, &[]).await;
            let second =
                builder(cluster, "b", &[LARGEST]).subscription(topic().pull()).start().await.unwrap();
            sleep(secs(5)).await;
            let sessions = ["a", "b"].map(|id| cluster.zookeeper().sessions_of(id)[0]);
            cluster.zookeeper().suspend(sessions[0]);
            remove_tree(cluster, "/consumers");
            produce_range(cluster, 5..9);
            cluster.zookeeper().expire(sessions[1]);
            until_promptly("the second owns all", || owner(cluster, 0).as_deref() == Some("g_b-0")).await;
            sleep(secs(2)).await;
            if returns {
                cluster.zookeeper().expire(sessions[0]);
            } else {
                first.shutdown().await;
            }
            until_promptly("an offset is stored", || committed(cluster, 0).is_some()).await;
            assert_eq!(committed(cluster, 0), Some(if returns { 5 } else { 9 }));
            until("a warning", || has_warned(&log, if returns { "new=5" } else { "skipped=9" })).await;
            first.shutdown().await;
            second.shutdown().await;
        });
    }
}
