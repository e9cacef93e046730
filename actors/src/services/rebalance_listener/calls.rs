//! Calls the rebalance listener with a timeout.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use actix::dev::ToEnvelope;
use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::group::Generation;
use kafka_troupe_proto::group::assignor::Plan;
use kafka_troupe_proto::schemas::status::v1 as status;
use tokio::time::timeout;

use super::closures::{Assign, ClosureListener, ListenerParts, RebalanceClosures, Reports};
use super::replies::{Flush, PendingStarts};
use super::{
    AssignedPartitions, BeforeReleasingPartitions, BeforeStartingPartitions, OwnershipLost, ReleaseReason,
};
use crate::base::sync::lock;
use crate::base::tasks;
use crate::data::registry::{NO_OFFSET, OwnedPartition};

/// The capacity with which an actix mailbox has no limit.
const UNBOUNDED: usize = 0;
const FAILED: &str = "the listener panicked or stopped";
/// What health advises for a listener that has failed.
const RESTART: &str = "unless a Supervisor restarts the listener, restart the process";

/// A member's listener and its call history, which survive a restart of the rebalance coordinator.
pub(crate) struct RebalanceListener {
    /// The actor's type, for logs.
    name: &'static str,
    releasing: Recipient<BeforeReleasingPartitions>,
    kind: Kind,
    lost: Recipient<OwnershipLost>,
    /// How long a start waits for the listener.
    start_limit: Duration,
    history: Mutex<CallHistory>,
    pub(crate) pending: Arc<PendingStarts>,
}

enum Kind {
    /// An actor of the application.
    Actor(Recipient<BeforeStartingPartitions>),
    Closures {
        listener: Addr<ClosureListener>,
        reports: Arc<Reports>,
        /// The application has set `on_revoked`.
        flushes: bool,
    },
}

/// Partitions with the rebalance that started them, which distinguishes a later start of the same partition.
pub(crate) type Started = OrderedMap<TopicPartition, Generation>;

/// The partitions announced to the listener, and call statistics.
#[derive(Default)]
struct CallHistory {
    /// Started, and neither released nor lost since.
    started: Started,
    /// The statistics. `failing` is the error of the last call, until the listener replies to it or to a later call.
    calls: status::RebalanceListener,
}

/// The member and rebalance to which a listener call belongs.
pub(crate) struct CallContext {
    pub(crate) consumer_id: String,
    pub(crate) generation: Generation,
}

impl RebalanceListener {
    /// The default start timeout: long enough to load state, short enough not to look like an outage.
    pub(crate) const START_LIMIT: Duration = Duration::from_secs(30);

    /// Wraps `listener` with the default start timeout.
    pub(crate) fn new<A>(listener: &Addr<A>) -> Self
    where
        A: Handler<BeforeReleasingPartitions> + Handler<BeforeStartingPartitions> + Handler<OwnershipLost>,
        A::Context: ToEnvelope<A, BeforeReleasingPartitions>
            + ToEnvelope<A, BeforeStartingPartitions>
            + ToEnvelope<A, OwnershipLost>,
    {
        Self {
            name: std::any::type_name::<A>(),
            releasing: listener.clone().recipient(),
            kind: Kind::Actor(listener.clone().recipient()),
            lost: listener.clone().recipient(),
            start_limit: Self::START_LIMIT,
            history: Mutex::default(),
            pending: Arc::default(),
        }
    }

    /// Starts the actor that runs `closures` on `arbiter`. `loss_limit` is the time limit of `on_lost`.
    pub(crate) fn of_closures(
        closures: RebalanceClosures,
        arbiter: &ArbiterHandle,
        loss_limit: Duration,
    ) -> Self {
        let flushes = closures.revoked.is_some();
        let pending = Arc::default();
        let reports = Arc::default();

        let parts = ListenerParts {
            closures,
            pending: Arc::clone(&pending),
            reports: Arc::clone(&reports),
            loss_limit,
        };
        let listener = ClosureListener::start_in_arbiter(arbiter, |ctx| {
            // a release that waited for room could be overtaken by the partition's next assignment
            ctx.set_mailbox_capacity(UNBOUNDED);
            ClosureListener::new(parts)
        });

        Self {
            name: "(closures)",
            releasing: listener.clone().recipient(),
            lost: listener.clone().recipient(),
            kind: Kind::Closures { listener, reports, flushes },
            start_limit: Self::START_LIMIT,
            history: Mutex::default(),
            pending,
        }
    }

    /// Whether partitions are claimed before the listener is called, and stay halted until it has succeeded.
    pub(crate) fn halts_partitions(&self) -> bool {
        matches!(self.kind, Kind::Closures { .. })
    }

    /// Sets the start timeout.
    pub(crate) fn waiting_for(self, start_limit: Duration) -> Self {
        Self { start_limit, ..self }
    }

    fn history(&self) -> MutexGuard<'_, CallHistory> {
        lock(&self.history)
    }

    /// Notes that these partitions start, each with its stored position. Returns the number of their call.
    pub(crate) fn begin_start(
        &self,
        generation: Generation,
        positions: &BTreeMap<TopicPartition, Option<i64>>,
    ) -> u64 {
        self.history().started.extend(positions.keys().map(|partition| (partition.clone(), generation)));
        self.pending.begin(self.name, positions)
    }

    /// Calls `on_assigned` until it succeeds, for partitions that are claimed and halted.
    pub(crate) fn assign(&self, assigned: AssignedPartitions) {
        if let Kind::Closures { listener, .. } = &self.kind {
            listener.do_send(Assign(assigned));
        }
    }

    /// Sends [`BeforeStartingPartitions`] to the application's actor immediately. The returned future waits for the reply.
    pub(crate) fn before_starting(
        self: &Arc<Self>,
        call_context: CallContext,
        partitions: BTreeMap<TopicPartition, Option<i64>>,
        assignment: Arc<Plan>,
    ) -> impl Future<Output = ()> + use<> {
        let CallContext { consumer_id, generation } = call_context;
        let (names, limit) = (partitions.keys().cloned().collect::<Vec<_>>(), self.start_limit);
        let call = self.begin_start(generation, &partitions);
        let message = BeforeStartingPartitions {
            consumer_id,
            generation,
            partitions,
            assignment,
            answer_within: limit,
            pending: Arc::clone(&self.pending),
            call,
        };

        let Kind::Actor(actor) = &self.kind else { unreachable!("closures are called through `assign`") };
        let request = actor.send(message);
        let pending = Arc::clone(&self.pending);
        let answer = async move {
            let answer = request.await;
            match answer {
                Ok(()) => pending.replied(call),
                Err(_) => pending.failed(call),
            }
            answer
        };

        let this = Arc::clone(self);
        async move {
            this.wait("start", &names, limit, answer).await;
        }
    }

    /// Sends [`OwnershipLost`] for those of `partitions` that were started.
    pub(crate) fn lost(&self, call_context: CallContext, partitions: &BTreeSet<TopicPartition>, why: &str) {
        let partitions: BTreeSet<_> =
            self.end(self.stopping(|tp| partitions.contains(tp))).into_iter().collect_tree();
        if !partitions.is_empty() {
            let CallContext { consumer_id, generation } = call_context;
            self.lost.do_send(OwnershipLost { consumer_id, generation, partitions, why: why.to_owned() });
        }
    }

    /// Removes and returns the partitions of `started` that have not ended or started again since.
    fn end(&self, started: Started) -> Vec<TopicPartition> {
        let mut history = self.history();
        let is_same = |(tp, since): &(TopicPartition, Generation)| history.started.get(tp) == Some(since);
        let same: Vec<_> = started.into_iter().filter(is_same).map(|(tp, _)| tp).collect();
        history.started.retain(|tp, _| !same.contains(tp));
        same
    }

    /// Returns the started partitions that `which` selects. Those that still wait for the listener accept no more seeks.
    fn stopping(&self, which: impl Fn(&TopicPartition) -> bool) -> Started {
        let mut started = self.history().started.clone();
        started.retain(|tp, _| which(tp));
        started.keys().for_each(|tp| self.pending.end(tp));
        started
    }

    /// Returns whether the listener has replied in time.
    async fn wait(
        self: &Arc<Self>,
        step: &'static str,
        partitions: &[TopicPartition],
        limit: Duration,
        answer: impl Future<Output = Result<(), MailboxError>> + 'static,
    ) -> bool {
        let mut answer = Box::pin(answer);
        let in_time = timeout(limit, answer.as_mut()).await;
        let mut history = self.history();
        let calls = &mut history.calls;
        calls.asked += 1;
        let why = match in_time {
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
                FAILED.to_owned()
            }
        };
        let partitions: Vec<_> = partitions.iter().map(ToString::to_string).collect();
        let partitions = partitions.join(", ");
        let error = format!("before the {step} of {partitions}: {why}");
        calls.last_error = error.clone();
        calls.failing = if in_time.is_ok() { format!("{error}; {RESTART}") } else { error.clone() };
        drop(history);
        if in_time.is_err() {
            tasks::spawn_local(Arc::clone(self).await_late_reply(error, answer));
        }
        tracing::warn!(
            listener = self.name,
            partitions,
            why,
            "rebalance listener failed; continuing with the {step}"
        );
        false
    }

    /// Updates the failure when a late call ends, unless a later call has ended too.
    async fn await_late_reply(
        self: Arc<Self>,
        error: String,
        answer: impl Future<Output = Result<(), MailboxError>>,
    ) {
        let answered = answer.await.is_ok();
        let calls = &mut self.history().calls;

        if calls.failing == error {
            calls.failing =
                if answered { String::new() } else { format!("{error}, and then {FAILED}; {RESTART}") };
        }
    }

    pub(crate) fn describe(&self) -> status::RebalanceListener {
        let mut listener =
            status::RebalanceListener { name: self.name.to_owned(), ..self.history().calls.clone() };
        if let Kind::Closures { reports, .. } = &self.kind {
            reports.add_to(&mut listener, self.start_limit);
        }
        listener
    }
}

/// A pending [`BeforeReleasingPartitions`] call for the starts that were current at revocation. While handlers drain,
/// the session may expire and a partition start again. That new claim must not be reported as released.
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
        let started =
            listener.as_ref().map(|it| it.stopping(|tp| partitions.contains(tp))).unwrap_or_default();
        Self { listener, call_context, started }
    }

    /// Prepares a call for all started partitions.
    pub(crate) fn about_all(listener: Option<Arc<RebalanceListener>>, call_context: CallContext) -> Self {
        let started = listener.as_ref().map(|it| it.stopping(|_| true)).unwrap_or_default();
        Self { listener, call_context, started }
    }

    /// The handlers' share of the drain time (rule 6). A quarter is reserved if the listener will be called.
    pub(crate) fn share_of_handlers(&self, limit: Duration) -> Duration {
        if self.started.is_empty() { limit } else { limit * 3 / 4 }
    }

    /// Calls the listener if any partitions remain, and waits up to `limit`. `stopped` supplies their positions.
    pub(crate) async fn ask(self, stopped: &[Arc<OwnedPartition>], why: ReleaseReason, limit: Duration) {
        let Self { listener, call_context: CallContext { consumer_id, generation }, started } = self;
        let Some(listener) = listener else { return };
        let names = listener.end(started);
        if names.is_empty() {
            return;
        }
        // until a claim has moved to the offset from `on_assigned`, its position says nothing about the application's store
        let positioned = stopped.iter().filter(|claim| !claim.is_starting());
        let positions: BTreeMap<_, _> =
            positioned.map(|it| (&it.topic_partition, it.committable())).collect_tree();
        let position = |tp| positions.get(tp).copied().filter(|acked| *acked != NO_OFFSET);
        let partitions: BTreeMap<_, _> = names.iter().map(|tp| (tp.clone(), position(tp))).collect_tree();
        let flush = Flush::of(stopped.iter().filter(|it| partitions.contains_key(&it.topic_partition)));
        let message = BeforeReleasingPartitions {
            consumer_id,
            generation,
            partitions,
            why,
            answer_within: limit,
            flush: Arc::clone(&flush),
        };
        let has_replied = listener.wait("release", &names, limit, listener.releasing.send(message)).await;
        if !has_replied && matches!(listener.kind, Kind::Closures { flushes: true, .. }) {
            lock(&flush)
                .fail(|_| true, "on_revoked has not finished in time (troupe.drain.timeout.ms)".to_owned());
        }

        // not `failing`: the records are redelivered, and no later call may come that would clear it
        if let Some(why) = lock(&flush).failure.take() {
            let calls = &mut listener.history().calls;
            calls.failed += 1;
            calls.last_error = format!("the flush before a release failed: {why}");
        }
    }
}
