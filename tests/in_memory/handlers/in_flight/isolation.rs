//! What a hung or hot key costs other keys and partitions, and how busy a large window stays. Unless a test says
//! otherwise, the settings are the defaults and a call takes 50 ms.

use std::sync::Mutex;

use super::*;

const CALL: Duration = millis(50);

/// The start of each call for a key other than `hot` and `hung`, with its partition and the number in its value.
#[derive(Clone, Default)]
struct Calls(Arc<Mutex<Vec<(Instant, i32, u64)>>>);

impl Calls {
    async fn start(
        cluster: &TestCluster,
        limit: InFlight,
        properties: &[Property<'_>],
    ) -> (ConsumerHandle, Self) {
        let calls = Self::default();
        let noted = calls.clone();
        let subscribed = topic().in_flight(limit).handle_async(async move |record| {
            match record.key() {
                Some(b"hung") => std::future::pending().await,
                Some(b"hot") => {}
                _ => {
                    let number = record.text().trim_end().parse().unwrap_or(0);
                    noted.0.lock().unwrap().push((Instant::now(), record.partition(), number));
                }
            }
            sleep(CALL).await;
            HandlerResult::Ok(())
        });
        (start(cluster, properties, subscribed).await, calls)
    }

    fn of(&self, partition: i32) -> usize {
        self.0.lock().unwrap().iter().filter(|call| call.1 == partition).count()
    }

    /// From the start of the first call to the end of the last, in the partitions from `first` on.
    fn took(&self, first: i32) -> Duration {
        let calls = self.0.lock().unwrap();
        let times = || calls.iter().filter(|call| call.1 >= first).map(|call| call.0);
        times().max().unwrap() + CALL - times().min().unwrap()
    }
}

/// Appends `count` records in batches of 50.
fn fill(cluster: &TestCluster, partition: i32, count: usize, value: &str, key: impl Fn(usize) -> String) {
    for keys in (0..count).map(key).collect::<Vec<_>>().chunks(50) {
        let batch: Vec<_> = keys.iter().map(|key| (Some(&**key), value)).collect();
        cluster.brokers().append_keyed(&orders(partition), &batch);
    }
}

fn distinct(number: usize) -> String {
    number.to_string()
}

#[test]
fn a_backlog_keeps_every_window_at_least_90_percent_busy() {
    for (most, size) in [(16, 100), (256, 100), (2_048, 1_000), (10_000, 200)] {
        run_timed(async |cluster| {
            fill(cluster, 0, most * 4, &" ".repeat(size), distinct);
            let (_handle, calls) = Calls::start(cluster, InFlight::by_key(most), &[]).await;
            until("every record starts", || calls.of(0) == most * 4).await;
            assert!(calls.took(0) * 9 <= CALL * 4 * 10, "{most} calls: {:?}", calls.took(0));
        });
    }
}

/// Handles 100 records in a window of 8. Returns how many calls had begun at the end of each of the first `slow` calls.
/// The later calls end at once.
fn begun_at_each_end(slow: i64) -> Vec<usize> {
    let (ends, sink) = Recorder::pair();
    run(async |cluster| {
        fill(cluster, 0, 100, "", distinct);
        let (begun, noted) = Recorder::pair();
        let subscribed = topic().in_flight(InFlight::window(8)).handle_async(async move |record| {
            noted.push(record.offset());
            if record.offset() < slow {
                sleep(CALL).await;
                sink.push(noted.all().len());
            }
            HandlerResult::Ok(())
        });
        let _handle = start(cluster, &[], subscribed).await;
        begun.take(100).await;
    });
    ends.all()
}

#[test]
fn new_calls_alternate_with_the_answers_that_arrive_together() {
    for slow in [100, 8] {
        assert_eq!(begun_at_each_end(slow)[..8], [8, 9, 10, 11, 12, 13, 14, 15], "{slow} slow calls");
    }
}

/// Produces 2,000 records a second to four partitions, and returns the longest wait of a record whose key is its own.
/// Every twentieth record has the key `special`, if there is one.
fn longest_wait_beside(special: Option<&str>) -> Duration {
    let mut longest = Duration::ZERO;
    run_timed(async |cluster| {
        cluster.create_topic("orders", 4);
        let (_handle, calls) = Calls::start(cluster, InFlight::by_key(256), &[]).await;
        let began = Instant::now();
        for tick in 0..1_500 {
            let (partition, sent) = (tick % 4, began.elapsed().as_millis().to_string());
            let special = |number| special.filter(|_| partition == 0 && number % 5 == 0).map(str::to_owned);
            fill(cluster, partition, 20, &sent, |it| special(it).unwrap_or_else(|| format!("{tick}.{it}")));
            sleep(millis(10)).await;
        }
        sleep(secs(1)).await;
        let calls = calls.0.lock().unwrap();
        assert_eq!(calls.len(), if special.is_some() { 28_500 } else { 30_000 }, "beside {special:?}");
        longest = calls.iter().map(|(at, _, sent)| *at - began - millis(*sent)).max().unwrap();
    });
    longest
}

#[test]
fn a_hot_or_hung_key_delays_no_other_key() {
    let usual = longest_wait_beside(None);
    for special in ["hot", "hung"] {
        let longest = longest_wait_beside(Some(special));
        assert!(longest < usual + millis(50), "beside {special}: {longest:?} instead of {usual:?}");
    }
}

const ONE_MIB: Property = ("troupe.queued.max.bytes", "1048576");
const SMALL_FETCHES: Property = ("fetch.message.max.bytes", "20000");

#[test]
fn keys_that_use_up_the_memory_stop_only_their_own_partitions() {
    for key in ["hot", "hung"] {
        run_timed(async |cluster| {
            cluster.create_topic("orders", 13);
            let (handle, calls) =
                Calls::start(cluster, InFlight::by_key(112), &[ONE_MIB, SMALL_FETCHES]).await;
            for partition in 0..12 {
                fill(cluster, partition, 2_000, "", |_| key.to_owned());
                sleep(millis(200)).await;
            }
            let partitions = status(&handle).await.partitions;
            let waiting: i64 = partitions[..12].iter().map(|it| it.delivered - it.acked).sum();
            assert!((1_000..=4_096).contains(&waiting), "{waiting} records of 512 bytes wait");

            // every tenth record has to wait for the one before it
            fill(cluster, 12, 2_000, "", |number| distinct(number - usize::from(number % 10 == 9)));
            until("the other partition is handled", || calls.of(12) == 2_000).await;
            assert!(calls.took(12) <= CALL * 22, "beside {key} keys: {:?}", calls.took(12));
        });
    }
}

#[test]
fn a_hung_key_leaves_room_for_another_partitions_runs_of_one_key() {
    run_timed(async |cluster| {
        cluster.create_topic("orders", 100);
        fill(cluster, 0, 2_000, "", |_| "hung".to_owned());
        let (_handle, calls) = Calls::start(cluster, InFlight::by_key(33), &[ONE_MIB, SMALL_FETCHES]).await;
        sleep(secs(2)).await;
        fill(cluster, 1, 1_280, "", |number| distinct(number / 10));
        until("the other partition is handled", || calls.of(1) == 1_280).await;
        assert!(calls.took(1) <= CALL * 60, "{:?}", calls.took(1));
    });
}

#[test]
fn records_with_the_handler_are_bounded_by_bytes_and_leave_other_partitions_their_share() {
    run_timed(async |cluster| {
        cluster.create_topic("orders", 2);
        fill(cluster, 0, 500, &" ".repeat(10_000), |_| "hung".to_owned());
        let (handle, calls) = Calls::start(cluster, InFlight::window(500), &[ONE_MIB]).await;
        sleep(secs(5)).await;
        let running = status(&handle).await.streams[0].in_flight;
        assert!((100..=200).contains(&running), "{running} records of 10 kB run");
        fill(cluster, 1, 100, "", distinct);
        until("the other partition is handled", || calls.of(1) == 100).await;
        assert!(calls.took(1) < CALL * 2, "{:?}", calls.took(1));
    });
}

#[test]
fn a_seek_frees_the_memory_of_the_records_behind_a_hung_call() {
    run(async |cluster| {
        fill(cluster, 0, 2_000, "", |_| "hung".to_owned());
        fill(cluster, 0, 100, "", distinct);
        let (handle, calls) = Calls::start(cluster, InFlight::by_key(16), &[ONE_MIB]).await;
        sleep(secs(5)).await;
        assert_eq!(calls.of(0), 0, "the partition has reached its bound");
        handle.seek("orders", 0, 2_000).await.unwrap();
        until("the other keys are handled", || calls.of(0) == 100).await;
    });
}

#[test]
fn the_queued_keys_of_one_partition_leave_half_of_the_window_to_others() {
    run_timed(async |cluster| {
        cluster.create_topic("orders", 2);
        fill(cluster, 0, 6_000, "", |number| distinct(number % 15));
        let (_handle, calls) = Calls::start(cluster, InFlight::by_key(16), &[]).await;
        sleep(secs(1)).await;
        fill(cluster, 1, 400, "", distinct);
        until("the other partition is handled", || calls.of(1) == 400).await;
        assert!(calls.took(1) <= CALL * 60, "{:?}", calls.took(1));
    });
}
