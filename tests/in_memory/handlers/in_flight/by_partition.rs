//! One call at a time in each partition, and several partitions at once.

use super::policies::AsActor;
use super::*;

fn produce_to_each(cluster: &TestCluster, partitions: i32, count: usize) {
    cluster.create_topic("orders", partitions as usize);
    (0..partitions).for_each(|partition| produce_keyed(cluster, partition, count, 7));
}

#[test]
fn sixty_four_partitions_with_backlogs_beyond_the_memory_limit_all_stay_busy() {
    run_timed(async |cluster| {
        cluster.create_topic("orders", 64);
        let value = "x".repeat(1_000);
        let batch = vec![(None, value.as_str()); 16];
        for partition in 0..64 {
            (0..40).for_each(|_| _ = cluster.brokers().append_keyed(&orders(partition), &batch));
        }

        let (handle, journal) =
            working(cluster, InFlight::by_partition(64), |_, _, _| Step::After(10), &[]).await;
        until_promptly("the first record is done", || !journal.order().is_empty()).await;
        sleep(secs(2)).await;

        let (done, ideal) = (journal.order().len(), 64 * 200);
        assert!(done * 10 >= ideal * 9, "{done} of {ideal}");
        assert_eq!((journal.most(), journal.again()), (64, 0));

        // halfway through the calls
        sleep(millis(5)).await;
        assert_eq!(status(&handle).await.streams[0].in_flight, 64);

        handle.shutdown().await;
        assert!((0..64).all(|partition| committed(cluster, partition) == Some(journal.handled(partition))));
        journal.check();
    });
}

#[test]
fn more_partitions_than_places_take_turns() {
    in_each(owning_groups(), async |cluster| {
        produce_to_each(cluster, 5, 1_000);
        let (limit, journal) = (InFlight::by_partition(2), Journal::default());
        let worker = worker("a", limit, &journal, |_, _, _| Step::After(10));
        let handle = start(cluster, &[], topic().in_flight(limit).handle_async(worker)).await;

        let handled = || [0, 1, 2, 3, 4].map(|partition| journal.handled(partition));
        until_promptly("each partition has had a turn", || handled().iter().all(|&records| records > 0))
            .await;
        let before = handled();
        sleep(secs(2)).await;

        // Three partitions wait for two places, so each waits for at most two turns. It therefore has a turn of 10 calls
        // in every 300 ms.
        let after = handled();
        assert!((0..5).all(|index| after[index] - before[index] >= 60), "{before:?}, {after:?}");
        assert_eq!((journal.most(), journal.again()), (2, 0));

        handle.shutdown().await;
        journal.check();
    });
}

#[test]
fn a_record_keeps_its_attempts_when_its_partition_changes_places() {
    run(async |cluster| {
        produce_to_each(cluster, 4, 100);
        let plan =
            |partition, offset, _| if (partition, offset) == (0, 33) { Step::Fail } else { Step::After(20) };
        let policy = retry(5).then(Then::Skip);
        let (handle, journal) = working_under(cluster, policy, InFlight::by_partition(3), plan, &[]).await;

        until("all is committed", || (0..4).all(|partition| committed(cluster, partition) == Some(100)))
            .await;
        assert_eq!((journal.begun(0, 33), journal.again()), (6, 1));
        assert_eq!(skipped(&handle).await, (1, 33, 6));
    });
}

#[test]
fn a_hung_call_holds_up_only_its_partition_also_under_its_next_claim() {
    run(async |cluster| {
        produce_to_each(cluster, 3, 100);
        let plan = |partition, offset, attempt| match (partition, offset, attempt) {
            (0, 5, 1) => Step::After(50_000),
            _ => Step::After(1),
        };
        let (handle, journal) = working(cluster, InFlight::by_partition(2), plan, &SMALL).await;
        until_promptly("the others are done", || journal.handled(1) == 100 && journal.handled(2) == 100)
            .await;

        cluster.zookeeper().expire(cluster.zookeeper().sessions_of("a")[0]);
        produce_keyed(cluster, 1, 10, 7);
        until_promptly("the member reads again", || journal.handled(1) == 110).await;
        assert_eq!(journal.begun(0, 5), 1, "the call of the lost claim is still running");

        until("the partition continues", || journal.handled(0) == 100).await;
        assert_eq!(shut_down(cluster, &handle).await, Some(100));
        journal.check();
    });
}

#[test]
fn the_panic_of_an_actor_counts_only_against_its_own_record() {
    run(async |cluster| {
        produce_to_each(cluster, 3, 20);
        let (limit, journal) = (InFlight::by_partition(3), Journal::default());
        let plan = |partition, offset, _| match (partition, offset) {
            (0, 11) => Step::Panic,
            (0, _) => Step::After(5),
            _ => Step::After(2_000),
        };
        let work = Arc::new(worker("a", limit, &journal, plan));
        let subscription = topic().in_flight(limit).on_failure(retry(2).then(Then::Skip));
        let handle = start(cluster, &[OFTEN], subscription.handle(move || AsActor(Arc::clone(&work)))).await;

        until("all is committed", || (0..3).all(|partition| committed(cluster, partition) == Some(20))).await;
        assert_eq!(skipped(&handle).await, (1, 11, 3));
        assert_eq!(journal.begun(1, 0), 4, "each panic has cancelled this call");
        assert_eq!((journal.handled(1), journal.handled(2)), (20, 20));
    });
}

#[test]
fn the_panic_of_a_decoder_cancels_no_call_of_another_partition() {
    run(async |cluster| {
        produce_to_each(cluster, 2, 5);
        let (limit, journal) = (InFlight::by_partition(2), Journal::default());
        let plan = |partition, _, _| Step::After(if partition == 0 { 5 } else { 5_000 });
        let decoder = |record: &Record| match (record.partition(), record.offset()) {
            (0, 3) => panic!("no such thing"),
            _ => Ok::<_, std::convert::Infallible>(()),
        };
        let subscription = topic().in_flight(limit).decoder(decoder).on_failure(retry(2).then(Then::Skip));
        let handle =
            start(cluster, &[OFTEN], subscription.handle_async(worker("a", limit, &journal, plan))).await;

        until("all is committed", || (0..2).all(|partition| committed(cluster, partition) == Some(5))).await;
        assert_eq!(skipped(&handle).await, (1, 3, 3));
        assert_eq!((journal.again(), status(&handle).await.streams[0].handler_restarts), (0, 0));
    });
}

#[test]
fn a_hand_over_repeats_no_record() {
    in_each(owning_groups(), async |cluster| {
        produce_to_each(cluster, 4, 300);
        let (limit, journal) = (InFlight::by_partition(4), Journal::default());
        let start = async |name| {
            let worker = worker(name, limit, &journal, |_, _, _| Step::After(70));
            let subscribed = topic().in_flight(limit).handle_async(worker);
            builder(cluster, name, &[]).stores_offsets().subscription(subscribed).start().await.unwrap()
        };

        let first = start("a").await;
        until_promptly("the first member works", || journal.order().len() > 20).await;
        let second = start("b").await;
        sleep(secs(8)).await;
        first.shutdown().await;

        until("all is handled", || (0..4).all(|partition| journal.handled(partition) == 300)).await;
        second.shutdown().await;
        assert_eq!(journal.again(), 0);
        journal.check();
    });
}

/// Each call adds a future to its context, after which actix polls the driver again before any other task.
struct Spawning {
    has_failed: bool,
    begun_after_failure: Recorder<i64>,
}

impl Actor for Spawning {
    type Context = Context<Self>;
}

impl Handler<Record> for Spawning {
    type Result = ResponseActFuture<Self, HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        if self.has_failed {
            self.begun_after_failure.push(record.offset());
        }

        // The calls of all partitions end at the same instant, and in either order partition 1 follows a failure.
        Box::pin(sleep(millis(5)).into_actor(self).map(move |(), actor, ctx| {
            ctx.spawn(fut::ready(()));
            let fails = record.offset() == 3 && record.partition() != 1;
            actor.has_failed |= fails;
            if fails { Err("it is bad".into()) } else { Ok(()) }
        }))
    }
}

#[test]
fn an_actor_begins_nothing_once_a_policy_has_stopped_the_stream() {
    run(async |cluster| {
        produce_to_each(cluster, 3, 100);
        let (late, sink) = Recorder::pair();
        let subscription =
            topic().in_flight(InFlight::by_partition(3)).on_failure(retry(0).then(Then::StopStream));
        let make = move || Spawning { has_failed: false, begun_after_failure: sink.clone() };
        let handle = start(cluster, &[], subscription.handle(make)).await;

        sleep(secs(15)).await;
        assert_eq!((status(&handle).await.halted.len(), late.count()), (3, 0));
    });
}
