//! Faults of offset storage in Kafka.

use std::rc::Rc;
use std::time::Duration;

use kafka_troupe::testkit::internals::Chance;
use kafka_troupe_actors::testkit::OffsetsFault;
use kafka_troupe_proto::TopicPartition;

use super::faults::Fault;
use super::plan::Plan;
use super::world::World;
use crate::GROUP;

/// Faults that must not cause duplicates.
const CALM: [Fault; 1] = [move_coordinator_at_once];

const TROUBLE: [Fault; 8] = [
    move_coordinator,
    no_coordinator,
    refuse,
    lose_answer,
    leave_unanswered,
    commit_late,
    refuse_commit,
    refuse_fetch,
];

/// The longest delay before a broker applies a commit.
pub const LATEST: Duration = Duration::from_secs(20);

/// Transient errors: an unknown error or topic, a timeout, and a group coordinator that is loading, down or moved.
const TRANSIENT: [i16; 6] = [-1, 3, 7, 14, 15, 16];
/// Errors for a missing ACL.
const FORBIDDEN: [i16; 2] = [29, 30];

/// Chooses the faults of a run.
pub fn draw(chance: &Chance, plan: &Plan) -> Vec<Fault> {
    if !plan.storages.iter().any(|storage| storage.in_kafka()) {
        return Vec::new();
    }
    if plan.calm {
        return CALM.to_vec();
    }
    let mut faults = TROUBLE.to_vec();
    chance.draw(|rng| rng.shuffle(&mut faults));
    faults.truncate(chance.draw(|rng| rng.usize(1..=TROUBLE.len())));
    faults
}

fn move_to_one(world: &World, loading: Duration) {
    let Some(broker) = world.chance.one_of(&world.brokers.up()) else { return };
    world.log(format_args!("broker {broker} coordinates the groups, once it has loaded for {loading:?}"));
    world.history.count("coordinator moves");
    world.brokers.set_coordinator(Some(broker), loading);
}

fn move_coordinator_at_once(world: &Rc<World>) {
    // the next coordinator lacks the generation of an unfinished rebalance, so the members would lose their partitions
    if world.plan.by_brokers.is_none() || world.brokers.group(GROUP).is_stable {
        move_to_one(world, Duration::ZERO);
    }
}

fn move_coordinator(world: &Rc<World>) {
    move_to_one(world, world.chance.millis(0, 5_000));
}

fn no_coordinator(world: &Rc<World>) {
    let time = world.chance.millis(10, 8_000);
    world.log(format_args!("nobody coordinates the groups for {time:?}"));
    world.history.count("without coordinator");
    world.brokers.set_coordinator(None, Duration::ZERO);
    world.after(time, |world| world.brokers.elect());
}

fn refuse(world: &Rc<World>) {
    let (code, time) = (world.chance.one_of(&TRANSIENT).unwrap_or(14), world.chance.millis(10, 6_000));
    world.log(format_args!("the coordinator answers {code} for {time:?}"));
    world.history.count("coordinator refuses");
    world.brokers.refuse_offsets(code, time);
}

fn lose_answer(world: &Rc<World>) {
    spoil(world, "commits whose answer is lost", OffsetsFault::CommitAnswerLost);
}

fn leave_unanswered(world: &Rc<World>) {
    spoil(world, "unanswered commits", OffsetsFault::CommitUnanswered);
}

fn commit_late(world: &Rc<World>) {
    let delay = world.chance.millis(10, LATEST.as_millis() as u64);
    spoil(world, "late commits", OffsetsFault::CommitLate(delay));
}

fn refuse_commit(world: &Rc<World>) {
    if let Some((partition, code)) = a_refusal(world) {
        spoil(world, "refused commits", OffsetsFault::CommitRefused(partition, code));
    }
}

/// Rejects several offset fetches, because a member asks twice for a missing offset.
fn refuse_fetch(world: &Rc<World>) {
    let Some((partition, code)) = a_refusal(world) else { return };
    for _ in 0..world.chance.draw(|rng| rng.u32(1..=4)) {
        let fault = OffsetsFault::FetchRefused(partition.clone(), code);
        spoil(world, "refused fetches of offsets", fault);
    }
}

fn a_refusal(world: &World) -> Option<(TopicPartition, i16)> {
    let partition = world.chance.one_of(&world.partitions())?;
    Some((partition, world.chance.one_of(&[&TRANSIENT[..], &FORBIDDEN].concat())?))
}

fn spoil(world: &World, what: &'static str, fault: OffsetsFault) {
    world.log(format_args!("next: {fault:?}"));
    world.history.count(what);
    world.brokers.spoil_offsets(fault);
}
