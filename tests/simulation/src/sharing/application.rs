//! One process of the application: its subscriptions, and calls that are slow, hang, fail and panic.

use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use actix::prelude::*;
use futures_util::StreamExt as _;
use kafka_troupe_actors::chaos::Vanish;
use kafka_troupe_actors::consumer_system::Subscribed;
use kafka_troupe_actors::{
    ConsumerHandle, ConsumerSystem, HandlerError, HandlerResult, Record, Subscription,
};
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::{FailurePolicy, InFlight, Outgoing, Then, TopicPartition};
use tokio::time::{Instant, sleep};

use super::Feature::*;
use super::journal::Call;
use super::{DEAD_LETTERS, FATAL_JOB, GROUP, INPUTS, INSTANT_JOB, OUTPUT, SLOW_JOB, Scene};
use crate::worker::INJECTED_PANIC;

/// `troupe.drain.timeout.ms`.
pub const DRAIN: Duration = Duration::from_secs(10);
/// The offset whose record always fails, if the policy can give up.
const BAD_OFFSET: i64 = 13;

#[derive(Clone)]
pub struct Member {
    app: Arc<Application>,
    pub handle: ConsumerHandle,
}

struct Application {
    scene: Arc<Scene>,
    name: String,
    output: kafka_troupe_actors::Output,
    handle: OnceLock<ConsumerHandle>,
    is_killed: AtomicBool,
}

impl Member {
    pub async fn start(scene: &Arc<Scene>) -> Result<Self, String> {
        let name = format!("m{}", scene.journal().count("starts"));
        scene.trace.log(format_args!("{name} starts"));
        let properties = format!(
            "bootstrap.servers=broker-0:9092,broker-1:9092\ngroup.id={GROUP}\ntroupe.coordination=share\n\
             client.id={name}\nconsumer.id={name}\ntroupe.drain.timeout.ms={}",
            DRAIN.as_millis()
        );
        let config = ConsumerConfig::from_properties(&properties).map_err(|it| format!("{it:?}"))?.config;
        let mut builder = ConsumerSystem::builder(config).in_memory(scene.brokers.for_process(&name));
        let app = Arc::new(Application {
            scene: Arc::clone(scene),
            name,
            output: builder.output(),
            handle: OnceLock::new(),
            is_killed: false.into(),
        });
        let each = if scene.uses(SeveralSubscriptions, "several subscriptions") { 1 } else { INPUTS.len() };
        for topics in INPUTS.chunks(each) {
            builder =
                builder.subscription(Arc::clone(&app).consume(Subscription::topics(topics.iter().copied())));
        }
        let handle = builder.spawn().await.map_err(|error| format!("{} did not start: {error}", app.name))?;
        app.handle.get_or_init(|| handle.clone());
        Ok(Self { app, handle })
    }

    pub fn name(&self) -> &str {
        &self.app.name
    }

    pub fn is_killed(&self) -> bool {
        self.app.is_killed.load(SeqCst)
    }

    pub async fn kill(self) {
        self.app.is_killed.store(true, SeqCst);
        self.app.vanish().await;
    }
}

impl Application {
    async fn vanish(&self) {
        let handle = self.handle.get().expect("a member joins only after its start has returned");
        // the member may end before it responds
        let _ = handle.address().send(Vanish).await;
        self.scene.brokers.vanish(&self.name);
    }

    /// Ends the process from within a call.
    fn crash(self: &Arc<Self>) {
        self.is_killed.store(true, SeqCst);
        self.scene.journal().count("crashes by a job");
        self.scene.may_end_locks(Some(&self.name), Duration::ZERO, "is ended by a job");

        let app = Arc::clone(self);
        actix::spawn(async move { app.vanish().await });
    }

    fn consume(self: Arc<Self>, mut topics: Subscription) -> Subscribed {
        let scene = Arc::clone(&self.scene);
        if scene.has(Skips) || scene.has(DeadLetters) {
            let then = if scene.has(Skips) { Then::Skip } else { Then::DeadLetter(DEAD_LETTERS.into()) };
            let retries = FailurePolicy::retry(scene.chance.draw(|rng| rng.u32(..3)));
            topics = topics
                .on_failure(retries.backoff(Duration::from_millis(50), Duration::from_secs(1)).then(then));
        }
        if scene.has(HungCalls) {
            topics = topics.timeout(if scene.has(LongJobs) {
                4 * scene.plan.lock
            } else {
                Duration::from_secs(2)
            });
        }

        let mut places = 1;
        if scene.uses(Windows, "windows") {
            places = scene.chance.draw(|rng| rng.usize(2..=8));
            topics = topics.in_flight(InFlight::window(places));
        }
        if scene.uses(SeveralStreams, "several streams") {
            places *= 2;
            topics = topics.streams(2);
        }
        scene.journal().note_places(places);

        if scene.uses(Closures, "closures") {
            return topics.handle_async(async move |record| Arc::clone(&self).call(record).await);
        }
        if scene.uses(Actors, "actors") {
            return topics.handle(move || Worker(Arc::clone(&self)));
        }
        scene.journal().count("replies");
        let (subscribed, mut stream) = topics.pull_with_replies();
        actix::spawn(async move {
            while let Some((record, reply)) = stream.next().await {
                let call = Arc::clone(&self).call(record);
                actix::spawn(async move { reply.send(call.await) });
            }
        });
        subscribed
    }

    async fn call(self: Arc<Self>, record: Record) -> HandlerResult {
        self.alive().await;
        let (scene, name) = (&self.scene, &self.name);
        let (partition, offset) = (TopicPartition::new(record.topic(), record.partition()), record.offset());
        let number = scene.journal().count("calls");
        scene.trace.log(format_args!("call {number} of {name}: {partition}@{offset}"));
        let call = Call {
            record: (partition, offset),
            process: name.clone(),
            delivery_count: record.delivery_count(),
            began: Instant::now(),
            succeeded: None,
        };
        scene.journal().calls.insert(number, call);
        if scene.uses(Output, "outputs") {
            self.output.emit(&record, Outgoing::to(OUTPUT).value(number.to_string()))?;
        }
        self.work(offset, &record.text()).await?;
        scene.trace.log(format_args!("call {number} has succeeded"));
        scene.journal().calls.entry(number).and_modify(|it| it.succeeded = Some(Instant::now()));
        Ok(())
    }

    async fn work(self: &Arc<Self>, offset: i64, job: &str) -> HandlerResult {
        let scene = &self.scene;
        if job == INSTANT_JOB {
            return Ok(());
        }

        if job == FATAL_JOB {
            sleep(scene.chance.millis(0, 800)).await;
            self.alive().await;
            self.crash();
        } else if job == SLOW_JOB {
            sleep(Duration::from_secs(1)).await;
        } else if scene.strikes(HungCalls, "hung calls", 100) {
            pending::<()>().await;
        } else if scene.strikes(LongJobs, "jobs longer than a lock", 100) {
            sleep(scene.plan.lock * scene.chance.draw(|rng| rng.u32(11..=30)) / 10).await;
        } else if scene.strikes(SlowCalls, "slow calls", 4) {
            sleep(scene.chance.millis(50, 900)).await;
        } else if scene.chance.once_in(2) {
            sleep(scene.chance.millis(1, 5)).await;
        }
        self.alive().await;
        assert!(!scene.strikes(PanickingCalls, "panicking calls", 50), "{INJECTED_PANIC}");
        match () {
            () if offset == BAD_OFFSET && (scene.has(Skips) || scene.has(DeadLetters)) => {
                Err(HandlerError::permanent("a bad record"))
            }
            () if scene.strikes(FailingCalls, "failing calls", 25) => {
                Err(HandlerError::transient("an outage"))
            }
            () if scene.strikes(FailingCalls, "failing calls", 25) => Err("an unmarked error".into()),
            () => Ok(()),
        }
    }

    /// Never returns in a killed process.
    async fn alive(&self) {
        if self.is_killed.load(SeqCst) {
            pending::<()>().await;
        }
    }
}

struct Worker(Arc<Application>);

impl Actor for Worker {
    type Context = Context<Self>;
}

impl Handler<Record> for Worker {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        Box::pin(Arc::clone(&self.0).call(record))
    }
}
