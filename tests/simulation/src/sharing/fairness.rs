//! The checks of how many jobs a member keeps from the others, and of how many it returns to them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::journal::Call;
use super::plan::Plan;

/// The finished jobs that earn one more job of the limit, and the right to return one.
const FINISHED_PER_EARNED: usize = 32;
/// The time in which a member notices that jobs wait, and its last portion of returns reaches the broker.
const RETURN_TIME: Duration = Duration::from_millis(2_300);

/// The time for which a member has held a slow job without beginning it.
#[derive(Clone)]
pub struct Wait {
    pub process: Arc<str>,
    pub member: Arc<str>,
    pub is_first_delivery: bool,
    pub from: Instant,
    pub until: Instant,
}

/// The most that each process can have earned with its calls.
pub struct Earned {
    calls: BTreeMap<String, usize>,
}

impl Earned {
    pub fn by<'a>(all_calls: impl Iterator<Item = &'a Call>) -> Self {
        let mut calls = BTreeMap::new();
        for call in all_calls {
            *calls.entry(call.process.clone()).or_default() += 1;
        }

        Self { calls }
    }

    fn of(&self, process: &str) -> usize {
        self.calls.get(process).map_or(0, |calls| calls / FINISHED_PER_EARNED)
    }
}

/// No member keeps more slow jobs of a partition waiting than it has earned, and none keeps more than its first limit for
/// long, unless they are redelivered.
pub fn check_hoarding(plan: &Plan, waits: &[Wait], places: usize, earned: &Earned) -> Result<(), String> {
    let first_limit = (2 * places).max(8);
    if !plan.allows_returns() {
        return check_waits(waits, |_| first_limit);
    }

    check_waits(waits, |process| earned.of(process).max(first_limit))?;
    if plan.may_delay_returns() {
        return Ok(());
    }

    let returnable = waits.iter().filter(|wait| wait.is_first_delivery);
    let overdue = returnable.map(|wait| Wait { from: wait.from + RETURN_TIME, ..wait.clone() });
    check_waits(&Vec::from_iter(overdue), |_| first_limit)
}

/// `limit_of` says how many jobs may wait at once in a member of a process.
fn check_waits(waits: &[Wait], limit_of: impl Fn(&str) -> usize) -> Result<(), String> {
    for wait in waits {
        let is_beside =
            |other: &&Wait| other.member == wait.member && (other.from..other.until).contains(&wait.from);
        let waiting = waits.iter().filter(is_beside).count();

        if waiting > limit_of(&wait.process) {
            return Err(format!("hoarding: {} has kept {waiting} slow jobs waiting", wait.process));
        }
    }
    Ok(())
}

/// No process returns more jobs than it has earned. `returns` has the process of each returned job.
pub fn check_returns(returns: &[Arc<str>], earned: &Earned) -> Result<(), String> {
    let mut counts = BTreeMap::<&str, usize>::new();
    for process in returns {
        *counts.entry(process).or_default() += 1;
    }

    for (process, returned) in counts {
        let allowed = earned.of(process);
        if returned > allowed {
            return Err(format!(
                "too many returns: {process} has returned {returned} jobs, and earned {allowed}"
            ));
        }
    }
    Ok(())
}
