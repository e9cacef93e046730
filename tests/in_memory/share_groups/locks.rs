//! Renewals, lost locks and the warnings before a broker drops a record.

use super::*;

#[test]
fn a_job_of_ten_minutes_and_the_records_queued_behind_it_are_delivered_once() {
    run(async |cluster| {
        let mut values = ["quick"; 100];
        values[40] = "long";
        produce_batch(cluster, &values);
        let script = Script::on("long", Action::Sleep(secs(600)));
        let handle =
            start(cluster, &[("troupe.handler.stuck.ms", "900000")], topic().handle(script.factory())).await;
        sleep(secs(590)).await;
        assert!(locked(cluster) > 1 && figures(&handle).await.renewed > 100);
        assert_eq!((handle.health().await, figures(&handle).await.lag), (Health::Healthy, Some(60)));
        assert_eq!((settled(cluster).await, script.seen.count()), (vec![(Accepted, 1); 100], 100));
    });
}

#[test]
fn an_outage_of_a_database_uses_up_no_delivery() {
    run(async |cluster| {
        produce_batch(cluster, &["a"; 50]);
        let script = Script::on("a", Action::FailTransiently);
        let handle = start(cluster, &[], window(4).on_failure(to_dead(1)).handle(script.factory())).await;
        sleep(secs(200)).await;
        assert_mentions(&faults(&handle).await, &["still retrying offset 0", "for the whole group"]);
        assert_kinds(&handle, &[FaultKind::RecordRetried]).await;
        assert!((4..8).contains(&locked(cluster)), "each failing record leaves its place to another");
        script.set("a", Action::Succeed);
        assert_eq!((settled(cluster).await, letters(cluster)), (vec![(Accepted, 1); 50], vec![]));
        recovers(&handle).await;
    });
}

#[test]
fn finished_records_keep_their_locks_while_the_broker_cannot_store_acknowledgements() {
    run(async |cluster| {
        cluster.brokers().fail_share_writes(Some(ErrorCode::CoordinatorNotAvailable));
        produce_batch(cluster, &["a", "b"]);
        let handle = start(cluster, &[], topic().handle(Script::default().factory())).await;
        sleep(secs(100)).await;
        assert_mentions(&faults(&handle).await, &["does not store acknowledgements"]);
        assert_kinds(&handle, &[FaultKind::CommitFailed]).await;
        cluster.brokers().fail_share_writes(None);
        assert_eq!(settled(cluster).await, vec![(Accepted, 1); 2]);
        recovers(&handle).await;
    });
}

/// A handler that keeps each record for 40 s.
fn holding() -> (Recorder<Record>, Subscribed) {
    let (seen, sink) = Recorder::pair();
    let subscribed = topic().handle_async(async move |record| {
        sink.push(record);
        sleep(secs(40)).await;
        anyhow::Ok(())
    });
    (seen, subscribed)
}

#[test]
fn the_end_of_a_connection_a_leader_or_a_fetcher_fences_the_record_and_repeats_it() {
    for cause in ["connection", "leader", "fetcher", "silence"] {
        run(async |cluster| {
            let ((log, _guard), (seen, subscribed)) = (Log::begin(), holding());
            cluster.brokers().set_leader(&orders(0), Some(0));
            produce(cluster, &["a"]);
            let handle = start(cluster, &[], subscribed).await;
            let first = seen.next().await;
            assert!(!first.is_fenced(), "{cause}");
            let silence = |it: &kafka_troupe_actors::testkit::ScriptedRequest| {
                if it.api == ApiKey::ShareAcknowledge.code() { Fate::Ignore } else { Fate::Respond }
            };
            let (_, within) = match cause {
                "connection" => (cluster.brokers().cut("g"), millis(200)),
                "leader" => (cluster.brokers().set_leader(&orders(0), Some(1)), secs(11)),
                "fetcher" => (crash(&handle, "broker-fetchers"), millis(10)),
                _ => (cluster.brokers().set_script(silence), secs(30)),
            };
            sleep(within).await;
            assert!(first.is_fenced(), "{cause}");
            cluster.brokers().set_script(|_| Fate::Respond);
            let [(state, deliveries)] = settled(cluster).await.try_into().unwrap();
            assert_eq!(
                (state, Some(deliveries as u16)),
                (Accepted, seen.next().await.delivery_count()),
                "{cause}"
            );
            assert_eq!(figures(&handle).await.lost, 1, "{cause}");
            assert_mentions(&warnings(&log), &["a lock was lost", "orders-0"]);
        });
    }
}

#[test]
fn queued_records_are_not_handled_under_a_lost_lock() {
    run(async |cluster| {
        let mut values = ["quick"; 50];
        values[40] = "held";
        produce_batch(cluster, &values);
        let script = Script::on("held", Action::Block);
        start(cluster, &[], topic().handle(script.factory())).await;
        sleep(secs(10)).await;
        assert!(locked(cluster) > 1);
        cluster.brokers().cut("g");
        sleep(secs(1)).await;
        script.unblock();
        settled(cluster).await;
        assert_eq!(script.seen.count(), 51);
    });
}

#[test]
fn a_restart_of_the_session_or_the_stream_keeps_the_lock() {
    for child in ["share-session/orders", "stream-queue/orders-0"] {
        run(async |cluster| {
            let (seen, subscribed) = holding();
            produce(cluster, &["a"]);
            let handle = start(cluster, &[], subscribed).await;
            seen.next().await;
            crash(&handle, child);
            assert_eq!(settled(cluster).await, [(Accepted, 1)], "{child}");
            assert_eq!(actor(&handle, child).await.restarts, 1);
            recovers(&handle).await;
        });
    }
}

#[test]
fn a_last_delivery_is_announced_and_is_finished_even_after_the_broker_has_dropped_it() {
    run(async |cluster| {
        let ((log, _guard), script) = (Log::begin(), Script::on("a", Action::FailTransiently));
        cluster.brokers().set_group_config("g", &[("share.delivery.count.limit", "2")]);
        produce(cluster, &["a"]);
        let handle = start(cluster, &[], topic().handle(script.factory())).await;
        for is_last in [false, true] {
            sleep(secs(10)).await;
            assert_eq!(warnings(&log).contains("are on their last delivery"), is_last);
            cluster.brokers().cut("g");
        }
        sleep(secs(10)).await;
        assert_eq!(records(cluster), [(Dropped, 2)]);
        assert_mentions(&warnings(&log), &["a lock was lost on its last delivery", "offsets=\"0\""]);
        let figures = figures(&handle).await;
        assert_eq!((figures.redelivered, figures.last_deliveries, figures.lost), (1, 1, 2));
        script.set("a", Action::Succeed);
        assert_eq!(script.done.next().await, "a");
    });
}

#[test]
fn a_shutdown_names_a_record_that_it_releases_on_its_last_delivery() {
    run(async |cluster| {
        let (log, _guard) = Log::begin();
        cluster.brokers().set_group_config("g", &[("share.delivery.count.limit", "2")]);
        produce(cluster, &["a"]);
        for expected in [(Available, 1), (Dropped, 2)] {
            let (seen, subscribed) = holding();
            let handle = start(cluster, &[], subscribed).await;
            seen.next().await;
            assert_mentions(&handle.shutdown().await.cut_off.concat(), &["orders-0", "use up a delivery"]);
            assert_eq!(warnings(&log).contains("released on their last delivery"), expected.0 == Dropped);
            assert_eq!(records(cluster), [expected]);
        }
    });
}

#[test]
fn a_quota_is_reported_and_drops_no_record() {
    run(async |cluster| {
        let ((log, _guard), value) = (Log::begin(), "v".repeat(1_000));
        (0..60).for_each(|_| produce_batch(cluster, &[&*value; 10]));
        cluster.brokers().set_fetch_quota(Some(20_000));
        cluster.brokers().set_group_config("g", &[("share.delivery.count.limit", "2")]);
        start(cluster, &[], window(1_000).handle(Script::default().factory())).await;

        // the withheld records return as last deliveries, so each needs a fetch that transfers its whole batch
        sleep(secs(600)).await;
        let accepted = || records(cluster).iter().filter(|(state, _)| *state == Accepted).count();
        assert_eq!((settled(cluster).await.len(), accepted()), (600, 600));
        assert_mentions(&warnings(&log), &["a quota has throttled", "consumer_byte_rate"]);
    });
}

#[test]
fn renewals_that_take_a_third_of_a_lock_leave_room_for_acknowledgements() {
    run(async |cluster| {
        let is_slow = |api| api == ApiKey::ShareAcknowledge.code();
        cluster
            .brokers()
            .set_script(move |it| if is_slow(it.api) { Fate::RespondLate(secs(11)) } else { Fate::Respond });
        produce(cluster, &["a"]);
        start(cluster, &[], holding().1).await;
        assert_eq!(settled(cluster).await, [(Accepted, 1)]);
    });
}

#[test]
fn a_record_that_the_response_cuts_off_is_released_and_delivered_again() {
    run(async |cluster| {
        let script = Script::default();
        start(cluster, &[], window(2).handle(script.factory())).await;
        sleep(secs(10)).await;

        // the fetch that is waiting keeps its fate, so the records are appended during the next
        once(cluster, ApiKey::ShareFetch, Fate::TruncateBatches);
        requests(cluster, ApiKey::ShareFetch).next().await;
        produce(cluster, &["whole", "cut off"]);

        let began = Instant::now();
        assert_eq!(settled(cluster).await, [(Accepted, 1), (Accepted, 2)]);
        assert_eq!(script.done.all(), ["whole", "cut off"]);
        assert!(began.elapsed() < secs(30), "the lock has expired");
    });
}
