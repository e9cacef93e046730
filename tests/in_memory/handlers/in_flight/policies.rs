//! What a failure policy, a pause or a seek does to several records in flight.

use super::*;

/// Fails at offset 33 of partition 0 until `repaired` is set. Other records take 5 ms.
fn fails_at_33(repaired: Arc<AtomicBool>) -> impl Plan {
    move |partition: i32, offset: i64, _| {
        if (partition, offset) == (0, 33) && !repaired.load(SeqCst) { Step::Fail } else { Step::After(5) }
    }
}

#[test]
fn skipping_a_record_redelivers_no_other() {
    for limit in limits(8) {
        run(async |cluster| {
            produce_keyed(cluster, 0, 100, 7);

            let (handle, journal) =
                working_under(cluster, retry(2).then(Then::Skip), limit, fails_at_33(Arc::default()), &SMALL)
                    .await;
            until("all but one are done", || journal.order().len() == 99).await;
            until("every record is committed", || committed(cluster, 0) == Some(100)).await;
            assert_eq!((journal.begun(0, 33), journal.again()), (3, 1));
            assert_eq!(skipped(&handle).await, (1, 33, 3));
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_stopped_partition_commits_up_to_the_failed_record_and_others_continue() {
    for limit in limits(8) {
        run(async |cluster| {
            cluster.create_topic("orders", 2);
            (0..2).for_each(|partition| produce_keyed(cluster, partition, 100, 7));
            let repaired = Arc::<AtomicBool>::default();
            let plan = fails_at_33(Arc::clone(&repaired));
            let (handle, journal) = working_under(cluster, retry(2), limit, plan, &SMALL).await;
            until("the other is done", || journal.handled(1) == 100).await;
            sleep(secs(15)).await;
            let halted = halted(&handle).await;
            assert_eq!((halted.partition, &*halted.reason), (0, "failed"));
            assert_eq!((halted.offset, halted.attempts), (33, 3));
            assert_eq!((committed(cluster, 0), committed(cluster, 1)), (Some(33), Some(100)));
            assert_eq!(status(&handle).await.streams[0].queued_chunks, 0, "it keeps no memory");
            let begun = journal.order().len();
            repaired.store(true, SeqCst);
            handle.resume([orders(0)]).await.unwrap();
            until("every record is handled", || committed(cluster, 0) == Some(100)).await;
            // every record from the failed one is redelivered
            assert_eq!(journal.order().len() - begun, 67, "{limit:?}");
            handle.shutdown().await;
            journal.check();
        });
    }
}

#[test]
fn a_stopped_stream_finishes_its_records_in_flight_and_starts_no_more() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        (0..2).for_each(|partition| produce_keyed(cluster, partition, 100, 7));
        let policy = retry(0).then(Then::StopStream);
        let repaired = Arc::<AtomicBool>::default();
        let plan = fails_at_33(Arc::clone(&repaired));

        let (handle, journal) = working_under(cluster, policy, InFlight::window(8), plan, &SMALL).await;
        let begun = || (0..200).map(|number| journal.begun(number / 100, i64::from(number % 100))).collect();
        sleep(secs(5)).await;
        let before: Vec<_> = begun();
        sleep(secs(15)).await;
        assert_eq!(before, begun(), "nothing begins any more");
        assert_eq!(status(&handle).await.halted.len(), 2);
        assert_eq!(committed(cluster, 0), Some(33));
        repaired.store(true, SeqCst);
        handle.resume_topic("orders").await.unwrap();
        until("every record is handled", || {
            (0..2).all(|partition| committed(cluster, partition) == Some(100))
        })
        .await;
        handle.shutdown().await;
        journal.check();
    });
}

#[test]
fn panics_are_counted_separately_for_each_record() {
    for limit in limits(8) {
        run(async |cluster| {
            produce_keyed(cluster, 0, 60, 60);
            let plan = |_, offset, _| match offset {
                11 | 13 => Step::Panic,
                _ => Step::After(5),
            };
            let policy = retry(2).then(Then::Skip);
            let journal = Journal::default();
            let work = Arc::new(worker("a", limit, &journal, plan));
            let subscribed =
                topic().in_flight(limit).on_failure(policy).handle(move || AsActor(Arc::clone(&work)));
            let handle = start(cluster, &[OFTEN, SMALL[0]], subscribed).await;
            until("every record is committed", || committed(cluster, 0) == Some(60)).await;
            // one that was cut off by the other's panic counts for nothing
            for offset in [11, 13] {
                assert!((3..=6).contains(&journal.begun(0, offset)), "{}", journal.begun(0, offset));
            }
            let stream = status(&handle).await.streams.remove(0);
            assert_eq!((stream.skipped, stream.handler_restarts), (2, 6));
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_dead_letter_is_written_before_later_records_are_committed() {
    for limit in limits(8) {
        run(async |cluster| {
            produce_keyed(cluster, 0, 60, 7);
            let policy = retry(1).then(Then::DeadLetter("orders.dead".into()));

            // the dead letter topic does not exist yet
            let (handle, journal) =
                working_under(cluster, policy, limit, fails_at_33(Arc::default()), &SMALL).await;
            sleep(secs(30)).await;
            assert_eq!(committed(cluster, 0), Some(33));
            // by key, 40 and 47 wait for the letter
            assert_eq!(journal.order().len(), if limit.is_by_key() { 57 } else { 59 });
            cluster.create_topic("orders.dead", 1);
            until_promptly("every record is committed", || committed(cluster, 0) == Some(60)).await;
            let dead = TopicPartition::new("orders.dead", 0);
            assert_eq!(cluster.brokers().range(&dead), Some((0, 1)));
            let stream = status(&handle).await.streams.remove(0);
            let letter = stream.last_dead_letter.unwrap();
            assert_eq!((stream.dead_letters, letter.offset, letter.attempts), (1, 33, 2));
            assert_eq!(journal.again(), 1);
            handle.shutdown().await;
        });
    }
}

#[test]
fn records_in_flight_during_a_pause_are_acknowledged() {
    for (limit, resumed_early) in limits(8).into_iter().flat_map(|it| [(it, true), (it, false)]) {
        run(async |cluster| {
            produce_keyed(cluster, 0, 100, 7);
            let plan = |_, offset, _| Step::After(if offset == 40 { 5_000 } else { 10 });
            let (handle, journal) = working(cluster, limit, plan, &SMALL).await;
            until_promptly("the one that takes long is in flight", || journal.begun(0, 40) == 1).await;
            handle.pause([orders(0)]).await.unwrap();
            if resumed_early {
                handle.resume([orders(0)]).await.unwrap();
            }
            sleep(secs(4)).await;
            let begun = journal.order().len();
            assert!(begun < 60, "{begun} began");
            sleep(secs(2)).await;
            if !resumed_early {
                assert_eq!(journal.order().len(), begun + 1, "only the one that took long ended");
                handle.resume([orders(0)]).await.unwrap();
            }
            until("every record is committed", || committed(cluster, 0) == Some(100)).await;
            // records that waited for their key had not begun, so later ones are redelivered
            let most = if limit.is_by_key() { 20 } else { 0 };
            assert!(journal.again() <= most, "{} {limit:?}, resumed early: {resumed_early}", journal.again());
            handle.shutdown().await;
            journal.check();
        });
    }
}

#[test]
fn a_pause_cancels_the_pending_retry_so_that_it_does_not_run_twice() {
    for limit in limits(8) {
        run(async |cluster| {
            produce_keyed(cluster, 0, 20, 20);
            let plan = |_, offset, count| match (offset, count) {
                (5, 1) => Step::Fail,
                _ => Step::After(5),
            };
            let policy = FailurePolicy::retry(5).backoff(secs(10), secs(10));
            let (handle, journal) = working_under(cluster, policy, limit, plan, &SMALL).await;
            until_promptly("all others are done", || journal.order().len() == 19).await;
            handle.pause([orders(0)]).await.unwrap();
            handle.resume([orders(0)]).await.unwrap();
            until("every record is committed", || committed(cluster, 0) == Some(20)).await;
            sleep(secs(20)).await;
            assert_eq!(journal.begun(0, 5), 2, "{limit:?}");
            handle.shutdown().await;
        });
    }
}

#[test]
fn records_in_flight_during_a_seek_do_not_move_the_offset() {
    run(async |cluster| {
        produce_keyed(cluster, 0, 100, 100);
        let plan = |_, offset, count| match (offset, count) {
            (50.., 1) => Step::After(3_000),
            _ => Step::After(5),
        };
        let (handle, journal) = working(cluster, InFlight::window(8), plan, &SMALL).await;
        until_promptly("they take long", || journal.begun(0, 57) == 1).await;
        until_promptly("what is before them is stored", || committed(cluster, 0) == Some(50)).await;
        handle.seek("orders", 0, 10).await.unwrap();
        assert_eq!(committed(cluster, 0), Some(10));
        until("every record is handled", || committed(cluster, 0) == Some(100)).await;
        assert!((10..50).all(|offset| journal.begun(0, offset) == 2));
        assert!((0..10).all(|offset| journal.begun(0, offset) == 1));
        handle.shutdown().await;
        journal.check();
    });
}

/// Unlike the closure that it calls, this handler ends with a panic.
pub(super) struct AsActor<F>(pub(super) Arc<F>);

impl<F: 'static> Actor for AsActor<F> {
    type Context = Context<Self>;
}

impl<F: AsyncFn(Record) -> HandlerResult + 'static> Handler<Record> for AsActor<F> {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        let work = Arc::clone(&self.0);
        Box::pin(async move { work(record).await })
    }
}

#[test]
fn a_dead_letter_that_is_unanswered_when_its_actor_panics_is_written_once() {
    run_timed(async |cluster| {
        cluster.create_topic("dead", 1);
        cluster.brokers().set_script(|it| match it.api == ApiKey::Produce.code() {
            true => Fate::RespondLate(secs(1)),
            false => Fate::Respond,
        });
        produce_batch(cluster, &["panic", "error"]);
        let work = Arc::new(async |record: Record| -> HandlerResult {
            sleep(millis(200 - 200 * record.offset() as u64)).await;
            assert_ne!(record.text(), "panic");
            Err("a bad record".into())
        });
        let topic =
            topic().in_flight(InFlight::window(2)).on_failure(retry(0).then(Then::DeadLetter("dead".into())));
        let _member = start(cluster, &[OFTEN], topic.handle(move || AsActor(Arc::clone(&work)))).await;
        group(cluster).until_committed("orders").await;
        assert_eq!(cluster.records("dead").len(), 2);
    });
}
