//! Runs a process as a job, and checks what its success promises.

use std::sync::Arc;

use kafka_troupe_actors::ConsumerHandle;
use kafka_troupe_proto::TopicPartition;

use super::process::Process;
use crate::storing::input::{INPUT, Input};
use crate::storing::plan::{Feature, Recipe};
use crate::storing::scene::Scene;
use crate::storing::verdict::check_nothing_is_lost;

/// Ends the member, so that the simulation starts the next run of the job.
pub async fn run(process: Arc<Process>, member: ConsumerHandle) {
    let scene = &process.scene;
    let inputs: Vec<_> = scene.inputs().collect();
    scene.journal().departing.insert(process.name().to_owned());

    let outcome = member.run_to_end().await;
    scene.trace.log(format_args!("the job of {} has ended: {outcome:?}", process.name()));
    scene.count(if outcome.is_ok() { "finished jobs" } else { "failed jobs" });

    // a member that defers records does not wait for the others without a limit
    let defers = matches!(scene.plan.recipe, Recipe::Snapshots | Recipe::Windows);
    let has_others = scene.plan.has(Feature::HandOvers) || scene.plan.has(Feature::Kills);

    // with `pull`, the records that the loop still holds are left to the next run, and the outcome lists them
    let has_open_records = outcome.as_ref().is_ok_and(|outcome| !outcome.open_records.is_empty());
    let leaves_held_records = scene.plan.has(Feature::HoldsRecords) && has_open_records;

    let may_leave_work = (defers && has_others) || leaves_held_records;

    if outcome.is_ok()
        && !may_leave_work
        && let Err(lost) = check_finished(scene, inputs)
    {
        scene.violated(format!("unfinished job: {} has returned Ok, but {lost}", process.name()));
    }
}

fn check_finished(scene: &Scene, inputs: Vec<Input>) -> Result<(), String> {
    if !scene.plan.has(Feature::Transactions) {
        return check_nothing_is_lost(scene, inputs);
    }

    // Another member's open transaction can still hide committed output, which the end of the run checks.
    let is_uncommitted = |input: &Input| {
        scene
            .committed(&TopicPartition::new(INPUT, input.partition))
            .is_none_or(|offset| offset <= input.offset)
    };
    inputs.into_iter().find(is_uncommitted).map_or(Ok(()), |input| Err(format!("{input} is not committed")))
}
