//! Ends a run as a job, whose success must mean that nothing is left.

use futures_util::future::join_all;
use kafka_troupe::testkit::Run;
use kafka_troupe_actors::consumer_system::CatchUpError;
use tokio::time::{Instant, timeout};

use super::Choice::*;
use super::journal::Excuse;
use super::{REBALANCE, RECOVERY_TIMEOUT, Scene, partitions, program};

/// Runs the members to the end. A further member finishes what the manual allows them to leave.
pub async fn run(run: &Run, scene: &Scene) -> Result<(), String> {
    let members = program::started(run).await?;
    run.set_restarts(false);

    partitions().for_each(|key| scene.produce(&key, 3));
    let needs_operator = scene.has(RejectedWrites) && !scene.has(SettledRejections);
    let jobs = members.iter().map(async |started| {
        let outcome = started.handle.run_to_end().await;
        scene.trace.log(format_args!("the job of {} has ended: {outcome:?}", started.name()));

        run.dismiss(&started.member);
        scene.journal().excuse(Excuse::LostProgress, Instant::now(), REBALANCE);
        match outcome {
            Ok(_) => Ok(true),
            Err(CatchUpError::Stopped { .. }) => Ok(false),
            // the output of deferred records may be written, and rejected, only at the last flush
            Err(CatchUpError::NotCommitted(_)) if scene.has(Deferral) && scene.has(RejectedWrites) => {
                Ok(false)
            }
            // behind a backlog, the job meets the rejected record, and may end before the operator has skipped it
            Err(CatchUpError::Blocked { why, .. }) if needs_operator && why.contains("too large") => {
                Ok(false)
            }
            Err(error) => Err(format!("failed job: {error}")),
        }
    });

    let endless = |_| format!("endless job: {}", scene.unfinished().join("; "));
    let outcomes = timeout(RECOVERY_TIMEOUT, join_all(jobs)).await.map_err(endless)?;
    let has_stopped = outcomes.into_iter().collect::<Result<Vec<_>, _>>()?.contains(&false);

    // the timers' windows stay open for the next run
    if has_stopped || scene.has(Timers) {
        run.set_restarts(true);
        scene.finish(run).await?;
    } else if !scene.has(NoGroup) && !scene.unfinished().is_empty() {
        return Err(format!("early end of a job: {}", scene.unfinished().join("; ")));
    }
    Ok(())
}
