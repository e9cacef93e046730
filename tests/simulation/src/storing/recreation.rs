//! Recreates the input topic early in a run, so that the members know two ids of it. One broker can miss that.

use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use tokio::time::sleep;

use super::input::{INPUT, PARTITIONS};
use super::plan::Feature;
use super::scene::Scene;

/// The broker that leads all partitions.
const LEADER: i32 = 0;
/// The broker that still reports the deleted topic, until the faults end.
pub const STALE_BROKER: i32 = 1;

/// The time in which the first members join.
const DELAY: Duration = Duration::from_secs(8);
/// A member that finds its brokers in ZooKeeper fetches by name. It would get the records that arrive before it has noticed the
/// recreation twice.
const NOTICE_TIME: Duration = Duration::from_secs(1);

/// The deleted topic has no records, so the store has nothing that should be deleted with it.
pub async fn recreate_input(scene: &Scene) {
    scene.journal().awaits_recreation = true;
    restore_leader(scene);
    sleep(DELAY).await;

    if scene.plan.has(Feature::StaleBroker) {
        scene.brokers().freeze_metadata(STALE_BROKER);
    }

    scene.trace.log(format_args!("the input topic is recreated"));
    scene.count("recreations");
    scene.cluster.delete_topic(INPUT);
    scene.cluster.create_topic(INPUT, PARTITIONS as usize);
    restore_leader(scene);

    sleep(NOTICE_TIME).await;
    scene.journal().awaits_recreation = false;
}

/// Leaves the members with only the stale broker for a while.
pub async fn stop_leader(scene: &Scene, duration: Duration) {
    if scene.journal().awaits_recreation || !scene.brokers().up().contains(&LEADER) {
        return;
    }

    scene.trace.log(format_args!("only the stale broker is up for {duration:?}"));
    scene.count("outages beside a stale broker");
    scene.cluster.stop_broker(LEADER);
    sleep(duration).await;

    scene.cluster.start_broker(LEADER);
    restore_leader(scene);
}

fn restore_leader(scene: &Scene) {
    for (topic, partitions) in scene.brokers().topics() {
        for number in 0..partitions as i32 {
            scene.brokers().set_leader(&TopicPartition::new(&*topic, number), Some(LEADER));
        }
    }
}
