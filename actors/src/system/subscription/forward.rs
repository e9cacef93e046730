//! The handler that forwards records to an existing actor and returns its replies.
//!
//! When that actor drops a message, nothing shows whether its record was the cause. A record that always ends
//! the actor must still meet the failure policy, or each new actor would end in turn. So each unanswered
//! record is delivered again alone, and only an end in such a call counts as the record's failure.
//!
//! Suppose that an actor has the records 5, 6 and 7 in its mailbox, and panics at 5. None of them gets a
//! reply, and none is blamed yet. The next actor has only 5 when it panics, so that end counts against 5.
//!
//! An unanswered batch is halved instead, until a single record is left.

use std::pin::pin;
use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::{Decision, FailurePolicy};

use super::mailing::{Mailer, Reply, Sender};
use crate::actors::stream_queue::{
    Admission, AdmittedCall, AnyTarget as _, Blame, CallView, Called, EndSeen, Handling, OtherCauses,
    Postponed, SharedParts, Survival, Target,
};
use crate::base::failure_log::{FailureLog, log_failure};
use crate::data::record::batch::RecordBatch;
use crate::data::record::{Detached, HandlerError, HandlerResult, Record};

/// The error of a record that has stopped a supervised actor, or has ended a thread of a pool or a spawned
/// response.
const STOPPED: &str = "the handler stopped while handling the record";

/// A record or a batch.
pub(super) trait Forwarded: Message<Result = HandlerResult> + Called + Send + 'static {
    fn is_one_record(&self) -> bool;
}

impl<T: Send + 'static> Forwarded for Record<T> {
    fn is_one_record(&self) -> bool {
        true
    }
}

impl<T: Send + 'static> Forwarded for RecordBatch<T> {
    fn is_one_record(&self) -> bool {
        self.len() == 1
    }
}

/// Returns a closure that sends each message to the current actor of `target`.
///
/// The application can replace that actor, and each replacement has a higher *generation*. While the current
/// actor has ended, calls fail with [`Detached`].
pub(super) fn to<M: Forwarded>(
    target: Arc<Target<Recipient<M>>>,
    handling: &Handling,
) -> impl AsyncFn(M) -> HandlerResult + Send + Sync + use<M> {
    let Handling { on_failure, log, .. } = handling.clone();
    let judge = Judge { actor: Arc::clone(target.shared()), policy: on_failure, log };
    let mailer = Mailer::new(target);

    async move |message: M| {
        let record = message.first_record();
        let is_one_record = message.is_one_record();

        // The streams of other groups wait between two turns, which keeps the order of a window.
        if record.is_locked() && judge.actor.probe.is_overdue() {
            Box::pin(judge.actor.let_thread_run()).await;
            return Err(Postponed.into());
        }

        let call = match judge.actor.isolation.admit(record) {
            Admission::Now(call) => call,
            Admission::Later(waiting) => Box::pin(waiting.admitted(Vec::new())).await?,
        };

        let sender = mailer.sender();
        let call = judge.check_earlier_ends(call, &sender)?;

        // Pinned here, the message is in this future only once. Each call allocates the future, and glibc's
        // malloc takes a much slower path from 1 KB on.
        let reply = {
            let sending = pin!(mailer.send(&sender, message));
            judge.actor.probe.watch(sending, call.began, call.is_alone()).await
        };

        match reply {
            Reply::Answered(result) => {
                call.answered();
                mailer.reuse(sender);
                result
            }
            Reply::NotSent => Err(Detached::default().into()),
            Reply::Unanswered => Err(Box::pin(judge.unanswered(call, &sender, is_one_record)).await),
        }
    }
}

/// Decides what a missing reply means for its record.
struct Judge {
    actor: Arc<SharedParts>,
    policy: FailurePolicy,
    log: FailureLog,
}

impl Judge {
    /// Fails a call without sending its record, if the record's earlier ends require that.
    ///
    /// While the mailbox stays open, the driver counts the attempts. With `retry(2)`, a record ends a pool's
    /// first thread as a suspect, and two more alone. The first end was then its own too, so it is reported
    /// now, and the record ends three threads instead of four. One end alone would not show that, because an
    /// actor may also stop by itself.
    ///
    /// A closed mailbox stops the stream, whose driver forgets its count. So the ends of replaced actors are
    /// counted here.
    #[inline]
    fn check_earlier_ends<M: Forwarded>(
        &self,
        call: AdmittedCall,
        sender: &Sender<M>,
    ) -> Result<AdmittedCall, HandlerError> {
        let Some(suspicion) = call.suspicion() else { return Ok(call) };

        let is_same_actor = suspicion.generation == sender.generation;
        if is_same_actor && sender.is_connected() && call.take_first_end() {
            return Err(STOPPED.into());
        }
        if is_same_actor || suspicion.ends_alone == 0 {
            return Ok(call);
        }

        if matches!(self.policy.decide_failed(suspicion.ends_alone), Decision::RetryAfter(_)) {
            return Ok(call);
        }

        call.answered();

        // The first actor that left the record unanswered did not have it alone.
        let actors = suspicion.ends_alone + 1;
        Err(HandlerError::permanent(format!(
            "{actors} actors in a row have ended while they handled the record; the log has their panics"
        )))
    }

    /// Counts a message that the actor has dropped without a reply, and returns the error of its call.
    async fn unanswered<M: Forwarded>(
        &self,
        call: AdmittedCall,
        sender: &Sender<M>,
        is_one_record: bool,
    ) -> HandlerError {
        let view = call.view_or(CallView::Hidden);
        let was_damaged = sender.damage().add();
        self.actor.meter.unanswered.add(1);

        // The call still counts as running, so no suspect begins meanwhile.
        if sender.is_connected() {
            self.actor.probe.let_end_finish(call.is_alone()).await;
        }
        let is_connected = sender.is_connected();

        // A mailbox closes some time after its actor's panic. Suppose that record 5 has panicked, and 6 is
        // sent alone in that time. The actor has never seen 6, which must not be blamed for the same end.
        let may_be_earlier_end = !is_connected && was_damaged;
        let view = if may_be_earlier_end { CallView::Hidden } else { view };
        let blame = Blame::of(view, EndSeen::Nowhere, OtherCauses::Application);
        let is_caused_by_call = blame == Blame::Cause;

        let survival = if is_connected { Survival::Restarted } else { Survival::Closed };
        if is_one_record {
            call.unanswered(blame, survival, sender.generation);
        } else {
            call.batch_unanswered();
        }

        if !is_connected {
            return Detached { is_caused_by_call }.into();
        }

        let message = "the actor has dropped a record without a reply";
        let why = "it has panicked or stopped";
        let advice = "a SyncArbiter loses a thread to each panic, so replace it with replace_recipient";
        log_failure!(self.log, warn, message, why, why, advice);

        if is_caused_by_call || !is_one_record { STOPPED.into() } else { Postponed.into() }
    }
}
