//! # ClosureListener: runs the application's `on_assigned`, `on_revoked` and `on_lost`
//!
//! - *Mailbox*: requests [`BeforeReleasingPartitions`]; events [`Assign`] and [`OwnershipLost`].
//! - *State*: one task for each call, and the partitions for which `on_assigned` has succeeded. The status is
//!   shared (`reports.rs`), because a closure may block this actor's thread.
//! - *Supervision*: a closure's panic is the error of its call, so the actor never restarts. Its end cancels
//!   all calls.
//! - *Talks to*: the `ConsumerSystem`, which applies the start offsets and lets the partitions start.
//!
//! The calls of one partition never overlap: each waits until the earlier ones have ended or are dropped.
//! Otherwise a slow `on_lost` could discard the state that the next `on_assigned` has just loaded.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use futures_util::FutureExt as _;
use futures_util::future::{LocalBoxFuture, Shared};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;
use tokio::task::AbortHandle;
use tokio::time::timeout;

use super::assigning::{Assignment, ListeningMember};
use super::reports::Reports;
use super::{AssignedPartitions, BeforeReleasingPartitions, OwnershipLost, StartOffsets};
use crate::base::panics::message_of;
use crate::base::tasks;
use crate::data::record::HandlerError;

type CallFuture<T> = LocalBoxFuture<'static, Result<T, HandlerError>>;

/// One of the application's closures, without its type.
pub(crate) struct Closure<M, T>(Arc<dyn Fn(M) -> CallFuture<T> + Send + Sync>);

impl<M: 'static, T: Default + 'static> Closure<M, T> {
    pub(crate) fn new<O: Into<T>, E: Into<HandlerError>>(
        closure: impl AsyncFn(M) -> Result<O, E> + Send + Sync + 'static,
    ) -> Self {
        let closure = Arc::new(closure);

        Self(Arc::new(move |argument| {
            let closure = Arc::clone(&closure);
            Box::pin(async move { closure(argument).await.map(Into::into).map_err(Into::into) })
        }))
    }

    /// Calls the closure, if there is one. Returns its error or its panic as text.
    async fn call(closure: Option<&Self>, argument: M) -> Result<T, String> {
        let Some(closure) = closure else { return Ok(T::default()) };

        match AssertUnwindSafe((closure.0)(argument)).catch_unwind().await {
            Ok(result) => result.map_err(|error| format!("{error:#}")),
            Err(panic) => Err(format!("it panicked: {}", message_of(&*panic))),
        }
    }
}

/// The closures that the application has set.
#[derive(Default)]
pub(crate) struct RebalanceClosures {
    pub(crate) assigned: Option<Closure<AssignedPartitions, StartOffsets>>,
    /// The result of `assigned` is not `()`.
    pub(crate) returns_offsets: bool,
    pub(crate) revoked: Option<Closure<BeforeReleasingPartitions, ()>>,
    pub(crate) lost: Option<Closure<OwnershipLost, ()>>,
}

impl RebalanceClosures {
    pub(crate) fn is_empty(&self) -> bool {
        self.assigned.is_none() && self.revoked.is_none() && self.lost.is_none()
    }
}

/// These partitions are claimed, and wait for `on_assigned`.
#[derive(Message)]
#[rtype(result = "()")]
pub(super) struct Assign(pub(super) AssignedPartitions);

/// What a [`ClosureListener`] is started with.
pub(super) struct ListenerParts {
    pub(super) closures: RebalanceClosures,
    pub(super) member: Arc<ListeningMember>,
    pub(super) reports: Arc<Reports>,
    /// How long `on_lost` may take.
    pub(super) loss_limit: Duration,
}

/// What the tasks of all calls share.
struct SharedState {
    parts: ListenerParts,
    /// The partitions for which `on_assigned` has succeeded. The other closures hear only of these, so that
    /// they never store state that was not loaded.
    assigned: RefCell<BTreeSet<TopicPartition>>,
}

impl SharedState {
    /// Notes that a partition's assignment ends. Returns whether `on_assigned` had succeeded for it.
    fn end_assignment(&self, partition: &TopicPartition) -> bool {
        self.assigned.borrow_mut().remove(partition)
    }
}

/// The task of one call, with its retries.
struct CallTask {
    partitions: BTreeSet<TopicPartition>,
    /// The argument of a call of `on_assigned`, for repeating it after a cancellation. `None` for other and
    /// cancelled calls.
    assignment: Option<AssignedPartitions>,
    abort: AbortHandle,
    ended: TaskEnded,
}

/// Completes when a task has ended, and its call is dropped.
type TaskEnded = Shared<LocalBoxFuture<'static, ()>>;

pub(super) struct ClosureListener {
    shared: Rc<SharedState>,
    tasks: Vec<CallTask>,
}

impl ClosureListener {
    pub(super) fn new(parts: ListenerParts) -> Self {
        Self { shared: Rc::new(SharedState { parts, assigned: RefCell::default() }), tasks: Vec::new() }
    }

    /// Completes when all calls for any of `partitions` that exist at this moment have ended.
    fn earlier_calls(&mut self, partitions: &BTreeSet<TopicPartition>) -> LocalBoxFuture<'static, ()> {
        self.tasks.retain(|task| !task.abort.is_finished());

        let earlier = self.tasks.iter().filter(|task| !task.partitions.is_disjoint(partitions));
        let earlier: Vec<_> = earlier.map(|task| task.ended.clone()).collect();
        Box::pin(async move {
            for ended in earlier {
                ended.await;
            }
        })
    }

    fn spawn(
        &mut self,
        partitions: BTreeSet<TopicPartition>,
        call: impl Future<Output = ()> + 'static,
    ) -> &mut CallTask {
        let handle = tasks::spawn_local(call);
        let abort = handle.abort_handle();
        let ended = handle.map(drop).boxed_local().shared();

        self.tasks.push(CallTask { partitions, assignment: None, abort, ended });
        self.tasks.last_mut().expect("a task was just added")
    }

    fn assign(&mut self, assigned: AssignedPartitions) {
        let partitions: BTreeSet<_> = assigned.partitions.keys().cloned().collect_tree();
        if partitions.is_empty() {
            return;
        }

        let earlier_calls = self.earlier_calls(&partitions);
        let shared = Rc::clone(&self.shared);
        let assignment =
            Assignment::new(Arc::clone(&shared.parts.member), &shared.parts.reports, assigned.clone());

        let task = self.spawn(partitions, async move {
            earlier_calls.await;

            let closure = shared.parts.closures.assigned.as_ref();
            let started = assignment.run(async |assigned| Closure::call(closure, assigned).await).await;
            shared.assigned.borrow_mut().extend(started);
        });
        task.assignment = Some(assigned);
    }

    /// Cancels each call of `on_assigned` that concerns one of the `ending` partitions, and repeats it for
    /// its others.
    fn cancel_assignments(&mut self, ending: &BTreeSet<TopicPartition>) {
        let mut cancelled = Vec::new();
        for task in &mut self.tasks {
            let is_affected = !task.abort.is_finished() && !task.partitions.is_disjoint(ending);
            if is_affected && let Some(assigned) = task.assignment.take() {
                task.abort.abort();
                cancelled.push(assigned);
            }
        }

        for mut assigned in cancelled {
            assigned.retain(|partition| !ending.contains(partition));
            self.assign(assigned);
        }
    }
}

impl Actor for ClosureListener {
    type Context = Context<Self>;
}

impl Drop for ClosureListener {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort.abort();
        }
    }
}

impl Handler<Assign> for ClosureListener {
    type Result = ();

    fn handle(&mut self, Assign(assigned): Assign, _: &mut Context<Self>) {
        self.assign(assigned);
    }
}

impl Handler<BeforeReleasingPartitions> for ClosureListener {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, mut revoked: BeforeReleasingPartitions, _: &mut Context<Self>) -> Self::Result {
        let partitions: BTreeSet<_> = revoked.partitions.keys().cloned().collect_tree();
        self.cancel_assignments(&partitions);
        revoked.partitions.retain(|partition, _| self.shared.end_assignment(partition));

        let shared = Rc::clone(&self.shared);
        let earlier_calls = self.earlier_calls(&partitions);
        let call = async move {
            if revoked.partitions.is_empty() {
                return;
            }

            let closure = shared.parts.closures.revoked.as_ref();
            let call = Closure::call(closure, revoked.clone());
            if let Err(why) = call_within(revoked.answer_within, earlier_calls, call).await {
                revoked.fail(format!("on_revoked: {why}"));
            }
        };

        let task = self.spawn(partitions, call);
        Box::pin(task.ended.clone())
    }
}

impl Handler<OwnershipLost> for ClosureListener {
    type Result = ();

    fn handle(&mut self, mut lost: OwnershipLost, _: &mut Context<Self>) {
        let partitions = lost.partitions.clone();
        self.cancel_assignments(&partitions);
        lost.partitions.retain(|partition| self.shared.end_assignment(partition));
        if lost.partitions.is_empty() {
            return;
        }

        let shared = Rc::clone(&self.shared);
        let earlier_calls = self.earlier_calls(&partitions);
        self.spawn(partitions, async move {
            let ListenerParts { closures, reports, loss_limit, .. } = &shared.parts;
            let call = Closure::call(closures.lost.as_ref(), lost);

            if let Err(why) = call_within(*loss_limit, earlier_calls, call).await {
                tracing::error!(why, "on_lost has failed, and is not repeated");
                reports.count_failure(format!("on_lost has failed: {why}"));
            }
        });
    }
}

/// Runs `call` after the earlier calls of its partitions, and drops it at the time limit.
async fn call_within(
    limit: Duration,
    earlier_calls: LocalBoxFuture<'static, ()>,
    call: impl Future<Output = Result<(), String>>,
) -> Result<(), String> {
    let in_order = async {
        earlier_calls.await;
        call.await
    };

    match timeout(limit, in_order).await {
        Ok(result) => result,
        Err(_) => {
            Err(format!("it has not finished within {} ms (troupe.drain.timeout.ms)", limit.as_millis()))
        }
    }
}
