//! One process of the application: its subscription, and calls that are slow, hang, fail and panic.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use actix::prelude::*;
use futures_util::StreamExt as _;
use futures_util::future::select_all;
use kafka_troupe::testkit::Process;
use kafka_troupe_actors::consumer_system::Builder;
use kafka_troupe_actors::{AckToken, HandlerError, HandlerResult, KafkaStream, Output, Record, Subscription};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::{FailurePolicy, Outgoing, Then};
use tokio::time::{Instant, sleep, timeout};
use troupe_ways::Way;

use super::Choice::*;
use super::journal::Excuse;
use super::lookups::Prices;
use super::standstill::Stall;
use super::subscribing::consume;
use super::{
    DEAD_LETTERS, INPUT, Id, LIMIT, MAX_MESSAGE_BYTES, OUTPUT, PARTNER, RECOVERY_TIMEOUT, RETRIES, Scene,
    waits,
};
use crate::INJECTED_PANIC;
use crate::shared_actor::Response;

/// The size of a usual output record's value.
pub const OUTPUT_BYTES: usize = 500;
/// The most records of a batch, and of a window.
pub const WIDTH: usize = 4;
/// How long a call hangs unless it times out. This exceeds the drain timeout.
const HANG: Duration = Duration::from_secs(7);
/// The number, in each of two partitions, of the record whose output the topic rejects.
pub const REJECTED_RECORD: i64 = 17;
/// The record whose calls return a permanent error.
pub const REFUSED_RECORD: Id = Id(0, 13);
/// The record whose calls end an actor that streams share.
pub const FATAL_RECORD: Id = Id(2, 7);
/// The error of a call that has stopped waiting, because its partition is leaving.
const RELEASED: &str = "the partition is leaving";

pub fn is_release(error: &HandlerError) -> bool {
    error.to_string().contains(RELEASED)
}

pub fn has_rejected_output(Id(partition, offset): Id) -> bool {
    offset == REJECTED_RECORD && partition < 2
}

pub struct Application {
    pub scene: Arc<Scene>,
    pub process: Process,
    pub output: Output,
    pub prices: Option<Prices>,
    /// How many records the process has emitted for inputs that are still deferred.
    pub waiting_outputs: AtomicUsize,
}

/// One call of a handler. It has failed unless it [succeeds](Self::succeed) before it is dropped.
pub struct Attempt {
    app: Arc<Application>,
    pub number: u64,
    /// If such a call fails or times out, it ends its actor, and the window's records are delivered again.
    pub closes_window: bool,
    began: Instant,
    records: Vec<Record>,
    /// The call has failed only because its partition is leaving.
    is_released: AtomicBool,
}

impl Attempt {
    pub fn begin(app: &Arc<Application>, records: Vec<Record>) -> Self {
        waits::check_records(&app.scene, &records);

        let mut journal = app.scene.journal();
        journal.attempts += 1;
        app.scene.trace.log(format_args!("attempt {} with {records:?}", journal.attempts));
        Self {
            app: Arc::clone(app),
            number: journal.attempts,
            closes_window: false,
            began: Instant::now(),
            records,
            is_released: false.into(),
        }
    }

    /// Emits the result of each record, or only those that the topic rejects.
    pub fn emit(&self, is_summarized: bool) -> HandlerResult {
        let scene = &self.app.scene;
        for record in self.records.iter().filter(|_| scene.has(Emits)) {
            let id = Id::of(record);
            if has_rejected_output(id) && scene.meets(RejectedWrites) {
                if scene.has(SettledRejections) {
                    scene.journal().failed.insert(id);
                    if [Batches, GatheredBatches, PartitionActor, Transactions]
                        .into_iter()
                        .any(|it| scene.has(it))
                    {
                        scene.journal().excuse(Excuse::LostProgress, Instant::now(), RECOVERY_TIMEOUT);
                    }
                }
                // the writer compresses a record that is too large
                let mut noise = vec![0; MAX_MESSAGE_BYTES];
                scene.chance.draw(|rng| rng.fill(&mut noise));
                self.app.output.emit(record, Outgoing::to(OUTPUT).value(noise))?;
            } else if !is_summarized {
                self.app.output.emit(record, result(self.number, &[id]))?;
            }
        }
        Ok(())
    }

    /// Waits as for a server.
    async fn take_time(&self) {
        let scene = &self.app.scene;

        if scene.strikes(HungCalls, 40) {
            scene.journal().hanging =
                self.records.first().map(|it| (TopicPartition::new(it.topic(), it.partition()), it.offset()));
            sleep(HANG).await;
        } else if scene.strikes(SlowCalls, 8) {
            sleep(scene.chance.millis(50, 900)).await;
        } else if scene.chance.once_in(2) {
            // the ends of a shared actor must find calls to cancel
            let longest = if scene.has(SharedActor) { 400 } else { 5 };
            sleep(scene.chance.millis(1, longest)).await;
        }
    }

    /// Waits as for room in a store, until a partition of the call begins to leave.
    async fn await_room(&self) -> HandlerResult {
        let scene = &self.app.scene;
        if !scene.has(Backpressure) || !scene.strikes(Backpressure, 4) {
            return Ok(());
        }

        let released = select_all(self.records.iter().map(|record| Box::pin(record.released())));
        if timeout(scene.chance.millis(100, 1_500), released).await.is_err() {
            return Ok(());
        }

        scene.trace.log(format_args!("attempt {} is released", self.number));
        self.is_released.store(true, SeqCst);
        // a policy that saw this error would give the record up at once
        Err(HandlerError::permanent(RELEASED))
    }

    /// Does the work. Three records always fail if the run has their choice.
    pub async fn work(&self, is_actor: bool) -> HandlerResult {
        let scene = &self.app.scene;
        let has = |id, fault| self.records.iter().any(|it| Id::of(it) == id) && scene.meets(fault);
        if scene.plan.response != Response::Direct {
            self.take_time().await;
            self.await_room().await?;
        }
        if let Some(mirror) = scene.mirror.get() {
            mirror.send(self.number).await?;
        }
        self.app.prices.iter().try_for_each(|prices| prices.look_up(scene))?;
        if has(Id(1, 11), PanickingCalls) || scene.strikes(PanickingCalls, 50) {
            if is_actor {
                scene.journal().excuse(Excuse::Redelivery, Instant::now(), Duration::ZERO);
            }
            panic!("{INJECTED_PANIC}");
        }
        let error = match () {
            () if scene.is_stalled_by(Stall::OutageWithRestarts) => HandlerError::transient("a long outage"),
            () if has(FATAL_RECORD, SharedActor) => "a fatal record".into(),
            () if has(REFUSED_RECORD, FailingCalls) => HandlerError::permanent("a bad record"),
            () if scene.strikes(FailingCalls, 25) => HandlerError::transient("an outage"),
            () if scene.strikes(FailingCalls, 25) => "an unmarked error".into(),
            () => return Ok(()),
        };
        if scene.has(Emits) && scene.chance.once_in(4) {
            self.leave_task_behind();
        }
        Err(error)
    }

    /// Starts a task that emits after the attempt has failed.
    fn leave_task_behind(&self) {
        let (app, number, record) = (Arc::clone(&self.app), self.number, self.records[0].clone());
        let task = async move {
            sleep(app.scene.chance.millis(1, 200)).await;
            // the checks find this output if it is accepted
            let _ = app.output.emit(&record, result(number, &[Id::of(&record)]));
        };

        // a call on the application's runtime cannot start a local task
        if matches!(self.app.scene.plan.way, Some(Way::OnRuntime | Way::OnRuntimeByKey)) {
            tokio::spawn(task);
        } else {
            actix::spawn(task);
        }
    }

    pub fn succeed(mut self) {
        let mut journal = self.app.scene.journal();
        for record in self.records.drain(..) {
            let calls = journal.successes.entry(Id::of(&record)).or_default();
            calls.insert(calls.partition_point(|began| *began <= self.began), self.began);
        }
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        if self.records.is_empty() {
            return;
        }
        let scene = &self.app.scene;

        // The end of a process is no failure of its records, so it gives no policy a reason to settle them.
        if self.app.process.is_killed() {
            scene.trace.log(format_args!("attempt {} has ended with its process", self.number));

            // the output of a pulled record does not wait for the end of a call
            if !scene.has(Pull) {
                scene.journal().failed_attempts.insert(self.number);
            }
            return;
        }

        scene.trace.log(format_args!("attempt {} has failed", self.number));
        let mut journal = scene.journal();
        journal.failed_attempts.insert(self.number);
        if !self.is_released.load(SeqCst) {
            journal.failed.extend(self.records.iter().map(Id::of));
        }

        if self.closes_window {
            journal.excuse(Excuse::Redelivery, Instant::now(), Duration::ZERO);
        }
    }
}

/// The output that an attempt derives from these inputs.
pub fn result(attempt: u64, inputs: &[Id]) -> Outgoing<'static> {
    let inputs: Vec<_> = inputs.iter().map(Id::to_string).collect();
    let text = format!("{attempt} {} ", inputs.join(" "));
    let padding = ".".repeat(OUTPUT_BYTES.saturating_sub(text.len()));
    Outgoing::to(OUTPUT).value(text + &padding)
}

impl Application {
    pub async fn call(self: Arc<Self>, records: Vec<Record>, is_actor: bool) -> HandlerResult {
        let attempt = Attempt::begin(&self, records);
        attempt.emit(false)?;
        attempt.work(is_actor).await?;
        self.scene.journal().stored.extend(attempt.records.iter().map(Id::of));
        attempt.succeed();
        Ok(())
    }

    pub fn policy(&self) -> Option<FailurePolicy> {
        let endings = [
            (StopPartition, Then::StopPartition),
            (StopStream, Then::StopStream),
            (Skip, Then::Skip),
            (DeadLetter, Then::DeadLetter(DEAD_LETTERS.into())),
        ];
        let (_, then) = endings.into_iter().find(|(choice, _)| self.scene.has(*choice))?;

        let retries = self.scene.chance.draw(|rng| rng.u32(..3));
        self.scene.journal().note_retries(retries);

        let mut policy = FailurePolicy::retry(retries)
            .backoff(Duration::from_millis(50), Duration::from_secs(1))
            .then(then.clone());
        if self.scene.has(SettledRejections) {
            policy = policy.rejected_output(if then == Then::Skip {
                then
            } else {
                Then::DeadLetter(DEAD_LETTERS.into())
            });
        }
        if self.scene.has(KeepRetrying) {
            policy = policy.keep_retrying();
        }
        if self.scene.has(GivesUpAtOnce) {
            policy = policy.give_up_at_once();
        }
        if self.scene.has(TransientTimeouts) {
            policy = policy.transient_timeouts();
        }
        if self.scene.has(Limit) {
            policy = policy.give_up_at_most(LIMIT.0, LIMIT.1);
        }
        Some(match self.scene.has(RetryTopics) {
            true => policy.retry_topics([(RETRIES, Duration::from_secs(1))]).allow_reordering(),
            false => policy,
        })
    }

    /// Waits as for a database, which is sometimes slow.
    pub async fn query(&self) {
        let scene = &self.scene;
        let longest = if scene.is_troubled() && scene.chance.once_in(4) { 900 } else { 5 };

        sleep(scene.chance.millis(1, longest)).await;
    }

    fn add_closures(self: &Arc<Self>, builder: Builder) -> Builder {
        let assigning = Arc::clone(self);

        let builder = builder.only_rewinds().on_assigned(async move |assigned| {
            assigning.query().await;
            if assigning.scene.is_troubled() && assigning.scene.chance.once_in(3) {
                return Err("an outage");
            }

            let committed = assigned.partitions.into_iter();
            Ok(Vec::from_iter(committed.filter_map(|(partition, offset)| Some((partition, offset?)))))
        });
        builder.on_revoked(async |_| HandlerResult::Ok(()))
    }

    pub fn subscribe(self: Arc<Self>, mut builder: Builder) -> Builder {
        if self.scene.has(RebalanceClosures) {
            builder = self.add_closures(builder);
        }

        let member = builder.pending_handle();
        if !self.scene.has(CoPartitioned) {
            return builder.subscription(consume(self, Subscription::topic(INPUT), member));
        }
        let builder = builder.co_partitioned([INPUT, PARTNER]);
        if self.scene.has(PartitionActor) || self.scene.has(DurableState) {
            // the actors' database and a changelog know a partition only by its number
            let partner = Subscription::topic(PARTNER).handle_async(async |_| HandlerResult::Ok(()));
            builder.subscription(partner).subscription(consume(self, Subscription::topic(INPUT), member))
        } else {
            builder.subscription(consume(self, Subscription::topics([INPUT, PARTNER]), member))
        }
    }

    /// Pulls a stream to its end.
    pub async fn pull(self: Arc<Self>, mut stream: KafkaStream) {
        while let Some(Pulled { records, token }) = self.pull_next(&mut stream).await {
            let call = Arc::clone(&self).call(records, false);
            match token {
                Some(token) => drop(actix::spawn(async move { call.await.map(|()| token.ack()) })),
                None if call.await.is_err() => return,
                None => {}
            }
            let has_tokens = self.scene.has(ExplicitAcks) || self.scene.has(PullsWithAcks);
            if self.scene.is_stalled_by(Stall::IdleLoop) && !has_tokens {
                stream.ack();
            }
            while self.scene.is_stalled_by(Stall::IdleLoop) {
                sleep(Duration::from_secs(1)).await;
            }
        }
    }

    async fn pull_next(&self, stream: &mut KafkaStream) -> Option<Pulled> {
        if self.scene.plan.way.is_some_and(Way::takes_batches) {
            let batch = stream.next_batch(WIDTH).await?.ok()?;
            Some(Pulled { token: batch.ack_token().ok(), records: batch.records().collect() })
        } else {
            let record = stream.next().await?.ok()?;
            Some(Pulled { token: record.ack_token().ok(), records: vec![record] })
        }
    }
}

/// The result of one pull.
struct Pulled {
    records: Vec<Record>,
    /// `None` if the next pull acknowledges the records.
    token: Option<AckToken>,
}

pub struct Worker(pub Arc<Application>);

impl Actor for Worker {
    type Context = Context<Self>;
}

impl Handler<Record> for Worker {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        Box::pin(Arc::clone(&self.0).call(vec![record], true))
    }
}
