//! How much a restore reads, what it shows meanwhile, and when it must not trust its copy.

use super::*;

/// Makes every restore from the beginning of partition 0 fail.
fn damage_beginning(cluster: &TestCluster) {
    cluster.brokers().damage(&changelog(0), 0);
}

/// Cuts member `a` off, lets another one commit these inputs, runs `then`, and lets `a` return to its copy of the state.
async fn while_away(cluster: &TestCluster, inputs: &[&str], then: impl AsyncFnOnce()) {
    cluster
        .brokers()
        .set_script(|request| if &*request.process == "g_a" { Fate::Close } else { Fate::Respond });
    sleep(secs(50)).await;

    prepare(cluster, inputs).await;
    then().await;
    cluster.brokers().set_script(|_| Fate::Respond);
    settled(cluster, 1).await;
}

#[test]
fn after_an_abort_only_the_tail_is_read_and_the_aborted_writes_are_gone() {
    in_each(protocols(), async |cluster| {
        create_topics(cluster, 1);
        let member = start(cluster, &[ON, ("troupe.transaction.interval.ms", "2000")], keeping()).await;
        commit(cluster, &["add a"]).await;
        damage_beginning(cluster);

        produce(cluster, &["add a; add b"]);
        until_promptly("a transaction is open", || cluster.brokers().abort_transactions() > 0).await;
        commit(cluster, &["add a"]).await;

        assert_eq!(counts(&member, 0).await, "a=3 b=1");
    });
}

#[test]
fn a_partition_that_returns_reads_only_the_tail() {
    in_each(protocols(), async |cluster| {
        create_topics(cluster, 1);
        let member = keeper(cluster, "a").await;
        commit(cluster, &["add a; add b"]).await;

        while_away(cluster, &["add a; delete b"], async || damage_beginning(cluster)).await;
        assert_eq!(counts(&member, 0).await, "a=2");
    });
}

#[test]
fn a_restore_waits_for_an_open_transaction_shows_that_and_holds_up_no_other_partition() {
    run_with_state(async |cluster| {
        create_topics(cluster, 2);
        let earlier = keeper(cluster, "earlier").await;
        commit(cluster, &["add a"]).await;
        open_transaction(cluster, 0);
        commit(cluster, &["add a"]).await;
        earlier.shutdown().await;

        let member = keeper(cluster, "a").await;
        produce(cluster, &["add a"]);
        produce_to(cluster, 1, &["add b"]);
        until_promptly("the other partition commits", || stored(cluster, 1) == "b=1").await;
        sleep(secs(3)).await;

        let status = state_status(&member, 0).await.unwrap();
        assert!(status.is_restoring && status.remaining_offsets > Some(0), "{status:?}");
        assert_eq!((member.health().await, committed(cluster, 0)), (Health::Suspended, Some(2)));
        assert_mentions(
            &failure(&member, FaultKind::StateRestoring).await,
            &[CHANGELOG, "offsets left", "a transaction may be open"],
        );

        cluster.brokers().append_marker(&changelog(0), false);
        assert_eq!(counts(&member, 0).await, "a=3");
        until_healthy(&member).await;

        let status = state_status(&member, 0).await.unwrap();
        assert_eq!((status.is_restoring, status.entries), (false, 1));
    });
}

#[test]
fn an_interrupted_restore_continues_where_it_stopped() {
    run_with_state(async |cluster| {
        let earlier = keeper(cluster, "earlier").await;
        commit(cluster, &["add a"]).await;
        open_transaction(cluster, 0);
        commit(cluster, &["add a; add b"]).await;
        earlier.shutdown().await;
        cluster.disk().erase();

        let member = keeper(cluster, "a").await;
        until_async_promptly("the restore has begun", async || {
            state_status(&member, 0).await.is_some_and(|status| status.entries == 1)
        })
        .await;
        damage_beginning(cluster);
        cluster.expire_session(&member).await;
        sleep(secs(10)).await;

        cluster.brokers().append_marker(&changelog(0), false);
        assert_eq!(counts(&member, 0).await, "a=2 b=1");
    });
}

#[test]
fn a_shutdown_does_not_wait_for_a_restore() {
    run_with_state(async |cluster| {
        open_transaction(cluster, 0);
        let member = keeper(cluster, "a").await;
        sleep(secs(5)).await;

        assert!(timeout(secs(2), member.shutdown()).await.unwrap().is_complete());
    });
}

#[test]
fn a_restore_that_moves_is_no_failure_however_long_it_takes() {
    run_with_state(async |cluster| {
        let earlier = keeper(cluster, "earlier").await;
        for _ in 0..12 {
            commit(cluster, &["fill a 900000"]).await;
        }
        commit(cluster, &["delete a; add b"]).await;
        earlier.shutdown().await;
        cluster.disk().erase();

        let is_fetch = |api| api == ApiKey::Fetch.code();
        cluster.brokers().set_script(move |request| {
            if is_fetch(request.api) { Fate::RespondLate(secs(10)) } else { Fate::Respond }
        });
        let member = keeper(cluster, "a").await;
        let began = Instant::now();

        while state_status(&member, 0).await.is_none_or(|status| status.is_restoring) {
            let health = member.health().await;
            assert!(!matches!(health, Health::Failing { .. }), "{health:?}");
            sleep(secs(1)).await;
        }
        assert!(began.elapsed() > secs(40));
    });
}

#[test]
fn a_restore_does_not_wait_for_markers_that_the_cleaner_has_removed() {
    run_with_state(async |cluster| {
        prepare(cluster, &["add a; add b"]).await;
        prepare(cluster, &["add a; delete b"]).await;
        open_transaction(cluster, 0);
        cluster.brokers().append_marker(&changelog(0), false);

        cluster.brokers().compact_tombstones(&changelog(0));
        assert_eq!(cluster.records(CHANGELOG).len(), 2);
        assert_eq!(counts(&keeper(cluster, "a").await, 0).await, "a=2");
    });
}

#[test]
fn a_copy_from_before_the_start_of_the_log_is_replaced() {
    run_with_state(async |cluster| {
        let member = keeper(cluster, "a").await;
        commit(cluster, &["add a; add b"]).await;

        while_away(cluster, &["delete b"], async || {
            let (_, end) = cluster.brokers().range(&changelog(0)).unwrap();
            prepare(cluster, &["add a"]).await;
            cluster.brokers().delete_before(&changelog(0), end);
        })
        .await;

        assert_eq!(counts(&member, 0).await, "a=2");
    });
}

#[test]
fn a_copy_that_is_older_than_the_tombstones_is_replaced() {
    let (log, _guard) = Log::begin();

    run_with_state(async |cluster| {
        cluster.brokers().set_topic_config(CHANGELOG, "delete.retention.ms", "60000");
        let member = keeper(cluster, "a").await;
        commit(cluster, &["add a; add b"]).await;

        while_away(cluster, &["delete b"], async || {
            sleep(secs(70)).await;
            cluster.brokers().compact_tombstones(&changelog(0));
        })
        .await;

        assert_eq!(counts(&member, 0).await, "a=1");
    });
    assert_mentions(&log.warnings().concat(), &["older than the changelog's delete.retention.ms"]);
}

#[test]
fn a_copy_that_has_missed_a_tombstone_for_another_reason_is_replaced_too() {
    run_with_state(async |cluster| {
        let member = keeper(cluster, "a").await;
        commit(cluster, &["add a; add b"]).await;

        while_away(cluster, &["delete b"], async || cluster.brokers().compact_tombstones(&changelog(0)))
            .await;
        assert_eq!(counts(&member, 0).await, "a=1");
    });
}

#[test]
fn a_copy_does_not_outlive_its_changelog() {
    for hides_ids in [false, true] {
        run_with_state(async |cluster| {
            cluster.brokers().hide_topic_ids(hides_ids);
            let member = keeper(cluster, "a").await;
            commit(cluster, &["add a"]).await;

            while_away(cluster, &[], async || {
                cluster.delete_topic(CHANGELOG);
                create_topics(cluster, 1);
            })
            .await;

            produce(cluster, &["add a"]);
            assert_mentions(&failure(&member, FaultKind::StateUnusable).await, &["has lost data"]);
            assert_eq!((stored(cluster, 0), committed(cluster, 0)), (String::new(), Some(1)));
        });
    }
}

#[test]
fn a_changelog_that_is_recreated_under_a_running_actor_is_reported_and_stops_its_next_owner() {
    let (log, _guard) = Log::begin();

    run_with_state(async |cluster| {
        let member = keeper(cluster, "a").await;
        commit(cluster, &["add a"]).await;

        cluster.delete_topic(CHANGELOG);
        create_topics(cluster, 1);
        sleep(secs(7)).await;
        assert!(state_status(&member, 0).await.unwrap().is_changelog_lost);
        assert_mentions(&log.warnings().concat(), &["the only copy of the state", "a restart"]);

        produce(cluster, &["add b"]);
        sleep(secs(30)).await;
        assert!(member.health().await.is_ready());
        member.shutdown().await;

        let successor = keeper(cluster, "b").await;
        assert_mentions(&failure(&successor, FaultKind::StateUnusable).await, &["has lost data"]);
    });
}

#[test]
fn a_restore_by_name_waits_until_a_broker_confirms_its_changelog_and_shows_that() {
    in_each(protocols(), async |cluster| {
        create_topics(cluster, 1);
        prepare(cluster, &["add a; add b"]).await;
        cluster.brokers().set_generation(0, Generation::Kafka3_0);

        // Metadata is lost from the first fetch of the changelog on.
        let has_fetched = AtomicBool::new(false);
        cluster.brokers().set_script(move |request| {
            let names_changelog = String::from_utf8_lossy(&request.body).contains(CHANGELOG);
            if request.api == ApiKey::Fetch.code() && names_changelog {
                has_fetched.store(true, SeqCst);
            }

            let is_lost = request.api == ApiKey::Metadata.code() && has_fetched.load(SeqCst);
            if is_lost && names_changelog { Fate::Close } else { Fate::Respond }
        });

        let member = keeper(cluster, "a").await;
        produce(cluster, &["add a"]);
        until_async("the member names the cause", async || {
            let faults = member.status().await.unwrap().faults;
            faults.iter().any(|fault| fault.cause.contains("offsets left; broker at"))
        })
        .await;
        assert_eq!(committed(cluster, 0), Some(1));

        cluster.brokers().set_script(|_| Fate::Respond);
        assert_eq!(counts(&member, 0).await, "a=2 b=1");
        until_healthy(&member).await;
    });
}
