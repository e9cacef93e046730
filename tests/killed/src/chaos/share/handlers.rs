//! The handlers of a member of the share group.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use actix::prelude::*;
use kafka_troupe::{
    FailurePolicy, HandlerError, HandlerResult, InFlight, LetterFormat, Record, Subscribed, Subscription,
    Then,
};
use troupe_killed::jobs::{Id, Job};
use troupe_killed::outputs::{self, OF_FAILED_ATTEMPT};

use super::{LETTERS, LOCK};
use crate::member::Worker;
use crate::{TOPIC, lock};

const PAST_TWO_LOCKS: Duration = Duration::from_secs(LOCK.as_secs() * 2 + 1);
/// Longer than the policy's retries take.
const FLAKY: Duration = Duration::from_millis(700);

#[derive(Clone)]
struct Runner {
    worker: Worker,
    /// When this process first attempted each job that fails transiently.
    first_attempts: Arc<Mutex<BTreeMap<Id, Instant>>>,
}

/// Each member consumes in another way.
pub fn subscribe(worker: Worker, member: usize) -> Subscribed {
    let runner = Runner { worker, first_attempts: Arc::default() };
    // enough retries that random panics give up no job
    let policy = FailurePolicy::retry(7)
        .backoff(Duration::from_millis(5), Duration::from_millis(100))
        .then(Then::DeadLetter(LETTERS.into()))
        .letters(LetterFormat::Spring);
    let topic = Subscription::topic(TOPIC).on_failure(policy);
    let topic = match member {
        0 => topic.in_flight(InFlight::window(16)),
        1 => topic,
        2 => return topic.handle(move || runner.clone()),
        3 => topic.streams(2).in_flight(InFlight::window(4)),
        _ => topic.in_flight(InFlight::window(32)).timeout(PAST_TWO_LOCKS * 2),
    };
    topic.handle_async(async move |record| runner.run(&record).await)
}

impl Runner {
    async fn run(&self, record: &Record) -> HandlerResult {
        let (worker, id @ (partition, offset)) = (&self.worker, (record.partition(), record.offset()));
        let delivery = record.delivery_count().expect("a share group counts deliveries");
        worker.journal.attempted(partition, offset, delivery)?;
        let (job, behaviour) = (Job::of(id), worker.behaviour());
        // a job that is retried for long would collect more random panics than it has retries
        if job == Job::Panicking || (job == Job::Plain && behaviour.panics_now()) {
            return worker.panic(record);
        }
        if let Some(error) = self.failure(job, id) {
            worker.emit(record, OF_FAILED_ATTEMPT)?;
            return Err(error);
        }
        let work = match job {
            Job::Long => PAST_TWO_LOCKS,
            _ => behaviour.delay().unwrap_or_else(|| Duration::from_millis(fastrand::u64(..20))),
        };
        tokio::time::sleep(work).await;
        worker.emit(record, &outputs::value(partition, &record.text()))?;
        Ok(worker.journal.handled(partition, offset, &record.text())?)
    }

    fn failure(&self, job: Job, id: Id) -> Option<HandlerError> {
        let outage = match job {
            Job::Invalid => return Some(HandlerError::permanent(io::Error::other("an invalid job"))),
            Job::Flaky => FLAKY,
            Job::Outage => PAST_TWO_LOCKS,
            Job::Plain | Job::Long | Job::Panicking => return None,
        };
        let first = *lock(&self.first_attempts).entry(id).or_insert_with(Instant::now);
        (first.elapsed() < outage).then(|| HandlerError::transient(io::Error::other("an injected outage")))
    }
}

impl Actor for Runner {
    type Context = Context<Self>;
}

impl Handler<Record> for Runner {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        let runner = self.clone();
        Box::pin(async move { runner.run(&record).await })
    }
}
