//! An actor with durable state, which appends each of its calls to a list.
//!
//! A call reads the list and writes it back before it can fail. A write that is lost, repeated or not undone
//! therefore stays visible until the end of the run, where `verdict` looks for it.

mod verdict;

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::decoder::Utf8;
use kafka_troupe::state::{Changelog, Map, State, Timer};
use kafka_troupe::{HandlerError, HandlerResult, Record, Subscribed, Subscription};
use tokio::time::sleep;
use troupe_ways::CHANGELOG;

use super::Choice::{FailingCalls, OnDisk, RecordTime};
use super::application::{Application, Attempt};
use super::{Id, waits};
pub use verdict::{await_timers, check};

/// The map with a list for each record key. An item such as `1@17/40` says that attempt 40 has handled `1@17`.
const CALLS: &str = "calls";
/// The key of the list in that map which has the calls of timers.
const FIRED: &str = "fired";
/// The name of each timer. Its key is the input that has set it.
const REMINDER: &str = "reminder";

fn sets_timer(Id(_, offset): Id) -> bool {
    offset % 4 == 1
}

/// The grace of record time.
const GRACE: Duration = Duration::from_millis(500);

/// With record time, the delay of an input's timer follows from its offset, so that the verdict knows it.
fn delay_in_record_time(Id(_, offset): Id) -> Duration {
    Duration::from_millis(offset.unsigned_abs() * 700 % 3_000)
}

pub fn subscribe(app: Arc<Application>, topic: Subscription) -> Subscribed {
    let changelog = Changelog::topic(CHANGELOG);
    let changelog =
        if app.scene.has(RecordTime) { changelog.record_time(GRACE) } else { changelog.wall_clock() };
    // The cache has room for a few entries.
    let changelog =
        if app.scene.has(OnDisk) { changelog.on_disk("/state").max_bytes(2_000) } else { changelog };

    topic.handle_state(changelog, async move |state: State| {
        app.query().await;

        let calls = state.map(CALLS, Utf8)?;
        Ok::<_, HandlerError>(Ledger { app: Arc::clone(&app), state, calls })
    })
}

#[derive(Clone)]
struct Ledger {
    app: Arc<Application>,
    state: State,
    calls: Map<String, String>,
}

impl Ledger {
    fn append(&self, key: &str, input: Id, attempt: u64) -> HandlerResult {
        let list = self.calls.get(key)?.unwrap_or_default();
        self.calls.put(key, &format!("{list} {input}/{attempt}"))?;
        Ok(())
    }

    async fn handle_record(self, record: Record) -> HandlerResult {
        let scene = &self.app.scene;
        let input = Id::of(&record);
        let attempt = Attempt::begin(&self.app, vec![record.clone()]);
        scene.journal().record_times.insert(input, self.state.now());

        let key = String::from_utf8_lossy(record.key().unwrap_or_default());
        self.append(&key, input, attempt.number)?;
        if sets_timer(input) {
            let delay = if scene.has(RecordTime) {
                delay_in_record_time(input)
            } else {
                scene.chance.millis(0, 3_000)
            };
            self.state.wake_after(REMINDER, &input.to_string(), delay)?;
        }

        attempt.emit(false)?;
        attempt.work(true).await?;

        scene.journal().stored.insert(input);
        attempt.succeed();
        Ok(())
    }

    async fn handle_timer(self, timer: Timer) -> HandlerResult {
        let scene = &self.app.scene;
        let input = Id::parse(&timer.key::<String>()?).expect("the key of a timer is an input");
        let attempt = Attempt::begin(&self.app, Vec::new()).number;
        scene.trace.log(format_args!("attempt {attempt} has the timer of {input}"));
        waits::check_timer(scene, &timer);

        // the attempt has also failed if it is dropped while it sleeps
        scene.journal().failed_attempts.insert(attempt);
        self.append(FIRED, input, attempt)?;
        sleep(scene.chance.millis(0, 30)).await;

        if scene.is_troubled() && scene.chance.once_in(5) && scene.meets(FailingCalls) {
            return Err("a failed timer".into());
        }
        scene.journal().failed_attempts.remove(&attempt);
        Ok(())
    }
}

impl Actor for Ledger {
    type Context = Context<Self>;
}

impl Handler<Record> for Ledger {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        Box::pin(self.clone().handle_record(record))
    }
}

impl Handler<Timer> for Ledger {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, timer: Timer, _: &mut Context<Self>) -> Self::Result {
        Box::pin(self.clone().handle_timer(timer))
    }
}
