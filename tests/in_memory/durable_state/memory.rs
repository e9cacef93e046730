//! The memory of restores, and partitions that continue by themselves when their state or their write fits.

use super::*;

const LIMIT: usize = 64_000;

async fn limited(cluster: &TestCluster, id: &str, max_bytes: usize) -> ConsumerHandle {
    let changelog = on_wall_clock().max_bytes(max_bytes);
    let subscribed = Style::Sync.subscribe(topic().streams(4), changelog, &Switch::default());
    builder(cluster, id, &[ON]).subscription(subscribed).start().await.unwrap()
}

/// An input that puts these keys, each with about 1,000 bytes of memory.
fn fill(keys: impl Iterator<Item = usize>) -> String {
    Vec::from_iter(keys.map(|key| format!("fill k{key:04} 907"))).join("; ")
}

fn delete(keys: impl Iterator<Item = usize>) -> String {
    Vec::from_iter(keys.map(|key| format!("delete k{key:04}"))).join("; ")
}

/// Gives each partition this many keys, in seals of four.
async fn prepare_partitions(cluster: &TestCluster, partitions: i32, keys: usize) {
    create_topics(cluster, partitions as usize);
    let earlier = keeper(cluster, "earlier").await;

    for first in (0..keys).step_by(4) {
        (0..partitions).for_each(|partition| produce_to(cluster, partition, &[&fill(first..first + 4)]));
        commit(cluster, &[]).await;
    }
    earlier.shutdown().await;
}

async fn count_faults(member: &ConsumerHandle, kind: FaultKind) -> usize {
    member.status().await.unwrap().faults.iter().filter(|fault| fault.kind == kind).count()
}

async fn restored_partitions(member: &ConsumerHandle) -> usize {
    member.status().await.unwrap().states.values().filter(|state| !state.is_restoring).count()
}

/// The largest sum of the states that the member reports, until `is_over`.
async fn peak_bytes(member: &ConsumerHandle, is_over: impl AsyncFn() -> bool) -> usize {
    let mut peak = 0;

    until_async_promptly("the restores have ended", async || {
        peak = peak.max(member.status().await.unwrap().states.values().map(|state| state.bytes).sum());
        is_over().await
    })
    .await;
    peak
}

#[test]
fn all_restores_together_hold_at_most_twice_the_limit() {
    run_once(async |cluster| {
        prepare_partitions(cluster, 12, 48).await;

        // No restore can end, so all are under way at once.
        (0..12).for_each(|partition| open_transaction(cluster, partition));
        let member = limited(cluster, "a", LIMIT).await;

        let began = Instant::now();
        let peak = peak_bytes(&member, async || began.elapsed() > secs(10)).await;
        assert!((LIMIT..=2 * LIMIT + 4_000).contains(&peak), "{peak}");

        (0..12).for_each(|partition| cluster.brokers().append_marker(&changelog(partition), false));
        let peak =
            peak_bytes(&member, async || count_faults(&member, FaultKind::StateUnusable).await == 11).await;
        assert!(peak <= 2 * LIMIT + 4_000, "{peak}");
        assert_eq!(restored_partitions(&member).await, 1);
    });
}

#[test]
fn a_restore_that_stands_still_keeps_the_others_from_its_memory_only_for_a_while() {
    run_once(async |cluster| {
        create_topics(cluster, 2);
        let earlier = keeper(cluster, "earlier").await;
        for partition in 0..2 {
            produce_to(cluster, partition, &[&fill(0..100)]);
        }
        commit(cluster, &[]).await;
        produce_to(cluster, 1, &[&delete(1..100)]);
        commit(cluster, &[]).await;
        earlier.shutdown().await;

        open_transaction(cluster, 0);
        let member = limited(cluster, "a", LIMIT).await;
        until_async("partition 1", async || {
            state_status(&member, 1).await.is_some_and(|state| !state.is_restoring)
        })
        .await;
    });
}

#[test]
fn many_more_partitions_than_turns_restore_although_most_wait_for_a_transaction() {
    run_once(async |cluster| {
        prepare_partitions(cluster, 40, 4).await;
        (0..36).for_each(|partition| open_transaction(cluster, partition));

        let member = keeper(cluster, "a").await;
        sleep(secs(8)).await;
        assert_eq!(restored_partitions(&member).await, 4);

        for partition in 0..36 {
            cluster.brokers().append_marker(&changelog(partition), false);
        }
        until_healthy(&member).await;
        assert!(member.status().await.unwrap().states.values().all(|state| state.entries == 4));
    });
}

#[test]
fn stopped_partitions_are_read_again_when_other_members_have_made_room() {
    run_once(async |cluster| {
        prepare_partitions(cluster, 6, 20).await;

        // The partitions that the first member will keep are restored last.
        (0..2).for_each(|partition| open_transaction(cluster, partition));
        let first = limited(cluster, "a", LIMIT).await;
        sleep(secs(5)).await;
        (0..2).for_each(|partition| cluster.brokers().append_marker(&changelog(partition), false));

        assert_mentions(
            &failure(&first, FaultKind::StateUnusable).await,
            &["64000 bytes", "continues when it fits"],
        );
        until_async("three stops", async || count_faults(&first, FaultKind::StateUnusable).await == 3).await;

        let fetches =
            || (0..6).map(|partition| cluster.brokers().fetches(&changelog(partition))).sum::<u64>();
        let before = fetches();
        sleep(secs(20)).await;
        assert_eq!(fetches(), before, "nothing is read again without room");

        let others = [limited(cluster, "b", LIMIT).await, limited(cluster, "c", LIMIT).await];
        settled(cluster, 3).await;
        (0..6).for_each(|partition| produce_to(cluster, partition, &["add a"]));
        commit(cluster, &[]).await;

        for member in others.iter().chain([&first]) {
            until_healthy(member).await;
        }
    });
}

#[test]
fn a_stopped_partition_continues_when_another_has_shrunk() {
    run_once(async |cluster| {
        prepare_partitions(cluster, 2, 40).await;

        let member = limited(cluster, "a", LIMIT).await;
        failure(&member, FaultKind::StateUnusable).await;

        (0..2).for_each(|partition| produce_to(cluster, partition, &[&delete(0..30)]));
        commit(cluster, &[]).await;
        until_healthy(&member).await;
    });
}

#[test]
fn only_the_final_size_decides_whether_a_state_fits() {
    for (kept, fits) in [(0, true), (60, true), (70, false), (300, false)] {
        run_once(async |cluster| {
            // the kept keys are spread over all passes
            let is_kept = |key: &usize| key * 7 % 600 < kept;
            prepare(cluster, &[&fill(0..600)]).await;
            prepare(cluster, &[&delete((0..600).filter(|key| !is_kept(key)))]).await;

            let member = limited(cluster, "a", LIMIT).await;
            if !fits {
                assert_mentions(&failure(&member, FaultKind::StateUnusable).await, &["Changelog::max_bytes"]);
                return;
            }

            assert_eq!(counts(&member, 0).await, stored(cluster, 0));
            assert_eq!(state_status(&member, 0).await.unwrap().entries, kept as u64);
        });
    }
}

#[test]
fn a_restore_that_is_interrupted_between_its_passes_leaves_no_partial_state() {
    let (log, _guard) = Log::begin();

    run_once(async |cluster| {
        prepare(cluster, &[&fill(0..600)]).await;
        prepare(cluster, &[&delete((0..600).filter(|key| key % 20 != 0))]).await;
        open_transaction(cluster, 0);

        // The first pass waits at the end of the log, with the few keys that it has kept.
        let member = limited(cluster, "a", LIMIT).await;
        sleep(secs(10)).await;
        assert!((1..30).contains(&state_status(&member, 0).await.unwrap().entries));

        cluster.expire_session(&member).await;
        sleep(secs(10)).await;
        cluster.brokers().append_marker(&changelog(0), false);
        assert_eq!(counts(&member, 0).await, stored(cluster, 0));
    });
    assert!(!log.warnings().concat().contains("differs from the changelog"));
}

#[test]
fn a_partition_whose_handler_has_panicked_for_lack_of_room_continues_when_there_is_room() {
    run_once(async |cluster| {
        create_topics(cluster, 2);
        let member = limited(cluster, "a", LIMIT).await;
        commit(cluster, &[&fill(0..60)]).await;

        produce_to(cluster, 1, &["insist a 3000; insist b 3000"]);
        failure(&member, FaultKind::StateUnusable).await;

        // enough for only one of the two writes
        produce(cluster, &[&delete(0..1)]);
        sleep(secs(20)).await;
        assert_eq!(committed(cluster, 1), Some(0));

        commit(cluster, &[&delete(1..10)]).await;
        until_healthy(&member).await;
    });
}

#[test]
fn a_raised_max_message_bytes_takes_effect_without_a_restart() {
    for then in [Then::StopPartition, Then::Skip] {
        run_with_state(async |cluster| {
            cluster.brokers().set_max_message_bytes(CHANGELOG, 2_000);
            let subscription = topic().on_failure(retry(0).then(then.clone()));
            let subscribed = Style::Sync.subscribe(subscription, on_wall_clock(), &Switch::default());
            let member = start(cluster, &[ON], subscribed).await;

            produce(cluster, &["fill first 3000"]);
            sleep(secs(20)).await;
            assert_eq!(stored(cluster, 0), "");

            cluster.brokers().set_max_message_bytes(CHANGELOG, 4_000);
            sleep(secs(7)).await;
            commit(cluster, &["fill second 3000"]).await;

            let entries = state_status(&member, 0).await.unwrap().entries;
            assert_eq!(entries, if then == Then::Skip { 1 } else { 2 });
        });
    }
}

#[test]
fn a_state_near_its_limit_is_logged_once() {
    let (log, _guard) = Log::begin();
    let warnings = || log.warnings().concat().matches("near its limit").count();

    run_once(async |cluster| {
        let _member = limited(cluster, "a", LIMIT).await;
        commit(cluster, &[&fill(0..50)]).await;
        sleep(secs(40)).await;
        assert_eq!(warnings(), 0);

        commit(cluster, &[&fill(50..60)]).await;
        sleep(secs(70)).await;
        assert_eq!(warnings(), 1);
    });
}

/// Each fetch can hold a whole batch of 512 KiB.
#[test]
fn the_fetches_of_all_restores_fit_into_half_of_the_limit() {
    for (max_bytes, at_once) in [(8 << 20, 7), (256 << 20, 12)] {
        run_once(async |cluster| {
            prepare_partitions(cluster, 12, 4).await;
            let fetches =
                || Vec::from_iter((0..12).map(|number| cluster.brokers().fetches(&changelog(number))));
            let before = fetches();
            let begun = || fetches().iter().zip(&before).filter(|(now, before)| now > before).count();

            cluster.brokers().set_script(|request| match request.api == ApiKey::Fetch.code() {
                true => Fate::RespondLate(millis(800)),
                false => Fate::Respond,
            });
            let member = limited(cluster, "a", max_bytes).await;
            until_promptly("the restores have begun", || begun() > 1).await;
            sleep(millis(500)).await;
            assert_eq!(begun(), at_once);

            until_async("the restores have ended", async || restored_partitions(&member).await == 12).await;
        });
    }
}
