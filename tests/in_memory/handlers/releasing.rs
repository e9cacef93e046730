//! A handler that waits learns that its partition is leaving, and its failure then is no attempt.

use kafka_troupe::Gather;

use crate::harness::*;

fn gives_up_at_once() -> Subscription {
    topic().on_failure(FailurePolicy::retry(0).then(Then::DeadLetter(DEAD.into())))
}

/// Each way in a consumer group, and again in a share group if that accepts it.
fn each_way_and_share_group() -> impl Iterator<Item = (Group, Way)> {
    let in_share_group = handler_ways().filter(|way| way.works_in(Group::Share));
    handler_ways().map(|way| (group_for(way), way)).chain(in_share_group.map(|way| (Group::Share, way)))
}

/// A consumer whose calls wait for their first record's release, and then fail with an unmarked error.
fn waiting(way: Way, calls: &Recorder<(i32, u32)>) -> Subscribed {
    let calls = calls.clone();
    let work: troupe_ways::Work = Arc::new(move |records| {
        calls.push((records[0].partition(), records[0].attempt()));
        Box::pin(async move {
            records[0].released().await;
            Err("leaving".into())
        })
    });

    let mut consumer = Consumer::new(way, work);
    consumer.timeout = secs(3_600);
    consumer.subscribe(gives_up_at_once())
}

#[test]
fn a_shutdown_ends_the_wait_and_leaves_the_record_to_the_next_owner() {
    for (kind, way) in each_way_and_share_group() {
        run_way_in(kind, way, async |cluster| {
            produce(cluster, &["order"]);
            let (log, _guard) = Log::begin();
            let calls = Recorder::default();
            let member = start(cluster, &[], waiting(way, &calls)).await;
            calls.reaches(1).await;
            sleep(secs(5)).await;

            let began = Instant::now();
            assert!(member.shutdown().await.is_complete());
            assert!(began.elapsed() < secs(2), "{:?}", began.elapsed());
            assert_eq!((calls.count(), letters(cluster), log.count("leaving")), (1, vec![], 0));

            let _next_owner = start(cluster, &[], waiting(way, &calls)).await;
            calls.reaches(2).await;
        });
    }
}

#[test]
fn a_revocation_ends_the_wait_without_an_attempt() {
    let of_each_driver = [Way::Closure, Way::ByKey, Way::ByPartition, Way::Batches, Way::PartitionActor];
    let cases = of_each_driver.map(|way| (Group::Eager, way));

    for (kind, way) in cases.into_iter().chain(owning_groups().map(|kind| (kind, Way::SupervisedWindow))) {
        if kind == Group::None {
            continue;
        }

        let cluster = || prepared_for(way, cluster_in(kind, 1), 2).topic(DEAD, 1);
        run_on(cluster, async |cluster| {
            produce_to(cluster, 0, &["order"]);
            produce_to(cluster, 1, &["order"]);
            let (first_calls, second_calls) = (Recorder::default(), Recorder::default());
            let first = start(cluster, &[], waiting(way, &first_calls)).await;
            first_calls.reaches(1).await;

            let began = Instant::now();
            let second = builder(cluster, "b", &[]).subscription(waiting(way, &second_calls));
            let _second = second.start().await.unwrap();
            second_calls.reaches(1).await;
            assert!(began.elapsed() < secs(14), "{:?}", began.elapsed());

            assert!(first_calls.settled().await.iter().all(|(_, attempt)| *attempt == 1));
            assert_eq!((letters(cluster), status(&first).await.streams[0].skipped), (vec![], 0));
        });
    }
}

#[test]
fn a_lost_session_ends_the_wait() {
    run_way(Way::Closure, async |cluster| {
        produce(cluster, &["order"]);
        let calls = Recorder::default();
        let _member = start(cluster, &[], waiting(Way::Closure, &calls)).await;
        calls.reaches(1).await;

        let began = Instant::now();
        cluster.zookeeper().sessions_of("a").into_iter().for_each(|id| cluster.zookeeper().expire(id));
        assert_eq!(calls.take(2).await, [(0, 1), (0, 1)]);
        assert!(began.elapsed() < secs(10), "{:?}", began.elapsed());
        assert_eq!(letters(cluster), [0; 0]);
    });
}

#[test]
fn a_gathered_batch_is_released_with_either_partition_and_the_other_returns() {
    run_on(
        || cluster_in(Group::Cooperative, 1).topic("orders", 2).topic(DEAD, 1),
        async |cluster| {
            produce_to(cluster, 0, &["order"]);
            produce_to(cluster, 1, &["order"]);

            let (sizes, sink) = Recorder::pair();
            let gather = Gather::records(2).wait(secs(1));
            let subscribed = gives_up_at_once().handle_gathered_async(gather, async move |batch| {
                sink.push(batch.len());
                if batch.len() == 1 {
                    return HandlerResult::Ok(());
                }
                batch.released().await;
                Err("leaving".into())
            });
            let _first = start(cluster, &[], subscribed).await;
            assert_eq!(sizes.next().await, 2);

            let (seen, make) = recording();
            let _second =
                builder(cluster, "b", &[]).subscription(topic().handle(make)).start().await.unwrap();
            group(cluster).until_committed("orders").await;
            assert_eq!((sizes.all(), seen.count(), letters(cluster)), (vec![2, 1], 1, vec![]));
        },
    );
}

#[test]
fn a_revocation_does_not_wait_for_a_gathered_batch_of_other_partitions() {
    let cluster = || cluster_in(Group::Cooperative, 1).topic("orders", 2).topic("refunds", 1);

    run_on(cluster, async |cluster| {
        cluster.produce("refunds", "waits for room");
        let (calls, sink) = Recorder::pair();
        let topics = Subscription::topics(["orders", "refunds"]);
        let subscribed = topics.handle_gathered_async(Gather::records(10), async move |batch| {
            sink.push(());
            batch.released().await;
            HandlerResult::Err("leaving".into())
        });
        let _first = start(cluster, &[], subscribed).await;
        calls.reaches(1).await;

        produce_to(cluster, 0, &["order"]);
        produce_to(cluster, 1, &["order"]);
        sleep(secs(2)).await;

        let began = Instant::now();
        let (seen, make) = recording();
        let _second = builder(cluster, "b", &[]).subscription(topic().handle(make)).start().await.unwrap();
        seen.reaches(1).await;
        assert!(began.elapsed() < secs(14), "{:?}", began.elapsed());
    });
}

/// A call that fails, times out or panics during a shutdown, as one does whose helper has ended first.
#[test]
fn a_shutdown_gives_up_no_record_for_an_unmarked_failure() {
    let failures: [fn() -> HandlerResult; 2] = [|| Err("mailbox has closed".into()), || panic!("no pool")];

    for ((kind, way), fail) in each_way_and_share_group().flat_map(|case| failures.map(|fail| (case, fail))) {
        run_way_in(kind, way, async |cluster| {
            produce(cluster, &["order"]);
            let (calls, sink) = Recorder::pair();
            let work: troupe_ways::Work = Arc::new(move |_| {
                sink.push(());
                Box::pin(async move {
                    sleep(secs(6)).await;
                    fail()
                })
            });
            let member = start(cluster, &[], Consumer::new(way, work).subscribe(gives_up_at_once())).await;
            calls.reaches(1).await;

            let committed = shut_down(cluster, &member).await.unwrap_or(0);
            assert_eq!((committed, letters(cluster)), (0, vec![]));
        });
    }
}
