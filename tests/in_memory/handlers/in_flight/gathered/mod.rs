//! Batches that gather the records of several partitions: when they close, and what ends them early.

mod failures;
mod several;

use std::sync::Mutex;

use kafka_troupe::{Gather, Gathered};

use super::*;

const HOUR: Duration = secs(3_600);

/// One call of a [`Sink`].
#[derive(Clone)]
struct Call {
    at: Instant,
    records: Vec<(i32, i64)>,
    is_stored: bool,
}

/// A handler that takes 10 ms, and stores a whole batch or nothing.
#[derive(Clone, Default)]
struct Sink(Arc<Mutex<Vec<Call>>>);

impl Sink {
    fn handler<T: 'static, F: Fn(&Gathered<T>) -> HandlerResult + Send + Sync + 'static>(
        &self,
        check: F,
    ) -> impl AsyncFn(Gathered<T>) -> HandlerResult + use<T, F> {
        let calls = Arc::clone(&self.0);
        async move |batch| {
            let records = batch.iter().map(|record| (record.partition(), record.offset())).collect();
            let number = calls.lock().unwrap().len();
            calls.lock().unwrap().push(Call { at: Instant::now(), records, is_stored: false });
            sleep(millis(10)).await;
            check(&batch)?;
            calls.lock().unwrap()[number].is_stored = true;
            Ok(())
        }
    }

    fn accepting(&self, gather: Gather) -> Subscribed {
        topic().handle_gathered_async(gather, self.handler(|_| Ok(())))
    }

    fn calls(&self) -> Vec<Call> {
        self.0.lock().unwrap().clone()
    }

    fn sizes(&self) -> Vec<usize> {
        self.calls().iter().map(|call| call.records.len()).collect()
    }

    /// The offsets that were stored from a partition, in that order and with repetitions.
    fn stored(&self, partition: i32) -> Vec<i64> {
        let records = self.calls().into_iter().filter(|call| call.is_stored).flat_map(|call| call.records);
        records.filter(|record| record.0 == partition).map(|record| record.1).collect()
    }
}

fn upto(end: i64) -> Vec<i64> {
    (0..end).collect()
}

async fn until_delivered(handle: &ConsumerHandle, records: i64) {
    let delivered = async || status(handle).await.partitions.iter().map(|it| it.delivered).sum::<i64>();
    until_async_promptly("the records are gathered", async || delivered().await == records).await;
}

#[test]
fn a_trickle_over_many_partitions_fills_batches_until_their_deadline() {
    run_timed(async |cluster| {
        cluster.create_topic("orders", 24);
        let sink = Sink::default();
        let handle = start(cluster, &[], sink.accepting(Gather::records(500).wait(millis(200)))).await;
        for number in 0..2_400 {
            produce_to(cluster, number % 24, &["order"]);
            sleep(millis(1)).await;
        }
        handle.shutdown().await;
        let mut sizes = sink.sizes();
        sizes.sort_unstable();
        assert!((190..=210).contains(&sizes[sizes.len() / 2]), "{sizes:?}");
        assert!((0..24).all(|it| sink.stored(it) == upto(100) && committed(cluster, it) == Some(100)));
    });
}

#[test]
fn a_batch_ends_at_its_records_or_bytes_and_the_rest_waits_from_its_first_record() {
    let by_bytes = |bytes| Gather::records(500).bytes(bytes);
    for (gather, sizes) in [
        (Gather::records(4), vec![4, 4, 2]),
        (by_bytes(400), vec![4, 4, 2]),
        (by_bytes(499), vec![4, 4, 2]),
        (by_bytes(99), vec![1; 10]),
    ] {
        run(async |cluster| {
            let sink = Sink::default();
            let handle = start(cluster, &[], sink.accepting(gather.wait(secs(5)))).await;
            sleep(secs(1)).await;
            let began = Instant::now();
            produce_batch(cluster, &[&*" ".repeat(100); 10]);
            until("all are stored", || sink.stored(0) == upto(10)).await;
            assert_eq!(sink.sizes(), sizes, "{gather:?}");
            for call in sink.calls() {
                let expected = if call.records.len() == 2 { 5 } else { 0 };
                assert_eq!((call.at - began).as_secs(), expected, "{gather:?}");
            }
            handle.shutdown().await;
        });
    }
}

#[test]
fn only_one_batch_gathers_while_the_handler_has_another() {
    run(async |cluster| {
        produce_keyed(cluster, 0, 1_000, 1);
        let hangs = async |_| std::future::pending::<HandlerResult>().await;
        let handle = start(cluster, &[], topic().handle_gathered_async(Gather::records(100), hangs)).await;
        sleep(secs(5)).await;
        let status = status(&handle).await;
        assert_eq!((status.partitions[0].delivered, status.streams[0].in_flight), (200, 100));
    });
}

#[test]
fn waiting_to_fill_is_healthy_and_a_shutdown_delivers_at_once() {
    run(async |cluster| {
        produce(cluster, &["one", "two", "three"]);
        let (sizes, sink) = Recorder::pair();
        let actor = sync(move |batch: Gathered, _| {
            sink.push(batch.len());
            Ok(())
        });
        let subscribed = topic().handle_gathered(Gather::records(500).wait(Duration::MAX), actor);
        let handle = start(cluster, &[], subscribed).await;
        sleep(secs(120)).await;
        assert_eq!((handle.health().await, sizes.count()), (Health::Healthy, 0));
        let began = Instant::now();
        assert_eq!((shut_down(cluster, &handle).await, sizes.all()), (Some(3), vec![3]));
        assert!(began.elapsed() < millis(50), "{:?}", began.elapsed());
    });
}

async fn check_that_a_revocation_repeats_nothing(cluster: &TestCluster) {
    cluster.create_topic("orders", 4);
    (0..4).for_each(|partition| produce_keyed(cluster, partition, 10, 1));
    let (sink, gather) = (Sink::default(), Gather::records(500).wait(HOUR));
    let first = start(cluster, &[], sink.accepting(gather)).await;
    until_delivered(&first, 40).await;
    let second = builder(cluster, "b", &[]).subscription(sink.accepting(gather)).start().await.unwrap();
    settled(cluster, 2).await;
    assert_eq!(sink.sizes(), [40]);
    sleep(secs(5)).await;
    futures_util::future::join(first.shutdown(), second.shutdown()).await;
    assert!((0..4).all(|it| sink.stored(it) == upto(10) && committed(cluster, it) == Some(10)));
}

#[test]
fn a_revocation_delivers_the_batch_before_the_final_commit_in_every_kind_of_group() {
    run(check_that_a_revocation_repeats_nothing);
    in_each(protocols(), async |cluster| check_that_a_revocation_repeats_nothing(cluster).await);
}

#[test]
fn the_records_of_a_lost_or_paused_partition_leave_the_batch() {
    for is_lost in [true, false] {
        run(async |cluster| {
            cluster.create_topic("orders", 2);
            (0..2).for_each(|partition| produce_keyed(cluster, partition, 10, 1));
            let sink = Sink::default();
            let handle = start(cluster, &[], sink.accepting(Gather::records(500).wait(secs(30)))).await;
            until_delivered(&handle, 20).await;
            if is_lost {
                cluster.expire_session(&handle).await;
            } else {
                handle.pause([orders(0)]).await.unwrap();
            }
            sleep(secs(10)).await;
            assert_eq!(sink.sizes(), if is_lost { vec![] } else { vec![10] });
            assert_eq!(sink.stored(0), upto(0));
            handle.resume([orders(0)]).await.unwrap();
            sleep(secs(40)).await;
            assert_eq!((sink.stored(0), sink.stored(1)), (upto(10), upto(10)));
        });
    }
}

#[test]
fn a_batch_that_is_due_waits_for_an_expired_lease() {
    run_timed(async |cluster| {
        produce_keyed(cluster, 0, 10, 1);
        let sink = Sink::default();
        let handle = start(cluster, &[], sink.accepting(Gather::records(500).wait(secs(5)))).await;
        until_delivered(&handle, 10).await;
        let session = cluster.zookeeper().sessions()[0];
        cluster.zookeeper().cut_off(session);
        sleep(millis(5_500)).await;
        assert_eq!(sink.sizes(), [0; 0]);
        cluster.zookeeper().catch_up(session);
        sleep(secs(2)).await;
        assert_eq!(sink.stored(0), upto(10));
    });
}

#[test]
fn invalid_limits_fail_the_start_and_name_the_fix() {
    run(async |cluster| {
        for (subscription, gather, fix) in [
            (topic(), Gather::records(0), "at least 1"),
            (topic(), Gather::records(5).bytes(0), "at least 1"),
            (topic().in_flight(InFlight::by_key(2)), Gather::records(5), "remove in_flight"),
        ] {
            let subscribed = subscription.handle_gathered_async(gather, async |_| anyhow::Ok(()));
            let error = builder(cluster, "a", &[]).subscription(subscribed).start().await.unwrap_err();
            assert_mentions(&error.to_string(), &["topic orders", fix]);
        }
    });
}
