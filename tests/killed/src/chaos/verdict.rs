//! The checks at the end of a run, and its counts.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use troupe_killed::audit::{Fenced, check_commits};
use troupe_killed::outputs::{Inputs, Outputs};
use troupe_killed::storage::{Commits, READ_COMMITTED, Store};

use crate::reports::grown_fetches;
use crate::servers::{Group, RESPONSE_BYTES};
use crate::world::World;
use crate::{Mode, RECOVERY, Result, TOPIC, TRANSACTION_TIMEOUT, lock, output_topic, state};

/// What a run has done, apart from the journals.
#[derive(Default)]
pub struct Tally {
    pub faults: BTreeMap<String, usize>,
    pub recoveries: Vec<Duration>,
    /// In KiB.
    pub memory_growth: u64,
    /// From each truncation or recreation until the groups have passed it. Offsets go back in these periods.
    pub rewritten: Vec<Range<i64>>,
    /// The periods between those, in which an offset identifies one record, with what each group had handled by their end.
    eras: Vec<(Range<i64>, BTreeMap<String, Inputs>)>,
    /// Completed moves, in either direction.
    pub switches: usize,
    /// From the end of each move to the brokers until the start of the move back.
    pub on_brokers: Vec<Range<i64>>,
    /// The same until the end of the move back: Kafka may hold offsets of members without ZooKeeper.
    pub with_outsiders: Vec<Range<i64>>,
}

impl Tally {
    pub fn print(&self) {
        let Self { faults, recoveries, memory_growth, switches, .. } = self;
        let slowest = recoveries.iter().max().copied().unwrap_or_default();
        println!("{} faults: {faults:?}", faults.values().sum::<usize>());
        println!(
            "{switches} moves; slowest recovery {slowest:.1?} of {RECOVERY:?}; memory grew by {memory_growth} KiB"
        );
    }
}

/// Saves the handled records for the check of the output, before a fault destroys them or the run ends.
pub fn end_era(world: &World<'_>, end: i64) -> Result {
    world.outcome()?;
    let names = world.servers.groups.iter().map(|it| it.name.clone());
    let inputs = names.zip(lock(&world.audits).iter().map(|(_, audit)| audit.inputs.clone())).collect();
    let mut tally = lock(&world.tally);
    let start = tally.rewritten.last().map_or(0, |it| it.end);
    tally.eras.push((start..end, inputs));
    Ok(())
}

/// Waits until everything is handled and committed, stops the members, and audits the offset stores and the output.
pub fn finish(world: &World<'_>) -> Result {
    let (cluster, groups) = (&world.servers.cluster, &world.servers.groups);
    let ends = lock(&world.ends).clone();
    world.wait("the last records", || world.check(|_, audit| audit.check_reached(&ends)))?;
    // a lost commit is reported after the repeated output that it may have caused
    let committed = world.wait("the last commits", || world.servers.check_committed(&ends));
    world.members.iter().try_for_each(|member| lock(member).stop(world))?;
    if world.args.exactly_once {
        // a killed member's open transaction hides all later records until the coordinator aborts it
        world.sleep(TRANSACTION_TIMEOUT + Duration::from_secs(2))?;
    }
    end_era(world, i64::MAX)?;
    world.check(|_, audit| audit.check_exercised())?;
    let (zookeeper, kafka) = (Store::ZooKeeper.commits(cluster)?, Store::Kafka.commits(cluster)?);
    let read = |Group { name, .. }: &Group| {
        let records = cluster.java_consume(&output_topic(name), READ_COMMITTED)?;
        Ok(Outputs::new(records, world.args.exactly_once).map_err(|why| format!("group {name}: {why}"))?)
    };
    let outputs: Vec<_> = groups.iter().map(read).collect::<Result<_>>()?;
    for ((group, outputs), (_, audit)) in groups.iter().zip(outputs).zip(&*lock(&world.audits)) {
        let (commits, lower) = check_stores(world, group, Some(&outputs), &zookeeper, &kafka)?;
        println!(
            "{}: {} records, {} repeated, {} reported as skipped; {} hand-overs, {} with a delivery in flight; {} panics; \
             {commits} commits, {lower} lower without a fence; {} outputs, {} repeated",
            group.name,
            audit.records.distinct(),
            audit.records.repeated(),
            audit.skipped,
            audit.readers.hand_overs(),
            audit.late,
            audit.panics,
            outputs.distinct(),
            outputs.repeated
        );
    }
    committed?;
    for group in groups.iter().filter(|_| world.args.state) {
        let summary =
            state::check(cluster, &group.name, &ends, world.args.record_time.map(Duration::from_secs))
                .map_err(|why| format!("group {}: {why}", group.name))?;
        println!("{}: {summary}", group.name);
    }
    lock(&world.tally).print();
    let (grown, largest) = grown_fetches(world.folder)?;
    println!("{grown} fetches grew beyond {RESPONSE_BYTES} bytes, up to {largest}");
    let output =
        if world.args.exactly_once { "each output once and in key order" } else { "no missing output" };
    println!("PASSED: no silent skip, no two readers, no fenced commit went backwards, {output}");
    Ok(())
}

/// Audits the offset stores after a run that only kills, whose members have stopped.
pub fn finish_kills(world: &World<'_>) -> Result {
    world.outcome()?;
    let (cluster, groups) = (&world.servers.cluster, &world.servers.groups);
    let (zookeeper, kafka) = (Store::ZooKeeper.commits(cluster)?, Store::Kafka.commits(cluster)?);

    for (group, (_, audit)) in groups.iter().zip(&*lock(&world.audits)) {
        let (commits, _) = check_stores(world, group, None, &zookeeper, &kafka)?;
        let (distinct, repeated) = (audit.records.distinct(), audit.records.repeated());
        println!("{}: {distinct} records, {repeated} repeated; {commits} commits", group.name);
    }
    println!("PASSED: no silent skip, no commit went backwards, and only uncommitted records were repeated");
    Ok(())
}

/// Returns the number of a group's commits, and of those that lowered an offset where the guarantees allow it.
fn check_stores(
    world: &World<'_>,
    group: &Group,
    outputs: Option<&Outputs>,
    zookeeper: &Commits,
    kafka: &Commits,
) -> Result<(usize, usize)> {
    let (mode, tally) = (world.args.coordination, lock(&world.tally));
    let (mut count, mut lower) = (0, 0);
    for (partition, end) in (0..).zip(&*lock(&world.ends)) {
        let key = (group.name.clone(), TOPIC.to_owned(), partition);
        let [zookeeper, kafka] = [zookeeper, kafka].map(|all| all.get(&key).map_or(&[][..], Vec::as_slice));
        for &store in group.storage.stores() {
            let (commits, fenced) = match store {
                Store::ZooKeeper => (zookeeper, Fenced::ExceptCopies(&tally.with_outsiders, kafka)),
                // without other faults than kills, no former owner can commit late
                Store::Kafka if mode.uses_zookeeper() && !world.args.only_kills() => {
                    (kafka, Fenced::During(&tally.on_brokers))
                }
                Store::Kafka => (kafka, Fenced::Always),
            };
            let place = format!("group {}, partition {partition}, in {store:?}", group.name);
            for part in commits.split(|it| tally.rewritten.iter().any(|period| period.contains(&it.at))) {
                lower += check_commits(part, fenced).map_err(|why| format!("{place}: {why}"))?;
            }
            if let Some(outputs) = outputs {
                for (era, inputs) in &tally.eras {
                    let commits = commits.iter().filter(|it| era.contains(&it.at));
                    outputs
                        .check(&inputs[&group.name], partition, commits)
                        .map_err(|why| format!("{place}: {why}"))?;
                }
            }
            count += commits.len();
            // a moving group may end with members that do not write to ZooKeeper
            let last = commits.last().map(|it| it.offset);
            if last != Some(*end) && (mode, store) != (Mode::Moving, Store::ZooKeeper) {
                return Err(format!("{place}: the last commit is {last:?}, but the log ends at {end}").into());
            }
        }
    }
    Ok((count, lower))
}
