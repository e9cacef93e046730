//! Delivery and acknowledgement for every kind of handler and decoder.

mod batches;
mod co_partitioned;
mod decoders;
mod delays;
mod fairness;
mod functions;
mod in_flight;
mod pausing;
mod pulling;
pub mod rebalances;
mod releasing;
mod runtimes;
mod seeking;
mod sendable;
mod several_topics;
mod shutdown;
mod ways;

use crate::harness::*;

/// Defines a handler of records and batches with this result type, which fails once at the value `1`.
macro_rules! answering {
    ($name:ident, $result:ty, $answer:expr) => {
        pub struct $name(pub Recorder, pub bool);

        impl $name {
            fn attempt(&mut self, record: &Record) -> HandlerResult {
                self.0.push(record.text().into_owned());
                let fails = record.text() == "1" && !std::mem::replace(&mut self.1, true);
                if fails { Err("once".into()) } else { Ok(()) }
            }
        }

        impl Actor for $name {
            type Context = Context<Self>;
        }

        impl Handler<Record> for $name {
            type Result = $result;

            fn handle(&mut self, record: Record, _: &mut Context<Self>) -> $result {
                $answer(self.attempt(&record))
            }
        }

        impl Handler<RecordBatch> for $name {
            type Result = $result;

            fn handle(&mut self, batch: RecordBatch, _: &mut Context<Self>) -> $result {
                $answer(batch.try_for_each(|record| self.attempt(record)))
            }
        }
    };
}

async fn later(result: HandlerResult) -> HandlerResult {
    sleep(millis(5)).await;
    result
}

fn within<A: Actor>(result: HandlerResult) -> ResponseActFuture<A, HandlerResult> {
    Box::pin(fut::wrap_future(later(result)))
}

answering!(AtOnce, HandlerResult, |result| result);
answering!(ByFuture, ResponseFuture<HandlerResult>, |result| -> ResponseFuture<_> {
    Box::pin(later(result))
});
answering!(ByActorFuture, ResponseActFuture<Self, HandlerResult>, within);
answering!(Atomically, AtomicResponse<Self, HandlerResult>, |result| AtomicResponse::new(within(result)));

#[test]
fn every_result_type_is_awaited_and_a_failed_record_is_retried_before_the_next() {
    fn check<H>(new: fn(Recorder, bool) -> H)
    where
        H: Actor<Context = Context<H>> + Handler<Record> + Handler<RecordBatch>,
        <H as Handler<Record>>::Result: 'static,
        <H as Handler<RecordBatch>>::Result: 'static,
    {
        for batches in [false, true] {
            run(async |cluster| {
                produce_batch(cluster, &["0", "1", "2", "3"]);
                let (seen, sink) = Recorder::pair();
                let (topic, make) = (topic().on_failure(retry(3)), move || new(sink.clone(), false));
                let subscribed = if batches { topic.handle_batches(10, make) } else { topic.handle(make) };
                let handle = start(cluster, &[], subscribed).await;

                // a failed batch acknowledges nothing
                let expected: &[&str] =
                    if batches { &["0", "1", "0", "1", "2", "3"] } else { &["0", "1", "1", "2", "3"] };
                assert_eq!(seen.take(expected.len()).await, expected);
                assert_eq!(shut_down(cluster, &handle).await, Some(4));
                assert_eq!(seen.closed().await, [""; 0]);
            });
        }
    }
    check(AtOnce);
    check(ByFuture);
    check(ByActorFuture);
    check(Atomically);
}
