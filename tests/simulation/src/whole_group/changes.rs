//! Changes to topics, each within seconds of a change of owner.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join;
use kafka_troupe_actors::testkit::TopicAccess;
use kafka_troupe_proto::TopicPartition;
use tokio::time::{Instant, sleep};

use super::world::{State, World};
use super::{group_faults, load};

/// From this seed on, topics change together with their owners.
pub const CHANGE_SEEDS: u64 = 20_000_000_000;

const MOST_PARTITIONS: usize = 10;

#[derive(Clone, Copy)]
enum OfTopic {
    Growth,
    Recreation,
    Truncation,
    WithdrawnAcl,
}

#[derive(Clone, Copy)]
enum OfOwner {
    Start,
    Stop,
    Kill,
    Restart,
    /// All members stop or are killed, so that no process remembers the topic.
    Replacement,
    /// Another topic grows.
    Rebalance,
}

/// Combines one change of each kind at a time, until the faults end.
pub async fn combine(world: &Rc<World>) {
    use {OfOwner::*, OfTopic::*};
    let (chance, end) = (&world.chance, Instant::now() + world.plan.troubled);
    let mut of_topics = vec![Growth, Recreation, WithdrawnAcl];
    // a migration requires that nobody lowers an offset in only one store
    of_topics.extend((world.plan.storages.len() == 1).then_some(Truncation));
    // a later change can destroy the records that an earlier one made the group skip
    chance.draw(|rng| rng.shuffle(&mut of_topics));
    of_topics.truncate(chance.draw(|rng| rng.usize(1..=4)));
    let mut topics = [0, 1].map(|index| world.plan.topics[index].0.as_str());
    let a_moment = || sleep(chance.millis(0, if chance.once_in(2) { 200 } else { 3_000 }));
    while Instant::now() < end && world.history.violation().is_none() {
        sleep(chance.millis(2_000, 15_000)).await;
        chance.draw(|rng| rng.shuffle(&mut topics));
        let of_topic = chance.one_of(&of_topics).unwrap_or(Growth);
        let of_owner = chance.one_of(&[Start, Stop, Kill, Restart, Replacement, Rebalance]).unwrap_or(Start);
        let topic = async {
            a_moment().await;
            of_topic.apply(world, topics).await;
        };
        let owner = async {
            a_moment().await;
            of_owner.apply(world, topics[1]).await;
        };
        join(topic, owner).await;
    }
}

impl OfTopic {
    async fn apply(self, world: &Rc<World>, topics: [&str; 2]) {
        match self {
            Self::Growth => grow(world, topics[0]),
            Self::Recreation => recreate(world, &topics[..world.chance.draw(|rng| rng.usize(1..=2))]).await,
            Self::Truncation => truncate(world, topics[0]),
            Self::WithdrawnAcl => withdraw_acl(world, topics[0]).await,
        }
    }
}

impl OfOwner {
    async fn apply(self, world: &Rc<World>, other_topic: &str) {
        let (chance, running) = (&world.chance, world.running());
        let there = world.members(&[State::Starting, State::Running, State::Leaving]).len();
        let what = match (self, chance.one_of(&running)) {
            (Self::Rebalance, _) => {
                grow(world, other_topic);
                "changes with a rebalance"
            }
            (Self::Start, _) | (_, None) if there < world.plan.most_members => {
                world.join(false);
                "changes with a start"
            }
            (_, None) => return,
            (Self::Stop, Some(member)) => {
                world.leave(&member);
                "changes with a clean stop"
            }
            (Self::Kill, Some(member)) => {
                world.kill(&member);
                "changes with a kill"
            }
            (Self::Start | Self::Restart, _) => {
                group_faults::restart(world);
                "changes with a restart"
            }
            (Self::Replacement, _) => {
                for member in &running {
                    if chance.once_in(3) { world.kill(member) } else { world.leave(member) }
                }
                sleep(chance.millis(0, 5_000)).await;
                world.join(true);
                "changes with all members replaced"
            }
        };
        world.history.count(what);
    }
}

/// Creates a topic or adds partitions to it, with leader epochs. Returns the new partitions.
fn create(world: &World, topic: &str, count: usize) -> Vec<TopicPartition> {
    let before = world.topics().get(topic).copied().unwrap_or_default();
    world.brokers.create_topic(topic, count);
    let new: Vec<_> = (before..count).map(|number| TopicPartition::new(topic, number as i32)).collect();
    new.iter().for_each(|partition| world.brokers.set_leader_epoch(partition, 0));
    new
}

/// Writes records before any member can have noticed a change, often beyond the former end of the log.
fn fill(world: &World, partition: &TopicPartition, lost: i64) {
    for _ in 0..world.chance.draw(|rng| rng.i64(0..=2 + lost / 2)) {
        load::produce_to(world, partition, 4);
    }
}

fn grow(world: &World, topic: &str) {
    let Some(before) = world.topics().get(topic).copied().filter(|it| *it < MOST_PARTITIONS) else { return };
    let count = before + world.chance.draw(|rng| rng.usize(1..=2));
    world.log(format_args!("{topic} grows to {count} partitions"));
    world.history.count("partitions added");
    for partition in create(world, topic, count) {
        world.history.added(&partition);
        fill(world, &partition, 0);
    }
}

async fn recreate(world: &World, topics: &[&str]) {
    let mut longest = 0;
    for partition in world.partitions().iter().filter(|it| topics.contains(&&*it.topic)) {
        longest = longest.max(world.brokers.range(partition).map_or(0, |(_, end)| end));
    }
    for topic in topics {
        world.log(format_args!("{topic} is deleted"));
        world.history.deleting(topic);
        world.brokers.delete_topic(topic);
    }
    for topic in topics {
        sleep(world.chance.millis(0, 4_000)).await;
        let count = world.chance.draw(|rng| rng.usize(1..=5));
        world.log(format_args!("{topic} is recreated with {count} partitions"));
        world.history.count("topics recreated");
        for partition in create(world, topic, count) {
            world.history.recreated(&partition);
            fill(world, &partition, longest.min(60));
        }
    }
}

/// A follower that has fallen behind becomes the leader of some partitions.
fn truncate(world: &World, topic: &str) {
    for partition in world.partitions().iter().filter(|it| &*it.topic == topic && !world.chance.once_in(3)) {
        let Some((start, end)) = world.brokers.range(partition) else { continue };
        let offset = world.chance.draw(|rng| rng.i64(start.max(end - 30)..=end));
        let Some(kept) = world.brokers.truncate(partition, offset) else { continue };
        world.brokers.set_leader(partition, world.chance.one_of(&world.brokers.up()));
        world.log(format_args!("{partition} is truncated from {end} to {kept}"));
        if kept < end {
            world.history.count("truncations");
            world.history.truncated(partition, kept..end);
        }
        fill(world, partition, end - kept);
    }
}

async fn withdraw_acl(world: &World, topic: &str) {
    let access = if world.chance.once_in(2) { TopicAccess::Describe } else { TopicAccess::Nothing };
    let time = Duration::from_millis(500) + world.chance.millis(0, 8_000);
    world.log(format_args!("the access to {topic} is {access:?} for {time:?}"));
    world.history.count("withdrawn ACLs");
    world.brokers.set_topic_access(topic, access);
    sleep(time).await;
    world.brokers.set_topic_access(topic, TopicAccess::Read);
}
