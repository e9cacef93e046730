//! Records that stop their partition, and what an operator does about them.

use kafka_troupe::error::SkipError;
use kafka_troupe_actors::consumer_system::actions::Action as Operation;

use super::*;

#[test]
fn a_stopped_record_keeps_its_lock_until_an_operator_follows_the_advice() {
    for remedy in ["skip", "resume", "retry", "dead-letter"] {
        run(async |cluster| {
            cluster.create_topic("orders", 2);
            produce_batch(cluster, &["bad", "b"]);
            let script = Script::on("bad", Action::Fail);
            let subscribed = topic().on_failure(retry(1)).handle(script.factory());
            let handle = start(cluster, &[("troupe.actions.dead.letter.topic", DEAD)], subscribed).await;
            assert_mentions(&faults(&handle).await, &["stopped at offset 0", "skip(\"orders\", 0, 0)"]);
            assert_kinds(&handle, &[FaultKind::RecordFailed]).await;
            produce_to(cluster, 1, &["other"]);
            sleep(secs(70)).await;
            assert_eq!(script.seen.all(), ["bad", "bad", "other"]);
            script.set("bad", Action::Succeed);
            match remedy {
                "skip" => _ = handle.skip("orders", 0, 0).await.unwrap(),
                "resume" => handle.resume([orders(0)]).await.unwrap(),
                "retry" => _ = handle.act(orders(0), Operation::Retry(0)).await.unwrap(),
                _ => _ = handle.act(orders(0), Operation::DeadLetter(0)).await.unwrap(),
            }
            let first = if remedy == "skip" { Rejected } else { Accepted };
            assert_eq!(settled(cluster).await, [(first, 1), (Accepted, 1)], "{remedy}");
            assert_eq!(letters(cluster).len(), usize::from(remedy == "dead-letter"));
            assert_eq!(script.done.count(), if remedy.starts_with("re") { 3 } else { 2 }, "{remedy}");
            assert!(matches!(handle.skip("orders", 0, 0).await, Err(SkipError::NotBlocking { .. })));
            recovers(&handle).await;
        });
    }
}

#[test]
fn without_a_policy_a_stopped_record_recovers_by_itself() {
    run(async |cluster| {
        produce(cluster, &["bad"]);
        let script = Script::on("bad", Action::Fail);
        let handle = start(cluster, &[], topic().handle(script.factory())).await;
        sleep(secs(100)).await;
        assert_eq!(halted(&handle).await.reason, "failed");
        script.set("bad", Action::Succeed);
        assert_eq!(settled(cluster).await, [(Accepted, 1)]);
        recovers(&handle).await;
    });
}

#[test]
fn a_stopped_stream_takes_nothing_from_other_partitions_and_does_not_delay_a_shutdown() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        produce(cluster, &["bad"]);
        let (handle, seen) =
            scripted(cluster, retry(0).then(Then::StopStream), &Script::on("bad", Action::Fail)).await;
        faults(&handle).await;
        produce_to(cluster, 1, &["other"]);
        assert_eq!(seen.settled().await, ["bad"]);
        assert!(!timeout(secs(1), handle.shutdown()).await.unwrap().is_complete());
        assert_eq!(records(cluster), [(Available, 1)]);
    });
}

#[test]
fn the_limit_of_given_up_records_stops_the_partition_until_a_resume() {
    run(async |cluster| {
        produce_batch(cluster, &["a"; 4]);
        let (handle, _) =
            scripted(cluster, to_dead(0).give_up_at_most(2, 10), &Script::always(Action::Fail)).await;
        assert_mentions(&faults(&handle).await, &["stopped at offset 2", "give_up_at_most"]);
        assert_eq!(letters(cluster), [0, 1]);
        handle.resume([orders(0)]).await.unwrap();
        assert_eq!((settled(cluster).await, letters(cluster).len()), (vec![(Accepted, 1); 4], 4));
    });
}

#[test]
fn a_hung_call_blocks_the_partition_for_the_group_until_it_is_skipped() {
    run(async |cluster| {
        let ((log, _guard), script) = (Log::begin(), Script::on("hung", Action::Block));
        produce(cluster, &["hung"]);
        (0..25).for_each(|_| produce_batch(cluster, &["a"; 100]));
        let handle = start(cluster, &[], window(8).handle(script.factory())).await;
        assert_mentions(&faults(&handle).await, &["is stuck", "offset 0"]);
        assert_kinds(&handle, &[FaultKind::HandlerStuck]).await;
        assert_mentions(&warnings(&log), &["for the whole group; set a timeout"]);
        assert!((1_999..2_500).contains(&script.done.count()));
        handle.skip("orders", 0, 0).await.unwrap();
        assert_eq!(settled(cluster).await[..2], [(Rejected, 1), (Accepted, 1)]);
    });
}

#[test]
fn an_unreadable_batch_is_kept_until_it_is_repaired_or_skipped_as_advised() {
    for is_repaired in [false, true] {
        run(async |cluster| {
            for batch in [&["a"][..], &["b", "c", "d"], &["e"]] {
                produce_batch(cluster, batch);
            }
            cluster.brokers().damage(&orders(0), 1);
            let (handle, seen) = scripted(cluster, to_dead(0), &Script::default()).await;
            sleep(secs(70)).await;
            assert_mentions(
                &faults(&handle).await,
                &["cannot read orders-0 at offset 1", "seek(\"orders\", 0, 4)"],
            );
            assert_eq!((locked(cluster), records(cluster)[1].1), (1, 1));
            if is_repaired {
                cluster.brokers().damage(&orders(0), 1);
                handle.resume([orders(0)]).await.unwrap();
            } else {
                handle.seek("orders", 0, 4).await.unwrap();
            }
            settled(cluster).await;
            let mut seen = seen.all();
            seen.sort();
            assert_eq!(seen.concat(), if is_repaired { "abcde" } else { "ae" });
            recovers(&handle).await;
        });
    }
}
