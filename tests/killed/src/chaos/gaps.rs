//! Faults that leave offsets without a record for the groups: aborted transactions and retention.

use std::time::Duration;

use troupe_cluster::JavaRecord;

use crate::faults::while_all_are_down;
use crate::world::{RATE, World};
use crate::{Result, SESSION, TOPIC, lock};

/// The records of an aborted transaction in each partition.
const ABORTED: i64 = 5;

/// Java's producer writes to each partition, and aborts after the members have had time to fetch.
///
/// The audit reports a record of that transaction as a wrong record, because its value is not its offset.
pub fn abort_input(world: &World<'_>) -> Result {
    let cluster = &world.servers.cluster;
    let mut java = cluster.java_producer(world.args.kafka(), &[("transactional.id", "aborting")])?;

    let _producer = lock(&world.producer);
    let starts = lock(&world.ends).clone();
    // the marker of the abort has an offset too
    let ends = Vec::from_iter(starts.iter().map(|start| start + ABORTED + 1));

    java.begin()?;
    for (partition, (&start, &end)) in (0..).zip(starts.iter().zip(&ends)) {
        for (_, audit) in lock(&world.audits).iter_mut() {
            audit.records.exempt(&partition, start..end);
        }

        let record = JavaRecord { partition, value: Some(b"aborted".into()), ..JavaRecord::default() };
        (0..ABORTED).try_for_each(|_| java.send(TOPIC, &record))?;
    }
    java.flush()?;
    world.sleep(Duration::from_secs(3))?;
    java.abort()?;

    world.wait("the markers", || {
        let found = cluster.log_end_offsets(TOPIC)?;
        if found == ends { Ok(()) } else { Err(format!("the logs end at {found:?}").into()) }
    })?;
    *lock(&world.ends) = ends;
    Ok(())
}

/// While no member runs, retention deletes each group's offset and all records but the last batch.
///
/// A group on the defaults must handle that batch. One under `largest` continues after it.
pub fn pass_offsets(world: &World<'_>) -> Result {
    // A record that is handled and then deleted before its commit might never get its output.
    let idle_producer = lock(&world.producer);
    let ends = lock(&world.ends).clone();
    world.wait("the last records", || world.check(|_, audit| audit.check_reached(&ends)))?;
    world.wait("their commits", || world.servers.check_committed(&ends))?;

    let (_producer, ends) = while_all_are_down(world, || {
        drop(idle_producer);
        // past the lease of the paused member, which then delivers nothing that it has fetched
        world.sleep(SESSION)?;

        let producer = lock(&world.producer);
        let ends = lock(&world.ends).clone();
        for (partition, &end) in (0..).zip(&ends) {
            delete_before_last_batch(world, partition, end)?;
        }
        Ok((producer, ends))
    })?;

    // the producer waits until then, so that `largest` is the end of that batch
    world.wait("the last batch", || world.check(|_, audit| audit.check_reached(&ends)))?;
    world.wait("the commits after the reset", || world.servers.check_committed(&ends))
}

fn delete_before_last_batch(world: &World<'_>, partition: i32, end: i64) -> Result {
    let start = end - RATE;
    world.outcome()?;

    for (group, (_, audit)) in world.servers.groups.iter().zip(&mut *lock(&world.audits)) {
        if audit.records.next(&partition) >= start {
            return Err(
                format!("nothing was exercised: {} has reached {partition}@{start}", group.name).into()
            );
        }
        audit.records.start_at(&partition, if group.starts_at_end() { end } else { start });
    }

    Ok(world.servers.cluster.client().delete_before(TOPIC, partition, start)?)
}
