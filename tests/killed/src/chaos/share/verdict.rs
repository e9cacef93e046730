//! The checks at the end of a share group's run, and its counts.

use std::collections::BTreeSet;

use troupe_cluster::JavaRecord;
use troupe_killed::jobs::{Id, Outcomes, Stored, origin_of_broker_letter, origin_of_letter};
use troupe_killed::outputs::Outputs;

use super::{BROKER_LETTERS, LETTERS, admin};
use crate::world::World;
use crate::{Result, TOPIC, lock, output_topic};

/// Waits until the lag is 0, stops the members, and looks for each record in the output and the dead letters.
pub fn finish(world: &World<'_>) -> Result {
    let (cluster, group) = (&world.servers.cluster, &world.servers.groups[0].name);
    let ends = cluster.log_end_offsets(TOPIC)?;
    world.wait("a lag of 0", || admin::check_no_lag(cluster, group))?;
    world.members.iter().try_for_each(|member| lock(member).stop(world))?;
    world.outcome()?;
    let stored = read(world, &output_topic(group))?;
    let audit = &lock(&world.audits)[0].1;
    let jobs = audit.jobs.as_ref().ok_or("nothing was exercised: no job was attempted")?;
    lock(&world.tally).print();
    println!(
        "repeats: {} successful calls, {} outputs, {} dead letters; {} panics; the brokers wrote {} letters",
        audit.records.repeated(),
        stored.outputs.repeated,
        stored.letters.len() - BTreeSet::from_iter(&stored.letters).len(),
        audit.panics,
        stored.broker_letters.len()
    );
    println!("records by their highest delivery count in a handler: {:?}", jobs.delivery_counts());
    let Outcomes { handled, dead_lettered, given_up_by_brokers } = stored.check(&ends)?;
    println!(
        "{group}: {} records; {handled} handled, {dead_lettered} dead-lettered by members, \
         {given_up_by_brokers} only by the brokers",
        ends.iter().sum::<i64>()
    );
    let (once, slow) = jobs.check_renewed(&stored)?;
    println!("{once} of {slow} jobs that outlast two locks were delivered once");
    println!("PASSED: each record has its output or a dead letter, and the lag is 0");
    Ok(())
}

fn read(world: &World<'_>, output: &str) -> Result<Stored> {
    let mut topics = world.servers.cluster.java_consume_all(&[output, LETTERS, BROKER_LETTERS], &[])?;
    let outputs = Outputs::new(topics.remove(output).unwrap_or_default(), false)?;
    let origins = |topic: &str, origin: fn(&JavaRecord) -> Option<Id>| -> Result<Vec<Id>> {
        let letters = topics.get(topic).into_iter().flatten();
        letters
            .map(|it| Ok(origin(it).ok_or_else(|| format!("{it:?} of {topic} names no record"))?))
            .collect()
    };
    Ok(Stored {
        outputs,
        letters: origins(LETTERS, origin_of_letter)?,
        broker_letters: origins(BROKER_LETTERS, origin_of_broker_letter)?,
    })
}
