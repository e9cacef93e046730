//! Applies `FailurePolicy::rejected_output` to a record whose output its topic has rejected.
//!
//! The stream no longer has that record, so its dead letter is made from a second read. If the rejected output is the
//! result of that record alone, the writer drops it. If it may summarise others, or has aborted a transaction, the
//! partition is delivered again without the record, as after a skip.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::Then;

use super::{ConsumerSystem, Parts};
use crate::actors::stream_queue::{Destination, Failure, Handling, Letter, Skipped, StreamQueue};
use crate::base::tasks;
use crate::clients::brokers::MEMORY;
use crate::data::registry::{Blocker, OwnedPartition, Rejection};

/// The time between two looks for rejected output, and after a letter that could not be written.
const INTERVALS: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));

impl ConsumerSystem {
    pub(super) fn watch_for_rejections(&self, ctx: &mut Context<Self>) {
        if self
            .parts
            .handlers
            .values()
            .any(|it| *it.handling().on_failure.on_rejection() != Then::StopPartition)
        {
            ctx.run_later(INTERVALS.0, Self::settle_rejections);
        }
    }

    fn settle_rejections(&mut self, ctx: &mut Context<Self>) {
        let parts = Arc::clone(&self.parts);
        let claims = parts.registry.matching(|it| it.positions.is_full() && !it.gate.is_closed());
        let settled =
            async move { (tasks::join_all(claims.iter().map(|claim| settle(&parts, claim))).await, claims) };
        ctx.spawn(settled.into_actor(self).map(|(results, claims), this, ctx| {
            let delay = if results.iter().all(Result::is_ok) { INTERVALS.0 } else { INTERVALS.1 };
            for (result, claim) in results.into_iter().zip(claims) {
                let partition = &claim.topic_partition;
                match result {
                    Ok(true) => this.restart_delivery(partition),
                    Err(why) if this.parts.brokers.is_news(partition, &why, MEMORY) => {
                        tracing::error!(%partition, why, "a record with rejected output is not given up yet; retrying");
                    }
                    _ => {}
                }
            }
            ctx.run_later(delay, Self::settle_rejections);
        }));
    }
}

/// Returns whether the claim was replaced.
async fn settle(parts: &Parts, claim: &Arc<OwnedPartition>) -> Result<bool, String> {
    let (Some(rejection), Some((handling, queue))) = (claim.rejection(), stream_of(parts, claim)) else {
        return Ok(false);
    };
    let Rejection { blocker, topic, is_letter } = rejection;
    let offset = blocker.offsets.start;
    let is_alone = !claim.is_transactional() && (is_letter || !handling.mode.may_summarise());
    // an earlier output of the same record was rejected too
    if is_alone && !is_letter && claim.omits(offset).is_some() {
        claim.drop_rejected_output(offset);
        return Ok(false);
    }
    let failure = Failure { partition: Arc::clone(claim), offset, why: blocker.why.clone(), attempts: 1 };
    let limit =
        |record| handling.count_given_up(claim, &[record]).map_err(|it| format!("{}; {it}", blocker.why));
    let letter = match (handling.on_failure.on_rejection(), parts.dead_letters(handling)) {
        // a timer's output counts as that of the last record, whose omission would not change it
        _ if !is_letter && claim.omits(offset).is_some() => return Ok(false),
        (Then::Skip, _) if handling.on_failure.limit().is_none() => None,
        (Then::Skip, _) => limit(parts.read_again(claim, offset).await?).map(|()| None)?,
        (Then::DeadLetter(to), Some(letters)) if !is_letter || *to != topic => {
            let record = parts.read_again(claim, offset).await?;
            limit(record.clone())?;
            let destination = Destination::new(handling, &letters, Arc::clone(to));
            Some(destination.letter(&record, &failure, &queue).map_err(|it| it.to_string())?)
        }
        _ => return Ok(false),
    };
    if claim.gate.is_closed() {
        return Ok(false);
    }
    let is_skipped = letter.is_none();
    let unwritten = match letter {
        Some(letter) if !claim.is_transactional() => {
            letter.write(claim).await.map(|()| None).map_err(|it| it.to_string())?
        }
        letter => letter,
    };
    let is_replaced = if is_alone {
        claim.drop_rejected_output(offset);
        false
    } else {
        parts.end_claim(claim).await;
        parts.registry.renew(claim, Arc::new(without(claim, &blocker, unwritten.map(Arc::new))))
    };
    if is_skipped && (is_alone || is_replaced) {
        queue.do_send(Skipped(failure));
    }
    Ok(is_replaced)
}

/// Copies a closed claim. The copy omits the record, and has `letter` as its output.
pub(super) fn without(
    claim: &OwnedPartition,
    record: &Blocker,
    letter: Option<Arc<Letter>>,
) -> OwnedPartition {
    match letter {
        Some(letter) => claim.renewed().replacing(record, Arc::new(move |claim| _ = letter.stage(claim))),
        None => claim.renewed().omitting(record),
    }
}

fn stream_of<'a>(parts: &'a Parts, claim: &OwnedPartition) -> Option<(&'a Handling, Addr<StreamQueue>)> {
    let stream = parts.streams.of(&claim.topic_partition.topic, claim.thread.index())?;
    Some((parts.handling_of(claim)?, stream.queue.get()?))
}
