//! The task `copy`: an async handler that emits each record, or that rejects some, which become dead letters.

use std::time::Duration;

use kafka_troupe::producer::Outgoing;
use kafka_troupe::status::OutputStatus;
use kafka_troupe::{
    ConsumerHandle, ConsumerSystem, FailurePolicy, HandlerError, Output, Subscribed, Subscription, Then,
};
use tally::Course;

use crate::{Result, config, count};

/// The mode `letters` rejects the records whose offsets are multiples of this.
const RECORDS_PER_LETTER: i64 = 100;

pub async fn copy(course: &'static Course) -> Result {
    let job = &course.job;
    let builder = ConsumerSystem::builder(config(job)?);
    let subscription = match job.mode.as_str() {
        "letters" | "no-letters" => rejecting(course),
        _ => emitting(course, builder.output()),
    };
    let system = builder.subscription(subscription).start().await?;
    tokio::task::spawn_blocking(|| course.wait()).await?;
    // under a quota the output is far behind, and explicit commits would replace the member's own pace
    while job.throttled && output(&system).await?.records < job.total() {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    // a commit waits for the output or ends its transaction, but the first one can precede the end of the last call
    let mut committed = 0;
    while committed < job.total() {
        let outcome = system.commit().await?;
        committed = outcome.iter().flat_map(|(_, result)| result).map(|it| it.offset.unsigned_abs()).sum();
    }
    let mut figures = course.wait();
    if job.throttled
        && let Some(transactions) = output(&system).await?.transactions
    {
        figures.add("commits", transactions.committed as f64);
        figures.add("aborts", transactions.aborted as f64);
    }
    system.shutdown().await;
    course.finish(figures)
}

fn emitting(course: &'static Course, out: Output) -> Subscribed {
    let job = &course.job;
    Subscription::topic(&job.topic).streams(job.streams).handle_async(async move |record| {
        out.emit(&record, Outgoing::to(job.output.as_str()).key(record.key()).value(record.value()))?;
        count(course, [&record])
    })
}

fn rejecting(course: &'static Course) -> Subscribed {
    let job = &course.job;
    let rejects = job.mode == "letters";
    let policy = FailurePolicy::retry(0).then(Then::DeadLetter(job.output.as_str().into()));
    Subscription::topic(&job.topic).streams(job.streams).on_failure(policy).handle_async(
        async move |record| {
            let counted = count(course, [&record]);
            if rejects && record.offset() % RECORDS_PER_LETTER == 0 {
                Err(HandlerError::permanent("invalid"))
            } else {
                counted
            }
        },
    )
}

async fn output(system: &ConsumerHandle) -> Result<OutputStatus> {
    Ok(system.status().await?.output.unwrap_or_default())
}
