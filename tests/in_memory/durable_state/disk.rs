//! `Changelog::on_disk`: what a restart reads, and that no fate of the copy changes a result.

use super::storage::{PATH, TINY};
use super::*;

const KEYS: usize = 40;
const FOLDER: &str = "\"/var/lib/test/orders-state\"";

fn on_disk() -> Changelog {
    on_wall_clock().on_disk(PATH).max_bytes(TINY)
}

/// A member that would skip a record at its first failure.
async fn member_with(cluster: &TestCluster, id: &str, changelog: Changelog) -> ConsumerHandle {
    let skipping = topic().on_failure(retry(0).then(Then::Skip));
    let subscribed = Style::Sync.subscribe(skipping, changelog, &Switch::default());
    builder(cluster, id, &[ON]).subscription(subscribed).start().await.unwrap()
}

async fn disk_member(cluster: &TestCluster, id: &str) -> ConsumerHandle {
    member_with(cluster, id, on_disk()).await
}

/// Produces one input for each key.
fn produce_for_all(cluster: &TestCluster, command: impl Fn(String) -> String) {
    (0..KEYS).for_each(|number| produce(cluster, &[&command(format!("k{number:02}"))]));
}

async fn add_to_all(cluster: &TestCluster) {
    produce_for_all(cluster, |key| format!("add {key}"));
    commit(cluster, &[]).await;
}

fn all_at(count: usize) -> String {
    keeper::listed((0..KEYS).map(|number| (format!("k{number:02}"), count.to_string())))
}

/// Lets a member count each key once and shut down, so that its copy has them all.
async fn leave_copy(cluster: &TestCluster) {
    let member = disk_member(cluster, "earlier").await;
    add_to_all(cluster).await;
    assert!(member.shutdown().await.is_complete());
}

/// Makes every restore from the beginning fail.
fn forbid_full_restore(cluster: &TestCluster) {
    cluster.brokers().damage(&changelog(0), 0);
}

async fn until_checkpoint() {
    sleep(secs(32)).await;
}

#[test]
fn a_state_far_beyond_the_limit_is_written_read_scanned_and_restored_within_it() {
    run_once(async |cluster| {
        let limit = 20_000;
        for id in ["writer", "restorer"] {
            let member = member_with(cluster, id, on_disk().max_bytes(limit)).await;
            if id == "writer" {
                (0..400).for_each(|number| produce(cluster, &[&format!("fill k{number:03} 900")]));
            }
            commit(cluster, &["add sum"]).await;
            sleep(secs(2)).await;
            assert_eq!(counts(&member, 0).await, stored(cluster, 0));

            sleep(secs(2)).await;
            let state = state_status(&member, 0).await.unwrap();
            let disk = state.disk.clone().unwrap();
            assert!(state.entries == 401 && state.bytes <= limit && disk.bytes > 350_000, "{state:?}");
            assert!(disk.hits > 0 && disk.misses > 0 && !disk.is_behind, "{disk:?}");

            member.shutdown().await;
            cluster.disk().erase();
        }
    });
}

#[test]
fn a_restart_reads_only_the_tail_after_a_shutdown_and_after_a_kill() {
    for is_killed in [false, true] {
        run_once(async |cluster| {
            // With room for all keys, only the time and the revocation cause checkpoints.
            let roomy = || on_disk().max_bytes(1 << 20);
            let earlier = member_with(cluster, "earlier", roomy()).await;
            add_to_all(cluster).await;

            if is_killed {
                until_checkpoint().await;
                add_to_all(cluster).await;
                cluster.kill(&earlier).await;
            } else {
                add_to_all(cluster).await;
                earlier.shutdown().await;
            }

            forbid_full_restore(cluster);
            let member = member_with(cluster, "a", roomy()).await;
            assert_eq!(counts(&member, 0).await, all_at(2));
            assert_eq!(cluster.disk().folders().len(), 1);
        });
    }
}

#[test]
fn uncommitted_writes_never_reach_the_copy() {
    run_once(async |cluster| {
        leave_copy(cluster).await;
        let subscribed = Style::Sync.subscribe(topic(), on_disk(), &Switch::default());
        let doomed = start(cluster, &HOURLY, subscribed).await;

        produce_for_all(cluster, |key| format!("add {key}"));
        assert_eq!(counts(&doomed, 0).await, all_at(2));
        until_checkpoint().await;
        cluster.kill(&doomed).await;
        cluster.brokers().abort_transactions();

        forbid_full_restore(cluster);
        assert_eq!(counts(&disk_member(cluster, "b").await, 0).await, all_at(2));
    });
}

#[test]
fn a_killed_restore_continues_at_its_last_checkpoint_and_not_at_the_end() {
    run_once(async |cluster| {
        let earlier = keeper(cluster, "earlier").await;
        add_to_all(cluster).await;
        open_transaction(cluster, 0);
        add_to_all(cluster).await;
        earlier.shutdown().await;

        let restoring = disk_member(cluster, "a").await;
        until_checkpoint().await;
        let state = state_status(&restoring, 0).await.unwrap();
        assert!(state.is_restoring && state.disk.as_ref().unwrap().bytes > 0, "{state:?}");
        cluster.kill(&restoring).await;

        cluster.brokers().append_marker(&changelog(0), false);
        forbid_full_restore(cluster);
        assert_eq!(counts(&disk_member(cluster, "b").await, 0).await, all_at(2));
    });
}

#[test]
fn a_restore_that_is_killed_while_it_writes_or_indexes_keeps_no_outdated_timer() {
    for seconds in [20, 80] {
        run_once(async |cluster| {
            let set_timers = async |hundreds: usize| {
                produce_for_all(cluster, |key| format!("wake {key} at {hundreds}{}", &key[1..]));
                prepare(cluster, &[]).await;
            };
            set_timers(3).await;

            cluster.disk().set_delay(secs(1));
            let restoring = disk_member(cluster, "a").await;
            sleep(secs(seconds)).await;
            cluster.kill(&restoring).await;
            cluster.disk().set_delay(Duration::ZERO);

            set_timers(4).await;
            let member = disk_member(cluster, "b").await;
            commit(cluster, &["add a"]).await;

            let state = state_status(&member, 0).await.unwrap();
            assert_eq!(state.entries, KEYS as u64 + 1);
            sleep(secs(450)).await;
            assert_eq!(output(cluster), Vec::from_iter((0..KEYS).map(|number| format!("k{number:02}"))));
        });
    }
}

#[test]
fn a_copy_catches_up_with_members_that_had_no_disk() {
    run_once(async |cluster| {
        leave_copy(cluster).await;
        prepare(cluster, &["delete k00"]).await;
        prepare(cluster, &["delete k39; wake late 20"]).await;
        let expected = stored(cluster, 0) + " rang-late=1";

        forbid_full_restore(cluster);
        let member = disk_member(cluster, "a").await;
        until("the timer fires", || output(cluster) == ["late"]).await;
        assert_eq!(counts(&member, 0).await, expected);
        assert_eq!(state_status(&member, 0).await.unwrap().entries, KEYS as u64 - 1);
    });
}

#[test]
fn a_copy_that_is_older_than_the_tombstones_is_replaced_at_a_restart() {
    let (log, _guard) = Log::begin();

    run_once(async |cluster| {
        cluster.brokers().set_topic_config(CHANGELOG, "delete.retention.ms", "60000");
        leave_copy(cluster).await;
        let outdated = cluster.disk().folders();

        prepare(cluster, &["delete k00"]).await;
        sleep(secs(70)).await;
        cluster.brokers().compact_tombstones(&changelog(0));

        assert_eq!(counts(&disk_member(cluster, "a").await, 0).await, stored(cluster, 0));
        assert!(matches!(&cluster.disk().folders()[..], [new] if *new != outdated[0]));
    });
    assert_mentions(&log.warnings().concat(), &["older than the changelog's delete.retention.ms"]);
}

#[test]
fn a_copy_does_not_outlive_its_changelog_across_a_restart() {
    for hides_ids in [false, true] {
        run_once(async |cluster| {
            cluster.brokers().hide_topic_ids(hides_ids);
            leave_copy(cluster).await;
            cluster.delete_topic(CHANGELOG);
            create_topics(cluster, 1);

            // The new changelog grows beyond the copy's position.
            for _ in 0..200 {
                open_transaction(cluster, 0);
                cluster.brokers().append_marker(&changelog(0), false);
            }

            let member = disk_member(cluster, "a").await;
            assert_mentions(&failure(&member, FaultKind::StateUnusable).await, &["has lost data"]);
        });
    }
}

#[test]
fn a_copy_loses_the_writes_that_the_brokers_backup_lacks() {
    let (log, _guard) = Log::begin();

    run_once(async |cluster| {
        let earlier = disk_member(cluster, "earlier").await;
        add_to_all(cluster).await;
        let (_, backup) = cluster.brokers().range(&changelog(0)).unwrap();
        commit(cluster, &["add k00"]).await;
        earlier.shutdown().await;

        cluster.brokers().truncate(&changelog(0), backup);
        cluster.brokers().truncate(&orders(0), KEYS as i64);
        cluster.brokers().store_offset("g", &orders(0), KEYS as i64);

        // The changelog grows beyond the copy's position, and has as many entries as the copy.
        prepare(cluster, &["add k01"]).await;
        prepare(cluster, &["add k02"]).await;
        assert!(stored(cluster, 0).starts_with("k00=1 k01=2 k02=2"));

        assert_eq!(counts(&disk_member(cluster, "a").await, 0).await, stored(cluster, 0));
    });
    assert_mentions(&log.warnings().concat(), &["does not continue the member's copy"]);
}

#[test]
fn a_copy_that_fails_costs_no_record_and_no_timer_whatever_the_handler_does_with_the_error() {
    let faults =
        [|cluster: &TestCluster| cluster.disk().damage(), |cluster: &TestCluster| cluster.disk().erase()];

    for (fault, verb) in
        faults.into_iter().flat_map(|fault| ["add", "ignore", "unwrap"].map(|verb| (fault, verb)))
    {
        let (log, _guard) = Log::begin();

        run_once(async |cluster| {
            leave_copy(cluster).await;
            let member = disk_member(cluster, "a").await;
            until_healthy(&member).await;
            sleep(secs(2)).await;

            fault(cluster);
            let add = if verb == "add" { "add".to_owned() } else { format!("{verb} add") };
            produce_for_all(cluster, |key| format!("{add} {key}; emit {key}"));
            commit(cluster, &[]).await;

            assert_eq!((stored(cluster, 0), output(cluster).len()), (all_at(2), KEYS), "{verb}");
            until_healthy(&member).await;
        });

        let warnings = log.warnings().concat();
        assert_mentions(&warnings, &["/var/lib/test/orders-state", "restored from the beginning"]);
        assert!(!warnings.contains("stopped"), "{warnings}");
    }
}

#[test]
fn timers_and_expiries_fire_once_and_in_order_although_the_copy_fails_between_them() {
    for clock in [on_disk(), on_disk().record_time(secs(1))] {
        let (log, _guard) = Log::begin();

        run_once(async |cluster| {
            let member = member_with(cluster, "a", clock).await;
            produce_for_all(cluster, |key| {
                let second = 200 - key[1..].parse::<u64>().unwrap();
                format!("wake {key} at {second}; keep value-{key} until {second}")
            });

            sleep(secs(175)).await;
            cluster.disk().damage();
            sleep(secs(60)).await;

            assert_eq!(
                output(cluster),
                Vec::from_iter((0..KEYS).rev().map(|number| format!("k{number:02}")))
            );
            assert_eq!(state_status(&member, 0).await.unwrap().entries, KEYS as u64);
        });

        let warnings = log.warnings().concat();
        assert!(
            warnings.contains("has failed: a file is damaged") && !warnings.contains("a timer has failed")
        );
    }
}

#[test]
fn a_damaged_copy_does_not_fail_every_restart() {
    run_once(async |cluster| {
        leave_copy(cluster).await;
        cluster.disk().damage();

        let member = disk_member(cluster, "a").await;
        add_to_all(cluster).await;
        member.shutdown().await;

        forbid_full_restore(cluster);
        assert_eq!(counts(&disk_member(cluster, "b").await, 0).await, all_at(2));
    });
}

#[test]
fn a_factory_that_meets_a_failed_copy_is_called_again_with_a_restored_one() {
    run_once(async |cluster| {
        leave_copy(cluster).await;

        let disk = cluster.disk().clone();
        let is_first = AtomicBool::new(true);
        let load = async move |state: kafka_troupe::state::State| {
            if is_first.swap(false, SeqCst) {
                disk.damage();
            }
            state.map::<String, String>("counts", kafka_troupe::decoder::Utf8)?.get("k07")?;
            Keeper::new(state, &Switch::default())
        };

        let member = start(cluster, &[ON], topic().handle_state(on_disk(), load)).await;
        assert_eq!(counts(&member, 0).await, all_at(1));
    });
}

#[test]
fn a_disk_that_stays_unusable_stops_the_partition_names_the_folder_and_is_retried() {
    type SetFault = fn(&TestCluster, bool);
    let faults: [(SetFault, &str); 3] = [
        (|cluster, is_on| cluster.disk().set_full(is_on), "cannot be written: No space left"),
        (|cluster, is_on| cluster.disk().set_read_only(is_on), "cannot be written: Read-only"),
        (|cluster, is_on| cluster.disk().set_damages_writes(is_on), "a second copy"),
    ];

    for (set_fault, cause) in faults {
        run_once(async |cluster| {
            leave_copy(cluster).await;
            let member = disk_member(cluster, "a").await;
            until_healthy(&member).await;

            set_fault(cluster, true);
            for _ in 0..3 {
                produce_for_all(cluster, |key| format!("add {key}"));
                sleep(secs(5)).await;
            }
            let why = failure(&member, FaultKind::StateUnusable).await;
            assert_mentions(&why, &[FOLDER, cause, "Changelog::on_disk", "continues by itself"]);

            set_fault(cluster, false);
            commit(cluster, &[]).await;
            assert_eq!(counts(&member, 0).await, all_at(4));
            until_healthy(&member).await;
        });
    }
}

#[test]
fn a_full_disk_keeps_its_copy_and_its_stop_until_there_is_room() {
    run_once(async |cluster| {
        leave_copy(cluster).await;
        forbid_full_restore(cluster);
        cluster.disk().set_full(true);
        cluster.disk().set_delay(millis(300));

        let member = disk_member(cluster, "a").await;
        produce_for_all(cluster, |key| format!("add {key}"));
        sleep(secs(40)).await;

        for _ in 0..100 {
            assert_kinds(&member, &[FaultKind::StateUnusable]).await;
            assert!(state_status(&member, 0).await.unwrap().disk.unwrap().bytes > 0);
            sleep(millis(200)).await;
        }

        cluster.disk().set_full(false);
        assert_eq!(counts(&member, 0).await, all_at(2));
    });
}

#[test]
fn a_long_restore_after_a_repair_no_longer_blames_the_disk() {
    run_once(async |cluster| {
        open_transaction(cluster, 0);
        cluster.disk().set_read_only(true);
        let member = disk_member(cluster, "a").await;
        failure(&member, FaultKind::StateUnusable).await;

        cluster.disk().set_read_only(false);
        failure(&member, FaultKind::StateRestoring).await;
    });
}

#[test]
fn delivery_waits_for_a_hung_disk_within_the_limit_and_says_so_and_the_member_keeps_its_partition() {
    run_once(async |cluster| {
        let limit = 100_000;
        let member = member_with(cluster, "a", on_disk().max_bytes(limit)).await;
        commit(cluster, &["add a"]).await;

        cluster.disk().set_delay(secs(100));
        (0..3_000).for_each(|number| produce(cluster, &[&format!("fill k{number:04} 900")]));
        sleep(secs(80)).await;

        let state = state_status(&member, 0).await.unwrap();
        assert!(state.disk.as_ref().unwrap().is_behind && !state.is_restoring, "{state:?}");
        assert!(state.entries < 1_500, "{state:?}");
        assert_mentions(&failure(&member, FaultKind::NoProgress).await, &["checkpoint", "disk"]);

        cluster.disk().set_delay(Duration::ZERO);
        commit(cluster, &[]).await;
        until_healthy(&member).await;
    });
}

#[test]
fn a_shutdown_is_complete_although_the_disk_hangs() {
    run_once(async |cluster| {
        let member = disk_member(cluster, "a").await;
        until_healthy(&member).await;
        cluster.disk().set_delay(secs(1_000));

        produce_for_all(cluster, |key| format!("add {key}"));
        sleep(secs(5)).await;
        assert!(timeout(secs(5), member.shutdown()).await.unwrap().is_complete());
    });
}

#[test]
fn one_call_cannot_fill_the_memory() {
    run_once(async |cluster| {
        let member = disk_member(cluster, "a").await;
        let fill = |count| Vec::from_iter((0..count).map(|key| format!("fill k{key} 900000"))).join("; ");
        commit(cluster, &[&fill(8)]).await;

        produce(cluster, &[&fill(12)]);
        assert_mentions(
            &failure(&member, FaultKind::RecordRetried).await,
            &["a single call", "8388608 bytes"],
        );
        assert_eq!(committed(cluster, 0), Some(1));
    });
}

#[test]
fn a_new_owner_on_the_same_disk_does_not_wait_for_the_former_ones_lock() {
    run_once(async |cluster| {
        create_topics(cluster, 2);
        let _first = disk_member(cluster, "a").await;
        (0..2).for_each(|partition| produce_to(cluster, partition, &["add a"]));
        commit(cluster, &[]).await;

        let _second = disk_member(cluster, "b").await;
        settled(cluster, 2).await;
        (0..2).for_each(|partition| produce_to(cluster, partition, &["add a"]));
        commit(cluster, &[]).await;

        assert_eq!([stored(cluster, 0), stored(cluster, 1)], ["a=2", "a=2"]);
        assert_eq!(cluster.disk().folders().len(), 3);

        sleep(secs(500)).await;
        assert_eq!(cluster.disk().folders().len(), 3);
        sleep(secs(200)).await;
        assert_eq!(cluster.disk().folders().len(), 2, "the copy of the moved partition is deleted");
    });
}

#[test]
fn a_full_disk_loses_the_copies_of_moved_partitions_at_once_and_keeps_the_own() {
    run_once(async |cluster| {
        create_topics(cluster, 2);
        let member = disk_member(cluster, "a").await;
        until_healthy(&member).await;
        let _without_disk = keeper(cluster, "b").await;
        settled(cluster, 2).await;
        let before = cluster.disk().folders();

        cluster.disk().set_full(true);
        (0..2).for_each(|partition| produce_to(cluster, partition, &["add a"]));
        sleep(secs(50)).await;
        failure(&member, FaultKind::StateUnusable).await;

        let kept = cluster.disk().folders();
        assert!(before.len() == 2 && matches!(&kept[..], [one] if before.contains(one)), "{kept:?}");
    });
}

#[test]
fn old_copies_stay_for_ten_minutes_from_the_first_assignment() {
    run_once(async |cluster| {
        create_topics(cluster, 2);
        leave_copy(cluster).await;
        sleep(secs(1_000)).await;

        let _without_disk = keeper(cluster, "a").await;
        let _member = disk_member(cluster, "b").await;
        settled(cluster, 2).await;

        sleep(secs(550)).await;
        assert_eq!(cluster.disk().folders().len(), 2);
        sleep(secs(100)).await;
        assert_eq!(cluster.disk().folders().len(), 1);
    });
}

#[test]
fn the_copy_of_an_idle_partition_does_not_grow_old() {
    run_once(async |cluster| {
        cluster.brokers().set_topic_config(CHANGELOG, "delete.retention.ms", "600000");
        let earlier = disk_member(cluster, "earlier").await;
        add_to_all(cluster).await;

        sleep(secs(900)).await;
        cluster.kill(&earlier).await;
        forbid_full_restore(cluster);
        assert_eq!(counts(&disk_member(cluster, "a").await, 0).await, all_at(1));
    });
}
