//! The task `copy`: an async handler that emits each record.

use std::cell::RefCell;

use kafka_troupe::{ConsumerSystem, Outgoing, Subscription};
use tally::{Counter, Course};

use crate::{Result, config};

thread_local! {
    /// Streams share the handler, but each has its own thread.
    static COUNTER: RefCell<Option<Counter>> = const { RefCell::new(None) };
}

pub async fn copy(course: &'static Course) -> Result {
    let job = &course.job;
    let builder = ConsumerSystem::builder(config(job)?);
    let out = builder.output();
    let subscription =
        Subscription::topic(&job.topic).streams(job.streams).handle_async(async move |record| {
            COUNTER.with_borrow_mut(|it| {
                it.get_or_insert_with(|| course.counter()).add(record.offset(), record.value())
            });
            out.emit(&record, Outgoing::to(job.output.as_str()).key(record.key()).value(record.value()))
        });
    let system = builder.subscription(subscription).start().await?;
    tokio::task::spawn_blocking(|| course.wait()).await?;
    // a commit waits for the output or ends its transaction, but the first one can precede the end of the last call
    let mut committed = 0;
    while committed < job.total() {
        let outcome = system.commit().await?;
        committed = outcome.iter().flat_map(|(_, result)| result).map(|it| it.offset.unsigned_abs()).sum();
    }
    let figures = course.wait();
    system.shutdown().await;
    course.finish(figures)
}
