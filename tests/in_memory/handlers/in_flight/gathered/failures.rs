//! A gathered batch that fails. Three partitions have 20 records each, and offset 7 of partition 1 is the bad one.

use super::*;

const GATHER: Gather = Gather::records(60).wait(secs(1));

fn is_bad<T>(record: &Record<T>) -> bool {
    (record.partition(), record.offset()) == (1, 7)
}

fn run_filled(test: impl AsyncFnOnce(&TestCluster, Sink)) {
    run(async |cluster| {
        cluster.create_topic("orders", 3);
        (0..3).for_each(|partition| produce_keyed(cluster, partition, 20, 1));
        test(cluster, Sink::default()).await;
    });
}

fn rejects(batch: &Gathered) -> HandlerResult {
    if batch.iter().any(is_bad) { Err("a row is invalid".into()) } else { Ok(()) }
}

fn assert_all_but_the_bad_one_are_stored_once(sink: &Sink) {
    let without = (0..20).filter(|offset| *offset != 7).collect();
    assert_eq!([0, 1, 2].map(|partition| sink.stored(partition)), [upto(20), without, upto(20)]);
}

#[test]
fn only_the_bad_record_meets_the_policy_however_the_batch_fails() {
    type Check = fn(&Gathered) -> HandlerResult;
    let permanent: Check = |batch| rejects(batch).map_err(HandlerError::permanent);
    let named: Check =
        |batch| batch.iter().find(|it| is_bad(it)).map_or(Ok(()), |it| Err(HandlerError::at(it, "invalid")));
    let panics: Check = |batch| rejects(batch).map_err(|error| panic!("{error}"));
    // bisecting 60 records takes 13 calls, besides the retries and the records that waited for them
    for (check, attempts, most_calls) in
        [(rejects as Check, 3, 17), (permanent, 1, 15), (named, 3, 6), (panics, 3, 24)]
    {
        run_filled(async |cluster, sink| {
            cluster.create_topic("dead", 1);
            let subscription = topic().on_failure(retry(2).then(Then::DeadLetter("dead".into())));
            let began = Instant::now();
            let handle =
                start(cluster, &[], subscription.handle_gathered_async(GATHER, sink.handler(check))).await;
            group(cluster).until_handled("orders").await;
            assert!(began.elapsed() < secs(3), "{:?}", began.elapsed());
            assert_all_but_the_bad_one_are_stored_once(&sink);
            assert!(sink.sizes()[0] == 60 && sink.sizes().len() <= most_calls, "{:?}", sink.sizes());
            let stream = status(&handle).await.streams.remove(0);
            let letter = stream.last_dead_letter.unwrap();
            assert_eq!(
                (stream.dead_letters, letter.partition, letter.offset, letter.attempts),
                (1, 1, 7, attempts)
            );
        });
    }
}

#[test]
fn a_batch_is_split_although_its_actor_stops_after_each_error() {
    for then in [Then::Skip, Then::DeadLetter("dead".into())] {
        run_filled(async |cluster, _| {
            cluster.create_topic("dead", 1);
            let (stored, sink) = Recorder::pair();
            let make = sync(move |batch: Gathered, ctx| {
                rejects(&batch).inspect_err(|_| ctx.stop())?;
                batch.iter().for_each(|record| sink.push((record.partition(), record.offset())));
                Ok(())
            });
            let subscribed = topic().on_failure(retry(1).then(then)).handle_gathered(GATHER, make);
            let _handle = start(cluster, &[], subscribed).await;
            group(cluster).until_handled("orders").await;
            assert_eq!(stored.count(), 59);
        });
    }
}

#[test]
fn the_retries_of_hung_records_leave_turns_for_batches() {
    run(async |cluster| {
        cluster.create_topic("orders", 4);
        let sink = Sink::default();
        let store = sink.handler(|_| Ok(()));
        let subscription = topic().timeout(secs(2)).on_failure(retry(u32::MAX));
        let subscribed = subscription.handle_gathered_async(GATHER, async move |batch| {
            if batch.iter().any(|it| it.partition() < 3) {
                std::future::pending().await
            } else {
                store(batch).await
            }
        });
        (0..3).for_each(|partition| produce_to(cluster, partition, &["hangs"]));
        let _handle = start(cluster, &[], subscribed).await;
        sleep(secs(30)).await;
        produce_to(cluster, 3, &["fine"]);
        sleep(secs(5)).await;
        assert_eq!(sink.stored(3), [0]);
    });
}

#[test]
fn a_partition_that_is_evicted_during_a_retry_repeats_and_loses_nothing() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        let (sink, repaired) = (Sink::default(), Arc::<AtomicBool>::default());
        let is_repaired = Arc::clone(&repaired);
        let handler =
            sink.handler(move |batch| if is_repaired.load(SeqCst) { Ok(()) } else { rejects(batch) });
        let subscribed =
            topic().on_failure(retry(u32::MAX)).handle_gathered_async(Gather::records(20), handler);
        produce_keyed(cluster, 1, 2_000, 1);
        let _handle = start(
            cluster,
            &[("troupe.queued.max.bytes", "20000"), ("fetch.message.max.bytes", "20000")],
            subscribed,
        )
        .await;
        sleep(secs(5)).await;
        produce_keyed(cluster, 0, 20, 1);
        until_promptly("the other partition is stored", || sink.stored(0) == upto(20)).await;
        repaired.store(true, SeqCst);
        group(cluster).until_handled("orders").await;
        assert_eq!(sink.stored(1), upto(2_000));
    });
}

#[test]
fn a_call_that_times_out_is_split_too() {
    run_filled(async |cluster, sink| {
        let store = sink.handler(|_| Ok(()));
        let subscription = topic().timeout(secs(1)).on_failure(retry(0).then(Then::Skip));
        let subscribed = subscription.handle_gathered_async(GATHER, async move |batch| {
            if batch.iter().any(is_bad) { std::future::pending().await } else { store(batch).await }
        });
        let handle = start(cluster, &[], subscribed).await;
        group(cluster).until_handled("orders").await;
        assert_all_but_the_bad_one_are_stored_once(&sink);
        assert_eq!(skipped(&handle).await, (1, 7, 1));
    });
}

#[test]
fn a_record_that_cannot_be_decoded_fails_no_batch() {
    for panics in [false, true] {
        run_filled(async |cluster, sink| {
            let decoder = move |record: &Record| match is_bad(record) {
                true if panics => panic!("no such thing"),
                true => Err("no such thing"),
                false => Ok(record.offset()),
            };
            let subscription = topic().decoder(decoder).on_failure(retry(0).then(Then::Skip));
            let handler = sink.handler(|batch| {
                assert!(batch.iter().all(|record| *record.decoded() == record.offset()));
                Ok(())
            });
            let handle = start(cluster, &[], subscription.handle_gathered_async(GATHER, handler)).await;
            group(cluster).until_handled("orders").await;
            assert_all_but_the_bad_one_are_stored_once(&sink);
            assert!(sink.calls().iter().all(|call| call.is_stored));
            assert_eq!(skipped(&handle).await, (1, 7, 1));
        });
    }
}

#[test]
fn a_bad_record_holds_back_only_the_later_records_of_its_partition() {
    for (policy, is_stopped) in [(FailurePolicy::retry_forever(), false), (retry(1), true)] {
        run_filled(async |cluster, sink| {
            let repaired = Arc::<AtomicBool>::default();
            let is_repaired = Arc::clone(&repaired);
            let handler =
                sink.handler(move |batch| if is_repaired.load(SeqCst) { Ok(()) } else { rejects(batch) });
            let subscribed = topic().on_failure(policy).handle_gathered_async(GATHER, handler);
            let handle = start(cluster, &[OFTEN], subscribed).await;
            sleep(secs(5)).await;
            (0..3).for_each(|partition| produce_keyed(cluster, partition, 20, 1));
            sleep(secs(5)).await;
            assert_eq!([0, 1, 2].map(|it| sink.stored(it)), [upto(40), upto(7), upto(40)]);
            assert_eq!([0, 1, 2].map(|it| committed(cluster, it)), [40, 7, 40].map(Some));
            repaired.store(true, SeqCst);
            if is_stopped {
                assert_eq!(halted(&handle).await.offset, 7);
                handle.resume([orders(1)]).await.unwrap();
            }
            group(cluster).until_handled("orders").await;
            assert_eq!(sink.stored(1), upto(40));
        });
    }
}

#[test]
fn a_batch_that_fails_in_a_drain_is_not_split_and_is_left_to_the_next_owner() {
    run_filled(async |cluster, sink| {
        let gather = Gather::records(500).wait(HOUR);
        let handle = start(cluster, &[], topic().handle_gathered_async(gather, sink.handler(rejects))).await;
        until_delivered(&handle, 60).await;
        let began = Instant::now();
        handle.shutdown().await;
        assert!(began.elapsed() < millis(200), "{:?}", began.elapsed());
        assert_eq!(sink.sizes(), [60]);
        assert_eq!([0, 1, 2].map(|it| committed(cluster, it)), [Some(0); 3]);
    });
}

#[test]
fn a_transient_error_retries_the_whole_batch_until_it_passes_or_the_member_leaves() {
    for passes in [true, false] {
        run_filled(async |cluster, sink| {
            let ((log, _guard), up) = (Log::begin(), Arc::<AtomicBool>::default());
            let is_up = Arc::clone(&up);
            let outage = || Err(HandlerError::transient("the database is down"));
            let handler = sink.handler(move |_| if is_up.load(SeqCst) { Ok(()) } else { outage() });
            let subscription = topic().on_failure(FailurePolicy::retry(1).then(Then::Skip));
            let handle = start(cluster, &[], subscription.handle_gathered_async(GATHER, handler)).await;
            sleep(secs(60)).await;
            assert_eq!(sink.sizes(), [60; 12], "the backoff doubles from 100 ms to 10 s");
            assert_eq!(log.lines().filter(|line| line.contains("the database is down")).count(), 2);
            assert_eq!(status(&handle).await.retried.len(), 3);
            assert_mentions(&format!("{:?}", handle.health().await), &["Failing", "the database is down"]);
            if passes {
                up.store(true, SeqCst);
                sleep(secs(11)).await;
                assert_eq!(handle.health().await, Health::Healthy);
            }
            let (began, end) = (Instant::now(), if passes { 20 } else { 0 });
            handle.shutdown().await;
            assert!(began.elapsed() < millis(100), "{:?}", began.elapsed());
            assert!(
                (0..3).all(|it| sink.stored(it) == upto(end) && committed(cluster, it).unwrap_or(0) == end)
            );
        });
    }
}

#[test]
fn partitions_that_fail_one_after_the_other_stay_within_the_memory_and_stop_no_other() {
    run(async |cluster| {
        cluster.create_topic("orders", 13);
        let sink = Sink::default();
        let handler = sink.handler(|batch: &Gathered| match batch.iter().find(|it| it.partition() < 12) {
            Some(record) => Err(HandlerError::at(record, "a row is invalid")),
            None => Ok(()),
        });
        let subscribed = topic().handle_gathered_async(Gather::records(500), handler);
        let handle = start(cluster, &[("troupe.queued.max.bytes", "1048576")], subscribed).await;
        for partition in 0..13 {
            produce_keyed(cluster, partition, 1_000, 1);
            sleep(secs(1)).await;
        }
        assert_eq!(sink.stored(12), upto(1_000));
        let waiting: i64 = status(&handle).await.partitions.iter().map(|it| it.delivered - it.acked).sum();
        assert!(waiting <= 4_096 + 1_000, "{waiting} records of 512 bytes wait");
    });
}
