//! The checks that follow the last fault.

use std::rc::Rc;

use kafka_troupe_proto::TopicPartition;

use super::world::{Member, State, World};
use crate::GROUP;

/// Lists the unmet conditions for recovery: every subscribed partition is owned, handled and committed, and exactly the
/// running members are registered.
pub fn missing(world: &World) -> Vec<String> {
    let mut missing = Vec::new();
    let unsettled = world.members(&[State::Starting, State::Leaving]);
    missing.extend(unsettled.iter().map(|member| format!("{} is {:?}", member.name, member.state.get())));
    let running = world.running();
    let name = |member: &Rc<Member>| match world.plan.by_brokers {
        Some(_) => member.process().to_owned(),
        None => format!("{GROUP}_{}", member.name),
    };
    let (registered, mut there) = (registered(world), Vec::from_iter(running.iter().map(name)));
    there.sort();
    if registered != there {
        missing.push(format!("registered members: {registered:?}, running members: {there:?}"));
    }
    for partition in world.partitions() {
        let takers: Vec<_> =
            running.iter().filter(|member| member.takes(&partition.topic)).cloned().collect();
        if !takers.is_empty() {
            missing.extend(wrong_owner(world, &partition, &takers));
            missing.extend(not_handled(world, &partition));
        }
    }
    missing
}

/// The sorted registrations in ZooKeeper, or the process of each member of the broker group.
fn registered(world: &World) -> Vec<String> {
    let mut all = world.zookeeper.children(&world.history.paths.ids());
    all.extend(world.brokers.group(GROUP).members.iter().map(|it| it.process.to_string()));
    all.sort();
    all
}

fn wrong_owner(world: &World, partition: &TopicPartition, takers: &[Rc<Member>]) -> Option<String> {
    let is_owned = takers.iter().any(|it| world.history.owns(&it.name, it.process(), partition));
    (!is_owned).then(|| format!("{partition} is owned by {:?}", world.history.owners(partition)))
}

fn not_handled(world: &World, partition: &TopicPartition) -> Option<String> {
    let (start, end) = world.brokers.range(partition)?;
    let (handled, storage) = (world.history.handled(partition), world.storage.get());
    let in_zookeeper = world.history.in_zookeeper(partition).filter(|_| storage.in_zookeeper());
    let in_kafka = world.brokers.stored_offset(GROUP, partition).filter(|_| storage.in_kafka());
    let is_stored = (!storage.in_zookeeper() || in_zookeeper == Some(end))
        && (!storage.in_kafka() || in_kafka == Some(end));
    if is_stored && handled < end {
        return Some(format!(
            "silent skip: {partition}@{handled} is neither handled nor reported, but {end} is stored"
        ));
    }
    // an empty log needs no commit
    (handled < end || !(is_stored || start == end)).then(|| {
        format!(
            "{partition} ends at {end}, handled {handled}, stored in ZooKeeper {in_zookeeper:?}, in Kafka {in_kafka:?}"
        )
    })
}

/// Lists the owner nodes and registrations that still exist.
pub fn left_behind(world: &World) -> Vec<String> {
    let mut owned = world.partitions();
    owned.retain(|partition| world.zookeeper.node(&world.history.paths.owner(partition)).is_some());
    let mut left: Vec<_> = owned.iter().map(|partition| format!("{partition} is still owned")).collect();
    let ids = registered(world);
    if !ids.is_empty() {
        left.push(format!("still registered: {ids:?}"));
    }
    left
}
