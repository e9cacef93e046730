//! An operator who reads a member's health and does what it advises.

use std::sync::Arc;

use kafka_troupe_actors::ConsumerHandle;
use kafka_troupe_actors::consumer_system::actions::Action;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::health::Health;
use tokio::time::sleep;

use super::application::Process;
use super::input::{INPUT, Input};
use super::scene::Scene;
use super::verdict::may_be_given_up;
use crate::advice::{advised_discard, advised_skip};

/// Runs in the member's process, until that ends.
pub async fn watch(process: Arc<Process>, member: ConsumerHandle) {
    let scene = &process.scene;

    loop {
        sleep(process.chance.millis(1_000, 4_000)).await;

        let Health::Failing { why: lines } = member.health().await else { continue };

        for line in lines {
            scene.trace.log(format_args!("the operator reads: {line}"));

            // the member continues while the operator reads
            sleep(process.chance.millis(0, 500)).await;
            if let Some((partition, offset)) = advised_skip(&line) {
                give_up(&process, &member, partition, offset).await;
            }
            if let Some((partition, offset)) = advised_discard(&line) {
                discard_output(scene, &member, &partition, offset).await;
            }
        }
    }
}

/// Skips or dead-letters the record that health has named.
async fn give_up(process: &Process, member: &ConsumerHandle, partition: TopicPartition, offset: i64) {
    let scene = &process.scene;
    let input = Input { partition: partition.partition, offset };
    if &*partition.topic != INPUT || !may_be_given_up(scene, input) {
        scene.violated(format!("bad advice: health advises skipping {partition}@{offset}, which is good"));
        return;
    }

    let action = if process.chance.once_in(3) {
        scene.journal().skipped.insert(input);
        scene.count("skips by the operator");
        Action::Skip(offset, offset + 1)
    } else {
        scene.count("letters by the operator");
        Action::DeadLetter(offset)
    };

    // if the action fails, health repeats its advice
    let outcome = member.act(partition, action).await;
    scene.trace.log(format_args!("the operator's {action:?} for {input}: {outcome:?}"));
}

/// Gives up the rejected output that health has named.
async fn discard_output(scene: &Scene, member: &ConsumerHandle, partition: &TopicPartition, offset: i64) {
    scene.journal().discarded_windows.insert(Input { partition: partition.partition, offset });
    scene.count("discards by the operator");

    let outcome = member.discard_output(&partition.topic, partition.partition, offset).await;
    scene.trace.log(format_args!("the operator has discarded output of {partition}@{offset}: {outcome:?}"));
}
