//! One process of the application: its subscriptions, and calls that are slow, hang, fail and panic.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use futures_util::StreamExt as _;
use kafka_troupe::testkit::internals::Chance;
use kafka_troupe::testkit::{Process, Run};
use kafka_troupe_actors::consumer_system::Subscribed;
use kafka_troupe_actors::{HandlerError, HandlerResult, Record, Subscription};
use kafka_troupe_proto::{FailurePolicy, InFlight, Outgoing, Then, TopicPartition};
use tokio::time::{Instant, sleep, timeout};

use super::journal::Call;
use super::load::{FATAL_JOB, INSTANT_JOB, SLOW_JOB};
use super::plan::Feature::{self, *};
use super::scene::{DEAD_LETTERS, INPUTS, OUTPUT, Scene};
use super::supervised;
use crate::GROUP;
use crate::INJECTED_PANIC;

/// `troupe.drain.timeout.ms`.
pub const DRAIN: Duration = Duration::from_secs(10);
/// The offset whose record always fails, if the policy can give up. It ends a supervised actor.
const BAD_OFFSET: i64 = 13;

/// Keeps the planned number of processes running.
pub fn add(run: &Run, scene: &Arc<Scene>) {
    let config = scene
        .cluster
        .config(GROUP)
        .property("troupe.coordination", "share")
        .property("troupe.drain.timeout.ms", &DRAIN.as_millis().to_string())
        // The simulation would raise the default of 100 to 2 s, but the checks of locks rely on short fetches.
        .property("fetch.wait.max.ms", "101");

    let scene = Arc::clone(scene);
    run.members(scene.plan.members, config, move |mut builder, process| {
        let application = Arc::new(Application {
            scene: Arc::clone(&scene),
            chance: Chance::new(process.random(), 0),
            process,
            output: builder.output(),
        });

        let consume = Arc::clone(&application).consumer();
        let each = if scene.uses(SeveralSubscriptions, "several subscriptions") { 1 } else { INPUTS.len() };
        for topics in INPUTS.chunks(each) {
            let topics = Subscription::topics(topics.iter().copied());
            builder = builder.subscription(consume(application.with_options(topics)));
        }

        builder
    });
}

/// Ends each subscription of a process.
pub type Consume = Box<dyn Fn(Subscription) -> Subscribed>;

pub struct Application {
    pub scene: Arc<Scene>,
    /// Decides the process's settings, and the faults of its calls.
    pub chance: Chance,
    process: Process,
    output: kafka_troupe_actors::Output,
}

impl Application {
    fn strikes(&self, feature: Feature, event: &'static str, times: u32) -> bool {
        self.scene.strikes(feature, event, times, &self.chance)
    }

    /// Ends the process from within a call, and never returns.
    async fn crash(&self) {
        let name = self.process.name();
        self.scene.trace.log(format_args!("a job ends {name}"));
        self.scene.journal().ended_by_job.insert(name.to_owned());

        self.process.kill();
        pending::<()>().await;
    }

    fn with_options(&self, mut topics: Subscription) -> Subscription {
        let scene = &self.scene;
        if scene.has(Skips) || scene.has(DeadLetters) {
            let then = if scene.has(Skips) { Then::Skip } else { Then::DeadLetter(DEAD_LETTERS.into()) };
            let retries = FailurePolicy::retry(self.chance.draw(|rng| rng.u32(..3)));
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
            places = self.chance.draw(|rng| rng.usize(2..=8));
            topics = topics.in_flight(InFlight::window(places));
        }
        if scene.uses(SeveralStreams, "several streams") {
            places *= 2;
            topics = topics.streams(2);
        }
        scene.journal().note_places(places);
        topics
    }

    fn consumer(self: Arc<Self>) -> Consume {
        if self.scene.uses(SupervisedActor, "supervised actors") {
            supervised::start(self)
        } else {
            Box::new(move |topics| Arc::clone(&self).consume(topics))
        }
    }

    fn consume(self: Arc<Self>, topics: Subscription) -> Subscribed {
        let scene = Arc::clone(&self.scene);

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

    pub async fn call(self: Arc<Self>, record: Record) -> HandlerResult {
        let scene = &self.scene;
        let name = self.process.name();
        let (partition, offset) = (TopicPartition::new(record.topic(), record.partition()), record.offset());
        let number = scene.journal().count("calls");
        scene.trace.log(format_args!("call {number} of {name}: {partition}@{offset}"));
        let call = Call {
            record: (partition, offset),
            process: self.process.name_at_brokers().to_owned(),
            delivery_count: record.delivery_count(),
            began: Instant::now(),
            succeeded: None,
            // Troupe must see whether another's end has cancelled a call of a supervised actor
            may_count: !scene.has(SupervisedActor) || scene.plan.hides_calls(),
        };
        scene.journal().calls.insert(number, call);
        if scene.uses(Output, "outputs") {
            self.output.emit(&record, Outgoing::to(OUTPUT).value(number.to_string()))?;
        }
        self.work(number, &record).await?;
        scene.trace.log(format_args!("call {number} has succeeded"));
        scene.journal().calls.entry(number).and_modify(|it| it.succeeded = Some(Instant::now()));
        Ok(())
    }

    fn set_may_count(&self, number: u64, may_count: bool) {
        self.scene.journal().calls.entry(number).and_modify(|call| call.may_count = may_count);
    }

    /// Does the work of the call with this number.
    async fn work(&self, number: u64, record: &Record) -> HandlerResult {
        let scene = &self.scene;
        let job = record.text();
        if job == INSTANT_JOB {
            return Ok(());
        }

        if job == FATAL_JOB {
            sleep(self.chance.millis(0, 800)).await;
            self.crash().await;
        } else if job == SLOW_JOB {
            self.wait(number, record, Duration::from_secs(1)).await?;
        } else if self.strikes(HungCalls, "hung calls", 100) {
            self.set_may_count(number, true);
            pending::<()>().await;
        } else if self.strikes(LongJobs, "jobs longer than a lock", 100) {
            self.wait(number, record, scene.plan.lock * self.chance.draw(|rng| rng.u32(11..=30)) / 10)
                .await?;
        } else if self.strikes(SlowCalls, "slow calls", 4) {
            self.wait(number, record, self.chance.millis(50, 900)).await?;
        } else if self.chance.once_in(2) {
            sleep(self.chance.millis(1, 5)).await;
        }

        self.set_may_count(number, true);
        let is_bad = record.offset() == BAD_OFFSET && (scene.has(Skips) || scene.has(DeadLetters));
        assert!(!(is_bad && scene.uses(SupervisedActor, "ends by a bad record")), "{INJECTED_PANIC}");
        assert!(!self.strikes(PanickingCalls, "panicking calls", 50), "{INJECTED_PANIC}");
        match () {
            () if is_bad => Err(HandlerError::permanent("a bad record")),
            () if self.strikes(FailingCalls, "failing calls", 25) => {
                Err(HandlerError::transient("an outage"))
            }
            () if self.strikes(FailingCalls, "failing calls", 25) => Err("an unmarked error".into()),
            () => Ok(()),
        }
    }

    /// Waits for some time. With backpressure, fails if the record is released first.
    async fn wait(&self, number: u64, record: &Record, time: Duration) -> HandlerResult {
        if !self.scene.has(Backpressure) {
            sleep(time).await;
        } else if timeout(time, record.released()).await.is_ok() {
            self.scene.journal().count("released calls");
            self.scene.trace.log(format_args!("call {number} is released"));
            self.set_may_count(number, false);

            // a policy that saw this error would give the record up at once
            return Err(HandlerError::permanent("the record is released"));
        }
        Ok(())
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
