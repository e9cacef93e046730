//! Moves a halted claim to the start offset from `on_assigned` or a rebalance listener, and lets it deliver.

use std::time::Duration;

use actix::prelude::*;
use tokio::time::sleep;

use super::{Outcome, Reason, Recovery};
use crate::actors::stream_queue::Claimed;
use crate::clients::brokers::RETRY_QUIET_PERIOD;
use crate::data::registry::OwnedPartition;
use crate::data::start_offset::{Source, Start};
use crate::services::rebalance_listener::StartChosen;
use crate::system::consumer_system::ConsumerSystem;
use crate::system::consumer_system::claiming::Claiming;

/// The time until a seek that has failed is repeated. The listener has been told that it is accepted.
const RETRY_DELAY: Duration = Duration::from_secs(1);

impl Handler<StartChosen> for ConsumerSystem {
    type Result = ();

    fn handle(&mut self, chosen: StartChosen, ctx: &mut Self::Context) {
        let Some(claiming) = self.kind.claiming().cloned() else { return };
        ctx.spawn(fut::wrap_future(async move { start(&claiming, chosen).await }));
    }
}

async fn start(claiming: &Claiming, chosen: StartChosen) {
    if let Some(offset) = chosen.offset {
        move_to(claiming, &chosen, offset).await;
    }

    let Some(claim) = claiming.registry.end_starting(&chosen.partition, &chosen.start) else { return };
    if let Some(stream) = claiming.stream_of(&claim) {
        stream.queue.do_send(Claimed(chosen.partition));
    }
}

/// Returns when the partition is at `offset`, must stay where it is, or is no longer owned.
async fn move_to(claiming: &Claiming, StartChosen { partition, start, .. }: &StartChosen, offset: i64) {
    // a later start of the partition has a call of its own
    while let Some(claim) = claiming.registry.claim_of(partition, start) {
        let Some(reason) = reason_to_move(&claim, offset) else { return };
        let is_step = matches!(reason, Reason::Start(target) if target != offset);

        match Recovery::new(claiming, claim, reason).run().await {
            Outcome::Done if is_step => {}
            Outcome::Done | Outcome::NotBlocking => return,
            // another recovery has replaced the claim, perhaps for a seek that overrules this offset
            Outcome::NotOwned => {}
            Outcome::SeekFailed(error) => {
                if claiming.brokers.is_new_cause(partition, &error.to_string(), RETRY_QUIET_PERIOD) {
                    tracing::warn!(%error, "the seek to the listener's start offset has failed; retrying");
                }
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// How the claim gets to its start offset. `None` if it stays where it is.
fn reason_to_move(claim: &OwnedPartition, offset: i64) -> Option<Reason> {
    match claim.decide_start(offset, Source::Listener) {
        Start::Move => Some(Reason::Start(offset)),
        Start::Replay => {
            // The store has 5, the output ends at 10, and 30 is committed. Only 5 to 9 may lose their output,
            // so the commit returns to 10 first.
            if let Some(output_end) = claim.output_end().filter(|end| *end < claim.positions.delivered()) {
                return Some(Reason::Start(output_end));
            }

            tracing::warn!(
                partition = %claim.topic_partition,
                offset,
                committed = claim.commits.committed(),
                "the stored offset is behind; the output of the records between is dropped"
            );
            Some(Reason::Replay(offset))
        }
        Start::Stay(why) => {
            claim.log_ignored_start(offset, why);
            None
        }
    }
}
