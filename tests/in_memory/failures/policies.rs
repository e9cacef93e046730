//! Failed records are retried and then treated by their failure policy, and none is lost.

use crate::harness::*;

#[test]
fn a_record_that_always_fails_stops_only_its_partition() {
    check_that_only_the_partition_stops(Action::Fail, |why| assert_eq!(why, "bad is bad"));
}

#[test]
fn a_record_whose_handler_panics_stops_only_its_partition() {
    check_that_only_the_partition_stops(Action::Panic, |why| assert_mentions(why, &["panicked"]));
}

#[test]
fn a_record_whose_future_panics_stops_only_its_partition() {
    check_that_only_the_partition_stops(Action::PanicInFuture, |why| assert_mentions(why, &["panicked"]));
}

#[test]
fn a_record_that_stops_its_handler_stops_only_its_partition() {
    check_that_only_the_partition_stops(Action::Stop, |why| assert_mentions(why, &["panicked"]));
}

fn check_that_only_the_partition_stops(action: Action, check_cause: fn(&str)) {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        let script = Script::on("bad", action);
        produce(cluster, &["0", "bad", "2"]);
        let (handle, seen) = scripted(cluster, retry(2), &script).await;
        assert_eq!(seen.take(4).await, ["0", "bad", "bad", "bad"]);
        produce_to(cluster, 1, &["other", "another"]);
        assert_eq!(seen.take(2).await, ["other", "another"]);
        produce(cluster, &["3"]);
        assert_eq!(seen.settled().await, [""; 0]);
        let halted = halted(&handle).await;
        assert_eq!((&*halted.topic, halted.partition, &*halted.reason), ("orders", 0, "failed"));
        assert_eq!((halted.offset, halted.attempts), (1, 3));
        check_cause(&halted.why);
        assert_eq!(committed(cluster, 0), Some(1), "what failed is not acknowledged");
        assert_eq!(status(&handle).await.streams[0].queued_chunks, 0, "it keeps no memory");
        script.set("bad", Action::Succeed);
        handle.resume([orders(0)]).await.unwrap();
        assert_eq!(seen.take(3).await, ["bad", "2", "3"]);
        assert_eq!(shut_down(cluster, &handle).await, Some(4));
        assert_eq!(committed(cluster, 1), Some(2));
    });
}

#[test]
fn resuming_a_stopped_partition_retries_the_failed_record() {
    run(async |cluster| {
        let script = Script::on("bad", Action::Fail);
        produce(cluster, &["0", "bad", "2"]);
        let (handle, seen) = scripted(cluster, retry(1), &script).await;
        assert_eq!(seen.take(3).await, ["0", "bad", "bad"]);
        assert_eq!(seen.settled().await, [""; 0]);
        handle.resume([orders(0)]).await.unwrap();
        // with all its retries again
        assert_eq!(seen.take(2).await, ["bad", "bad"]);
        assert_eq!(seen.settled().await, [""; 0]);
        assert_eq!(halted(&handle).await.attempts, 2);
        script.set("bad", Action::Succeed);
        handle.resume_topic("orders").await.unwrap();
        assert_eq!(seen.take(2).await, ["bad", "2"]);
        assert_eq!(status(&handle).await.halted, []);
        assert_eq!(shut_down(cluster, &handle).await, Some(3));
    });
}

#[test]
fn a_stopped_partition_continues_after_a_seek_or_with_a_new_owner() {
    check_that_a_seek_or_a_new_owner_continues(retry(0));
}

#[test]
fn a_stopped_stream_continues_after_a_seek_or_with_a_new_owner() {
    check_that_a_seek_or_a_new_owner_continues(retry(0).then(Then::StopStream));
}

fn check_that_a_seek_or_a_new_owner_continues(policy: FailurePolicy) {
    run(async |cluster| {
        let script = Script::on("bad", Action::Fail);
        produce(cluster, &["bad", "1"]);
        let (handle, seen) = scripted(cluster, policy, &script).await;
        assert_eq!(seen.next().await, "bad");
        assert_eq!(seen.settled().await, [""; 0]);
        assert_eq!(halted(&handle).await.offset, 0);
        handle.seek("orders", 0, 1).await.unwrap();
        assert_eq!(seen.take(1).await, ["1"]);
        assert_eq!(status(&handle).await.halted, []);
        produce(cluster, &["bad"]);
        assert_eq!(seen.next().await, "bad");
        handle.shutdown().await;
        let (next, seen) = scripted(cluster, retry(0), &Script::default()).await;
        assert_eq!(seen.take(1).await, ["bad"]);
        next.shutdown().await;
        assert_eq!(committed(cluster, 0), Some(3));
    });
}

#[test]
fn a_stopped_stream_also_stops_partitions_that_it_claims_later() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        let script = Script::on("bad", Action::Fail);
        let (handle, seen) = scripted(cluster, retry(0).then(Then::StopStream), &script).await;
        produce_to(cluster, 1, &["0"]);
        assert_eq!(seen.next().await, "0");
        produce(cluster, &["bad", "1"]);
        assert_eq!(seen.next().await, "bad");
        produce_to(cluster, 1, &["2"]);
        cluster.create_topic("orders", 3);
        cluster.brokers().register(cluster.zookeeper());
        until("it owns the new one", || owner(cluster, 2).is_some()).await;
        produce_to(cluster, 2, &["3"]);
        assert_eq!(seen.settled().await, [""; 0]);
        let now = status(&handle).await;
        let halted: Vec<_> = now.halted.iter().map(|it| (it.partition, &*it.reason, it.attempts)).collect();
        assert_eq!(halted, [(0, "failed", 1), (1, "failed", 0), (2, "failed", 0)]);
        assert_eq!(now.streams[0].stopped, "bad is bad");
        script.set("bad", Action::Succeed);
        handle.resume([orders(0)]).await.unwrap();
        assert_eq!(seen.take(2).await, ["bad", "1"]);
        assert_eq!(seen.settled().await, [""; 0], "the others are not resumed");
        handle.resume_topic("orders").await.unwrap();
        let mut rest = seen.take(2).await;
        rest.sort();
        assert_eq!(rest, ["2", "3"]);
        handle.shutdown().await;
        assert_eq!([0, 1, 2].map(|partition| committed(cluster, partition).unwrap()), [2, 2, 1]);
    });
}

#[test]
fn an_unreadable_batch_is_retried_after_its_queue_restarts() {
    run_timed(async |cluster| {
        produce_batch(cluster, &["0"]);
        cluster.brokers().damage(&orders(0), 0);
        let (handle, seen) = scripted(cluster, retry(0), &Script::default()).await;
        until_promptly("it is met", || cluster.brokers().fetches(&orders(0)) > 0).await;
        sleep(millis(500)).await;
        assert_eq!(&*halted(&handle).await.reason, "unreadable");
        cluster.brokers().damage(&orders(0), 0);
        crash(&handle, "stream-queue/orders-0");
        assert_eq!(seen.take(1).await, ["0"]);
        assert_eq!(status(&handle).await.halted, []);
        handle.shutdown().await;
    });
}

#[test]
fn errors_and_panics_count_towards_the_same_retry_limit() {
    run(async |cluster| {
        let script = Script::on("bad", Action::Fail);
        produce(cluster, &["0", "bad", "2"]);
        let (handle, seen) = scripted(cluster, retry(3).then(Then::Skip), &script).await;
        assert_eq!(seen.take(3).await, ["0", "bad", "bad"]);
        script.set("bad", Action::Panic);
        assert_eq!(seen.take(3).await, ["bad", "bad", "2"]);
        let stream = status(&handle).await.streams.remove(0);
        assert_eq!((stream.skipped, stream.handler_restarts), (1, 2));
        let skipped = stream.last_skipped.unwrap();
        assert_eq!((skipped.partition, skipped.offset, skipped.attempts), (0, 1, 4));
        assert!(skipped.why.contains("panicked") && status(&handle).await.halted.is_empty(), "{skipped:?}");
        assert_eq!(shut_down(cluster, &handle).await, Some(3));
    });
}

#[test]
fn panics_are_counted_separately_for_each_partition() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        let script = Script::on("bad", Action::Panic);
        script.set("worse", Action::Panic);
        produce(cluster, &["bad", "1"]);
        produce_to(cluster, 1, &["worse", "2"]);
        let (handle, seen) = scripted(cluster, retry(2).then(Then::Skip), &script).await;
        let heard = seen.settled().await;
        let times = |value: &str| heard.iter().filter(|it| *it == value).count();
        assert_eq!(["bad", "worse", "1", "2"].map(times), [3, 3, 1, 1], "{heard:?}");
        handle.shutdown().await;
    });
}

#[test]
fn a_handler_that_stops_while_idle_does_not_fail_the_next_record() {
    run(async |cluster| {
        let ((seen, make), (stop, stops)) = (recording(), Recorder::pair());
        let make = on_start(make, move |ctx| {
            let stops = stops.clone();
            let stop = fut::wrap_future::<_, SyncHandler<Record>>(async move { stops.next().await });
            ctx.spawn(stop.map(|(), _, ctx| ctx.stop()));
        });
        let handle = start(cluster, &[], topic().on_failure(retry(0)).handle(make)).await;
        for value in ["0", "1", "2"] {
            produce(cluster, &[value]);
            assert_eq!(seen.next().await, value);
            stop.push(());
            sleep(secs(5)).await;
        }
        let now = status(&handle).await;
        assert_eq!((now.halted.len(), now.streams[0].handler_restarts), (0, 3));
        assert_eq!(shut_down(cluster, &handle).await, Some(3));
    });
}
