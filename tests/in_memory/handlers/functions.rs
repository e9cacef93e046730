//! Async closures as handlers, with the application's own error types.

use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use anyhow::Context as _;

use super::*;

#[test]
fn a_closure_keeps_its_state_across_a_panic_and_falls_under_the_policy() {
    on_paused_clock(async |world| {
        world.produce_batch(&["1", "panic", "x", "2"]);
        let ((tell, mut told), sum) = (unbounded_channel(), AtomicU32::new(0));
        let topic = Subscription::topic("orders").on_failure(soon(1).then(Then::Skip));
        let subscribed = topic.handle_async(async move |record| -> anyhow::Result<()> {
            tokio::time::sleep(Duration::from_millis(20)).await;
            assert_ne!(record.text(), "panic");
            let number: u32 = record.text().parse().context("reading the amount")?;
            Ok(tell.send((sum.fetch_add(number, SeqCst) + number).to_string())?)
        });
        let handle = world.subscribed(subscribed).await;
        assert_eq!(all_heard(&mut told).await, ["1", "3"]);
        let stream = status(&handle).await.streams.remove(0);
        assert_eq!((stream.skipped, stream.handler_restarts), (2, 2));
        assert_eq!(stream.last_skipped.unwrap().why, "reading the amount: invalid digit found in string");
        handle.shutdown().await;
        assert_eq!(world.stored().as_deref(), Some("4"));
    });
}

#[test]
fn a_function_of_batches_fails_at_the_record_that_it_names() {
    async fn parse(batch: RecordBatch) -> HandlerResult {
        batch.try_for_each(|record| Ok(record.text().parse::<u32>().map(drop)?))
    }
    on_paused_clock(async |world| {
        world.produce_batch(&["1", "x", "2"]);
        let topic = Subscription::topic("orders").on_failure(soon(0));
        let handle = world.subscribed(topic.handle_batches_async(10, parse)).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(halted(&handle).await.offset, 1);
        handle.shutdown().await;
    });
}
