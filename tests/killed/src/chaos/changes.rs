//! Changes to the topic, each within seconds of a change of owner.

use std::thread;
use std::time::Duration;

use clap::ValueEnum;
use troupe_cluster::secure::Resource;
use troupe_killed::audit::Excuse;
use troupe_killed::storage::Storage;

use crate::faults::{deny, peer_link, restart, wait_for_takeover};
use crate::servers::{LEADER, create_topic};
use crate::verdict::end_era;
use crate::world::{World, now};
use crate::{MEMBERS, OTHER_TOPIC, Result, TOPIC, lock};

/// The batches that each partition gets right after a change. They outnumber those that a truncation destroys.
const BURST: usize = 6;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum OfTopic {
    Growth,
    Recreation,
    Truncation,
    WithdrawnAcl,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OfOwner {
    Start,
    Stop,
    Kill,
    /// Another topic of the groups grows
    Rebalance,
}

/// Makes both changes within three seconds, in either order, and waits until the groups have passed them.
pub fn combine(
    world: &World<'_>,
    of_topic: OfTopic,
    of_owner: OfOwner,
    random: &mut fastrand::Rng,
) -> Result {
    let (cluster, victim) = (&world.servers.cluster, random.usize(1..MEMBERS));
    let [topic_delay, owner_delay] = [(); 2].map(|()| Duration::from_millis(random.u64(..3000)));
    let mut guard = lock(&world.members[victim]);
    let process = &mut *guard;
    if of_owner == OfOwner::Start {
        process.stop(world)?;
    }
    let producer = (of_topic != OfTopic::WithdrawnAcl).then(|| lock(&world.producer));
    let replicated = lock(&world.ends).clone();
    if of_topic == OfTopic::Truncation {
        write_without_followers(world)?;
    }
    let began = now();
    let rewrites = matches!(of_topic, OfTopic::Recreation | OfTopic::Truncation);
    if rewrites {
        end_era(world, began)?;
    }
    thread::scope(|scope| {
        let owner = scope.spawn(|| {
            world.sleep(owner_delay)?;
            world.log(format_args!("  {of_owner:?}, member {victim}"));
            match of_owner {
                OfOwner::Start => process.start(world),
                OfOwner::Stop => process.stop(world),
                OfOwner::Kill => process.kill(),
                OfOwner::Rebalance => {
                    let total = cluster.client().partitions(OTHER_TOPIC)?.len() + 1;
                    Ok(cluster.client().request_partitions(OTHER_TOPIC, total.try_into()?)?)
                }
            }
        });
        world.sleep(topic_delay)?;
        world.log("  the topic changes");
        match of_topic {
            OfTopic::Growth => grow(world),
            OfTopic::Recreation => recreate(world),
            OfTopic::Truncation => elect_followers(world, &replicated),
            OfTopic::WithdrawnAcl => deny(world, &[Resource::Topic(TOPIC)]),
        }?;
        owner.join().map_err(|_| "the change of owner panicked")?
    })?;
    drop(producer);
    if of_topic == OfTopic::Truncation {
        restart(world, cluster.broker(LEADER))?;
    }
    wait_for_takeover(world, victim)?;
    if matches!(of_owner, OfOwner::Stop | OfOwner::Kill) {
        process.start(world)?;
    }
    lock(&world.audits).iter_mut().for_each(|(_, audit)| audit.settle());
    if rewrites {
        lock(&world.tally).rewritten.push(began..now());
    }
    Ok(())
}

fn burst(world: &World<'_>) -> Result {
    (0..BURST).try_for_each(|_| world.append(&world.servers.cluster.client()))
}

fn grow(world: &World<'_>) -> Result {
    let total = lock(&world.ends).len() + 1;
    world.servers.cluster.add_partitions(TOPIC, total.try_into()?)?;
    lock(&world.ends).push(0);
    burst(world)
}

fn recreate(world: &World<'_>) -> Result {
    let (cluster, count) = (&world.servers.cluster, lock(&world.ends).len());
    cluster.delete_topic(TOPIC)?;
    // brokers delete the topic's offsets, and with them all that a new process could know of the old topic
    (0..count).try_for_each(|partition| cut(world, partition, 0, (Storage::Kafka, Excuse::Report)))?;
    create_topic(cluster, count)?;
    burst(world)
}

/// Makes the groups read and commit records that only one broker has.
fn write_without_followers(world: &World<'_>) -> Result {
    let (servers, broker) = (&world.servers, world.servers.cluster.broker(LEADER));
    // a ZooKeeper-mode controller reaches itself through the same proxy, and could not shrink its own ISRs
    if !broker.version().is_kraft() && servers.cluster.client().controller_id()? == broker.id() {
        restart(world, broker)?;
        world.wait("the brokers to recover", || servers.check_replicas())?;
    }
    peer_link(broker)?.cut();
    (0..BURST / 2).try_for_each(|_| world.append(&servers.client_of_member(0)))?;
    let ends = lock(&world.ends).clone();
    world.wait("the unreplicated records", || world.check(|_, audit| audit.check_reached(&ends)))?;
    // their output is acknowledged only when the ISRs of its topics have shrunk too
    world.wait("their commits", || servers.check_committed(&ends))?;
    world.sleep(Duration::from_secs(1))
}

/// Kills that broker, so that its followers take over with only the `replicated` records.
fn elect_followers(world: &World<'_>, replicated: &[i64]) -> Result {
    let (cluster, broker) = (&world.servers.cluster, world.servers.cluster.broker(LEADER));
    broker.kill()?;
    peer_link(broker)?.heal();
    let partitions = cluster.client().partitions(TOPIC)?.into_iter().enumerate();
    for (partition, _) in partitions.filter(|(_, it)| it.replicas.first() == Some(&broker.id())) {
        cut(world, partition, replicated[partition], (Storage::ZooKeeper, Excuse::HandOver))?;
    }
    cluster.wait_for_leaders(TOPIC)?;
    let (found, expected) = (cluster.log_end_offsets(TOPIC)?, lock(&world.ends).clone());
    if found != expected {
        return Err(format!("the logs end at {found:?} after the election, not at {expected:?}").into());
    }
    burst(world)
}

/// Records that a partition has lost its records from `offset` on. Groups with this storage have this excuse.
fn cut(world: &World<'_>, partition: usize, offset: i64, (storage, excuse): (Storage, Excuse)) -> Result {
    world.outcome()?;
    let end = std::mem::replace(&mut lock(&world.ends)[partition], offset);
    for (group, (_, audit)) in world.servers.groups.iter().zip(&mut *lock(&world.audits)) {
        audit.cut(partition.try_into()?, offset..end, (group.storage == storage).then_some(excuse));
    }
    Ok(())
}
