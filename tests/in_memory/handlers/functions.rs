//! Async closures as handlers, with the application's own error types.

use std::sync::atomic::AtomicU32;

use anyhow::Context as _;

use super::*;

#[test]
fn a_closure_keeps_its_state_across_a_panic_and_falls_under_the_policy() {
    run_timed(async |cluster| {
        produce_batch(cluster, &["1", "panic", "x", "2"]);
        let ((seen, sink), sum) = (Recorder::pair(), AtomicU32::new(0));
        let topic = topic().on_failure(retry(1).then(Then::Skip));
        let subscribed = topic.handle_async(async move |record| -> anyhow::Result<()> {
            sleep(millis(20)).await;
            assert_ne!(record.text(), "panic");
            let number: u32 = record.text().parse().context("reading the amount")?;
            sink.push((sum.fetch_add(number, SeqCst) + number).to_string());
            Ok(())
        });
        let handle = start(cluster, &[], subscribed).await;
        assert_eq!(seen.settled().await, ["1", "3"]);
        let stream = status(&handle).await.streams.remove(0);
        assert_eq!((stream.skipped, stream.handler_restarts), (2, 0));
        assert_eq!(stream.last_skipped.unwrap().why, "reading the amount: invalid digit found in string");
        assert_eq!(shut_down(cluster, &handle).await, Some(4));
    });
}

#[test]
fn a_batch_closure_gets_limited_batches_and_fails_at_the_record_that_it_names() {
    run(async |cluster| {
        produce_batch(cluster, &["0", "1", "2", "x", "4"]);
        let (sizes, sink) = Recorder::pair();
        let subscribed = topic().on_failure(retry(0)).handle_batches_async(2, async move |batch| {
            sink.push(batch.len());
            batch.try_for_each(|record| Ok(record.text().parse::<u32>().map(drop)?))
        });
        let handle = start(cluster, &[], subscribed).await;
        assert_eq!(sizes.settled().await, [2, 2, 1]);
        let halted = halted(&handle).await;
        assert_eq!((&*halted.reason, halted.offset, halted.attempts), ("failed", 3, 1));
        assert_eq!(shut_down(cluster, &handle).await, Some(3));
    });
}
