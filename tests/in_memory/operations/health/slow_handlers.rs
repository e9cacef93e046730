//! Stuck handlers are reported until they continue, and slow handlers apply backpressure.

use crate::harness::*;

#[test]
fn a_stuck_handler_is_reported_until_it_continues() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        let script = Script::on("1", Action::Block);
        produce_to(cluster, 1, &["0", "1", "2"]);
        let (handle, seen) = scripted(cluster, FailurePolicy::default(), &script).await;
        assert_eq!(seen.take(2).await, ["0", "1"]);
        let since = status(&handle).await.taken_ms;
        sleep(secs(28)).await;
        assert_eq!(status(&handle).await.stuck, [], "it only takes its time");
        sleep(secs(4)).await;
        let stuck = status(&handle).await.stuck;
        let places: Vec<_> = stuck.iter().map(|it| (&*it.topic, it.partition, it.offset)).collect();
        assert_eq!(places, [("orders", 1, 1)]);
        assert!((0..=1_000).contains(&(stuck[0].since_ms - since)), "{stuck:?}");
        assert!(stuck[0].thread.ends_with("_a-0"), "{stuck:?}");
        script.unblock();
        assert_eq!(seen.next().await, "2");
        sleep(secs(2)).await;
        assert_eq!(status(&handle).await.stuck, []);
        handle.shutdown().await;
    });
}

#[test]
fn a_handler_stays_stuck_after_a_seek_or_the_loss_of_its_partition() {
    for loses in [false, true] {
        run(async |cluster| {
            let script = Script::on("0", Action::Block);
            produce(cluster, &["0", "1", "2"]);
            let (handle, seen) = scripted(cluster, FailurePolicy::default(), &script).await;
            assert_eq!(seen.next().await, "0");
            sleep(secs(32)).await;
            assert_eq!(status(&handle).await.stuck.len(), 1);
            match loses {
                true => cluster.zookeeper().expire(cluster.zookeeper().sessions_of("a")[0]),
                false => handle.seek("orders", 0, 2).await.unwrap(),
            }
            for _ in 0..60 {
                sleep(secs(1)).await;
                let offsets: Vec<_> = status(&handle).await.stuck.iter().map(|it| it.offset).collect();
                assert_eq!(offsets, [0], "{loses}");
            }
            let why = format!("{:?}", handle.health().await);
            assert!(why.contains("the handler of orders-0 is stuck"), "{why}");
            assert_kinds(&handle, &[FaultKind::HandlerStuck]).await;
            assert!(seen.unread().is_empty(), "it has one record");
            script.set("0", Action::Succeed);
            script.unblock();
            let next = if loses { "0" } else { "2" };
            assert_eq!(seen.next().await, next);
            sleep(secs(2)).await;
            assert_eq!(status(&handle).await.stuck, []);
            handle.shutdown().await;
        });
    }
}

#[test]
fn retries_are_not_a_stuck_handler_and_zero_disables_the_detection() {
    run(async |cluster| {
        let script = Script::on("bad", Action::Fail);
        let (handle, seen) = scripted(cluster, FailurePolicy::retry_forever(), &script).await;
        produce(cluster, &["bad"]);
        assert_eq!(seen.next().await, "bad");
        sleep(secs(45)).await;
        assert_eq!(status(&handle).await.stuck, []);
        handle.shutdown().await;
        let properties = [("troupe.handler.stuck.ms", "0")];
        let script = Script::on("bad", Action::Block);
        let seen = &script.seen;
        let handle = start(cluster, &properties, topic().handle(script.factory())).await;
        assert_eq!(seen.next().await, "bad");
        sleep(secs(45)).await;
        assert_eq!(status(&handle).await.stuck, []);
        handle.shutdown().await;
    });
}

#[test]
fn a_record_retried_for_long_fails_health_until_it_succeeds() {
    for in_flight in [InFlight::one(), InFlight::window(8)] {
        run(async |cluster| {
            let script = Script::on("bad", Action::Fail);
            let seen = &script.seen;
            let subscribed = topic()
                .on_failure(FailurePolicy::retry_forever())
                .in_flight(in_flight)
                .handle(script.factory());
            let handle = start(cluster, &[], subscribed).await;
            let begun = status(&handle).await.taken_ms;
            produce(cluster, &["bad"]);
            assert_eq!(seen.next().await, "bad");
            sleep(secs(20)).await;
            let retried = status(&handle).await.retried.remove(0);
            assert_eq!((&*retried.topic, retried.partition, retried.offset), ("orders", 0, 0));
            assert_eq!((&*retried.why, retried.is_stuck), ("bad is bad", false));
            assert!(retried.attempts > 2 && retried.since_ms - begun < 1_000, "{retried:?}");
            assert_eq!(handle.health().await, Health::Healthy, "it may pass by itself");
            sleep(secs(20)).await;
            let Health::Failing { why } = handle.health().await else { panic!("not reported") };
            assert_kinds(&handle, &[FaultKind::RecordRetried]).await;
            assert!(why.len() == 1 && why[0].contains("orders-0") && why[0].contains("offset 0"), "{why:?}");
            script.set("bad", Action::Succeed);
            sleep(secs(12)).await;
            assert_eq!(status(&handle).await.retried, []);
            assert_eq!(handle.health().await, Health::Healthy);
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_slow_handler_throttles_only_its_own_fetches() {
    run_timed(async |cluster| {
        cluster.create_topic("other", 1);
        let script = Script::on("slow", Action::Block);
        let properties = [("queued.max.message.chunks", "3"), ("fetch.message.max.bytes", "1000")];
        let (seen, (seen_other, other)) = (&script.seen, recording());
        let builder = builder(cluster, "a", &properties)
            .subscription(Subscription::topic("orders").handle(script.factory()))
            .subscription(Subscription::topic("other").handle(other));
        let handle = builder.start().await.unwrap();
        produce(cluster, &["slow"]);
        assert_eq!(seen.next().await, "slow");
        for number in 0..200 {
            produce(cluster, &[&format!("{number:0>800}")]);
            cluster.produce("other", number.to_string());
        }
        for number in 0..200 {
            assert_eq!(seen_other.next().await, number.to_string());
        }
        let fetches = cluster.brokers().fetches(&orders(0));
        sleep(secs(45)).await;
        assert_eq!(cluster.brokers().fetches(&orders(0)), fetches, "there is no room for it");
        let stream = status(&handle).await.streams.remove(0);
        assert_eq!((&*stream.name, stream.queued_chunks), ("orders-0", 3));
        assert!(stream.queued_bytes <= 3 * 1000, "{} bytes", stream.queued_bytes);
        script.unblock();
        for number in 0..200 {
            assert_eq!(seen.next().await, format!("{number:0>800}"));
        }
        assert_eq!(shut_down(cluster, &handle).await, Some(201));
    });
}
