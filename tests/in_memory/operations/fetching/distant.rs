//! Fetches grow for a distant broker, within the streams' memory.

use std::sync::atomic::AtomicUsize;

use super::*;

const QUEUED: u64 = 160_000;
const RESPONSE: u64 = 80_000;
/// The default sizes, divided by about 100.
const SIZES: [Property; 3] = [
    ("fetch.message.max.bytes", "10000"),
    ("troupe.fetch.response.max.bytes", "80000"),
    ("troupe.queued.max.bytes", "160000"),
];
const GROWING: Property = ("troupe.fetch.adaptive.max.bytes", "500000");
/// The records of all partitions together, 1 KB each.
const RECORDS: usize = 4_000;

/// Partitions with a backlog on a broker that is 20 ms away.
fn fill(cluster: &TestCluster, partitions: usize) {
    cluster.create_topic("orders", partitions);
    let value = "x".repeat(1_000);
    for batch in 0..RECORDS / 2 {
        cluster.brokers().append(&orders((batch % partitions) as i32), &[&value, &value]);
    }
    cluster.brokers().set_pace(Arc::new(|| millis(10)));
}

/// Starts a member whose handlers take `time` for a record, given its partition and the records handled so far.
async fn read(
    cluster: &TestCluster,
    streams: u32,
    more: &[Property<'_>],
    time: fn(i32, usize) -> Duration,
) -> (ConsumerHandle, Recorder<(i32, i64)>) {
    let ((seen, sink), count) = (Recorder::pair(), AtomicUsize::new(0));
    let subscribed = topic().streams(streams).handle_async(async move |record| {
        let time = time(record.partition(), count.fetch_add(1, SeqCst));
        if !time.is_zero() {
            sleep(time).await;
        }
        sink.push((record.partition(), record.offset()));
        HandlerResult::Ok(())
    });
    (start(cluster, &[&SIZES, more].concat(), subscribed).await, seen)
}

fn assert_each_once_in_order(seen: &[(i32, i64)], partitions: usize) {
    for partition in 0..partitions as i32 {
        let offsets = seen.iter().filter(|it| it.0 == partition).map(|it| it.1);
        assert!(offsets.eq(0..(RECORDS / partitions) as i64), "partition {partition}");
    }
}

/// The requests and bytes of all fetches.
async fn fetched(handle: &ConsumerHandle) -> (u64, u64) {
    let broker = handle.status().await.unwrap().snapshot.brokers.remove(0);
    (broker.requests, broker.bytes)
}

#[test]
fn a_backlog_takes_few_round_trips_unless_the_sizes_are_fixed() {
    for (partitions, fixed) in [(1, 400), (8, 50), (50, 50)] {
        for (more, expected) in [(&[GROWING][..], 8..20), (&[], fixed..fixed * 3 / 2)] {
            run_timed(async |cluster| {
                fill(cluster, partitions);
                let (handle, seen) = read(cluster, 1, more, |_, _| Duration::ZERO).await;
                assert_each_once_in_order(&seen.take(RECORDS).await, partitions);
                let (requests, bytes) = fetched(&handle).await;
                assert!(
                    expected.contains(&requests),
                    "{partitions} partitions, {more:?}: {requests} requests"
                );
                assert!(bytes < 4_400_000, "{bytes} bytes: records were fetched twice");
                handle.shutdown().await;
            });
        }
    }
}

#[test]
fn a_handler_that_stops_during_a_large_response_holds_no_more_memory_and_loses_nothing() {
    for (partitions, connections) in [(1, 1), (50, 2)] {
        run_timed(async |cluster| {
            fill(cluster, partitions);
            let stops = |_, count| if count == 2_000 { secs(20) } else { Duration::ZERO };
            let (handle, seen) = read(cluster, 1, &[GROWING], stops).await;
            seen.reaches(2_000).await;
            sleep(secs(10)).await;
            let queued = handle.status().await.unwrap().streams[0].queued_bytes as u64;
            assert!((QUEUED..=QUEUED + RESPONSE).contains(&queued), "{queued} bytes are queued");
            assert_each_once_in_order(&seen.take(RECORDS).await, partitions);
            let (_, bytes) = fetched(&handle).await;
            assert!(
                (4_200_000..4_200_000 + connections * 500_000).contains(&bytes),
                "{bytes}: each connection discards the rest of one response"
            );
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_slow_stream_neither_delays_a_fast_one_nor_is_fetched_twice() {
    run_timed(async |cluster| {
        fill(cluster, 40);
        let time = |partition, _| if partition < 20 { millis(20) } else { Duration::ZERO };
        let (handle, seen) = read(cluster, 2, &[GROWING], time).await;
        let all = seen.take(RECORDS).await;
        assert_each_once_in_order(&all, 40);
        let slow_meanwhile = all.iter().rposition(|it| it.0 >= 20).unwrap() + 1 - RECORDS / 2;
        assert!(slow_meanwhile < 50, "the fast stream needed as long as {slow_meanwhile} slow records");
        let (_, bytes) = fetched(&handle).await;
        assert!(bytes < 4_600_000, "{bytes} bytes");
        handle.shutdown().await;
    });
}

#[test]
fn connections_that_are_cut_during_large_responses_lose_and_repeat_nothing() {
    run_timed(async |cluster| {
        fill(cluster, 2);
        // these pauses make responses wait for room
        let time = |_, count| if count % 700 == 699 { millis(60) } else { Duration::ZERO };
        let (handle, seen) = read(cluster, 1, &[GROWING], time).await;
        for count in [699, 1_399, 2_799] {
            seen.reaches(count).await;
            sleep(millis(50)).await;
            cluster.brokers().cut("g");
        }
        assert_each_once_in_order(&seen.take(RECORDS).await, 2);
        assert!(handle.status().await.unwrap().brokers[0].errors > 0, "no connection was cut");
        handle.shutdown().await;
        assert_eq!(seen.closed().await, []);
    });
}

#[test]
fn a_second_connection_reads_half_of_a_backlog_and_then_closes() {
    let read_from = |partitions: usize| {
        let took = Recorder::default();
        run_timed(async |cluster| {
            fill(cluster, partitions);
            let more = [("troupe.fetch.adaptive.max.bytes", "150000")];
            let (handle, seen) = read(cluster, 1, &more, |_, _| Duration::ZERO).await;
            seen.reaches(1).await;
            let (began, before) = (Instant::now(), cluster.brokers().open_connections());
            assert_each_once_in_order(&seen.take(RECORDS).await, partitions);
            took.push(began.elapsed());
            sleep(secs(1)).await;
            assert!(cluster.brokers().open_connections() <= before);
            (0..partitions).for_each(|partition| produce_to(cluster, partition as i32, &["late"]));
            seen.take(partitions).await;
            assert_eq!(handle.status().await.unwrap().brokers[0].partitions as usize, partitions);
            handle.shutdown().await;
        });
        took.all()[0]
    };
    // one partition cannot be split between connections
    let (two, one) = (read_from(8), read_from(1));
    assert!(two < one * 3 / 4, "{two:?} with two connections, {one:?} with one");
}

/// The link stops the growth of fetches far below their largest size.
#[test]
fn a_second_connection_also_fills_the_gaps_on_a_limited_link() {
    let [two, one] = [8, 1].map(|partitions| {
        let took = Recorder::default();
        run_timed(async |cluster| {
            fill(cluster, partitions);
            limit_the_link(cluster);
            let ((handle, seen), began) =
                (read(cluster, 1, &[GROWING], |_, _| Duration::ZERO).await, Instant::now());
            assert_each_once_in_order(&seen.take(RECORDS).await, partitions);
            took.push(began.elapsed());
            assert!(fetched(&handle).await.1 < 4_400_000, "records were fetched twice");
            handle.shutdown().await;
        });
        took.all()[0]
    });
    assert!(two < one * 3 / 4, "{two:?} with two connections, {one:?} with one");
}

/// Slows the responses to fetches. Returns the connection of each fetch.
fn limit_the_link(cluster: &TestCluster) -> Recorder<u64> {
    let (connections, sink) = Recorder::pair();
    cluster.brokers().set_script(move |request| {
        if request.api != ApiKey::Fetch.code() {
            return Fate::Respond;
        }
        sink.push(request.connection);
        Fate::RespondSlowly(500)
    });
    connections
}

#[test]
fn only_fetches_that_may_grow_get_a_second_connection() {
    let fetchers = ("num.consumer.fetchers", "1");

    for (more, has_second) in [(&[][..], false), (&[GROWING], true), (&[GROWING, fetchers], true)] {
        run_timed(async |cluster| {
            fill(cluster, 8);
            let connections = limit_the_link(cluster);
            let (handle, seen) = read(cluster, 1, more, |_, _| Duration::ZERO).await;
            seen.reaches(RECORDS).await;

            let connections = connections.all();
            assert_eq!(connections.iter().any(|other| *other != connections[0]), has_second, "{more:?}");
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_handler_of_any_speed_fetches_little_twice() {
    let paces: [fn(i32, usize) -> Duration; 4] = [
        |_, _| millis(1),
        |_, count| millis((count % 3 == 2).into()),
        |_, count| millis((count % 10 == 9).into()),
        |_, count| millis(if count % 500 == 499 { 50 } else { 0 }),
    ];
    for (at, time) in paces.into_iter().enumerate() {
        run_timed(async |cluster| {
            fill(cluster, 8);
            let (handle, seen) = read(cluster, 1, &[GROWING], time).await;
            assert_each_once_in_order(&seen.take(RECORDS).await, 8);
            let (_, bytes) = fetched(&handle).await;
            assert!(bytes < 4_700_000, "pace {at}: {bytes} bytes");
            handle.shutdown().await;
        });
    }
}

#[test]
fn partitions_on_the_second_connection_can_be_paused_and_sought() {
    run_timed(async |cluster| {
        fill(cluster, 2);
        let more = [("troupe.fetch.adaptive.max.bytes", "100000")];
        let (handle, seen) = read(cluster, 1, &more, |_, _| Duration::ZERO).await;
        seen.reaches(1_000).await;
        handle.pause_topic("orders").await.unwrap();
        sleep(secs(1)).await;
        handle.resume_topic("orders").await.unwrap();
        seen.reaches(2_500).await;
        handle.seek("orders", 1, 0).await.unwrap();
        sleep(secs(5)).await;
        let mut all = seen.all();
        let sought = all.iter().rposition(|it| *it == (1, 0)).unwrap();
        let after = all.split_off(sought);
        all.retain(|it| it.0 == 0);
        assert_each_once_in_order(&[all, after].concat(), 2);
        handle.shutdown().await;
    });
}

/// A rotation takes longer than a stall needs to be reported, whether it is one large response or several small ones.
#[test]
fn on_a_slow_link_only_a_partition_that_the_broker_passes_over_is_stalled() {
    for more in [&[GROWING][..], &[]] {
        run_timed(async |cluster| {
            let (log, _logging) = Log::begin();
            fill(cluster, 25);
            let (handle, seen) = read(cluster, 1, more, |_, _| Duration::ZERO).await;
            seen.reaches(500).await;
            cluster.brokers().set_read_time(&orders(7), secs(3600));
            cluster.brokers().set_script(|request| match request.api == ApiKey::Fetch.code() {
                true => Fate::RespondSlowly(10),
                false => Fate::Respond,
            });
            sleep(secs(200)).await;
            assert!((1_000..RECORDS * 9 / 10).contains(&seen.count()), "{} records", seen.count());
            let stalls: Vec<_> = log.lines().filter(|it| it.contains("stalled")).collect();
            assert!(stalls.len() == 1 && stalls[0].contains("orders-7"), "{more:?}: {stalls:#?}");
            handle.shutdown().await;
        });
    }
}
