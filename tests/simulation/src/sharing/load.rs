//! The jobs in the input topics.

use kafka_troupe::testkit::internals::Chance;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::records::NewRecord;

use super::plan::Feature::*;
use super::scene::Scene;

/// The value of an ordinary job.
pub const JOB: &str = "job";
/// The value of a job that ends its process.
pub const FATAL_JOB: &str = "fatal";
pub const INSTANT_JOB: &str = "instant";
pub const SLOW_JOB: &str = "slow";

/// Appends the jobs that exist before the first member starts.
pub fn produce_backlogs(scene: &Scene, chance: &Chance) {
    let brokers = scene.brokers();

    if scene.uses(Backlog, "backlogs") {
        let partition = scene.any_partition(chance);
        for _ in 0..5 {
            brokers.append(&partition, &[JOB; 60]);
        }
    }

    if scene.uses(UnevenJobs, "uneven jobs") {
        let partition = scene.any_partition(chance);
        brokers.append(&partition, &[INSTANT_JOB; 200]);
        brokers.append(&partition, &[SLOW_JOB; 40]);
    }

    if scene.uses(QuickRun, "quick runs") {
        let partition = scene.any_partition(chance);
        for _ in 0..40 {
            brokers.append(&partition, &[INSTANT_JOB; 100]);
        }
        brokers.append(&partition, &[SLOW_JOB; 60]);
    }

    if scene.has(CrashLoop) {
        for partition in scene.partitions() {
            brokers.append(&partition, &[SLOW_JOB; 2]);
        }
        brokers.append(&scene.any_partition(chance), &[FATAL_JOB, SLOW_JOB, SLOW_JOB]);
    }
}

/// Appends one batch or one transaction to any partition.
pub fn produce(scene: &Scene, chance: &Chance) {
    let brokers = scene.brokers();
    let partition = scene.any_partition(chance);
    let count = chance.draw(|rng| rng.usize(1..=6));

    if scene.strikes(Markers, "transactions", 3, chance) {
        append_in_transaction(scene, &partition, count);
        brokers.append_marker(&partition, chance.once_in(2));
    } else if scene.strikes(Compaction, "compacted batches", 6, chance) {
        let length = chance.draw(|rng| rng.i64(2..300));
        let kept = chance.draw(|rng| rng.i64(0..length));
        brokers.append_compacted(&partition, length, &[kept], JOB);
    } else if scene.strikes(LargeAborts, "large aborts", 40, chance) {
        append_in_transaction(scene, &partition, 130);
        brokers.append_marker(&partition, false);
    } else {
        brokers.append(&partition, &vec![JOB; count]);
    }
}

fn append_in_transaction(scene: &Scene, partition: &TopicPartition, count: usize) {
    for _ in 0..count {
        scene.brokers().append_in_transaction(partition, &NewRecord::default());
    }
}
