//! Partitions that share a stream: none starves and none delays another, in every way to consume.

use std::collections::BTreeMap;
use std::sync::Mutex;

use futures_util::FutureExt as _;

use super::*;

/// Blocks for 20 ms a record. Records whose text is `bad` fail at once, until the work is repaired.
#[derive(Clone, Default)]
struct Load {
    handled: Arc<Mutex<BTreeMap<i32, Vec<i64>>>>,
    is_repaired: Arc<AtomicBool>,
}

impl Load {
    fn on(&self, record: &Record) -> HandlerResult {
        if record.text().trim() == "bad" && !self.is_repaired.load(SeqCst) {
            return Err("it is bad".into());
        }
        // the first poll moves the clock, and no other task runs meanwhile
        tokio::time::advance(millis(20)).now_or_never();
        self.handled.lock().unwrap().entry(record.partition()).or_default().push(record.offset());
        Ok(())
    }

    fn offsets(&self, partition: i32) -> Vec<i64> {
        self.handled.lock().unwrap().get(&partition).cloned().unwrap_or_default()
    }

    async fn start(
        &self,
        cluster: &TestCluster,
        way: Way,
        policy: FailurePolicy,
        more: &[(&str, &str)],
    ) -> ConsumerHandle {
        let this = self.clone();
        let work: Work = Arc::new(move |record| this.on(record));
        let in_flight = if way.concurrency() == Concurrency::ByKey { 2 } else { 4 };
        let handler = SyncWay { batch_size: 5, in_flight, ..SyncWay::new(way) };
        let subscribed = handler.subscribe(topic().on_failure(policy), Arc::clone(&work));

        // the heartbeat and the requests of a transaction share the blocked thread here
        let session = if group_for(way).is_broker_group() {
            "session.timeout.ms"
        } else {
            "zookeeper.session.timeout.ms"
        };
        let usual = [(session, "40000"), ("transaction.timeout.ms", "40000")];
        let handle = start(cluster, &[&usual, more].concat(), subscribed).await;
        handler.pull_from(&handle, work);
        handle
    }
}

/// Appends batches of records of 100 bytes with one key.
fn fill(cluster: &TestCluster, partition: i32, text: &str, batches: usize, records: usize) {
    let value = format!("{text:100}");
    for _ in 0..batches {
        let batch = vec![(Some("key"), &*value); records];
        cluster.brokers().append_keyed(&orders(partition), &batch);
    }
}

const LITTLE_MEMORY: [(&str, &str); 2] =
    [("fetch.message.max.bytes", "30000"), ("troupe.queued.max.bytes", "60000")];

/// The batches of each partition's backlog, and the memory for them.
#[derive(Clone, Copy, PartialEq)]
enum Size {
    Roomy,
    LargeFetches,
    LargeBatches,
}

impl Size {
    const ALL: [Self; 3] = [Self::Roomy, Self::LargeFetches, Self::LargeBatches];

    /// The size with which a way runs by default. Similar ways are neighbours, and so get different sizes.
    fn of(way: Way) -> Self {
        Self::ALL[way as usize % Self::ALL.len()]
    }

    fn ways(self) -> Vec<Way> {
        Way::ALL.into_iter().filter(|way| Self::of(*way) == self).collect()
    }
}

/// Eight partitions have 250 records each, which is 5 s of work.
fn check_that_none_starves(size: Size, ways: &[Way]) {
    let (batches, properties, most_bytes) = match size {
        Size::Roomy => (25, &[][..], 16 << 20),
        Size::LargeFetches => (25, &LITTLE_MEMORY[..], 62_000),
        Size::LargeBatches => (1, &LITTLE_MEMORY[..], 90_000),
    };

    for &way in ways {
        let cluster = || prepared_for(way, group_for(way).cluster(1), 8);
        run_timed_on(cluster, async |cluster| {
            (0..8).for_each(|partition| fill(cluster, partition, "good", batches, 250 / batches));
            let (work, began) = (Load::default(), Instant::now());
            let handle = work.start(cluster, way, retry(0), properties).await;
            until_promptly("every partition starts", || (0..8).all(|it| !work.offsets(it).is_empty())).await;
            assert!(began.elapsed() < secs(5), "{way:?}: {:?}", began.elapsed());
            while (0..8).any(|it| work.offsets(it).len() < 250) {
                assert!(status(&handle).await.streams[0].queued_bytes <= most_bytes, "{way:?}");
                assert!(began.elapsed() < PATIENCE, "{way:?}");
                sleep(millis(200)).await;
            }
            assert!(handle.shutdown().await.is_complete());
            (0..8).for_each(|it| assert_eq!(work.offsets(it), Vec::from_iter(0..250), "{way:?}"));
        });
    }
}

#[test]
fn every_backlogged_partition_starts_within_seconds() {
    check_that_none_starves(Size::Roomy, &Size::Roomy.ways());
}

#[test]
fn partitions_take_turns_when_their_fetches_exceed_the_memory() {
    check_that_none_starves(Size::LargeFetches, &Size::LargeFetches.ways());
}

#[test]
fn partitions_take_turns_when_one_batch_of_each_exceeds_the_memory() {
    check_that_none_starves(Size::LargeBatches, &Size::LargeBatches.ways());
}

#[test]
#[ignore = "long run: more sizes"]
fn no_partition_starves_in_any_way_at_the_other_sizes() {
    for size in Size::ALL {
        let others = Vec::from_iter(Way::ALL.into_iter().filter(|way| Size::of(*way) != size));
        check_that_none_starves(size, &others);
    }
}

#[test]
fn the_records_that_waited_for_a_slow_call_take_turns_with_other_partitions() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        fill(cluster, 0, "slow", 1, 1);
        fill(cluster, 0, "good", 50, 10);
        let work = Load::default();
        let shared = work.clone();
        let subscribed = topic().in_flight(InFlight::by_key(4)).handle_async(async move |record| {
            if record.text().trim() == "slow" {
                sleep(secs(2)).await;
            }
            shared.on(&record)
        });
        let _handle = start(cluster, &[("zookeeper.session.timeout.ms", "40000")], subscribed).await;
        until_promptly("the slow call ends", || !work.offsets(0).is_empty()).await;
        fill(cluster, 1, "good", 1, 1);
        until_promptly("the other partition starts", || !work.offsets(1).is_empty()).await;
        assert!(work.offsets(0).len() < 75, "{} records came first", work.offsets(0).len());
    });
}

/// Every record of the first `failing` partitions fails, and the next partition gets records later.
fn check_that_failures_delay_no_other(failing: i32, properties: &[(&str, &str)]) {
    let retries = FailurePolicy::retry(1_000).backoff(secs(5), secs(5));
    let lettering = retry(0).then(Then::DeadLetter("dead".into())).give_up_at_once();
    for (policy, letters) in [(retries, false), (lettering, true)] {
        for way in handler_ways() {
            let cluster = || prepared_for(way, group_for(way).cluster(1), failing as usize + 1);
            run_timed_on(cluster, async |cluster| {
                (0..failing).for_each(|partition| fill(cluster, partition, "bad", 25, 10));
                let work = Load::default();
                let handle = work.start(cluster, way, policy.clone(), properties).await;
                sleep(secs(3)).await;
                fill(cluster, failing, "good", 10, 10);
                sleep(secs(4)).await;
                assert_eq!(work.offsets(failing), Vec::from_iter(0..100), "{way:?}, {policy:?}");
                handle.commit().await.unwrap().all().unwrap();
                assert_eq!(committed(cluster, 0), Some(0));

                work.is_repaired.store(true, SeqCst);
                cluster.create_topic("dead", 1);
                timeout(PATIENCE, group(cluster).until_handled("orders")).await.unwrap();
                handle.shutdown().await;
                let dead = cluster.records("dead");
                let dead: Vec<_> = dead.iter().map(|it| it.dead_letter().unwrap()).collect();
                assert_eq!(!dead.is_empty(), letters, "{way:?}");
                for partition in 0..failing {
                    let mut all = work.offsets(partition);
                    all.extend(dead.iter().filter(|it| it.partition == partition).map(|it| it.offset));
                    all.sort_unstable();
                    assert_eq!(all, Vec::from_iter(0..250), "{way:?}, {policy:?}");
                }
            });
        }
    }
}

#[test]
fn a_partition_that_waits_for_a_retry_or_a_dead_letter_delays_no_other() {
    check_that_failures_delay_no_other(1, &[("fetch.message.max.bytes", "5000")]);
}

#[test]
fn waiting_partitions_give_their_memory_to_others() {
    check_that_failures_delay_no_other(4, &LITTLE_MEMORY);
}

#[derive(Debug, thiserror::Error)]
#[error("saving the order")]
struct Saving(#[source] std::io::Error);

#[test]
fn the_causes_of_an_error_are_reported_once_each() {
    let error = || Saving(std::io::Error::other("disk is full"));
    let topic = || topic().on_failure(retry(0));
    let fails = move || sync(move |_: Record, _| Err(error().into()));
    let batch_fails = sync(move |batch: RecordBatch, _| batch.try_for_each(|_| Err(error().into())));
    let undecodable = topic().decoder(move |_: &Record| Err::<(), _>(error()));
    for (subscribed, place) in [
        (topic().handle(fails()), ""),
        (topic().in_flight(InFlight::window(2)).handle(fails()), ""),
        (topic().handle_batches(5, batch_fails), "orders-0 at offset 0: "),
        (undecodable.handle(fails()), "cannot decode the value of orders-0 at offset 0: "),
    ] {
        run(async |cluster| {
            produce(cluster, &["order"]);
            let handle = start(cluster, &[], subscribed).await;
            sleep(secs(5)).await;
            assert_eq!(status(&handle).await.halted[0].why, format!("{place}saving the order: disk is full"));
            handle.shutdown().await;
        });
    }
}
