//! The application, written as the manual advises. Each recipe has a module, and this one configures the member.

mod buffer;
mod job;
mod listener;
mod own_buffers;
mod process;
mod pulling;
mod sink;
mod snapshots;
mod windows;

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe::testkit::Run;
use kafka_troupe_actors::Subscription;
use kafka_troupe_actors::consumer_system::Builder;
use kafka_troupe_proto::config::ConsumerConfigBuilder;
use kafka_troupe_proto::{FailurePolicy, Then};
use troupe_ways::Group;

use super::input::{DEAD_LETTERS, INPUT, RETRIES};
use super::operator;
use super::plan::{Feature, Plan, Recipe};
use super::scene::Scene;
use crate::GROUP;
use buffer::Buffer;
use listener::{start_seeking, stored_offsets};
pub use process::Process;

/// Longer than a slow request to the store, and shorter than most outages.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// Keeps one process of the application running, or two if both are to see a recreation. A hand-over can add further ones.
pub fn add(run: &Run, scene: &Arc<Scene>) {
    let scene = Arc::clone(scene);
    let count = if scene.plan.has(Feature::Recreation) { 2 } else { 1 };

    run.processes(count, config(&scene), async move |builder, simulated| {
        let process = Arc::new(Process::new(&scene, simulated, &builder));
        let member = subscribe(builder, &process).spawn().await?;

        for stream in member.streams(INPUT) {
            actix::spawn(pulling::pull(Arc::clone(&process), stream));
        }
        if scene.plan.has(Feature::Jobs) && scene.is_troubled() {
            actix::spawn(job::run(Arc::clone(&process), member.clone()));
        }
        actix::spawn(operator::watch(process, member));

        Ok::<_, kafka_troupe::error::StartError>(())
    });
}

fn subscribe(builder: Builder, process: &Arc<Process>) -> Builder {
    let plan = &process.scene.plan;
    let builder = declare(builder, plan);

    let streams = if plan.has(Feature::Streams) { 2 } else { 1 };
    let mut orders = Subscription::topic(INPUT).streams(streams).on_failure(policy(plan));
    if plan.has(Feature::Timeouts) {
        orders = orders.timeout(CALL_TIMEOUT);
    }

    match plan.recipe {
        _ if plan.has(Feature::HoldsRecords) => {
            builder.subscription(Subscription::topic(INPUT).streams(streams).pull())
        }
        _ if plan.has(Feature::PullsWithAcks) => {
            builder.subscription(Subscription::topic(INPUT).streams(streams).pull_with_acks())
        }
        _ if plan.has(Feature::OwnBuffers) => builder.subscription(own_buffers::subscribe(process, orders)),
        Recipe::UniqueKey | Recipe::OffsetWithResult => {
            builder.subscription(sink::subscribe(process, orders))
        }
        Recipe::SeekingListener if plan.has(Feature::Closures) => {
            let listening = Arc::clone(process);
            let builder =
                builder.on_assigned(async move |assigned| stored_offsets(&listening, assigned).await);
            builder.subscription(sink::subscribe(process, orders))
        }
        Recipe::SeekingListener => {
            let listener = start_seeking(process);
            builder.subscription(sink::subscribe(process, orders)).rebalance_listener(listener)
        }
        Recipe::Buffer if plan.has(Feature::Closures) => {
            let buffer = Buffer::start(process);
            builder
                .subscription(buffer.subscribe(orders))
                .on_revoked(async move |_| buffer.flush_before_release().await)
        }
        Recipe::Buffer => {
            let buffer = Buffer::start(process);
            builder.subscription(buffer.subscribe(orders)).rebalance_listener(buffer.start_listener())
        }
        Recipe::Snapshots => builder.subscription(snapshots::subscribe(process, orders)),
        Recipe::Windows => builder.subscription(windows::subscribe(process, orders)),
    }
}

/// Declares what the manual asks of an application that stores offsets.
fn declare(builder: Builder, plan: &Plan) -> Builder {
    let handlers_store_offsets = matches!(plan.recipe, Recipe::OffsetWithResult | Recipe::SeekingListener);

    if handlers_store_offsets && plan.has(Feature::Emits) && plan.commits_automatically() {
        builder.emits_for_repeats()
    } else if plan.has(Feature::WaitsForLetters) {
        builder.stores_offsets()
    } else {
        builder
    }
}

fn config(scene: &Scene) -> ConsumerConfigBuilder {
    let plan = &scene.plan;
    let mut properties = vec![
        ("auto.commit.interval.ms", "2000"),
        ("troupe.drain.timeout.ms", "5000"),
        ("troupe.actions.dead.letter.topic", DEAD_LETTERS),
    ];
    if plan.has(Feature::ResetToLatest) {
        properties.push(("auto.offset.reset", "latest"));
    }

    let classic = [("session.timeout.ms", "10000"), ("heartbeat.interval.ms", "2000")];
    match plan.group {
        Group::Eager => properties.extend(classic),
        Group::Cooperative | Group::Static => {
            properties.extend(classic);
            properties.push(("partition.assignment.strategy", "cooperative-sticky"));
        }
        Group::Consumer | Group::ZooKeeper | Group::Bridge | Group::Share | Group::None => {}
    }

    if !plan.commits_automatically() {
        properties.push(("enable.auto.commit", "false"));
    }
    if plan.has(Feature::Transactions) {
        properties.extend([("troupe.exactly.once", "true"), ("troupe.transaction.interval.ms", "1000")]);
    }
    if plan.has(Feature::PullsWithAcks) {
        properties.push(("troupe.pull.max.open.records", pulling::MAX_OPEN_RECORDS));
    }

    let config = scene.cluster.config(GROUP);
    properties.into_iter().fold(config, |config, (key, value)| config.property(key, value))
}

fn policy(plan: &Plan) -> FailurePolicy {
    let dead_letter = Then::DeadLetter(DEAD_LETTERS.into());

    let retries =
        if plan.retries_forever() { FailurePolicy::retry_forever() } else { FailurePolicy::retry(2) };
    let then = if plan.has(Feature::StopsAtBadRecords) { Then::StopPartition } else { dead_letter.clone() };
    let mut policy = retries.backoff(Duration::from_millis(100), Duration::from_secs(2)).then(then);

    if plan.has(Feature::TransientTimeouts) {
        policy = policy.transient_timeouts();
    }
    if plan.has(Feature::DiscardsRejectedTotals) {
        policy = policy.discard_rejected_totals();
    }
    if plan.has(Feature::RetryTopic) {
        policy = policy.retry_topics([(RETRIES, Duration::from_secs(1))]).allow_reordering();
    }
    if plan.has(Feature::PolicyForRejectedOutput) {
        policy = policy.rejected_output(if plan.skips_rejected_output() { Then::Skip } else { dead_letter });
    }

    policy
}
