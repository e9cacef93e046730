//! Handlers that are slow, fail and panic at random.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use actix::prelude::*;
use futures_util::StreamExt as _;
use kafka_troupe_actors::{HandlerResult, KafkaStream, Record};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::InFlight;

use crate::chance::Chance;
use crate::freezing::Freezes;
use crate::handling::OnFailure;
use crate::history::{History, Taker};
use crate::load::Load;
use crate::storage::Storage;

/// The message of a deliberate handler panic.
pub const INJECTED_PANIC: &str = "injected handler panic";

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
    /// Handlers occasionally take seconds.
    pub slow: bool,
    /// In a loaded run, the time for every record until the faults are over.
    pub per_record: Option<Duration>,
    pub load: Arc<Load>,
    pub freezes: Arc<Freezes>,
    pub in_flight: InFlight,
    pub on_failure: OnFailure,
}

/// What a handler does with a record.
enum Action {
    AtOnce,
    After(Duration),
    Fail,
    Panic,
}

impl HandlerState {
    fn is_alive(&self) -> bool {
        self.alive.load(Ordering::SeqCst)
    }

    fn draw(&self, partition: &TopicPartition) -> Action {
        let steady = self.steady.load(Ordering::SeqCst);
        match self.per_record {
            Some(_) if steady => return Action::AtOnce,
            Some(_) if self.load.targets().poisoned.as_ref() == Some(partition) => return Action::Fail,
            Some(time) => return Action::After(time),
            None => {}
        }
        match self.chance.draw(|rng| rng.u32(..400)) {
            0 if !steady => Action::Panic,
            1..5 if !steady => Action::Fail,
            5..8 if self.slow => Action::After(self.chance.millis(1_000, 8_000)),
            8..40 => Action::After(self.chance.millis(1, 300)),
            _ => Action::AtOnce,
        }
    }

    fn take(&self, record: &Record, in_flight: InFlight) -> TopicPartition {
        let partition = TopicPartition::new(record.topic(), record.partition());
        let taker = Taker { member: &self.member, process: &self.process, storage: self.storage, in_flight };
        self.freezes.check(format_args!("{} got {partition}@{}", self.member, record.offset()));
        self.history.delivered(taker, &partition, record.offset(), &record.text());
        partition
    }

    fn done(&self, partition: &TopicPartition, record: &Record) {
        self.history.done(&self.member, partition, record.offset(), &record.text());
    }

    /// Notes a handler's error or panic. A skipped record counts as handled.
    fn fail(&self, partition: &TopicPartition, record: &Record) {
        if self.on_failure == OnFailure::Skips {
            self.history.count("skipped");
            self.done(partition, record);
        }
    }
}

/// Pulls a stream to its end. Each pull acknowledges the previous record.
pub async fn pull(shared: Arc<HandlerState>, mut stream: KafkaStream) {
    while let Some(pulled) = stream.next().await {
        let Ok(record) = pulled else { continue };
        let partition = shared.take(&record, InFlight::one());
        if let Action::After(time) = shared.draw(&partition) {
            tokio::time::sleep(time).await;
        }
        if !shared.is_alive() {
            return;
        }
        shared.done(&partition, &record);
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
        let partition = shared.take(&record, shared.in_flight);
        let action = shared.draw(&partition);
        if matches!(action, Action::Panic | Action::Fail) {
            shared.fail(&partition, &record);
        }
        match action {
            Action::Panic => panic!("{INJECTED_PANIC}"),
            Action::Fail => return Err("injected handler error".into()),
            Action::AtOnce | Action::After(_) => {
                shared.done(&partition, &record);
            }
        }
        Ok(())
    }
}

impl Handler<Record> for Patient {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Self::Context) -> Self::Result {
        let shared = Arc::clone(&self.0);
        if !shared.is_alive() {
            return Box::pin(std::future::pending());
        }
        let partition = shared.take(&record, shared.in_flight);
        Box::pin(async move {
            let action = shared.draw(&partition);
            if matches!(action, Action::Panic | Action::Fail) {
                shared.fail(&partition, &record);
            }
            match action {
                Action::Panic => panic!("{INJECTED_PANIC}"),
                Action::Fail => return Err("injected handler error".into()),
                Action::After(time) => tokio::time::sleep(time).await,
                Action::AtOnce => {}
            }
            if !shared.is_alive() {
                return std::future::pending().await;
            }
            shared.done(&partition, &record);
            Ok(())
        })
    }
}
