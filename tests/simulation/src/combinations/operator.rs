//! An operator who reads a member's health and follows its advice, and who watches the memory of its output.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use kafka_troupe_actors::ConsumerHandle;
use kafka_troupe_actors::consumer_system::Status;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::health::Health;
use tokio::time::{Instant, sleep};

use super::Choice::*;
use super::application::{Application, OUTPUT_BYTES, WIDTH};
use super::journal::{Excuse, partition_named};
use super::{MAX_OUTPUT_BYTES, PARTITIONS, Scene};

/// Runs until the member has ended.
pub async fn watch(app: Arc<Application>, member: ConsumerHandle) {
    let scene = &app.scene;
    while let Ok(status) = member.status().await {
        check_memory(&app, &status);
        if let Health::Failing { why } = Health::of(&status)
            && let Some(line) = scene.chance.one_of(&why)
        {
            // the member continues while the operator reads
            sleep(scene.chance.millis(0, 1_500)).await;
            follow(scene, &member, &line).await;
        }
        sleep(scene.chance.millis(300, 2_000)).await;
    }
}

async fn follow(scene: &Scene, member: &ConsumerHandle, line: &str) {
    let Some((key, offset)) = named_record(line) else { return };
    let began = Instant::now();
    scene.trace.log(format_args!("the operator reads: {line}"));
    if line.contains("the stream was stopped") {
        let outcome = member.resume([key]).await;
        scene.trace.log(format_args!("the operator has resumed: {outcome:?}"));
    } else if line.contains("is stopped at") || line.contains("max.message.bytes") {
        let id = scene.id_at(&key, offset);
        scene.journal().given_up.extend(id);
        let outcome = member.seek(&key.topic, key.partition, offset + 1).await;
        scene.trace.log(format_args!("the operator has sought: {outcome:?}"));
    } else {
        return;
    }
    scene.journal().excuse(Excuse::LostProgress, began, Duration::from_secs(5));
}

/// The partition with which a line begins, and the first offset in the line.
fn named_record(line: &str) -> Option<(TopicPartition, i64)> {
    let offset = line.split_once("offset ")?.1.split([',', ':', ' ']).next()?;
    Some((partition_named(line.split(' ').next()?)?, offset.parse().ok()?))
}

/// Each stream may exceed its limit by the output of one call for each partition, or of its calls in flight.
fn check_memory(app: &Application, status: &Status) {
    let scene = &app.scene;
    let in_writer = status.output.as_ref().map_or(0, |it| it.unstored_records as usize);
    let held = in_writer + app.waiting_outputs.load(SeqCst);
    let calls = if scene.has(PartitionActor) { 1 } else { WIDTH } * PARTITIONS;
    let bound = status.streams.len() * (MAX_OUTPUT_BYTES / OUTPUT_BYTES + calls);
    // the writer still counts the unanswered batches of claims that have ended
    if held > bound && scene.journal().excuses.is_empty() {
        scene.violated(format!("memory: a member holds {held} output records, and the bound is {bound}"));
    }
}
