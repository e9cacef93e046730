//! Calls the rebalance listener. A start waits for it without a limit, and a release with one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use actix::dev::ToEnvelope;
use actix::dev::channel::channel;
use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::group::Generation;
use kafka_troupe_proto::group::assignor::Plan;
use kafka_troupe_proto::schemas::status::v1 as status;
use tokio::time::timeout;

use super::assigning::{Assignment, ListenerEnded, ListeningMember};
use super::closures::{Assign, ClosureListener, ListenerParts, RebalanceClosures};
use super::replies::{ALL_PARTITIONS, Flush, Seeks};
use super::reports::Reports;
use super::{
    AssignedPartitions, BeforeReleasingPartitions, BeforeStartingPartitions, OwnershipLost, ReleaseReason,
    StartOffsets,
};
use crate::base::sync::lock;
use crate::base::tasks;
use crate::data::registry::{NO_OFFSET, OwnedPartition};

/// The capacity with which an actix mailbox has no limit.
const UNBOUNDED: usize = 0;
const LISTENER_FAILED: &str = "the listener panicked or stopped";
/// What health advises for a listener that has failed.
const RESTART_ADVICE: &str = "unless a Supervisor restarts the listener, restart the process";

/// A member's listener and its call history, which survive a restart of the rebalance coordinator.
pub(crate) struct RebalanceListener {
    mailboxes: ListenerMailboxes,
    member: Arc<ListeningMember>,
    /// How long a start may wait for the listener before the member is failing.
    start_limit: Duration,
    history: Mutex<CallHistory>,
    reports: Arc<Reports>,
}

/// Where a listener receives its calls.
pub(crate) struct ListenerMailboxes {
    /// The actor's type, for logs.
    name: &'static str,
    kind: ListenerKind,
    releasing: Recipient<BeforeReleasingPartitions>,
    lost: Recipient<OwnershipLost>,
}

enum ListenerKind {
    /// An actor of the application.
    Actor(Recipient<BeforeStartingPartitions>),
    Closures {
        listener: Addr<ClosureListener>,
        /// The application has set `on_revoked`.
        has_on_revoked: bool,
    },
}

/// Partitions with the rebalance that started them, which distinguishes a later start of the same partition.
pub(crate) type Started = OrderedMap<TopicPartition, Generation>;

/// The partitions announced to the listener, and call statistics.
#[derive(Default)]
struct CallHistory {
    /// Started, and neither released nor lost since.
    started: Started,
    /// The statistics. `failing` is the error of the last call, until the listener replies to it or to a
    /// later call.
    calls: status::RebalanceListener,
    /// Why the application could not store its state at the shutdown.
    shutdown_failure: Option<String>,
    /// Why the listener's actor has not replied at the shutdown.
    unanswered_shutdown: Option<String>,
}

/// The member and rebalance to which a listener call belongs.
pub(crate) struct CallContext {
    pub(crate) consumer_id: String,
    pub(crate) generation: Generation,
}

impl ListenerMailboxes {
    pub(crate) fn of_actor<A>(listener: &Addr<A>) -> Self
    where
        A: Handler<BeforeReleasingPartitions> + Handler<BeforeStartingPartitions> + Handler<OwnershipLost>,
        A::Context: ToEnvelope<A, BeforeReleasingPartitions>
            + ToEnvelope<A, BeforeStartingPartitions>
            + ToEnvelope<A, OwnershipLost>,
    {
        Self {
            name: std::any::type_name::<A>(),
            releasing: listener.clone().recipient(),
            kind: ListenerKind::Actor(listener.clone().recipient()),
            lost: listener.clone().recipient(),
        }
    }
}

impl RebalanceListener {
    /// The default start timeout: long enough to load state, short enough not to look like an outage.
    pub(crate) const START_LIMIT: Duration = Duration::from_secs(30);

    /// Wraps an actor of the application.
    pub(crate) fn of_actor(mailboxes: ListenerMailboxes, member: ListeningMember) -> Self {
        let reports = Arc::new(Reports::new("BeforeStartingPartitions"));
        let member = Arc::new(member);

        Self { mailboxes, member, start_limit: Self::START_LIMIT, history: Mutex::default(), reports }
    }

    /// Starts the actor that runs `closures` on `arbiter`. `loss_limit` is the time limit of `on_lost`.
    pub(crate) fn of_closures(
        closures: RebalanceClosures,
        member: ListeningMember,
        arbiter: &ArbiterHandle,
        loss_limit: Duration,
    ) -> Self {
        let has_on_revoked = closures.revoked.is_some();
        let member = Arc::new(member);
        let reports = Arc::new(Reports::new("on_assigned"));
        let parts = ListenerParts {
            closures,
            member: Arc::clone(&member),
            reports: Arc::clone(&reports),
            loss_limit,
        };

        // In a bounded mailbox, a release that waits for room could be overtaken by the partition's next
        // assignment.
        let (sender, mailbox) = channel(UNBOUNDED);
        let listener = Addr::new(sender);
        tasks::spawn_in(arbiter, || {
            let ctx = Context::with_receiver(mailbox);
            Box::pin(ctx.into_future(ClosureListener::new(parts)))
        });

        let mailboxes = ListenerMailboxes {
            name: "(closures)",
            releasing: listener.clone().recipient(),
            lost: listener.clone().recipient(),
            kind: ListenerKind::Closures { listener, has_on_revoked },
        };
        Self { mailboxes, member, start_limit: Self::START_LIMIT, history: Mutex::default(), reports }
    }

    /// Sets how long a start may wait for the listener before the member is failing.
    pub(crate) fn waiting_for(self, start_limit: Duration) -> Self {
        Self { start_limit, ..self }
    }

    fn history(&self) -> MutexGuard<'_, CallHistory> {
        lock(&self.history)
    }

    /// Notes that the listener hears of the start of these partitions, and so must hear of their end.
    pub(super) fn begin_start<'a>(
        &self,
        generation: Generation,
        partitions: impl Iterator<Item = &'a TopicPartition>,
    ) {
        self.history().started.extend(partitions.map(|partition| (partition.clone(), generation)));
    }

    /// Asks for the start offsets of partitions that are claimed and halted, until the listener has answered.
    ///
    /// Closures have a thread of their own. For an actor this returns a task, which must run on the thread
    /// that sends the releases, so that no start follows the release of its partition.
    pub(crate) fn assign(
        self: &Arc<Self>,
        assigned: AssignedPartitions,
        generation: Generation,
        plan: Arc<Plan>,
    ) -> Option<impl Future<Output = ()> + use<>> {
        let actor = match &self.mailboxes.kind {
            ListenerKind::Actor(actor) => actor.clone(),
            ListenerKind::Closures { listener, .. } => {
                self.begin_start(generation, assigned.partitions.keys());
                listener.do_send(Assign(assigned));
                return None;
            }
        };

        let assignment = Assignment::new(Arc::clone(&self.member), &self.reports, assigned);
        let this = Arc::clone(self);
        Some(async move {
            assignment.run(async |assigned| this.ask_actor(&actor, assigned, generation, &plan).await).await;
        })
    }

    /// Does for an actor what `on_assigned` is for closures: its seeks are the start offsets.
    async fn ask_actor(
        &self,
        actor: &Recipient<BeforeStartingPartitions>,
        assigned: AssignedPartitions,
        generation: Generation,
        plan: &Arc<Plan>,
    ) -> Result<StartOffsets, String> {
        self.begin_start(generation, assigned.partitions.keys());

        let seeks = Arc::new(Seeks::new(assigned.clone()));
        let message = BeforeStartingPartitions {
            consumer_id: assigned.consumer_id,
            generation,
            partitions: assigned.partitions,
            assignment: Arc::clone(plan),
            answer_within: self.start_limit,
            seeks: Arc::clone(&seeks),
        };
        let reply = actor.send(message).await;
        let offsets = seeks.end();

        if reply.is_ok() {
            self.history().calls.failing.clear();
            return Ok(offsets);
        }

        // The mailbox outlives a panic in the future of a reply, and a restart by a `Supervisor`.
        if !actor.connected() {
            let name = self.mailboxes.name;
            (self.member.ended)(ListenerEnded(format!(
                "rebalance listener {name} has panicked or stopped, so no partition can start; restart the \
                 process"
            )));
        }
        Err(LISTENER_FAILED.to_owned())
    }

    /// Sends [`OwnershipLost`] for those of `partitions` that were started.
    pub(crate) fn lost(&self, call_context: CallContext, partitions: &BTreeSet<TopicPartition>, why: &str) {
        let started = self.begin_stop(|partition| partitions.contains(partition));
        let partitions: BTreeSet<_> = self.finish_stop(started).into_iter().collect_tree();
        if partitions.is_empty() {
            return;
        }

        let CallContext { consumer_id, generation } = call_context;
        self.mailboxes.lost.do_send(OwnershipLost {
            consumer_id,
            generation,
            partitions,
            why: why.to_owned(),
        });
    }

    /// Records the end of the starts in `started`, and returns their partitions for the listener's message.
    ///
    /// It omits a partition that has ended or started again since [`begin_stop`](Self::begin_stop), so that
    /// each start is followed by exactly one release or loss.
    fn finish_stop(&self, started: Started) -> Vec<TopicPartition> {
        let mut history = self.history();
        let ended: Vec<_> = started
            .into_iter()
            .filter(|(partition, generation)| history.started.get(partition) == Some(generation))
            .map(|(partition, _)| partition)
            .collect();

        history.started.retain(|partition, _| !ended.contains(partition));
        ended
    }

    /// Returns the started partitions that `is_stopping` selects.
    fn begin_stop(&self, is_stopping: impl Fn(&TopicPartition) -> bool) -> Started {
        let mut started = self.history().started.clone();
        started.retain(|partition, _| is_stopping(partition));
        started
    }

    /// Waits up to `limit` for the reply to a release, and records the call. Returns whether the listener has
    /// replied in time.
    async fn wait_for_reply(
        self: &Arc<Self>,
        partitions: &[TopicPartition],
        limit: Duration,
        answer: impl Future<Output = Result<(), MailboxError>> + 'static,
    ) -> bool {
        let mut answer = Box::pin(answer);
        let outcome = timeout(limit, answer.as_mut()).await;
        let is_late = outcome.is_err();

        let mut history = self.history();
        let calls = &mut history.calls;
        calls.asked += 1;
        let why = match outcome {
            Ok(Ok(())) => {
                calls.failing.clear();
                return true;
            }
            Err(_) => {
                calls.late += 1;
                format!("no answer within {} ms", limit.as_millis())
            }
            Ok(Err(_)) => {
                calls.failed += 1;
                LISTENER_FAILED.to_owned()
            }
        };

        let partitions: Vec<_> = partitions.iter().map(ToString::to_string).collect();
        let partitions = partitions.join(", ");
        let error = format!("before the release of {partitions}: {why}");
        calls.last_error = error.clone();
        // A late listener may still reply, so a restart is advised only for one that has failed.
        calls.failing = if is_late { error.clone() } else { format!("{error}; {RESTART_ADVICE}") };
        drop(history);

        if is_late {
            tasks::spawn_local(Arc::clone(self).await_late_reply(error, answer));
        }
        tracing::warn!(
            listener = self.mailboxes.name,
            partitions,
            why,
            "rebalance listener failed; continuing with the release"
        );
        false
    }

    /// Waits for the end of a call that has timed out, and updates its failure unless another call has ended
    /// since.
    async fn await_late_reply(
        self: Arc<Self>,
        error: String,
        answer: impl Future<Output = Result<(), MailboxError>>,
    ) {
        let answered = answer.await.is_ok();
        let calls = &mut self.history().calls;

        if calls.failing == error {
            calls.failing = if answered {
                String::new()
            } else {
                format!("{error}, and then {LISTENER_FAILED}; {RESTART_ADVICE}")
            };
        }
    }

    /// Why `on_revoked` has failed at the shutdown, or what a listener has passed to `fail` then.
    pub(crate) fn shutdown_failure(&self) -> Option<String> {
        self.history().shutdown_failure.clone()
    }

    /// Why the listener's actor has not replied at the shutdown. That fails a job, but not the shutdown,
    /// which commits anyway.
    pub(crate) fn unanswered_shutdown(&self) -> Option<String> {
        self.history().unanswered_shutdown.clone()
    }

    pub(crate) fn describe(&self) -> status::RebalanceListener {
        let mut listener = status::RebalanceListener {
            name: self.mailboxes.name.to_owned(),
            ..self.history().calls.clone()
        };
        self.reports.add_to(&mut listener, self.start_limit);
        listener
    }
}

/// The next offset to consume in each of `partitions`, if its claim is in `stopped` and has a position.
fn release_positions(
    partitions: &[TopicPartition],
    stopped: &[Arc<OwnedPartition>],
) -> BTreeMap<TopicPartition, Option<i64>> {
    // Until a claim has moved to its start offset, its position says nothing about the application's store.
    let offsets: BTreeMap<_, _> = stopped
        .iter()
        .filter(|claim| !claim.is_starting())
        .map(|claim| (&claim.topic_partition, claim.committable()))
        .collect_tree();

    let position = |partition| offsets.get(partition).copied().filter(|offset| *offset != NO_OFFSET);
    partitions.iter().map(|partition| (partition.clone(), position(partition))).collect_tree()
}

/// A pending [`BeforeReleasingPartitions`] call for the starts that were current at revocation. While
/// handlers drain, the session may expire and a partition start again. That new claim must not be reported as
/// released.
pub(crate) struct ReleaseCall {
    listener: Option<Arc<RebalanceListener>>,
    call_context: CallContext,
    started: Started,
}

impl ReleaseCall {
    /// Prepares a call for those of `partitions` that were started.
    pub(crate) fn about(
        listener: Option<Arc<RebalanceListener>>,
        call_context: CallContext,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Self {
        let started = match &listener {
            Some(listener) => listener.begin_stop(|partition| partitions.contains(partition)),
            None => Started::default(),
        };
        Self { listener, call_context, started }
    }

    /// Prepares a call for all started partitions.
    pub(crate) fn about_all(listener: Option<Arc<RebalanceListener>>, call_context: CallContext) -> Self {
        let started = match &listener {
            Some(listener) => listener.begin_stop(|_| true),
            None => Started::default(),
        };
        Self { listener, call_context, started }
    }

    /// The handlers' part of `limit`, which bounds the whole revocation (rule 6). A quarter is reserved if
    /// the listener will be called.
    pub(crate) fn time_for_handlers(&self, limit: Duration) -> Duration {
        if self.started.is_empty() { limit } else { limit * 3 / 4 }
    }

    /// Calls the listener if any partitions remain, and waits up to `limit`. `stopped` supplies their
    /// positions.
    pub(crate) async fn ask(self, stopped: &[Arc<OwnedPartition>], why: ReleaseReason, limit: Duration) {
        let Self { listener, call_context, started } = self;
        let Some(listener) = listener else { return };
        let names = listener.finish_stop(started);
        if names.is_empty() {
            return;
        }

        let partitions = release_positions(&names, stopped);
        let flush = Flush::of(stopped.iter().filter(|claim| partitions.contains_key(&claim.topic_partition)));
        let message = BeforeReleasingPartitions {
            consumer_id: call_context.consumer_id,
            generation: call_context.generation,
            partitions,
            why,
            answer_within: limit,
            flush: Arc::clone(&flush),
        };

        let answer = listener.mailboxes.releasing.send(message);
        let has_replied = listener.wait_for_reply(&names, limit, answer).await;
        if !has_replied
            && matches!(listener.mailboxes.kind, ListenerKind::Closures { has_on_revoked: true, .. })
        {
            let why = "on_revoked has not finished in time (troupe.drain.timeout.ms)".to_owned();
            lock(&flush).fail(ALL_PARTITIONS, why);
        }

        let failure = lock(&flush).failure.take();

        if why == ReleaseReason::Shutdown
            && !has_replied
            && matches!(listener.mailboxes.kind, ListenerKind::Actor(_))
        {
            let mut history = listener.history();
            history.unanswered_shutdown =
                Some(format!("its rebalance listener has failed {}", history.calls.last_error));
        }

        // This failure does not set `failing`: the records are redelivered, and no later call may come that
        // would clear it.
        if let Some(failure) = failure {
            let error = format!("the flush before a release failed: {failure}");

            let mut history = listener.history();
            history.calls.failed += 1;
            history.calls.last_error.clone_from(&error);
            if why == ReleaseReason::Shutdown {
                history.shutdown_failure = Some(error);
            }
        }
    }
}
