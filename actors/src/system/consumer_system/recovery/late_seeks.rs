//! Applies a start offset to a partition that is already claimed: that of `on_assigned`, or the seek of a
//! rebalance listener that has outlasted its timeout or may not pass the committed offset.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use tokio::time::sleep;

use super::{Outcome, Reason, Recovery};
use crate::actors::stream_queue::Claimed;
use crate::clients::brokers::RETRY_QUIET_PERIOD;
use crate::data::registry::{ListenerAnswer, OwnedPartition};
use crate::data::start_offset::{Source, Start, WhyIgnored};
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
    let has_closures = parts.listener.as_ref().is_some_and(|listener| listener.halts_partitions());
    let source = if has_closures { Source::Closure } else { Source::Listener };

    while let seeking @ ListenerAnswer::Seeking(offset) = start.answer() {
        // a later start of the partition has a call of its own
        let Some(claim) = parts.registry.claim_of(&partition, &start) else { return };

        if let Some(reason) = reason_to_move(&claim, offset, source) {
            let is_step = matches!(reason, Reason::Start(target) if target != offset);

            match Recovery::new(parts, claim, reason).run().await {
                Outcome::Done if is_step => continue,
                Outcome::Done | Outcome::NotBlocking => {}
                // another recovery has replaced the claim, perhaps for a seek that overrules this offset
                Outcome::NotOwned => continue,
                Outcome::SeekFailed(error) => {
                    let is_new_cause =
                        parts.brokers.is_new_cause(&partition, &error.to_string(), RETRY_QUIET_PERIOD);
                    if is_new_cause {
                        tracing::warn!(
                            %error,
                            "the seek to the listener's start offset has failed; retrying"
                        );
                    }
                    sleep(RETRY_DELAY).await;
                    continue;
                }
            }
        }

        start.replace_answer(seeking, ListenerAnswer::Sought);
    }

    let Some(claim) = parts.registry.end_starting(&partition, &start) else { return };
    if let Some(stream) = parts.stream_of(&claim) {
        stream.queue.do_send(Claimed(partition));
    }
}

/// How the claim gets to its start offset. `None` if it stays where it is.
fn reason_to_move(claim: &OwnedPartition, offset: i64, source: Source) -> Option<Reason> {
    let partition = &claim.topic_partition;

    match claim.decide_start(offset, source) {
        Start::Move => return Some(Reason::Start(offset)),
        Start::Replay => {
            // The store has 5, the output ends at 10, and 30 is committed. Only 5 to 9 may lose their output,
            // so the commit returns to 10 first.
            if let Some(output_end) = claim.output_end().filter(|end| *end < claim.positions.delivered()) {
                claim.start.note_step(output_end);
                return Some(Reason::Start(output_end));
            }

            let committed = claim.commits.committed();
            tracing::warn!(
                %partition,
                offset,
                committed,
                "the stored offset is behind; the output of the records between is dropped"
            );
            return Some(Reason::Replay(offset));
        }
        Start::Stay(WhyIgnored::Reached) => {}
        Start::Stay(WhyIgnored::Sought) => {
            tracing::info!(
                %partition,
                offset,
                why = "the application has sought",
                "ignored the start offset"
            );
        }
        Start::Stay(WhyIgnored::OtherLog(change)) => {
            tracing::warn!(%partition, offset, why = change.to_string(), "ignored the listener's seek");
        }
        Start::Stay(WhyIgnored::OutputMayBeMissing) => {
            tracing::info!(
                %partition,
                offset,
                committed = claim.commits.committed(),
                "the stored offset is ahead; starting at the committed offset, so that no output is lost"
            );
        }
    }
    None
}
