//! Decides when a write that is held back is lost with its process.
//!
//! Suppose that a handler spawns the "insert" for input 7, and returns `Ok`. A kill loses the row only
//! between the commit of input 7 and that insert, which are usually in the other order. So the insert waits
//! for the commit.

use std::time::Duration;

use tokio::time::timeout;

use super::decisions::Decisions;
use super::fleet::Member;
use super::inputs::Receiver;
use crate::ConsumerConfig;

/// How long a write waits beyond the interval of automatic commits, for example for a rebalance.
const MARGIN: Duration = Duration::from_secs(10);
/// The interval that is assumed for manual commits. No write waits for a longer one, because its handler may
/// wait too.
const LONGEST_INTERVAL: Duration = Duration::from_secs(60);

/// How the wait of a write ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    /// A commit has passed records that the writer had received before the write.
    Overtaken,
    /// The writer has ended for another reason.
    ProcessEnded,
    /// No such commit has come in time.
    Released,
}

/// Waits until every record that `writer` has received so far is committed, or for the time limit.
///
/// Nothing says which of those records the write belongs to, so a commit of only some of them ends the wait
/// no sooner.
pub(super) async fn wait(decisions: &Decisions, writer: &Member) -> Ending {
    let config = &writer.program.config;
    let receiver = Receiver { name: writer.name(), group: &config.group_id };

    // A process that has received nothing has no record to lose, so its write waits for the whole time.
    let earlier_records = decisions.uncommitted(&receiver);
    let has_received = earlier_records.is_some();
    let earlier_records = earlier_records.unwrap_or_default();

    let count_uncommitted = || {
        let uncommitted = decisions.uncommitted(&receiver).unwrap_or_default();
        earlier_records.intersection(&uncommitted).count()
    };

    let all_committed = async {
        while !has_received || count_uncommitted() > 0 {
            decisions.next_commit().await;
        }
    };

    tokio::select! {
        biased;
        () = writer.process().caller().tasks.killed() => Ending::ProcessEnded,
        in_time = timeout(time_limit(config), all_committed) => {
            let is_overtaken = in_time.is_ok() || count_uncommitted() < earlier_records.len();
            if is_overtaken { Ending::Overtaken } else { Ending::Released }
        }
    }
}

fn time_limit(config: &ConsumerConfig) -> Duration {
    let interval = if config.auto_commit_enable { config.auto_commit_interval } else { LONGEST_INTERVAL };
    interval.min(LONGEST_INTERVAL) + MARGIN
}
