//! The faults of a story, and the repeats that they excuse.
//!
//! Each occurrence draws its details from its own number, so that shrinking can remove one without changing the others.
//! Records arrive as such faults too.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe::testkit::internals::{AnyFault, Chance, Event};
use kafka_troupe::testkit::{Fault, Run};
use kafka_troupe_actors::testkit::{Fate, ScriptedRequest};
use kafka_troupe_proto::kafka::frame::ApiKey;
use kafka_troupe_proto::{ErrorCode, TopicPartition};
use tokio::time::{Instant, sleep_until};
use troupe_ways::CHANGELOG;

use super::Choice::{self, *};
use super::journal::Excuse;
use super::lookups::Prices;
use super::standstill::Stall;
use super::{DEAD_LETTERS, INPUT, PARTITIONS, REBALANCE, RETRIES, Scene, TROUBLED};
use crate::shared_actor::Ending;

/// A hand-over repeats nothing unless one of these leaves a record, its output or a flush unfinished.
const DELAYS: [Choice; 14] = [
    ByKey,
    StartAt,
    Timers,
    SharedActor,
    FatalRequests,
    FailingFactory,
    Backpressure,
    HungCalls,
    FailingCalls,
    PanickingCalls,
    SlowWrites,
    RejectedWrites,
    NarrowLink,
    LetterOutages,
];

/// Adds the records and the faults that the seed has chosen to the story.
pub fn add(run: &Run, scene: &Arc<Scene>) {
    run.set_fault_duration(TROUBLED);
    add_built_in(run, scene);

    repeat(run, scene, "records", Duration::from_millis(500), async |scene, chance| {
        let partition = any_partition(&chance);
        let count = chance.draw(|rng| rng.usize(1..=6));
        scene.produce_with(&chance, &partition, count);
    });
    if scene.has(Lookups) {
        repeat(run, scene, "new-table", Duration::from_millis(3_500), async |scene, chance| {
            Prices::recreate(scene, &chance);
        });
    }
    if scene.has(DurableState) {
        repeat(run, scene, "compaction", Duration::from_secs(4), async |scene, _| {
            scene.cluster.compact(CHANGELOG);
        });
    }
    if scene.has(OnDisk) {
        repeat(run, scene, "disk-fault", Duration::from_secs(4), async |scene, chance| {
            trouble_disk(scene, &chance).await;
        });
    }
    if scene.has(UnrelatedEnds) {
        repeat(run, scene, "actor-end", Duration::from_millis(1_200), async |scene, chance| {
            end_actors(scene, &chance);
        });
    }
    if scene.has(FailingFactory) {
        repeat(run, scene, "database-outage", Duration::from_secs(5), async |scene, chance| {
            let symptom = scene.database.go_down(&chance, scene.calm_at);

            scene.trace.log(format_args!("the actors' database is down: {symptom:?}"));
            end_actors(scene, &chance);
        });
    }
    if scene.has(Retention) {
        repeat(run, scene, "retention", Duration::from_millis(2_300), async |scene, chance| {
            expire(scene, &chance);
        });
    }
    if scene.has(LetterOutages) {
        let outages = Cell::new(0);
        repeat(run, scene, "letter-outage", Duration::from_secs(3), async move |scene, chance| {
            interrupt_letters(scene, &chance, &outages).await;
        });
    }

    let scene = Arc::clone(scene);
    run.set_script(move |request| fate_of(&scene, request));
}

fn add_built_in(run: &Run, scene: &Arc<Scene>) {
    if scene.has(Kills) {
        run.repeat(Fault::Kill, Duration::from_millis(7_500));
    }
    if scene.has(HandOvers) {
        run.repeat(Fault::Join, Duration::from_millis(5_500));
        run.repeat(Fault::Leave, Duration::from_secs(6));
    }
    if scene.has(Aborts) {
        run.repeat(Fault::AbortedTransaction, Duration::from_secs(3));
    }

    let scene = Arc::clone(scene);
    run.listen(move |event| {
        if let Event::Fault { fault: AnyFault::BuiltIn(fault), .. } = event {
            note_built_in(&scene, *fault);
        }
    });
}

/// Notes that a fault has occurred, and excuses the repeats that it may cause.
fn note_built_in(scene: &Scene, fault: Fault) {
    let excuse = |lasts| scene.journal().excuse(Excuse::LostProgress, Instant::now(), lasts);

    match fault {
        Fault::Kill => {
            scene.meets(Kills);
            excuse(REBALANCE);
        }
        Fault::Join | Fault::Leave => {
            scene.meets(HandOvers);
            if DELAYS.into_iter().any(|delay| scene.has(delay)) {
                excuse(REBALANCE);
            }
        }
        Fault::AbortedTransaction => {
            scene.meets(Aborts);
            excuse(Duration::from_secs(5));
        }
        _ => {}
    }
}

/// Makes a fault of this module recur.
fn repeat(
    run: &Run,
    scene: &Arc<Scene>,
    name: &str,
    mean_gap: Duration,
    inject: impl AsyncFn(&Scene, Chance) + 'static,
) {
    let scene = Arc::clone(scene);
    run.fault(name, async move |choice| inject(&scene, Chance::new(choice, 0)).await);
    run.repeat(name, mean_gap);
}

fn any_partition(chance: &Chance) -> TopicPartition {
    TopicPartition::new(INPUT, chance.draw(|rng| rng.i32(0..PARTITIONS as i32)))
}

/// Ends the application's actors outside any call.
fn end_actors(scene: &Scene, chance: &Chance) {
    let ending = chance.one_of(&Ending::ALL).expect("there are endings");

    // this fails if no actor is running
    let _ = scene.unrelated_ends.send(ending);
}

/// Erases or damages all copies of durable state, or makes the disk slow or full for a while.
async fn trouble_disk(scene: &Scene, chance: &Chance) {
    let disk = scene.cluster.disk();
    let fault = chance.one_of(&["erased", "damaged", "full", "slow"]).expect("there are faults");
    scene.trace.log(format_args!("the disk is {fault}"));

    match fault {
        "erased" => return disk.erase(),
        "damaged" => return disk.damage(),
        "full" => disk.set_full(true),
        _ => disk.set_delay(chance.millis(1, 300)),
    }

    let end = Instant::now() + chance.millis(500, 4_000);
    sleep_until(end.min(scene.calm_at)).await;
    disk.set_full(false);
    disk.set_delay(Duration::from_millis(2));
}

/// Deletes old records of a partition that the group reads, most often only committed ones.
fn expire(scene: &Scene, chance: &Chance) {
    let partition = any_partition(chance);
    let Some(committed @ 1..) = scene.committed(&partition) else { return };
    scene.meets(Retention);

    // without a group, the next process cannot know of records that were deleted unread
    let may_overtake = !(scene.has(NoGroup) && (scene.has(Kills) || scene.has(Job)));
    let most = if chance.once_in(3) && may_overtake { scene.end(&partition) } else { committed };
    let start = chance.draw(|rng| rng.i64(1..=most));

    scene.trace.log(format_args!("{partition} has nothing before {start} any more"));
    scene.brokers().delete_before(&partition, start);
}

/// Refuses dead letters and retries for a while. `outages` counts the outages that overlap.
async fn interrupt_letters(scene: &Scene, chance: &Chance, outages: &Cell<usize>) {
    let set_error = |error| {
        for topic in [DEAD_LETTERS, RETRIES] {
            scene.brokers().refuse_produce(topic, error);
        }
    };

    scene.meets(LetterOutages);
    outages.set(outages.get() + 1);
    set_error(Some(ErrorCode::NotEnoughReplicas));

    let end = Instant::now() + chance.millis(500, 7_000);
    sleep_until(end.min(scene.calm_at)).await;

    outages.set(outages.get() - 1);
    if outages.get() == 0 {
        set_error(None);
    }
}

fn fate_of(scene: &Scene, request: &ScriptedRequest) -> Fate {
    if request.api == ApiKey::Produce.code() {
        fate_of_write(scene, request)
    } else if request.api == ApiKey::Fetch.code() && scene.is_stalled_by(Stall::LostFetches) {
        Fate::Ignore
    } else {
        Fate::Respond
    }
}

fn fate_of_write(scene: &Scene, request: &ScriptedRequest) -> Fate {
    if scene.is_stalled_by(Stall::LateWrites) {
        return if scene.has(Transactions) {
            Fate::RespondLate(Duration::from_secs(12))
        } else {
            Fate::Ignore
        };
    }
    if scene.is_troubled() && scene.meets(SlowWrites) {
        return Fate::ApplyLate(scene.chance.millis(100, 1_500));
    }

    // the output of deferred records commits together, and may not fit on that link
    if (scene.is_troubled() || !scene.has(Deferral)) && scene.meets(NarrowLink) {
        let padding = request.body.iter().filter(|byte| **byte == b'.').count();
        return Fate::ApplyLate(Duration::from_micros(1_500) * padding as u32);
    }

    Fate::Respond
}
