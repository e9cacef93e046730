//! The application's choices: concurrency, failure policy and pauses.

use std::rc::Rc;
use std::time::Duration;

use kafka_troupe::testkit::internals::Chance;
use kafka_troupe_actors::ConsumerHandle;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::{FailurePolicy, InFlight, Then};
use tokio::time::sleep;

use super::letters;
use super::world::World;

/// How often stopped partitions are resumed.
const POLL: Duration = Duration::from_secs(2);

/// The failure policy of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnFailure {
    /// No policy is set, so stopped partitions recover without an operator.
    Unset,
    /// The default retries, and then a stop.
    Retries,
    Skips,
    /// Stops the partition without a retry.
    Stops,
    DeadLetters,
}

pub fn draw_in_flight(chance: &Chance) -> InFlight {
    let most = chance.draw(|rng| rng.usize(2..=20));
    let one = InFlight::one();
    chance.one_of(&[one, one, InFlight::window(most), InFlight::by_key(most)]).unwrap_or(one)
}

pub fn draw_on_failure(chance: &Chance) -> OnFailure {
    let retries = OnFailure::Retries;
    chance.one_of(&[retries, retries, OnFailure::Skips, OnFailure::Stops]).unwrap_or(retries)
}

impl OnFailure {
    pub fn policy(self) -> Option<FailurePolicy> {
        Some(match self {
            Self::Unset => return None,
            Self::Retries => FailurePolicy::default().then(Then::StopPartition),
            Self::Skips => FailurePolicy::retry(0).then(Then::Skip),
            Self::Stops => FailurePolicy::retry(0).then(Then::StopPartition),
            Self::DeadLetters => FailurePolicy::retry(0).then(Then::DeadLetter(letters::TOPIC.into())),
        })
    }
}

/// Periodically resumes stopped partitions, as an operator would, or seeks where a resume does not help.
pub async fn resume(world: Rc<World>) {
    loop {
        sleep(POLL).await;
        for member in world.running() {
            let Some(handle) = world.handle(&member) else { continue };
            let Ok(status) = handle.status().await else { continue };

            let beyond_end = status.faults.iter().filter(|it| it.cause.contains("beyond the log's end"));
            for partition in beyond_end.filter_map(|fault| fault.partition.as_ref()) {
                seek_to_start(&world, &handle, partition).await;
            }

            let stopped = status.snapshot.halted.into_iter().filter(|halted| halted.reason == "failed");
            let stopped: Vec<_> = stopped.map(|it| TopicPartition::new(it.topic, it.partition)).collect();
            world.history.add("stopped partitions", stopped.len() as u64);
            if world.plan.on_failure == OnFailure::Unset {
                world.history.add("stops without an operator", stopped.len() as u64);
                continue;
            }
            // fails if the partition has moved, and then its new owner retries the record
            let _ = handle.resume(stopped).await;
        }
    }
}

/// Continues a partition whose offset is beyond its log's end, without skipping a record.
async fn seek_to_start(world: &World, handle: &ConsumerHandle, partition: &TopicPartition) {
    let Some((start, _)) = world.brokers.range(partition) else { return };
    if !world.history.is_rewritten(partition) {
        world.history.violated(format!("false stop: {partition} has lost no record"));
    }

    world.log(format_args!("the operator seeks {partition} to {start}"));
    world.history.count("offsets beyond the end");
    // fails if the partition has moved, and then it stops again at its new owner
    let _ = handle.seek(&partition.topic, partition.partition, start).await;
}

/// The application pauses a topic for a while.
pub fn pause(world: &Rc<World>) {
    let topics: Vec<_> = world.topics().into_keys().collect();
    let Some(member) = world.chance.one_of(&world.running()) else { return };
    let (Some(topic), Some(handle)) = (world.chance.one_of(&topics), world.handle(&member)) else { return };
    let time = world.chance.millis(1, 4_000);
    world.log(format_args!("{} pauses {topic} for {time:?}", member.name));
    world.history.count("pauses");
    actix::spawn(async move {
        // these fail only if the member has stopped
        let _ = handle.pause_topic(&*topic).await;
        sleep(time).await;
        let _ = handle.resume_topic(&*topic).await;
    });
}
