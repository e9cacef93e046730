//! Closures on the application's runtime.

use std::sync::{Mutex, mpsc};

use futures_util::FutureExt as _;
use kafka_troupe::testkit::TestRecord;
use kafka_troupe::{on_runtime, on_runtime_cloned};
use tokio::runtime::{Handle, Runtime};
use tokio::task::block_in_place;

use super::*;

#[test]
fn errors_panics_and_timeouts_on_another_runtime_fall_under_the_policy() {
    run(async |cluster| {
        produce(cluster, &["error", "panic", "hang", "good"]);
        let (seen, sink) = Recorder::pair();
        let handler = on_runtime(Handle::current(), move |batch: RecordBatch| {
            let value = batch.records().next().unwrap().text().into_owned();
            sink.push(value.clone());
            async move {
                assert_ne!(value, "panic");
                sleep(secs(if value == "hang" { 100 } else { 0 })).await;
                if value == "error" { Err("bad") } else { Ok(()) }
            }
        });
        let topic = topic().timeout(secs(1)).on_failure(retry(1).then(Then::Skip).give_up_at_once());
        let handle = start(cluster, &[], topic.handle_batches_async(1, handler)).await;
        assert_eq!(seen.settled().await, ["error", "error", "panic", "panic", "hang", "hang", "good"]);
        let stream = status(&handle).await.streams.remove(0);
        assert_eq!((stream.skipped, stream.handler_restarts), (3, 0));
        assert_eq!(shut_down(cluster, &handle).await, Some(4));
    });
}

#[test]
fn a_runtime_that_has_shut_down_skips_nothing() {
    let ended = Runtime::new().unwrap().handle().clone();
    run(async |cluster| {
        produce(cluster, &["0"]);
        let handler = on_runtime(ended, |_: Record| async { anyhow::Ok(()) });
        let handle =
            start(cluster, &[], topic().on_failure(retry(0).then(Then::Skip)).handle_async(handler)).await;
        sleep(secs(5)).await;
        assert_eq!(status(&handle).await.retried[0].why, "the runtime of the handler has shut down");
        assert_eq!(shut_down(cluster, &handle).await.unwrap_or(0), 0);
    });
}

#[test]
fn a_call_that_is_running_on_another_thread_has_ended_when_its_future_is_dropped() {
    let (runtime, (began, has_begun), held) = (Runtime::new().unwrap(), mpsc::channel(), Arc::new(()));
    let handler = on_runtime(runtime.handle().clone(), move |held: Arc<()>| {
        let began = began.clone();
        async move {
            let _held = held;
            began.send(()).unwrap();
            std::thread::sleep(millis(50));
            std::future::pending::<HandlerResult>().await
        }
    });
    let mut call = Box::pin(handler(Arc::clone(&held)));
    assert!(call.as_mut().now_or_never().is_none());
    has_begun.recv().unwrap();
    drop(call);
    assert_eq!(Arc::strong_count(&held), 1);
}

#[test]
fn an_async_closure_keeps_its_captured_handle_on_another_runtime() {
    run(async |cluster| {
        produce(cluster, &["0", "1"]);
        let (seen, pool) = Recorder::pair();
        let handler = on_runtime_cloned(Handle::current(), async move |record: Record| {
            sleep(secs(1)).await;
            pool.push(record.offset());
            anyhow::Ok(())
        });
        start(cluster, &[], topic().handle_async(handler)).await;
        assert_eq!(seen.settled().await, [0, 1]);
    });
}

#[test]
fn the_timeout_of_a_blocking_call_delays_its_retry_and_no_other_key() {
    let runtime = Runtime::new().unwrap();

    // the other runtime cannot follow the paused clock
    System::new().block_on(async {
        let cluster = &TestCluster::new().topic("orders", 1);
        cluster.produce("orders", TestRecord::value("blocks").key("a"));

        let (seen, sink) = Recorder::pair();
        let (release, released) = mpsc::channel::<()>();
        let released = Arc::new(Mutex::new(released));
        let handler = on_runtime_cloned(runtime.handle().clone(), async move |record: Record| {
            sink.push(record.text().into_owned());
            if record.text() == "blocks" {
                let _ = block_in_place(|| released.lock().unwrap().recv_timeout(secs(20)));
                sleep(millis(1)).await;
                sink.push("stored".to_owned());
            }
            anyhow::Ok(())
        });
        let by_key = topic().in_flight(InFlight::by_key(4)).timeout(millis(500)).on_failure(retry(100));
        let member = start(cluster, &[], by_key.handle_async(handler)).await;

        seen.reaches(1).await;
        sleep(secs(1)).await;
        cluster.produce("orders", TestRecord::value("other").key("b"));
        assert_eq!(seen.take(2).await, ["blocks", "other"]);
        sleep(millis(300)).await;
        assert_eq!(seen.count(), 2, "the retry has begun beside the blocked call");

        drop(release);
        assert_eq!(seen.take(2).await, ["blocks", "stored"]);
        member.shutdown().await;
    });
}

/// A runtime with one worker, and a member on the real clock, which that runtime cannot leave.
fn run_beside_a_runtime(test: impl AsyncFnOnce(&TestCluster, &Runtime)) {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    System::new().block_on(test(&TestCluster::new().topic("orders", 1), &runtime));
}

#[test]
fn the_calls_of_a_window_start_in_their_order_on_a_worker() {
    run_beside_a_runtime(async |cluster, runtime| {
        (0..20).for_each(|_| produce_batch(cluster, &["value"; 100]));
        let (seen, sink) = Recorder::pair();
        let handler = on_runtime_cloned(runtime.handle().clone(), async move |record: Record| {
            sink.push(record.offset());
            tokio::task::yield_now().await;
            anyhow::Ok(())
        });

        let member =
            start(cluster, &[], topic().in_flight(InFlight::window(1_000)).handle_async(handler)).await;
        assert_eq!(seen.take(2_000).await, Vec::from_iter(0..2_000));
        member.shutdown().await;
    });
}

#[test]
fn concurrent_calls_enter_the_runtime_together() {
    run(async |cluster| {
        produce_batch(cluster, &["value"; 50]);
        let tasks = || Handle::current().metrics().num_alive_tasks();
        let (seen, sink) = Recorder::pair();
        let decoder = move |_: &Record| {
            sink.push(tasks());
            Ok::<_, std::convert::Infallible>(())
        };
        let handler = on_runtime(Handle::current(), |_: Record| async { anyhow::Ok(()) });

        let window = topic().in_flight(InFlight::window(50)).decoder(decoder);
        let member = start(cluster, &[], window.handle_async(handler)).await;
        let tasks_before_each_call = seen.take(50).await;
        assert_eq!(tasks_before_each_call[0], tasks_before_each_call[49], "a call has started alone");
        assert_eq!(shut_down(cluster, &member).await, Some(50));
    });
}

#[test]
fn a_runtime_that_has_shut_down_fails_every_call_of_a_batch() {
    let ended = Runtime::new().unwrap().handle().clone();
    run(async |cluster| {
        produce_batch(cluster, &["value"; 8]);
        let handler = on_runtime(ended, |_: Record| async { anyhow::Ok(()) });
        let window = topic().in_flight(InFlight::window(8)).on_failure(retry(0).then(Then::Skip));
        let member = start(cluster, &[], window.handle_async(handler)).await;

        sleep(secs(5)).await;
        assert_eq!(status(&member).await.streams[0].in_flight, 0);
        assert_eq!(status(&member).await.retried[0].why, "the runtime of the handler has shut down");
        assert_eq!(shut_down(cluster, &member).await.unwrap_or(0), 0);
    });
}

#[test]
fn a_call_that_has_timed_out_leaves_no_task() {
    run(async |cluster| {
        let handler = on_runtime(Handle::current(), |_: Record| std::future::pending::<HandlerResult>());
        let window = topic().in_flight(InFlight::window(50)).timeout(secs(1));
        let skipping = retry(0).then(Then::Skip).give_up_at_once();
        let member = start(cluster, &[], window.on_failure(skipping).handle_async(handler)).await;
        sleep(secs(5)).await;
        let tasks_before = Handle::current().metrics().num_alive_tasks();

        produce_batch(cluster, &["value"; 50]);
        sleep(secs(5)).await;
        assert_eq!(status(&member).await.streams[0].skipped, 50);
        assert!(Handle::current().metrics().num_alive_tasks() < tasks_before + 10);
    });
}

#[test]
fn a_slow_decoder_does_not_use_up_the_timeout_of_an_earlier_call() {
    run_beside_a_runtime(async |cluster, runtime| {
        produce_batch(cluster, &["quick", "slow"]);
        let decoder = |record: &Record| {
            if record.text() == "slow" {
                std::thread::sleep(millis(1_200));
            }
            Ok::<_, std::convert::Infallible>(())
        };
        let (seen, sink) = Recorder::pair();
        let handler = on_runtime_cloned(runtime.handle().clone(), async move |record: Record| {
            sleep(millis(50)).await;
            sink.push(record.offset());
            anyhow::Ok(())
        });

        let window = topic().in_flight(InFlight::window(2)).timeout(secs(1)).decoder(decoder);
        let member =
            start(cluster, &[], window.on_failure(retry(0).then(Then::Skip)).handle_async(handler)).await;
        seen.reaches(1).await;
        sleep(millis(300)).await;
        assert_eq!((seen.count(), status(&member).await.streams[0].skipped), (2, 0));
        member.shutdown().await;
    });
}

#[test]
fn a_call_under_block_on_does_not_wait_for_its_batch() {
    run_beside_a_runtime(async |cluster, runtime| {
        produce_batch(cluster, &["0", "1"]);
        let (seen, sink) = Recorder::pair();
        let inner = on_runtime_cloned(runtime.handle().clone(), async move |record: Record| {
            sink.push(record.offset());
            anyhow::Ok(())
        });
        let blocking = async move |record| {
            let mut call = std::pin::pin!(inner(record));
            let began = std::time::Instant::now();
            loop {
                if let Some(result) = call.as_mut().now_or_never() {
                    return result;
                }
                assert!(began.elapsed() < secs(10), "the call has not started");
                std::thread::yield_now();
            }
        };

        let member = start(cluster, &[], topic().in_flight(InFlight::window(2)).handle_async(blocking)).await;
        assert_eq!(seen.take(2).await, [0, 1]);
        member.shutdown().await;
    });
}
