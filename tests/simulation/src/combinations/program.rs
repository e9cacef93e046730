//! The configuration and the `main` function of the application's processes.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe::testkit::internals::{AnyFault, Event, Member};
use kafka_troupe::testkit::{Fault, Process, Run};
use kafka_troupe_actors::ConsumerHandle;
use kafka_troupe_actors::consumer_system::Builder;
use kafka_troupe_proto::config::ConsumerConfigBuilder;
use tokio::time::{Instant, sleep};
use troupe_ways::Group;

use super::Choice::*;
use super::application::{Application, WIDTH};
use super::lookups::Prices;
use super::{DEAD_LETTERS, INPUT, MAX_OUTPUT_BYTES, RECOVERY_TIMEOUT, Scene, operator, waits};
use crate::GROUP;

/// A running process that has started its member.
pub struct Started {
    pub member: Rc<Member>,
    pub handle: ConsumerHandle,
}

impl Started {
    pub fn name(&self) -> &str {
        self.member.process().name()
    }
}

/// Keeps one process of the application running.
pub fn add(run: &Run, scene: &Arc<Scene>) {
    forbid_unexpected_ends(run, Arc::clone(scene));

    let scene = Arc::clone(scene);
    run.processes(1, config(&scene), async move |builder, process| {
        let result = Box::pin(start(&scene, builder, process.clone())).await;
        result.inspect_err(|error| scene.violated(format!("failed start: {}: {error}", process.name())))
    });
}

/// Replaces a missing process at once, and waits until all have started their members.
pub async fn started(run: &Run) -> Result<Vec<Started>, String> {
    run.set_restarts(true);

    let began = Instant::now();
    while began.elapsed() < RECOVERY_TIMEOUT {
        let with_handle = |member: Rc<Member>| Some(Started { handle: member.handle()?.clone(), member });
        let started: Option<Vec<_>> = run.running().into_iter().map(with_handle).collect();

        match started {
            Some(started) if !started.is_empty() => return Ok(started),
            _ => sleep(Duration::from_millis(10)).await,
        }
    }

    Err(format!("failed start: a process has no member after {RECOVERY_TIMEOUT:?}"))
}

pub fn config(scene: &Scene) -> ConsumerConfigBuilder {
    let is_transactional = scene.has(Transactions);
    // only with transactions does a new group's first offset wait for `start_at`
    let starts_at_end = scene.has(StartAt) && is_transactional && scene.seed % 4 < 2;

    let mut config = with_protocol(scene, scene.cluster.config(GROUP))
        .property("fetch.wait.max.ms", "1000")
        .property("auto.commit.interval.ms", "2000")
        .property("troupe.drain.timeout.ms", "5000")
        .property("troupe.exactly.once", &is_transactional.to_string())
        .property("troupe.transaction.interval.ms", "400")
        .property("troupe.output.max.bytes", &MAX_OUTPUT_BYTES.to_string())
        .property("enable.auto.offset.store", &(!scene.has(ExplicitAcks)).to_string())
        .property("troupe.pull.max.open.records", &WIDTH.to_string());

    if starts_at_end {
        config = config.property("auto.offset.reset", "latest");
    } else if scene.has(NoGroup) {
        config = config.property("auto.offset.reset", "earliest");
    }
    if scene.has(Actions) {
        config = config.property("troupe.actions.dead.letter.topic", DEAD_LETTERS);
    }
    config
}

/// Adds the settings of the classic protocol, if the group uses it.
fn with_protocol(scene: &Scene, config: ConsumerConfigBuilder) -> ConsumerConfigBuilder {
    let assignors = match scene.plan.group {
        Group::Eager => "range",
        Group::Cooperative | Group::Static if scene.has(CoPartitioned) => "range,cooperative-sticky",
        Group::Cooperative | Group::Static => "cooperative-sticky",
        Group::Consumer | Group::ZooKeeper | Group::Bridge | Group::Share | Group::None => return config,
    };

    config
        .property("session.timeout.ms", "10000")
        .property("heartbeat.interval.ms", "2000")
        .property("partition.assignment.strategy", assignors)
}

/// Starts the member of a process, the loops that pull its streams, and its operator.
async fn start(scene: &Arc<Scene>, builder: Builder, process: Process) -> Result<(), String> {
    scene.set_newest_process(process.clone());

    let prices = if scene.has(Lookups) { Some(Prices::spawn(scene).await?) } else { None };
    let app = Arc::new(Application {
        scene: Arc::clone(scene),
        process,
        output: builder.output(),
        prices,
        waiting_outputs: 0.into(),
    });

    let builder = waits::subscribe_to_source(&app, builder);
    let spawned = Arc::clone(&app).subscribe(builder).spawn().await;
    let member = spawned.map_err(|error| error.to_string())?;

    for stream in member.streams(INPUT) {
        actix::spawn(Arc::clone(&app).pull(stream));
    }
    actix::spawn(operator::watch(app, member));
    Ok(())
}

/// No fault of these stories may end a member by itself. The restart of its process would hide that.
fn forbid_unexpected_ends(run: &Run, scene: Arc<Scene>) {
    let expected = RefCell::new(BTreeSet::new());

    run.listen(move |event| match event {
        Event::Leaving(name)
        | Event::Fault { fault: AnyFault::BuiltIn(Fault::Kill), process: Some(name) } => {
            expected.borrow_mut().insert(name.clone());
        }
        Event::Ended(name) if !expected.borrow().contains(name) => {
            scene.violated(format!("unexpected end: {name} was neither killed nor asked to shut down"));
        }
        _ => {}
    });
}
