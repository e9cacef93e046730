//! Ends the application's subscription, in each way to consume.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use kafka_troupe_actors::Subscription;
use kafka_troupe_actors::consumer_system::{PendingHandle, Subscribed};
use kafka_troupe_proto::{Gather, InFlight};
use troupe_ways::{Consumer, Method, Way};

use super::Choice::*;
use super::application::{Application, WIDTH, Worker};
use super::existing::Existing;
use super::{PARTITIONS, Scene, durable_state, summing, waits};

pub const TIMEOUT: Duration = Duration::from_secs(2);

pub fn consume(app: Arc<Application>, topic: Subscription, member: PendingHandle) -> Subscribed {
    let scene = Arc::clone(&app.scene);
    let topic = with_options(&app, waits::declare(&scene, topic.streams(scene.plan.streams)));

    let way = scene.plan.way.unwrap_or_else(|| way_from_choices(&scene));
    scene.journal().ways.insert(way);

    match way {
        Way::Closure | Way::ByKey | Way::ByPartition | Way::Window | Way::WithTimeout => {
            topic.handle_async(async move |record| Arc::clone(&app).call(vec![record], false).await)
        }
        Way::Batches => topic.handle_batches_async(WIDTH, async move |batch| {
            Arc::clone(&app).call(batch.records().collect(), false).await
        }),
        Way::GatheredClosure | Way::GatheredReordering => topic
            .handle_gathered_async(gather(&scene), async move |batch| {
                Arc::clone(&app).call(batch.to_vec(), false).await
            }),
        Way::Actor | Way::WindowActor => topic.handle(move || Worker(Arc::clone(&app))),
        Way::PartitionActor => topic
            .flush_after(scene.chance.millis(300, 5_000))
            .handle_partitions(async move |claim| summing::load(Arc::clone(&app), claim).await),
        Way::State => durable_state::subscribe(app, topic),
        Way::Supervised | Way::SupervisedWindow => Existing::Supervised.subscribe(app, topic, member),
        Way::SupervisedGathered => Existing::SupervisedGathered.subscribe(app, topic, member),
        Way::Attached => Existing::Attached.subscribe(app, topic, member),
        Way::Mailbox | Way::MailboxByKey => Existing::Mailbox.subscribe(app, topic, member),
        Way::BatchMailbox => Existing::BatchMailbox.subscribe(app, topic, member),
        Way::Pull | Way::PullBatches => topic.pull(),
        Way::PullWithAcks => topic.pull_with_acks(),
        Way::Replies => reply_from_tasks(app, topic),
        Way::OnRuntime | Way::OnRuntimeByKey | Way::AtomicActor | Way::BatchActor | Way::GatheredActor => {
            with_shared_consumer(app, way, topic)
        }
    }
}

/// The way of a process whose seed names none. The choices can add options that this way lacks.
fn way_from_choices(scene: &Scene) -> Way {
    let first_chosen = |ways: &[_]| ways.iter().find(|(choice, _)| scene.has(*choice)).map(|(_, way)| *way);

    let implied = first_chosen(&[
        (PullsWithAcks, Way::PullWithAcks),
        (Pull, Way::Pull),
        (Replies, Way::Replies),
        (PartitionActor, Way::PartitionActor),
        (Batches, Way::Batches),
        (Reordering, Way::GatheredReordering),
        (GatheredBatches, Way::GatheredClosure),
    ]);
    if let Some(way) = implied {
        return way;
    }

    let is_actor = scene.has(StreamActor) || (!scene.has(Closure) && scene.chance.once_in(2));
    if is_actor {
        let created = if scene.has(Window) { Way::WindowActor } else { Way::Actor };
        return Existing::chosen_in(scene).unwrap_or(created);
    }

    let closures = [
        (Window, Way::Window),
        (ByKey, Way::ByKey),
        (ByPartition, Way::ByPartition),
        (Timeouts, Way::WithTimeout),
    ];
    first_chosen(&closures).unwrap_or(Way::Closure)
}

fn with_options(app: &Application, mut topic: Subscription) -> Subscription {
    let scene = &app.scene;

    if let Some(policy) = app.policy() {
        topic = topic.on_failure(policy);
    }
    if scene.has(Timeouts) {
        topic = topic.timeout(TIMEOUT);
    }

    if scene.has(Window) {
        topic.in_flight(InFlight::window(WIDTH))
    } else if scene.has(ByKey) {
        topic.in_flight(InFlight::by_key(WIDTH))
    } else if scene.has(ByPartition) {
        // one partition fewer than there are, so that they also take turns
        topic.in_flight(InFlight::by_partition(PARTITIONS - 1))
    } else {
        topic
    }
}

pub fn gather(scene: &Scene) -> Gather {
    let mut gather = Gather::records(WIDTH);
    if scene.has(SeveralBatches) {
        gather = gather.in_flight(PARTITIONS);
    }
    if scene.has(Reordering) {
        gather = gather.allow_reordering();
    }
    gather
}

/// Leaves the closure or the actor to `troupe_ways`, for a way that needs nothing but the application's call.
fn with_shared_consumer(app: Arc<Application>, way: Way, topic: Subscription) -> Subscribed {
    let is_actor = way.method() != Method::HandleAsync;
    let gather = gather(&app.scene);

    let mut consumer =
        Consumer::new(way, Arc::new(move |records| Box::pin(Arc::clone(&app).call(records, is_actor))));
    consumer.batch_size = WIDTH;
    consumer.in_flight = WIDTH;
    consumer.gather = gather;

    consumer.subscribe(topic)
}

fn reply_from_tasks(app: Arc<Application>, topic: Subscription) -> Subscribed {
    let (subscribed, mut stream) = topic.pull_with_replies();
    actix::spawn(async move {
        while let Some((record, reply)) = stream.next().await {
            let call = Arc::clone(&app).call(vec![record], false);
            actix::spawn(async move { reply.send(call.await) });
        }
    });
    subscribed
}
