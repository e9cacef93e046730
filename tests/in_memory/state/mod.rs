//! One actor per partition: loading, deferred acknowledgements, flushes and supervision.

mod asking;
pub mod counter;
mod failed_windows;
mod outliving;
mod partitioners;
mod recreation;
mod windows;

use counter::*;
use kafka_troupe::error::SeekError;

use crate::harness::*;

const OFTEN: Property = ("auto.commit.interval.ms", "100");

async fn counting(cluster: &TestCluster, store: &Store) -> ConsumerHandle {
    let member = start(cluster, &[OFTEN, ("client.id", "g_a")], store.subscribe(topic())).await;
    store.events.reaches(1).await;
    member
}

#[test]
fn state_moves_with_its_partition_and_counts_each_record_once() {
    in_each(owning_groups(), async |cluster| {
        let store = Store::default();
        cluster.create_topic("counted", 4);
        let join = async |id| {
            let subscribed = store.subscribe(Subscription::topic("counted").streams(2));
            builder(cluster, id, &[OFTEN]).subscription(subscribed).start().await.unwrap()
        };
        let add = || {
            for partition in 0..4 {
                cluster.brokers().append(&TopicPartition::new("counted", partition), &["slow"; 100]);
            }
        };
        add();
        let a = join("a").await;
        store.handled.reaches(20).await;
        let b = join("b").await;
        group(cluster).until_settled("counted", 2).await;
        add();
        a.shutdown().await;
        store.handled.reaches(800).await;
        assert!(b.shutdown().await.cut_off.is_empty());
        assert_eq!(store.handled.count(), 800, "a record was repeated");
        for partition in 0..4 {
            assert_eq!(store.saved(partition), Some((200, 200)));
            assert_eq!(group(cluster).committed("counted", partition), Some(200));
        }
    });
}

#[test]
fn commits_stop_at_the_first_deferred_record_until_a_receipt_or_a_flush() {
    run(async |cluster| {
        let store = Store::default();
        produce_batch(cluster, &["x"; 5]);
        let member = counting(cluster, &store).await;
        let receipts = store.receipts.take(5).await;
        sleep(secs(50)).await;
        assert_eq!((committed(cluster, 0), store.saved(0)), (Some(0), None));
        assert_eq!(member.health().await, Health::Healthy);
        receipts[2].clone().acknowledge();
        receipts[0].clone().acknowledge();
        sleep(secs(1)).await;
        assert_eq!(committed(cluster, 0), Some(3));
        sleep(secs(10)).await;
        assert_eq!((committed(cluster, 0), store.saved(0)), (Some(5), Some((5, 5))));
        sleep(secs(120)).await;
        assert_eq!(store.events.all(), ["load 0", "flush 0"], "nothing is deferred");
    });
}

#[test]
fn a_backlog_and_a_pause_neither_delay_a_flush_nor_repeat_a_record() {
    run(async |cluster| {
        let store = Store::default();
        produce_batch(cluster, &["slow"; 200]);
        let member = start(cluster, &[OFTEN], store.subscribe(topic().flush_after(secs(2)))).await;
        store.handled.reaches(50).await;
        assert!(committed(cluster, 0) >= Some(40), "{:?}", committed(cluster, 0));
        member.pause([orders(0)]).await.unwrap();
        sleep(secs(5)).await;
        assert_eq!(committed(cluster, 0), Some(store.handled.count() as i64));
        member.resume([orders(0)]).await.unwrap();
        group(cluster).until_committed("orders").await;
        assert_eq!(
            (store.saved(0), store.handled.count(), store.count("load 0")),
            (Some((200, 200)), 200, 1)
        );
    });
}

#[test]
fn a_final_flush_that_fails_panics_or_hangs_commits_nothing() {
    for (fault, defers) in
        [(Action::Fail, true), (Action::Fail, false), (Action::Panic, true), (Action::Block, false)]
    {
        in_each(owning_groups(), async |cluster| {
            let store = Store { defers, ..Store::default() };
            group(cluster).commit("orders", 0, 0);
            produce_batch(cluster, &["x"; 5]);
            let member = start(cluster, &[DAILY_COMMIT], store.subscribe(topic())).await;
            store.handled.reaches(5).await;
            store.set("flush", fault);
            assert_mentions(&member.shutdown().await.cut_off.concat(), &["the committed offset is 0"]);
            assert_eq!((committed(cluster, 0), store.count("final flush 0")), (Some(0), 1));
        });
    }
}

#[test]
fn an_actor_that_fails_to_flush_is_reported_and_gets_its_records_again() {
    for (fault, why) in [(Action::Fail, "flush is bad"), (Action::Block, "the handler timed out after 1s")] {
        run(async |cluster| {
            let store = Store::default();
            store.set("flush", fault);
            produce_batch(cluster, &["x"; 5]);
            let properties = [OFTEN, ("troupe.handler.stuck.ms", "10000")];
            let subscribed = store.subscribe(topic().flush_after(secs(2)).timeout(secs(1)));
            let member = start(cluster, &properties, subscribed).await;
            let stale = store.receipts.take(5).await.remove(4);
            store.handled.reaches(10).await;
            stale.acknowledge();
            sleep(secs(20)).await;
            assert_eq!(committed(cluster, 0), Some(0));
            assert_mentions(&format!("{:?}", member.health().await), &["orders-0", "the flush failed", why]);
            assert_kinds(&member, &[FaultKind::PartitionActorFailed]).await;
            store.set("flush", Action::Succeed);
            group(cluster).until_committed("orders").await;
            assert_eq!((store.saved(0), member.health().await), (Some((5, 5)), Health::Healthy));
        });
    }
}

#[test]
fn a_flush_that_is_due_waits_for_an_expired_lease() {
    run_timed(async |cluster| {
        let store = Store::default();
        produce_batch(cluster, &["x"; 5]);
        let _member = start(cluster, &[], store.subscribe(topic().flush_after(secs(5)))).await;
        store.handled.reaches(5).await;
        let session = cluster.zookeeper().sessions()[0];
        cluster.zookeeper().cut_off(session);
        sleep(millis(5_500)).await;
        assert_eq!(store.events.all(), ["load 0"]);
        cluster.zookeeper().catch_up(session);
        sleep(secs(2)).await;
        assert_eq!(store.events.all(), ["load 0", "flush 0"]);
    });
}

#[test]
fn a_lost_partition_is_neither_flushed_nor_committed() {
    in_each(owning_groups(), async |cluster| {
        let store = Store::default();
        produce_batch(cluster, &["x"; 5]);
        let member = counting(cluster, &store).await;
        store.handled.reaches(5).await;
        cluster.expire_session(&member).await;
        store.handled.reaches(10).await;
        assert_eq!(store.events.all(), ["load 0", "stop 0", "load 0"]);
        assert_eq!((shut_down(cluster, &member).await, store.saved(0)), (Some(5), Some((5, 5))));
    });
}

#[test]
fn the_actor_chooses_its_start_before_or_after_the_committed_offset() {
    for (stored, start_at) in [(Some(2), 7), (Some(7), 2), (None, 3)] {
        in_each(owning_groups(), async |cluster| {
            let store = Store::default();
            produce_batch(cluster, &["x"; 10]);
            stored.inspect(|offset| group(cluster).commit("orders", 0, *offset));
            store.save(0, (start_at as u64, start_at));
            store.set("load", Action::Sleep(secs(3)));
            let member = start(cluster, &[OFTEN, LARGEST], store.subscribe(topic())).await;
            assert_eq!(store.handled.next().await, (0, start_at));
            group(cluster).until_handled("orders").await;
            assert_eq!((shut_down(cluster, &member).await, store.saved(0)), (Some(10), Some((10, 10))));
            assert_eq!(store.events.all(), ["load 0", "final flush 0", "stop 0"]);
        });
    }
}

#[test]
fn a_seek_flushes_the_actor_and_overrules_its_start_offset() {
    run(async |cluster| {
        let store = Store::default();
        produce_batch(cluster, &["x"; 5]);
        let member = counting(cluster, &store).await;
        store.handled.take(5).await;
        store.set("flush", Action::Fail);
        let refused = member.seek("orders", 0, 4).await;
        assert!(matches!(refused, Err(SeekError::NotFlushed { deferred: 0, .. })), "{refused:?}");
        assert_eq!(store.handled.take(5).await[0], (0, 0));
        store.set("flush", Action::Succeed);
        member.seek("orders", 0, 3).await.unwrap();
        assert_eq!(store.handled.settled().await, [(0, 3), (0, 4)]);
        assert_eq!(store.saved(0), Some((5, 5)));
        store.set("flush", Action::Fail);
        assert_eq!(store.handled.take(2).await, [(0, 3), (0, 4)], "the seek outlasts a failed flush");
    });
}

#[test]
fn a_load_that_fails_or_hangs_is_reported_and_delays_no_other_partition() {
    let faults =
        [(Action::Fail, "load 0 is bad"), (Action::Panic, "panicked: load 0"), (Action::Block, "orders-0")];
    for (fault, why) in faults {
        run(async |cluster| {
            let store = Store::default();
            cluster.create_topic("orders", 2);
            (0..2).for_each(|partition| produce_to(cluster, partition, &["x"]));
            store.set("load 0", fault);
            let member =
                start(cluster, &[("troupe.handler.stuck.ms", "10000")], store.subscribe(topic())).await;
            assert_eq!(store.handled.settled().await, [(1, 0)]);
            assert_mentions(&format!("{:?}", member.health().await), &[why]);
            assert!(store.count("load 0") < 10);
            store.set("load 0", Action::Succeed);
            store.unblocked.send_replace(true);
            assert_eq!(store.handled.settled().await, [(0, 0)]);
            assert_eq!(member.health().await, Health::Healthy);
        });
    }
}

#[test]
fn records_that_panic_meet_the_policy_and_cost_no_deferred_record() {
    for (defers, starts_at_zero) in [(true, false), (false, true)] {
        run(async |cluster| {
            let store = Store { defers, ..Store::default() };
            if starts_at_zero {
                store.save(0, (0, 0));
            }
            store.set("poison", Action::Panic);
            produce_batch(cluster, &["x", "poison", "x", "poison", "x"]);
            let member =
                start(cluster, &[OFTEN], store.subscribe(topic().on_failure(retry(2).then(Then::Skip))))
                    .await;
            group(cluster).until_handled("orders").await;
            assert_eq!((shut_down(cluster, &member).await, store.saved(0)), (Some(5), Some((3, 5))));
            assert_eq!(store.count("load 0"), 7, "three attempts for each record");
        });
    }
}

#[test]
fn a_hung_actor_delays_no_other_partition_and_ends_with_its_claim() {
    run(async |cluster| {
        let store = Store::default();
        cluster.create_topic("orders", 2);
        store.set("hangs", Action::Block);
        produce_to(cluster, 0, &["hangs"]);
        let member = counting(cluster, &store).await;
        sleep(secs(5)).await;
        produce_to(cluster, 1, &["x"]);
        assert_eq!(store.handled.next().await, (1, 0));
        member.seek("orders", 0, 1).await.unwrap();
        produce_to(cluster, 0, &["x"]);
        assert_eq!((store.handled.next().await, store.count("stop 0")), ((0, 1), 1));
    });
}

#[test]
fn partitions_that_hang_or_load_behind_a_backlog_leave_memory_for_the_others() {
    for step in ["hangs", "load"] {
        run(async |cluster| {
            let store = Store::default();
            cluster.create_topic("orders", 12);
            store.set(step, Action::Block);
            let properties = [("fetch.message.max.bytes", "2000"), ("troupe.queued.max.bytes", "16000")];
            let member = start(cluster, &properties, store.subscribe(topic())).await;
            sleep(secs(5)).await;
            (1..12).for_each(|partition| produce_to(cluster, partition, &["hangs"; 100]));
            sleep(secs(5)).await;
            store.set("load", Action::Succeed);
            // the seek ends this partition's load
            member.seek("orders", 0, 0).await.unwrap();
            produce_to(cluster, 0, &["x"]);
            assert_eq!(store.handled.next().await, (0, 0));
        });
    }
}

#[test]
fn a_start_offset_neither_resumes_nor_strands_a_stopped_partition() {
    run(async |cluster| {
        let store = Store::default();
        cluster.create_topic("orders", 2);
        produce_to(cluster, 0, &["bad"]);
        produce_to(cluster, 1, &["x", "x"]);
        store.save(1, (1, 1));
        store.set("bad", Action::Fail);
        store.set("load 1", Action::Sleep(secs(3)));
        let stopping = topic().on_failure(retry(0).then(Then::StopStream));
        let member = start(cluster, &[], store.subscribe(stopping)).await;
        assert_eq!((store.handled.settled().await, status(&member).await.halted.len()), (vec![], 2));
        member.resume([orders(1)]).await.unwrap();
        assert_eq!(store.handled.next().await, (1, 1));
    });
}

#[test]
fn an_outage_that_also_fails_the_flush_skips_no_record() {
    run(async |cluster| {
        let store = Store::default();
        produce_batch(cluster, &["x", "x", "down"]);
        store.save(0, (0, 0));
        store.set("down", Action::Stop);
        store.set("flush", Action::Fail);
        let subscribed = topic().on_failure(retry(3).then(Then::Skip)).flush_after(secs(20));
        let member = start(cluster, &[], store.subscribe(subscribed)).await;
        // every successor then starts before the settled position
        store.receipts.next().await.acknowledge();
        sleep(secs(50)).await;
        store.set("down", Action::Succeed);
        // the record passes and leaves the status, but further flushes fail and bring it back
        for _ in 0..60 {
            assert_eq!(status(&member).await.streams[0].skipped, 0);
            sleep(secs(1)).await;
        }
        store.set("flush", Action::Succeed);
        group(cluster).until_handled("orders").await;
        assert_eq!((shut_down(cluster, &member).await, store.saved(0)), (Some(3), Some((3, 3))));
    });
}

#[test]
fn actors_survive_a_restart_of_their_stream_or_of_the_coordinator() {
    for child in ["stream-queue/orders-0", "rebalance-coordinator"] {
        in_each(one_of(protocols(), Group::Cooperative), async |cluster| {
            let store = Store::default();
            produce_batch(cluster, &["slow"; 50]);
            let member = counting(cluster, &store).await;
            settled(cluster, 1).await;
            store.handled.reaches(10).await;
            crash(&member, child);
            group(cluster).until_committed("orders").await;
            assert_eq!((store.saved(0), store.count("load 0")), (Some((50, 50)), 2));
        });
    }
}

#[test]
#[ignore = "long run: more groups"]
fn actors_survive_a_restart_of_their_stream_or_of_the_coordinator_in_more_groups() {
    in_more_groups(actors_survive_a_restart_of_their_stream_or_of_the_coordinator);
}

#[test]
fn invalid_settings_name_their_fix() {
    run(async |cluster| {
        let store = Store::default();
        let cases = [
            (store.subscribe(topic().in_flight(InFlight::by_key(4))), "remove in_flight"),
            (store.subscribe(topic().flush_after(secs(0))), "set a longer time"),
            (topic().flush_after(secs(1)).handle(recording().1), "use handle_partitions"),
        ];
        for (subscribed, fix) in cases {
            let error = builder(cluster, "a", &[]).subscription(subscribed).start().await.unwrap_err();
            assert_mentions(&error.to_string(), &["topic orders", fix]);
        }
    });
}

/// The default reset would go to the end, past the records from the actor's offset on.
#[test]
fn with_transactions_a_deleted_committed_offset_does_not_skip_past_the_start_offset() {
    on_brokers(async |cluster| {
        let store = Store::default();
        store.save(0, (8, 8));
        produce(cluster, &["x"; 10]);
        group(cluster).commit("orders", 0, 2);
        cluster.brokers().delete_before(&orders(0), 7);

        let _member = start(cluster, &[EXACTLY_ONCE, LARGEST], store.subscribe(topic())).await;
        assert_eq!(store.handled.take(3).await, [(0, 7), (0, 8), (0, 9)]);
    });
}
