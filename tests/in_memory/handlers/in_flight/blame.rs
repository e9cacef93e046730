//! A failure among several records in flight is attributed to the right one.

use super::*;

#[test]
fn a_decoder_panic_fails_only_its_record() {
    for (limit, times) in limits(4).into_iter().flat_map(|limit| [(limit, 0), (limit, 2)]) {
        run(async |cluster| {
            produce_keyed(cluster, 0, 20, 20);
            let journal = Journal::default();
            // record 10 is the only one in flight when the decoder panics
            let plan = |_, offset, _| Step::After(if offset == 10 { 5_000 } else { 0 });
            let worker = worker("a", limit, &journal, plan);
            let decoder = |record: &Record| match record.offset() {
                11 => panic!("no such thing"),
                _ => Ok::<_, std::convert::Infallible>(()),
            };
            let subscription = topic().in_flight(limit).decoder(decoder);
            let subscription = subscription.on_failure(retry(times).then(Then::Skip));
            let handle = start(cluster, &[], subscription.handle_async(worker)).await;
            until("all others are handled", || journal.order().iter().any(|(_, at)| *at == 19)).await;
            until("those before it are", || journal.handled(0) == 11).await;
            assert_eq!(skipped(&handle).await, (1, 11, times + 1));
            assert_eq!(shut_down(cluster, &handle).await, Some(20));
        });
    }
}

#[test]
fn the_policy_applies_when_a_handler_returns_an_error_and_stops() {
    for limit in limits(4).into_iter().chain([InFlight::by_partition(4)]) {
        run(async |cluster| {
            produce_keyed(cluster, 0, 20, 20);
            let subscription = topic().in_flight(limit).on_failure(retry(2).then(Then::Skip));
            let make = sync(|record: Record, ctx| {
                if record.offset() != 3 {
                    return Ok(());
                }
                ctx.stop();
                Err("it is bad".into())
            });
            let handle = start(cluster, &[], subscription.handle(make)).await;
            sleep(secs(15)).await;
            assert_eq!(skipped(&handle).await, (1, 3, 3));
            assert_eq!(shut_down(cluster, &handle).await, Some(20));
        });
    }
}

#[test]
fn a_pause_ends_the_backoff_of_records_in_flight() {
    for limit in limits(4) {
        run_timed(async |cluster| {
            cluster.create_topic("orders", 2);
            produce_keyed(cluster, 0, 20, 20);
            let well = Arc::<AtomicBool>::default();
            let is_well = Arc::clone(&well);
            let plan = move |partition, _, _| match partition {
                0 if !is_well.load(SeqCst) => Step::Fail,
                _ => Step::After(5),
            };
            let policy = FailurePolicy::retry(5).backoff(secs(60), secs(60));
            let (handle, journal) = working_under(cluster, policy, limit, plan, &[]).await;
            until_promptly("it failed", || (0..4).all(|offset| journal.begun(0, offset) == 1)).await;
            produce_keyed(cluster, 1, 20, 20);
            sleep(secs(5)).await;
            assert_eq!(journal.handled(1), 20, "the other partition has its own window");
            let paused = Instant::now();
            handle.pause([orders(0)]).await.unwrap();
            well.store(true, SeqCst);
            handle.resume([orders(0)]).await.unwrap();
            until_promptly("they are retried", || journal.handled(0) == 20).await;
            assert!(paused.elapsed() < secs(2), "after {:?}", paused.elapsed());
            until("every record is committed", || committed(cluster, 0) == Some(20)).await;
            handle.shutdown().await;
        });
    }
}

#[test]
fn nothing_begins_once_a_policy_has_stopped_the_stream() {
    for limit in limits(4).into_iter().chain([InFlight::by_partition(4)]) {
        run_timed(async |cluster| {
            cluster.create_topic("orders", 2);
            produce_keyed(cluster, 0, 1, 1);
            produce_keyed(cluster, 1, 100, 100);
            let ((late, sink), failed) = (Recorder::pair(), AtomicBool::new(false));
            let subscription = topic().in_flight(limit).on_failure(retry(0).then(Then::StopStream));
            let subscribed = subscription.handle_async(async move |record| {
                if failed.load(SeqCst) {
                    sink.push(record.offset());
                }
                // all records in flight finish at the same instant
                sleep(millis(5)).await;
                failed.fetch_or(record.partition() == 0, SeqCst);
                if record.partition() == 0 { Err("it is bad") } else { Ok(()) }
            });
            let handle = start(cluster, &[], subscribed).await;
            sleep(secs(15)).await;
            assert_eq!(status(&handle).await.halted.len(), 2);
            assert_eq!(late.count(), 0, "{limit:?}");
            handle.shutdown().await;
        });
    }
}
