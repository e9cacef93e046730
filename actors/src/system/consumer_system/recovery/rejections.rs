//! Applies `FailurePolicy::rejected_output` to a record whose output its topic has rejected.
//!
//! The stream no longer has that record, so its dead letter is made from a second read. If the rejected
//! output is the result of that record alone, the writer drops it. If it may summarise others, or has aborted
//! a transaction, the partition is delivered again without the record, as after a skip. A rejected total
//! gives up no input, so it is not handled here.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::Then;
use kafka_troupe_proto::group::{Remedy, Unstored};

use super::{GiveUpKind, Outcome, Reason, Recovery};
use crate::actors::stream_queue::{Destination, Failure, Handling, Letter, Skipped, StreamQueue};
use crate::base::mailbox::Address;
use crate::base::tasks;
use crate::clients::brokers::RETRY_QUIET_PERIOD;
use crate::data::record::Record;
use crate::data::registry::{OwnedPartition, Rejection};
use crate::system::consumer_system::ConsumerSystem;
use crate::system::consumer_system::claiming::Claiming;

/// The time between two checks for rejected output.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The time until the next check, after a record that could not be given up.
const RETRY_DELAY: Duration = Duration::from_secs(2);

impl ConsumerSystem {
    /// Starts the checks, unless every failure policy leaves a partition with rejected output stopped.
    pub(crate) fn watch_for_rejections(claiming: &Claiming, ctx: &mut Context<Self>) {
        let mut policies = claiming.handlers.values().map(|handler| &handler.handling().on_failure);

        if policies.any(|policy| *policy.on_rejection() != Then::StopPartition) {
            ctx.run_later(POLL_INTERVAL, Self::settle_rejections);
        }
    }

    /// Applies the policy to each claim whose output is rejected, and then schedules the next check.
    fn settle_rejections(&mut self, ctx: &mut Context<Self>) {
        let Some(claiming) = self.kind.claiming().cloned() else { return };

        // the candidates: claims that deliver nothing until more of their output is stored
        let claims = claiming.registry.matching(|claim| claim.positions.is_full() && !claim.gate.is_closed());

        let settled = async move {
            let results = tasks::join_all(claims.iter().map(|claim| settle(&claiming, claim))).await;

            let mut delay = POLL_INTERVAL;
            for (result, claim) in results.into_iter().zip(&claims) {
                let Err(why) = result else { continue };
                delay = RETRY_DELAY;

                let partition = &claim.topic_partition;
                let is_new_cause = claiming.brokers.is_new_cause(partition, &why, RETRY_QUIET_PERIOD);
                if is_new_cause {
                    tracing::error!(
                        %partition,
                        why,
                        "a record with rejected output is not given up yet; retrying"
                    );
                }
            }
            delay
        };

        ctx.spawn(settled.into_actor(self).map(|delay, _, ctx| {
            ctx.run_later(delay, Self::settle_rejections);
        }));
    }
}

async fn settle(claiming: &Claiming, claim: &Arc<OwnedPartition>) -> Result<(), String> {
    let Some(rejection) = claim.rejection() else { return Ok(()) };
    let Some(handling) = claiming.handling_of(claim) else { return Ok(()) };
    let Some(stream) = claiming.stream_of(claim) else { return Ok(()) };
    let Some(queue) = stream.queue.address() else { return Ok(()) };

    RejectedInput { claiming, claim, handling, queue, rejection }.settle().await
}

/// A record whose output, dead letter or retry cannot be stored.
struct RejectedInput<'a> {
    claiming: &'a Claiming,
    claim: &'a Arc<OwnedPartition>,
    handling: &'a Handling,
    queue: Address<StreamQueue>,
    rejection: Rejection,
}

impl RejectedInput<'_> {
    async fn settle(&self) -> Result<(), String> {
        let Rejection { topic, problem, is_letter, .. } = &self.rejection;
        let unstored = if *is_letter { Unstored::Letter(topic) } else { Unstored::Result };

        let letter_topic = match self.handling.on_failure.remedy(unstored, problem) {
            Remedy::SkipInput => None,
            Remedy::DeadLetterInput(topic) => Some(topic),
            Remedy::Wait | Remedy::DiscardOutput => return Ok(()),
        };

        // an earlier output of the same record was rejected too
        if !is_letter && self.claim.omits(self.offset()).is_some() {
            if self.affects_no_other_record() {
                self.claim.drop_rejected_output(self.offset());
            }
            return Ok(());
        }

        match letter_topic {
            Some(topic) => self.dead_letter(topic).await,
            None => self.skip().await,
        }
    }

    async fn skip(&self) -> Result<(), String> {
        if self.handling.on_failure.limit().is_some() {
            self.read_and_count().await?;
        }

        if self.claim.gate.is_closed() {
            return Ok(());
        }

        let is_given_up = self.give_up(GiveUpKind::ReportedByCaller).await;
        if is_given_up {
            self.queue.do_send(Skipped(self.failure()));
        }

        Ok(())
    }

    async fn dead_letter(&self, topic: Arc<str>) -> Result<(), String> {
        let Some(letter) = self.letter(topic).await? else { return Ok(()) };
        if self.claim.gate.is_closed() {
            return Ok(());
        }

        if self.claim.is_transactional() {
            self.give_up(GiveUpKind::LetterInTransaction(Arc::new(letter))).await;
        } else {
            // the letter is stored first, so that a crash in between repeats the record instead of losing it
            letter.write(self.claim).await.map_err(|error| error.to_string())?;
            self.give_up(GiveUpKind::ReportedByCaller).await;
        }

        Ok(())
    }

    /// Builds the record's dead letter for `topic`. `None` if the member writes no letters.
    async fn letter(&self, topic: Arc<str>) -> Result<Option<Letter>, String> {
        let Some(letters) = self.claiming.dead_letters() else { return Ok(None) };
        let record = self.read_and_count().await?;

        let destination = Destination::new(self.handling, &letters, topic);
        let letter = destination.letter(&record, &self.failure(), &self.queue);
        letter.map(Some).map_err(|error| error.to_string())
    }

    /// Reads the record again, and counts it towards `give_up_at_most`.
    async fn read_and_count(&self) -> Result<Record, String> {
        let record = self.claiming.read_again(self.claim, self.offset()).await?;

        match self.handling.count_given_up(self.claim, std::slice::from_ref(&record)) {
            Ok(()) => Ok(record),
            Err(limit) => Err(format!("{}; {limit}", self.rejection.input.why)),
        }
    }

    /// Returns whether this call has given up the record.
    async fn give_up(&self, kind: GiveUpKind) -> bool {
        if self.affects_no_other_record() {
            self.claim.drop_rejected_output(self.offset());
            return true;
        }

        let reason = Reason::GiveUp(self.rejection.input.clone(), kind);
        let outcome = Recovery::new(self.claiming, Arc::clone(self.claim), reason).run().await;
        matches!(outcome, Outcome::Done)
    }

    /// Whether the writer can drop the rejected output, so that the claim continues.
    fn affects_no_other_record(&self) -> bool {
        !self.claim.is_transactional() && (self.rejection.is_letter || !self.handling.mode.may_summarise())
    }

    fn offset(&self) -> i64 {
        self.rejection.input.offsets.start
    }

    fn failure(&self) -> Failure {
        let why = self.rejection.input.why.clone();
        Failure { partition: Arc::clone(self.claim), offset: self.offset(), why, attempts: 1 }
    }
}
