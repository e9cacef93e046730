//! The duration, errors and retries of handler calls, and the lag in seconds.

use kafka_troupe::status::HandlerStatus;
use kafka_troupe_proto::kafka::records::NewRecord;

use crate::harness::*;

async fn calls(handle: &ConsumerHandle) -> HandlerStatus {
    handle.status().await.unwrap().handlers.remove(0)
}

/// Appends a record with the current time.
async fn produce_now(cluster: &TestCluster, handle: &ConsumerHandle, partition: i32, value: &str) {
    let timestamp = status(handle).await.taken_ms;
    let record = NewRecord { timestamp, value: Some(value.as_bytes()), ..NewRecord::default() };
    cluster.brokers().append_record(&orders(partition), &record).unwrap();
}

async fn seconds_behind(handle: &ConsumerHandle) -> Vec<u64> {
    handle.status().await.unwrap().time_lags.values().map(Duration::as_secs).collect()
}

#[test]
fn calls_errors_and_retries_are_counted_through_restarts_and_rebalances() {
    for limit in [InFlight::one(), InFlight::window(3)] {
        run(async |cluster| {
            let script = Script::on("slow", Action::Sleep(millis(70)));
            script.set("bad", Action::Fail);
            script.set("fatal", Action::PanicInFuture);
            let skipping = retry(2).then(Then::Skip).give_up_at_once();
            let subscribed = topic().in_flight(limit).on_failure(skipping).handle(script.factory());
            let handle = start(cluster, &[], subscribed).await;
            for value in ["fast", "slow", "bad", "fatal"] {
                produce(cluster, &[value]);
                group(cluster).until_handled("orders").await;
            }
            crash(&handle, "stream-queue/orders-0");
            pull_from(builder(cluster, "0", &[]), "orders").await.0.shutdown().await;
            sleep(secs(10)).await;
            let it = calls(&handle).await;
            assert_eq!((it.calls, it.duration, it.errors, it.retries), (8, millis(70), 6, 4), "{limit:?}");

            let text = kafka_troupe::metrics::scrape([&handle]).await;
            for (name, labels, value) in [
                ("duration_seconds_bucket", r#",le="0.05""#, "7"),
                ("duration_seconds_bucket", r#",le="0.1""#, "8"),
                ("duration_seconds_bucket", r#",le="+Inf""#, "8"),
                ("duration_seconds_sum", "", "0.07"),
                ("duration_seconds_count", "", "8"),
                ("errors_total", "", "6"),
                ("retries_total", "", "4"),
            ] {
                let member = r#"group="g",consumer_id="g_a",stream="orders-0""#;
                assert_mentions(&text, &[&format!("\ntroupe_handler_{name}{{{member}{labels}}} {value}\n")]);
            }
        });
    }
}

#[test]
fn synchronous_calls_are_counted_exactly_and_a_slow_one_has_its_own_duration() {
    run(async |cluster| {
        let mut values = ["fast"; 1_000];
        (values[500], values[999]) = ("slow", "slow");
        produce_batch(cluster, &values);
        let blocking = sync(|record: Record, _| {
            if record.text() == "slow" {
                // the first poll moves the clock
                let _ = futures_util::FutureExt::now_or_never(tokio::time::advance(millis(30)));
            }
            Ok(())
        });
        let handle = start(cluster, &[], topic().handle(blocking)).await;
        group(cluster).until_handled("orders").await;
        let it = calls(&handle).await;
        assert_eq!((it.calls, it.duration), (1_000, millis(60)));
        assert_eq!(it.buckets[4..6], [(millis(25), 998), (millis(50), 1_000)]);
    });
}

#[test]
fn calls_that_wait_briefly_are_counted_exactly_and_a_slow_one_has_its_own_duration() {
    run_timed(async |cluster| {
        // 1 to 20 brief calls precede a slow one
        let values =
            Vec::from_iter((1..=20).flat_map(|brief| std::iter::repeat_n("brief", brief).chain(["slow"])));
        produce_batch(cluster, &values);
        let waiting = topic().handle_async(async |record: Record| {
            tokio::task::yield_now().await;
            if record.text() == "slow" {
                sleep(millis(30)).await;
            }
            anyhow::Ok(())
        });
        let handle = start(cluster, &[], waiting).await;
        group(cluster).until_handled("orders").await;
        let it = calls(&handle).await;
        assert_eq!((it.calls, it.duration), (230, millis(600)));
        assert_eq!(it.buckets[4..6], [(millis(25), 210), (millis(50), 230)]);
    });
}

#[test]
fn the_idle_time_between_concurrent_calls_belongs_to_neither() {
    run(async |cluster| {
        let script = Script::on("bad", Action::Fail);
        script.set("slow", Action::Sleep(millis(70)));
        let subscribed = topic().in_flight(InFlight::window(2)).on_failure(retry(2).then(Then::Skip));
        produce_batch(cluster, &["slow", "bad", "slow", "fast", "slow"]);
        let handle = start(cluster, &[], subscribed.handle(script.factory())).await;
        group(cluster).until_handled("orders").await;
        let it = calls(&handle).await;
        assert_eq!((it.calls, it.duration), (7, millis(210)));
    });
}

#[test]
fn the_lag_in_seconds_grows_while_a_record_waits_and_not_while_the_partition_is_idle() {
    // the second partition waits behind a stuck handler, and continues beside a retrying or stopped one
    for (action, retries, other) in [(Action::Block, 0, 30), (Action::Fail, 1_000, 0), (Action::Fail, 0, 0)] {
        run(async |cluster| {
            cluster.create_topic("orders", 2);
            let (handle, _) = scripted(cluster, retry(retries), &Script::on("bad", action)).await;
            produce_now(cluster, &handle, 0, "good").await;
            sleep(secs(100)).await;
            assert_eq!(seconds_behind(&handle).await, [0, 0]);
            produce_now(cluster, &handle, 0, "bad").await;
            sleep(secs(10)).await;
            produce_now(cluster, &handle, 0, "later").await;
            produce_now(cluster, &handle, 1, "other").await;
            sleep(secs(30)).await;
            assert_eq!(seconds_behind(&handle).await, [40, other]);
        });
    }
}

#[test]
fn the_lag_in_seconds_covers_pulled_streams_and_paused_partitions() {
    run(async |cluster| {
        let (handle, mut stream) = pull(cluster, &[]).await;
        produce_now(cluster, &handle, 0, "first").await;
        sleep(secs(20)).await;
        assert_eq!(seconds_behind(&handle).await, [20]);
        next(&mut stream).await;
        timeout(secs(1), stream.next()).await.unwrap_err();
        handle.pause([orders(0)]).await.unwrap();
        sleep(secs(100)).await;
        produce_now(cluster, &handle, 0, "unfetched").await;
        sleep(secs(60)).await;
        assert!(matches!(seconds_behind(&handle).await[..], [50..=60]));
    });
}

#[test]
fn records_without_timestamps_have_no_lag_in_seconds() {
    run(async |cluster| {
        cluster
            .brokers()
            .append_record(&orders(0), &NewRecord { timestamp: -1, ..NewRecord::default() })
            .unwrap();
        let (handle, _stream) = pull(cluster, &[]).await;
        sleep(secs(20)).await;
        let status = handle.status().await.unwrap();
        assert_eq!((status.partitions[0].lag, status.time_lags.len()), (Some(1), 0));
    });
}
