//! Applies a start offset to a partition that is already claimed: that of `on_assigned`, or the seek of a rebalance listener
//! that has outlasted its timeout.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use tokio::time::sleep;

use super::{Outcome, Reason, Recovery};
use crate::actors::stream_queue::Claimed;
use crate::clients::brokers::RETRY_QUIET_PERIOD;
use crate::data::registry::{ListenerAnswer, OwnedPartition};
use crate::services::rebalance_listener::LateSeek;
use crate::system::consumer_system::{ConsumerSystem, Parts};

/// The time until a seek that has failed is repeated. The listener has been told that it is accepted.
const RETRY_DELAY: Duration = Duration::from_secs(1);

impl Handler<LateSeek> for ConsumerSystem {
    type Result = ();

    fn handle(&mut self, seek: LateSeek, ctx: &mut Self::Context) {
        let parts = Arc::clone(&self.parts);
        ctx.spawn(fut::wrap_future(async move { apply(&parts, seek).await }));
    }
}

/// Moves the partition to each offset that the listener asks for, and then lets it deliver.
async fn apply(parts: &Parts, LateSeek { partition, start }: LateSeek) {
    while let seeking @ ListenerAnswer::Seeking(offset) = start.answer() {
        // a later start of the partition has a call of its own
        let Some(claim) = parts.registry.claim_of(&partition, &start) else { return };

        if claim.may_be_of_old_log(offset) {
            tracing::warn!(%partition, offset, why = "the topic was recreated", "ignored the listener's seek");
        } else if !has_read_from(&claim, offset) {
            let outcome = Recovery::new(parts, claim, Reason::Seek(offset)).run().await;

            if let Outcome::SeekFailed(error) = outcome {
                let is_new_cause =
                    parts.brokers.is_new_cause(&partition, &error.to_string(), RETRY_QUIET_PERIOD);
                if is_new_cause {
                    tracing::warn!(%error, "the seek to the listener's start offset has failed; retrying");
                }
                sleep(RETRY_DELAY).await;
                continue;
            }
        }

        start.replace_answer(seeking, ListenerAnswer::Sought);
    }

    let Some(claim) = parts.registry.end_starting(&partition, &start) else { return };
    if let Some(stream) = parts.stream_of(&claim) {
        stream.queue.do_send(Claimed(partition));
    }
}

/// Whether delivery has reached `offset` without skipping any record from there on.
///
/// The partition has started at its committed offset 200, and has delivered up to 300. A seek to 200 or 250 would only repeat
/// records. One to 150 recovers some, and one to 350 avoids further repeats.
fn has_read_from(claim: &OwnedPartition, offset: i64) -> bool {
    let first = claim.read_epoch().from;
    first >= 0 && (first..=claim.positions.delivered()).contains(&offset)
}
