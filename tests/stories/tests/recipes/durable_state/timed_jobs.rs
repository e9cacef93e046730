//! durable-state.md: the recipes with record time, and what a calculation without timers says that they must emit.
//!
//! Each input has a key and a number. Each output is a line of text.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use actix::prelude::*;
use kafka_troupe::decoder::Json;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::state::{Changelog, Map, State, StateError, Timer};
use kafka_troupe::testkit::{Process, Simulation, StoredRecord, TestCluster, TestRecord};
use kafka_troupe::{HandlerResult, MarkError as _, Record, Subscribed, Subscription};
use troupe_stories::{number, orders};
use troupe_ways::Group;

use crate::harness::{Recipe, recipe};

pub const PARTITIONS: usize = 2;
/// The lifetime of a key, the gap between sessions, the length of a window, and the time to pay.
const PERIOD: Duration = Duration::from_secs(3);
const PERIOD_MILLIS: u64 = PERIOD.as_millis() as u64;

#[derive(Clone, Copy, Debug)]
pub enum Job {
    Deduplication,
    Sessions,
    TumblingWindows,
    /// An odd number places an order, unless its key has had one, and an even number pays it.
    Timeout,
}

impl Job {
    pub const ALL: [Self; 4] = [Self::Deduplication, Self::Sessions, Self::TumblingWindows, Self::Timeout];

    /// Reads `orders`, and writes to `output`. In a story, `process` gives each call an effect that faults can hit.
    pub fn subscribe(
        self,
        changelog: Changelog,
        output: &'static str,
        process: Option<Process>,
    ) -> Subscribed {
        Subscription::topic("orders").handle_state(changelog, async move |state: State| {
            Ok::<_, StateError>(Worker {
                job: self,
                seen: state.map("seen", Json::new())?,
                sessions: state.map("sessions", Json::new())?,
                windows: state.map("windows", Json::new())?,
                deadlines: state.map("deadlines", Json::new())?,
                state,
                output,
                process: process.clone(),
            })
        })
    }

    /// The sorted output for these inputs, once all timers have fired.
    pub fn expected(self, inputs: &[StoredRecord]) -> Vec<String> {
        let mut by_key = BTreeMap::<_, Vec<_>>::new();
        for input in inputs {
            let key = String::from_utf8_lossy(input.key.as_deref().unwrap()).into_owned();
            by_key
                .entry(key)
                .or_default()
                .push(Event { time: input.timestamp as u64, number: number(&input.text()) });
        }

        let mut lines = Vec::new();
        for (key, events) in by_key {
            let results = match self {
                Self::Deduplication => expected_firsts(&events),
                Self::Sessions => expected_sessions(&events),
                Self::TumblingWindows => expected_windows(&events),
                Self::Timeout => expected_payment(&events),
            };
            lines.extend(results.into_iter().map(|result| format!("{key} {result}")));
        }

        lines.sort();
        lines
    }
}

/// One input of a key.
struct Event {
    time: u64,
    number: u64,
}

fn expected_firsts(events: &[Event]) -> Vec<String> {
    let mut blocked_until = 0;
    let mut firsts = Vec::new();

    for event in events {
        if event.time >= blocked_until {
            blocked_until = event.time + PERIOD_MILLIS;
            firsts.push(event.number.to_string());
        }
    }
    firsts
}

fn expected_sessions(events: &[Event]) -> Vec<String> {
    let mut sessions = Vec::<Vec<u64>>::new();

    for event in events {
        let open =
            sessions.last_mut().filter(|times| times.iter().any(|time| event.time < time + PERIOD_MILLIS));
        match open {
            Some(times) => times.push(event.time),
            None => sessions.push(vec![event.time]),
        }
    }

    let describe =
        |times: &Vec<u64>| format!("{} until {}", times.len(), times.iter().max().unwrap() + PERIOD_MILLIS);
    sessions.iter().map(describe).collect()
}

fn expected_windows(events: &[Event]) -> Vec<String> {
    let window_of = |event: &Event| event.time / PERIOD_MILLIS;
    let windows = BTreeSet::from_iter(events.iter().map(window_of));

    let count = |window| events.iter().filter(|event| window_of(event) == window).count();
    windows.into_iter().map(|window| format!("{} in window {window}", count(window))).collect()
}

fn expected_payment(events: &[Event]) -> Vec<String> {
    let Some(placed) = events.iter().position(|event| event.number % 2 == 1) else { return Vec::new() };
    let deadline = events[placed].time + PERIOD_MILLIS;

    let is_paid = events[placed..].iter().any(|event| event.number % 2 == 0 && event.time < deadline);
    vec![if is_paid { "paid" } else { "timed out" }.to_owned()]
}

#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Session {
    clicks: u64,
    end: SystemTime,
}

#[derive(Clone)]
struct Worker {
    job: Job,
    state: State,
    seen: Map<String, bool>,
    sessions: Map<String, Session>,
    windows: Map<(String, u64), u64>,
    deadlines: Map<String, SystemTime>,
    output: &'static str,
    process: Option<Process>,
}

impl Worker {
    fn emit(&self, key: &str, result: impl std::fmt::Display) -> HandlerResult {
        let line =
            Outgoing::to(self.output).partition(self.state.partition()).value(format!("{key} {result}"));
        Ok(self.state.emit(line)?)
    }

    fn deduplicate(&self, id: &str, number: u64) -> HandlerResult {
        if self.seen.get(id)?.is_some() {
            return Ok(());
        }

        self.seen.put_for(id, &true, PERIOD)?;
        self.emit(id, number)
    }

    fn click(&self, user: &str) -> HandlerResult {
        let now = self.state.now();
        if self.sessions.get(user)?.is_some_and(|session| session.end <= now) {
            self.close_session(user)?;
        }

        let mut session = self.sessions.get(user)?.unwrap_or(Session { clicks: 0, end: now });
        session.clicks += 1;
        session.end = session.end.max(now + PERIOD);

        self.sessions.put(user, &session)?;
        Ok(self.state.wake_at("close", user, session.end)?)
    }

    fn close_session(&self, user: &str) -> HandlerResult {
        let Some(session) = self.sessions.get(user)? else { return Ok(()) };
        self.sessions.delete(user)?;

        self.emit(
            user,
            format!("{} until {}", session.clicks, session.end.duration_since(UNIX_EPOCH)?.as_millis()),
        )
    }

    fn count(&self, page: &str) -> HandlerResult {
        let window = self.state.now().duration_since(UNIX_EPOCH)?.as_secs() / PERIOD.as_secs();
        let key = (page.to_owned(), window);

        self.windows.put(&key, &(self.windows.get(&key)?.unwrap_or(0) + 1))?;
        Ok(self.state.wake_at(
            "close",
            &key,
            UNIX_EPOCH + Duration::from_secs((window + 1) * PERIOD.as_secs()),
        )?)
    }

    fn close_window(&self, key: &(String, u64)) -> HandlerResult {
        let count = self.windows.get(key)?.unwrap_or(0);
        self.windows.delete(key)?;

        self.emit(&key.0, format!("{count} in window {}", key.1))
    }

    fn place(&self, order: &str) -> HandlerResult {
        if self.seen.get(order)?.is_some() {
            return Ok(());
        }

        let deadline = self.state.now() + PERIOD;
        self.seen.put(order, &true)?;
        self.deadlines.put(order, &deadline)?;
        Ok(self.state.wake_at("timeout", order, deadline)?)
    }

    fn pay(&self, order: &str) -> HandlerResult {
        if self.deadlines.get(order)?.is_none_or(|deadline| deadline <= self.state.now()) {
            return Ok(());
        }

        self.deadlines.delete(order)?;
        self.state.cancel("timeout", order)?;
        self.emit(order, "paid")
    }

    fn time_out(&self, order: &str) -> HandlerResult {
        self.deadlines.delete(order)?;
        self.emit(order, "timed out")
    }

    /// The effect comes after the writes, so that its faults must undo them.
    fn then_effect(&self, name: &'static str, result: HandlerResult) -> ResponseFuture<HandlerResult> {
        let process = self.process.clone();

        Box::pin(async move {
            if let Some(process) = process {
                process.effect(name, || ()).await.transient()?;
            }
            result
        })
    }
}

impl Actor for Worker {
    type Context = Context<Self>;
}

impl Handler<Record> for Worker {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        let key = String::from_utf8_lossy(record.key().unwrap_or_default());
        let number = number(&record.text());

        let result = match self.job {
            Job::Deduplication => self.deduplicate(&key, number),
            Job::Sessions => self.click(&key),
            Job::TumblingWindows => self.count(&key),
            Job::Timeout if number % 2 == 1 => self.place(&key),
            Job::Timeout => self.pay(&key),
        };
        self.then_effect("record", result)
    }
}

impl Handler<Timer> for Worker {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, timer: Timer, _: &mut Context<Self>) -> Self::Result {
        let result = match self.job {
            Job::Deduplication => unreachable!("it sets no timer"),
            Job::Sessions => self.close_session(&timer.key::<String>().unwrap()),
            Job::TumblingWindows => self.close_window(&timer.key().unwrap()),
            Job::Timeout => self.time_out(&timer.key::<String>().unwrap()),
        };
        self.then_effect("timer", result)
    }
}

pub fn sorted_output(cluster: &TestCluster, topic: &str) -> Vec<String> {
    let mut lines = Vec::from_iter(cluster.records(topic).iter().map(StoredRecord::text));
    lines.sort();
    lines
}

/// A story writes its inputs within its first 10 s. They are dated out of order within that time, which the grace covers.
fn story(job: Job, group: Group) -> Simulation {
    const GRACE: Duration = Duration::from_secs(11);

    Simulation::new(async move |run| {
        let cluster = group.cluster(3).topic("orders", PARTITIONS).topic("results", PARTITIONS);
        let cluster = run.cluster(cluster.compacted_topic("state", PARTITIONS));

        let storage = super::Storage::default();
        run.members(2, cluster.config("billing").exactly_once(true), move |builder, process| {
            builder.subscription(job.subscribe(
                storage.for_next_process(Changelog::topic("state").record_time(GRACE)),
                "results",
                Some(process),
            ))
        });

        let dated = orders(40)
            .into_iter()
            .zip(0..)
            .map(|(order, index)| order.timestamp(index * 200 + index * 7 % 4 * 600));
        let _: Vec<TestRecord> = run.inputs("orders", dated);
        run.settle().await;

        let expected = job.expected(&cluster.records("orders"));
        for _ in 0..300 {
            if sorted_output(&cluster, "results") == expected {
                break;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }

        run.finish().await;
        assert_eq!(sorted_output(&cluster, "results"), expected);
    })
}

recipe! {
    /// durable-state.md: a record passes unless one with its id has passed within the lifetime.
    deduplication,
    Recipe { simulation: |group| story(Job::Deduplication, group), usual_group: Group::Cooperative, groups: Group::is_broker_group }
}

recipe! {
    /// durable-state.md: a session ends when its user has been idle for the gap.
    sessions,
    Recipe { simulation: |group| story(Job::Sessions, group), usual_group: Group::Consumer, groups: Group::is_broker_group }
}

recipe! {
    /// durable-state.md: each tumbling window is emitted once, with all its records.
    tumbling_windows,
    Recipe { simulation: |group| story(Job::TumblingWindows, group), usual_group: Group::Cooperative, groups: Group::is_broker_group }
}
