//! A record is committed only after its dead letter is written.

use kafka_troupe_proto::schemas::dead_letter::v1::DeadLetter;
use kafka_troupe_proto::schemas::status::v1::UnwrittenLetter;

use crate::harness::*;

const DEAD: &str = "orders.dead";

fn policy(times: u32) -> FailurePolicy {
    retry(times).then(Then::DeadLetter(DEAD.into()))
}

fn letters(cluster: &TestCluster) -> Vec<DeadLetter> {
    cluster.records(DEAD).iter().map(|record| record.dead_letter().expect("a letter")).collect()
}

#[test]
fn a_record_is_committed_when_its_dead_letter_is_written() {
    run(async |cluster| {
        cluster.create_topic(DEAD, 1);
        let script = Script::on("bad", Action::Fail);
        produce_batch(cluster, &["0", "bad", "2"]);
        let (handle, seen) = scripted(cluster, policy(1), &script).await;
        assert_eq!(seen.take(4).await, ["0", "bad", "bad", "2"]);
        group(cluster).until_handled("orders").await;
        let letter = letters(cluster).remove(0);
        assert_eq!((&*letter.topic, letter.partition, letter.offset, letter.attempts), ("orders", 0, 1, 2));
        assert_eq!((letter.value.as_deref(), &*letter.reason), (Some(&b"bad"[..]), "bad is bad"));
        assert_eq!(status(&handle).await.streams[0].dead_letters, 1);
        handle.shutdown().await;
        assert_eq!((letters(cluster).len(), committed(cluster, 0)), (1, Some(3)));
    });
}

#[test]
fn a_dead_letter_survives_a_writer_panic() {
    run_timed(async |cluster| {
        cluster.create_topic(DEAD, 1);
        let script = Script::on("bad", Action::Fail);
        let (handle, seen) = scripted(cluster, policy(0), &script).await;
        cluster.brokers().refuse_produce(DEAD, Some(ErrorCode::NotEnoughReplicas));
        produce_batch(cluster, &["0", "bad", "2"]);
        assert_eq!(seen.take(2).await, ["0", "bad"]);
        for _ in 0..3 {
            crash(&handle, "dead-letter-writer");
            sleep(millis(300)).await;
        }
        assert_eq!((unwritten(&handle).await.len(), letters(cluster).len()), (1, 0));
        assert_eq!(status(&handle).await.partitions[0].acked, 1);
        cluster.brokers().refuse_produce(DEAD, None);
        group(cluster).until_handled("orders").await;
        assert_eq!(seen.unread(), ["2"]);
        let offsets: Vec<_> = letters(cluster).iter().map(|letter| letter.offset).collect();
        assert_eq!(offsets, [1]);
        assert_eq!(actor(&handle, "dead-letter-writer").await.restarts, 3);
        assert_eq!(shut_down(cluster, &handle).await, Some(3));
    });
}

#[test]
fn an_unwritable_dead_letter_fails_health_only_while_its_partition_waits() {
    for in_flight in [InFlight::one(), InFlight::window(4)] {
        for ends in ["seek", "pause", "topic"] {
            run(async |cluster| {
                produce_batch(cluster, &["0", "bad", "2"]);
                let script = Script::on("bad", Action::Fail);
                let subscription =
                    topic().on_failure(policy(0)).in_flight(in_flight).handle(script.factory());
                let handle = start(cluster, &[], subscription).await;
                assert_eq!(script.seen.take(2).await, ["0", "bad"]);
                sleep(secs(5)).await;
                let letter = unwritten(&handle).await.remove(0);
                let place = (&*letter.topic, letter.partition, letter.offset);
                assert_eq!((place, &*letter.dead_letter_topic), (("orders", 0, 1), DEAD));
                assert!(letter.lasting && letter.why.contains("the topic is unknown"), "{letter:?}");
                let why = format!("{:?}", handle.health().await);
                assert!(why.contains("orders-0 is blocked at offset 1: its dead letter"), "{why}");
                match ends {
                    "seek" => handle.seek("orders", 0, 2).await.unwrap(),
                    "pause" => handle.pause([orders(0)]).await.unwrap(),
                    _ => cluster.create_topic(DEAD, 1),
                }
                sleep(secs(20)).await;
                assert_eq!(unwritten(&handle).await, [], "{ends}");
                assert_eq!(handle.health().await, Health::Healthy, "{ends}, {in_flight:?}");
                handle.shutdown().await;
            });
        }
    }
}

#[test]
fn a_written_dead_letter_does_not_hide_one_pending_for_another_topic() {
    run(async |cluster| {
        cluster.create_topic(DEAD, 1);
        cluster.create_topic("payments", 1);
        let script = Script::on("bad", Action::Fail);
        let subscribed = |topic: &str, dead: &str| {
            let policy = retry(0).then(Then::DeadLetter(dead.into())).give_up_at_once();
            Subscription::topic(topic).on_failure(policy).handle(script.factory())
        };
        let builder = builder(cluster, "a", &[])
            .subscription(subscribed("orders", DEAD))
            .subscription(subscribed("payments", "payments.dead"));
        let handle = builder.start().await.unwrap();
        cluster.produce("payments", "bad");
        assert_eq!(script.seen.next().await, "bad");
        for _ in 0..5 {
            produce(cluster, &["bad"]);
            assert_eq!(script.seen.next().await, "bad");
            sleep(secs(1)).await;
            let topics: Vec<_> =
                unwritten(&handle).await.into_iter().map(|it| it.dead_letter_topic).collect();
            assert_eq!(topics, ["payments.dead"]);
        }
        assert_eq!(letters(cluster).len(), 5);
        handle.shutdown().await;
    });
}

#[test]
fn a_slow_dead_letter_is_not_reported_as_a_stuck_handler() {
    for in_flight in [InFlight::one(), InFlight::by_key(4)] {
        run(async |cluster| {
            cluster.create_topic(DEAD, 1);
            let script = Script::on("bad", Action::Fail);
            let subscription = topic().on_failure(policy(0)).in_flight(in_flight).handle(script.factory());
            let handle = start(cluster, &[("socket.timeout.ms", "600000")], subscription).await;
            produce(cluster, &["good"]);
            assert_eq!(script.seen.next().await, "good");
            cluster.brokers().set_pace(Arc::new(|| secs(40)));
            produce(cluster, &["bad"]);
            assert_eq!(script.seen.next().await, "bad");
            for _ in 0..90 {
                sleep(secs(1)).await;
                let status = status(&handle).await;
                assert_eq!(status.stuck, [], "{in_flight:?}");
                let unwritten = status.dead_letters.unwrap_or_default().unwritten;
                assert_eq!(
                    unwritten.iter().map(|it| (it.offset, it.lasting)).collect::<Vec<_>>(),
                    [(1, false)]
                );
            }
            cluster.brokers().set_pace(Arc::new(|| Duration::ZERO));
            until_promptly("it is written", || letters(cluster).len() == 1).await;
            assert_eq!(shut_down(cluster, &handle).await, Some(2));
        });
    }
}

async fn unwritten(handle: &ConsumerHandle) -> Vec<UnwrittenLetter> {
    status(handle).await.dead_letters.unwrap_or_default().unwritten
}

#[test]
fn a_shutdown_does_not_commit_past_an_unwritten_dead_letter() {
    run(async |cluster| {
        let script = Script::on("bad", Action::Fail);
        produce_batch(cluster, &["0", "bad", "2"]);
        // there is no such topic
        let (handle, seen) = scripted(cluster, policy(0), &script).await;
        assert_eq!(seen.settled().await, ["0", "bad"]);
        assert_eq!(shut_down(cluster, &handle).await, Some(1));
    });
}

#[test]
fn only_the_record_that_fails_a_batch_is_dead_lettered_or_skipped() {
    let fails = || {
        sync(|batch: RecordBatch, _| if batch.first_offset() == 3 { Err("no disk".into()) } else { Ok(()) })
    };
    for then in [Then::DeadLetter(DEAD.into()), Then::Skip] {
        run(async |cluster| {
            cluster.create_topic(DEAD, 1);
            produce_batch(cluster, &["0", "1", "2"]);
            produce_batch(cluster, &["3", "4", "5", "6", "7"]);
            let subscription = topic().on_failure(retry(0).then(then.clone()));
            let handle = start(cluster, &[], subscription.handle_batches(3, fails())).await;
            sleep(secs(10)).await;
            let offsets: Vec<_> = letters(cluster).iter().map(|letter| letter.offset).collect();
            let stream = status(&handle).await.streams.remove(0);
            let given_up = (stream.dead_letters, stream.skipped);
            match then {
                Then::Skip => assert_eq!((offsets.len(), given_up), (0, (0, 1))),
                _ => assert_eq!((offsets, given_up), (vec![3], (1, 0))),
            }
            assert_eq!(shut_down(cluster, &handle).await, Some(8));
        });
    }
}

#[test]
fn a_batch_error_at_one_record_dead_letters_only_that_record() {
    run(async |cluster| {
        cluster.create_topic(DEAD, 1);
        produce_batch(cluster, &["0", "x", "2", "y", "4"]);
        let (seen, sink) = Recorder::pair();
        let make = sync(move |batch: RecordBatch, _| {
            batch.try_for_each(|record| {
                sink.push(record.text().into_owned());
                record.text().parse::<u32>()?;
                Ok(())
            })
        });
        let handle =
            start(cluster, &[], topic().on_failure(policy(0).give_up_at_once()).handle_batches(10, make))
                .await;
        assert_eq!(seen.take(7).await, ["0", "x", "0", "2", "y", "2", "4"]);
        group(cluster).until_handled("orders").await;
        let offsets: Vec<_> = letters(cluster).iter().map(|letter| letter.offset).collect();
        assert_eq!(offsets, [1, 3]);
        assert_eq!(shut_down(cluster, &handle).await, Some(5));
    });
}
