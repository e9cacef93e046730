//! An operator who reads a member's health and follows its advice, and who watches the memory of its output.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use futures_util::future::join_all;
use kafka_troupe_actors::ConsumerHandle;
use kafka_troupe_actors::consumer_system::Status;
use kafka_troupe_actors::consumer_system::actions::Action;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::health::Health;
use tokio::time::{Instant, sleep};

use super::Choice::*;
use super::application::{Application, OUTPUT_BYTES, REJECTED_RECORD, WIDTH};
use super::journal::Excuse;
use super::{Id, MAX_OUTPUT_BYTES, PARTITIONS, Scene};
use crate::advice::{advised_discard, advised_skip, partition_named};

/// Runs until the member has ended.
pub async fn watch(app: Arc<Application>, member: ConsumerHandle) {
    let scene = &app.scene;
    while let Ok(status) = member.status().await {
        check_memory(&app, &status);
        check_faults(scene, &status);
        if let Health::Failing { why } = Health::of(&status)
            && let Some(line) = scene.chance.one_of(&why)
        {
            // the member continues while the operator reads
            sleep(scene.chance.millis(0, 1_500)).await;
            follow(scene, &member, &line).await;
        }
        give_up_hanging(scene, &member).await;
        sleep(scene.chance.millis(300, 2_000)).await;
    }
}

/// Gives up a record whose call hangs, which cancels that call unless it ends within the drain.
async fn give_up_hanging(scene: &Scene, member: &ConsumerHandle) {
    // A standstill must last, and a partition's actor ends with each drain anyway.
    if scene.has(Standstill) || scene.has(PartitionActor) {
        return;
    }

    let hanging = scene.journal().hanging.take();
    let Some((key, offset)) = hanging.filter(|_| scene.has(Actions) && scene.chance.once_in(2)) else {
        return;
    };

    scene.journal().excuse(Excuse::LostProgress, Instant::now(), Duration::from_secs(10));
    let is_skip = scene.chance.once_in(2);
    let action = if is_skip { Action::Skip(offset, offset + 1) } else { Action::DeadLetter(offset) };
    click(scene, member, key, action).await;
}

async fn follow(scene: &Scene, member: &ConsumerHandle, line: &str) -> Option<()> {
    scene.trace.log(format_args!("the operator reads: {line}"));
    let excuse = || scene.journal().excuse(Excuse::LostProgress, Instant::now(), Duration::from_secs(10));
    if let Some((partition, offset)) = advised_discard(line) {
        excuse();
        return discard_output(scene, member, &partition, offset).await;
    }
    if scene.has(Actions) {
        excuse();
        return act(scene, member, line).await;
    }
    if line.ends_with("resume the partition") {
        excuse();
        let outcome = member.resume([partition_named(line.split(' ').next()?)?]).await;
        scene.trace.log(format_args!("the operator has resumed: {outcome:?}"));
    } else {
        let (key, offset) = advised_skip(line)?;
        let id = scene.id_at(&key, offset);
        scene.journal().given_up.extend(id);
        excuse();
        let outcome = match scene.has(Seeks) {
            true => format!("{:?}", member.seek(&key.topic, key.partition, offset + 1).await),
            false => format!("{:?}", member.skip(&key.topic, key.partition, offset).await),
        };
        scene.trace.log(format_args!("the operator has given up {key}@{offset}: {outcome}"));
    }
    Some(())
}

/// The rejected output counts as a total if its call has also closed a window. Only the record that has emitted it loses output.
async fn discard_output(
    scene: &Scene,
    member: &ConsumerHandle,
    partition: &TopicPartition,
    offset: i64,
) -> Option<()> {
    let Id(source, _) = scene.id_at(partition, offset)?;
    scene.journal().given_up.insert(Id(source, REJECTED_RECORD));

    let outcome = member.discard_output(&partition.topic, partition.partition, offset).await;
    scene.trace.log(format_args!("the operator has discarded output of {partition}@{offset}: {outcome:?}"));
    Some(())
}

/// Chooses an action for the record that a line names.
async fn act(scene: &Scene, member: &ConsumerHandle, line: &str) -> Option<()> {
    let (key, action) = match advised_skip(line) {
        Some((key, offset)) => {
            let actions =
                [Action::Retry(offset), Action::Skip(offset, offset + 1), Action::DeadLetter(offset)];
            (key, scene.chance.one_of(&actions)?)
        }
        None => {
            let (key, rest) = line.split_once(" is stopped at offset ")?;
            (partition_named(key)?, Action::Retry(rest.split(':').next()?.parse().ok()?))
        }
    };
    click(scene, member, key, action).await;
    Some(())
}

/// Clicks a button, sometimes twice at once, and sometimes in a paused partition.
async fn click(scene: &Scene, member: &ConsumerHandle, key: TopicPartition, action: Action) {
    match action {
        Action::Skip(offset, _) => {
            let id = scene.id_at(&key, offset);
            scene.journal().given_up.extend(id);
        }
        Action::DeadLetter(offset) => {
            let id = scene.id_at(&key, offset);
            scene.journal().lettered_by_operator.extend(id);
        }
        _ => {}
    }

    let pauses = scene.chance.once_in(4) && member.act(key.clone(), Action::Pause).await.is_ok();
    let clicks = (0..scene.chance.draw(|rng| rng.u32(1..=2))).map(|_| member.act(key.clone(), action));
    let outcomes = join_all(clicks).await;
    scene.trace.log(format_args!("the operator's {action:?} on {key}: {outcomes:?}"));
    if pauses {
        // a partition that has moved meanwhile is no longer paused
        let _ = member.act(key, Action::Resume).await;
    }
}

/// Each stream may exceed its limit by the output of one call for each partition, or of its calls in flight.
/// A member's typed faults say the same as its snapshot, and their fields name the record that their advice names.
fn check_faults(scene: &Scene, status: &Status) {
    if status.health() != Health::of(&status.snapshot) {
        scene.violated(format!("faults: {:?} differ from {:?}", status.faults, Health::of(&status.snapshot)));
    }

    for fault in &status.faults {
        let Some(advice) = fault.advice() else { continue };
        let advised = advised_skip(&advice).or_else(|| advised_discard(&advice));

        if advised.is_some() && advised != fault.partition.clone().zip(fault.offset) {
            scene.violated(format!("faults: {fault:?} advises {advice}"));
        }
    }
}

fn check_memory(app: &Application, status: &Status) {
    let scene = &app.scene;
    // the writer still counts the unanswered batches of claims that have ended
    let writer = status.output.as_ref().filter(|_| scene.journal().excuses.is_empty());
    let in_writer =
        writer.map_or(0, |it| it.unstored_records.min(it.unstored_bytes / OUTPUT_BYTES as u64) as usize);
    let held = in_writer + app.waiting_outputs.load(SeqCst);
    let calls = if scene.has(PartitionActor) { 1 } else { WIDTH } * PARTITIONS;
    let bound = status.streams.len() * (MAX_OUTPUT_BYTES / OUTPUT_BYTES + calls);
    if held > bound {
        scene.violated(format!("memory: a member holds {held} output records, and the bound is {bound}"));
    }
}
