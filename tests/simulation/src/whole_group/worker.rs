//! Handlers that are slow, fail and panic at random.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use actix::prelude::*;
use futures_util::StreamExt as _;
use kafka_troupe::testkit::internals::Chance;
use kafka_troupe_actors::{HandlerError, HandlerResult, KafkaStream, Output, Record};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::InFlight;
use tokio::time::{Instant, sleep};

use super::freezing::Freezes;
use super::handling::OnFailure;
use super::history::History;
use super::letters;
use super::load::Load;
use super::offset_storage::Storage;
use super::plan::Plan;
use crate::INJECTED_PANIC;

/// The state that all handlers of a member share.
pub struct HandlerState {
    pub member: String,
    /// The member's name and start number, which identify its sessions.
    pub process: String,
    pub storage: Storage,
    /// Cleared when the process is killed. Handlers have no effect after that.
    pub alive: AtomicBool,
    pub history: History,
    pub chance: Chance,
    /// While set, handlers do not fail.
    pub steady: Arc<AtomicBool>,
    pub plan: Plan,
    pub load: Arc<Load>,
    pub freezes: Arc<Freezes>,
    /// Set in a pipeline.
    pub output: OnceLock<Output>,
}

/// What a handler does with a record.
enum Action {
    AtOnce,
    After(Duration),
    Fail,
    Panic,
    Transient,
    Permanent,
    Hang,
}

impl HandlerState {
    pub fn is_alive(&self) -> bool {
        self.alive.load(Ordering::SeqCst)
    }

    fn draw(&self, partition: &TopicPartition) -> Action {
        let steady = self.steady.load(Ordering::SeqCst);
        match self.plan.per_record {
            Some(_) if steady => return Action::AtOnce,
            Some(_) if self.load.targets().poisoned.as_ref() == Some(partition) => return Action::Fail,
            Some(time) => return Action::After(time),
            None => {}
        }
        let is_unset = self.plan.on_failure == OnFailure::Unset;
        if self.plan.service.iter().flat_map(|it| &it.outage).any(|it| it.contains(&Instant::now())) {
            return if is_unset { Action::Fail } else { Action::Transient };
        }
        let service = self.plan.service.as_ref().filter(|_| !steady);
        match self.chance.draw(|rng| rng.u32(..400)) {
            40..46 if service.is_some() => Action::Transient,
            // without a policy, a permanent error needs an operator
            46..49 if service.is_some() && !is_unset => Action::Permanent,
            49..52 if service.is_some_and(|it| it.timeout.is_some()) => Action::Hang,
            0 if !steady => Action::Panic,
            1..5 if !steady => Action::Fail,
            5..8 if self.plan.slow_handlers && !self.plan.calm => {
                Action::After(self.chance.millis(1_000, 8_000))
            }
            8..40 => Action::After(self.chance.millis(1, 300)),
            _ => Action::AtOnce,
        }
    }

    /// Carries out an action that is a failure. The failure policy applies only to a record that fails alone.
    fn outcome(&self, action: &Action, records: &[Record]) -> HandlerResult {
        if let (Action::Panic | Action::Fail | Action::Permanent, [record]) = (action, records) {
            self.fail(record);
        }
        match action {
            Action::Panic => panic!("{INJECTED_PANIC}"),
            Action::Fail => Err("injected handler error".into()),
            Action::Transient => self.refuse("transient errors").map_err(HandlerError::transient),
            Action::Permanent => self.refuse("permanent errors").map_err(HandlerError::permanent),
            Action::AtOnce | Action::After(_) | Action::Hang => Ok(()),
        }
    }

    fn refuse(&self, what: &'static str) -> HandlerResult {
        self.history.count(what);
        Err(format!("one of the injected {what}").into())
    }

    /// An asynchronous call, up to the point where its records are stored. It never ends in a killed process.
    pub fn work(self: &Arc<Self>, records: Vec<Record>) -> impl Future<Output = HandlerResult> + use<> {
        let (shared, is_alive) = (Arc::clone(self), self.is_alive());
        let limit = self.plan.service.as_ref().and_then(|it| Some(Instant::now() + it.timeout?));
        async move {
            let action = if is_alive { shared.draw(&partition_of(&records[0])) } else { Action::Hang };
            shared.outcome(&action, &records)?;
            let mut timed = Timed { shared: &shared, records: &records, limit };
            match action {
                Action::After(time) => sleep(time).await,
                Action::Hang => std::future::pending().await,
                _ => {}
            }
            timed.limit = None;
            if shared.is_alive() { Ok(()) } else { std::future::pending().await }
        }
    }

    /// Waits for the application's store, which sometimes fails or panics. It never answers a killed process.
    pub async fn use_store(&self, failures: &'static str) -> HandlerResult {
        sleep(self.chance.millis(0, 200)).await;
        let may_fail = !self.steady.load(Ordering::SeqCst) && self.plan.per_record.is_none();
        match self.chance.draw(|rng| rng.u32(..30)) {
            _ if !self.is_alive() => std::future::pending().await,
            0 if may_fail => panic!("{INJECTED_PANIC}"),
            1..4 if may_fail => self.refuse(failures),
            _ => Ok(()),
        }
    }

    /// Checks that this member, unless it was killed, has the partition and its lease.
    pub fn check_owner(&self, partition: &TopicPartition, action: std::fmt::Arguments<'_>) {
        if self.is_alive() && !self.history.may_have_lost_its_topic(partition) {
            self.history.trace.log(format_args!("{} {action}", self.member));
            self.freezes.check(format_args!("{} {action}", self.member));
            self.history.check_owner(&self.member, &self.process, partition, action);
        }
    }

    pub fn take(&self, record: &Record, in_flight: InFlight) -> TopicPartition {
        let partition = partition_of(record);
        // the output of earlier records may not be stored yet
        let in_flight = self.output.get().map_or(in_flight, |_| InFlight::window(2));
        self.freezes.check(format_args!("{} got {partition}@{}", self.member, record.offset()));
        self.history.delivered(self, in_flight, &partition, record);
        partition
    }

    pub fn done(&self, record: &Record) {
        self.output.get().map_or_else(|| self.note_done(record), |output| letters::emit(output, record));
    }

    fn note_done(&self, record: &Record) {
        self.history.done(&self.member, &partition_of(record), record.offset(), &record.text());
    }

    /// Notes a handler's error or panic. A skipped record counts as handled.
    pub fn fail(&self, record: &Record) {
        self.history.failed(&partition_of(record), record.offset());
        if self.plan.on_failure == OnFailure::Skips {
            self.history.count("skipped");
            self.note_done(record);
        } else if self.plan.on_failure == OnFailure::DeadLetters {
            self.history.awaits_letter(&partition_of(record), record.offset());
        }
    }
}

pub fn partition_of(record: &Record) -> TopicPartition {
    TopicPartition::new(record.topic(), record.partition())
}

/// Pulls a stream to its end. Each pull acknowledges the previous record.
pub async fn pull(shared: Arc<HandlerState>, mut stream: KafkaStream) {
    while let Some(pulled) = stream.next().await {
        let Ok(record) = pulled else { continue };
        let partition = shared.take(&record, InFlight::one());
        if let Action::After(time) = shared.draw(&partition) {
            sleep(time).await;
        }
        if !shared.is_alive() {
            return;
        }
        shared.done(&record);
    }
}

/// A synchronous handler.
pub struct Quick(pub Arc<HandlerState>);

/// An asynchronous handler.
pub struct Patient(pub Arc<HandlerState>);

impl Actor for Quick {
    type Context = Context<Self>;
}

impl Actor for Patient {
    type Context = Context<Self>;
}

impl Handler<Record> for Quick {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Self::Context) -> HandlerResult {
        let shared = &self.0;
        if !shared.is_alive() {
            return Ok(());
        }
        let partition = shared.take(&record, shared.plan.in_flight);
        shared.outcome(&shared.draw(&partition), std::slice::from_ref(&record))?;
        shared.done(&record);
        Ok(())
    }
}

impl Handler<Record> for Patient {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Self::Context) -> Self::Result {
        let shared = Arc::clone(&self.0);
        if shared.is_alive() {
            shared.take(&record, shared.plan.in_flight);
        }
        let call = shared.work(vec![record.clone()]);
        Box::pin(async move { call.await.map(|()| shared.done(&record)) })
    }
}

/// Notes a call that its timeout has cut off as a failure.
struct Timed<'a> {
    shared: &'a HandlerState,
    records: &'a [Record],
    limit: Option<Instant>,
}

impl Drop for Timed<'_> {
    fn drop(&mut self) {
        if self.limit.is_some_and(|limit| limit <= Instant::now()) && self.shared.is_alive() {
            self.shared.history.count("timeouts");
            let _ = self.shared.outcome(&Action::Fail, self.records);
        }
    }
}
