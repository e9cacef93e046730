//! Loaded runs: deep backlogs, handlers that are slow on every record, and faults that hit one partition.
//!
//! Servers and actors stay up in these runs, so `progress` can hold every other partition to a deadline.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kafka_troupe::testkit::internals::Chance;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::error_code::ErrorCode;

use super::faults::Fault;
use super::world::World;
use super::{freezing, letters};

/// The time that a handler needs for one partition's backlog.
const BACKLOG: Duration = Duration::from_secs(20);

/// The partitions that faults have singled out.
#[derive(Default)]
pub struct Load(Mutex<Targets>);

#[derive(Default)]
pub struct Targets {
    /// Handlers fail on every record of this partition.
    pub poisoned: Option<TopicPartition>,
    /// Their leaders return no records and no error.
    pub withheld: BTreeSet<TopicPartition>,
}

impl Load {
    pub fn targets(&self) -> MutexGuard<'_, Targets> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The faults of a loaded run, besides those of a calm one. Withheld records relax a deadline, so half of the runs
/// have none.
pub fn faults(chance: &Chance) -> &'static [Fault] {
    if chance.once_in(2) {
        &[burst, poison, freezing::freeze]
    } else {
        &[burst, poison, freezing::freeze, withhold]
    }
}

/// Appends one batch of `count` records.
pub fn produce_to(world: &World, partition: &TopicPartition, count: usize) {
    let key = || world.keys.one_of(&[Some("a"), Some("b"), Some("c"), None]).flatten();
    let value = world.history.value(partition);
    let records: Vec<_> = (0..count).map(|_| (key(), &*value)).collect();
    let end = world.brokers.append_keyed(partition, &records);
    world.history.produced(partition, end, records.iter().map(|(key, _)| *key));
}

/// Appends a backlog to a partition, in a loaded run.
pub fn add_backlog(world: &World, partition: &TopicPartition) {
    if let Some(per_record) = world.plan.per_record {
        produce_to(world, partition, BACKLOG.div_duration_f64(per_record) as usize);
        world.history.count("backlogs");
    }
}

fn burst(world: &Rc<World>) {
    let Some(partition) = world.chance.one_of(&world.partitions()) else { return };
    world.log(format_args!("{partition} gets a backlog"));
    add_backlog(world, &partition);
}

/// The records of one partition fail for a while, and their dead letters are refused.
fn poison(world: &Rc<World>) {
    let partition = world.chance.one_of(&world.partitions());
    let Some(partition) = partition.filter(|_| world.load.targets().poisoned.is_none()) else { return };
    let time = world.chance.millis(15_000, 40_000);
    world.log(format_args!("the records of {partition} fail for {time:?}"));
    world.history.count("poisoned partitions");
    world.load.targets().poisoned = Some(partition);
    world.brokers.refuse_produce(letters::TOPIC, Some(ErrorCode::NotEnoughReplicas));
    world.after(time, |world| {
        world.load.targets().poisoned = None;
        letters::heal(&world.brokers);
    });
}

/// A leader returns empty responses for one partition, as it does when its remote storage is down.
fn withhold(world: &Rc<World>) {
    let partition = world.chance.one_of(&world.partitions());
    let Some(partition) = partition.filter(|it| world.load.targets().withheld.insert(it.clone())) else {
        return;
    };
    let time = world.chance.millis(10_000, 60_000);
    world.log(format_args!("the records of {partition} are withheld for {time:?}"));
    world.history.count("withheld partitions");
    world.brokers.set_read_time(&partition, Duration::from_secs(3600));
    world.after(time, move |world| {
        world.brokers.set_read_time(&partition, Duration::ZERO);
        world.load.targets().withheld.remove(&partition);
    });
}
