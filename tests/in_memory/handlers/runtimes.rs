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
        let topic = topic().timeout(secs(1)).on_failure(retry(1).then(Then::Skip));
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
