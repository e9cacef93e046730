//! A producer whose transactions in the group's topics all abort. No handler may get their records.

use std::rc::Rc;

use kafka_troupe::testkit::internals::Chance;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::records::NewRecord;
use tokio::time::{Instant, sleep};

use super::history::ABORTED;
use super::world::World;

/// Opens and aborts one transaction at a time, while faults are injected.
pub async fn abort_input(world: Rc<World>, chance: Chance) {
    let end = Instant::now() + world.plan.troubled;
    let record = NewRecord { value: Some(ABORTED.as_bytes()), ..NewRecord::default() };

    while Instant::now() < end {
        let Some(partition) = chance.one_of(&world.partitions()) else { return };

        world.log(format_args!("a transaction is open in {partition}"));
        let first = log_end(&world, &partition);
        world.brokers.append_in_transaction(&partition, &record);

        // other producers append behind it meanwhile
        sleep(chance.millis(0, 1_500)).await;

        world.log(format_args!("the transaction in {partition} is aborted"));
        let marker = log_end(&world, &partition);
        world.history.aborted(&partition, [first, marker]);
        world.brokers.append_marker(&partition, false);

        sleep(chance.millis(0, 4_000)).await;
    }
}

fn log_end(world: &World, partition: &TopicPartition) -> i64 {
    world.brokers.range(partition).map_or(0, |(_, end)| end)
}
