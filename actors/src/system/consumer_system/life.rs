//! A member's lifetime: waiting for its shutdown, and leaving the group when the application's runtime ends.
//!
//! A runtime that ends drops all its tasks in any order, so the member runs on its own threads and puts only
//! a [`RuntimeGuard`] there. The guard's drop blocks the application's thread, so the shutdown must never
//! need that thread.

use std::collections::BTreeMap;
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use actix::{Addr, ArbiterHandle, Message, System};
use kafka_troupe_proto::TopicPartition;
use tokio::sync::watch;

use super::ConsumerSystem;
use super::error::JoinError;
use super::status::Addition;
use crate::actors::stream_queue::{ServedMember, Stop, Streams, Supervision};
use crate::base::deadline::Deadline;
use crate::base::sync::lock;
use crate::system::application::{Application, ApplicationId, Member};
use crate::system::threads::{Thread, has_ended};

/// Starts a shutdown, and replies as soon as it has begun. A second message can only bring the deadline
/// forward. Use [`ConsumerHandle::shutdown`](super::ConsumerHandle::shutdown) to wait for completion.
#[derive(Message, Clone, Debug)]
#[rtype(result = "()")]
pub struct Shutdown {
    /// The time limit, as in [`ConsumerHandle::shutdown_within`](super::ConsumerHandle::shutdown_within).
    /// With `None`, each step has its usual timeout.
    pub within: Option<Duration>,
    /// The reason to log.
    pub why: &'static str,
}

/// The result of a member's shutdown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShutdownOutcome {
    /// One line for each step that did not finish in time, with its partition and offset if any. Each is also
    /// logged. If the member failed to start or was refused by its group, the first line says why.
    pub cut_off: Vec<String>,
    /// For each partition, how many pulled records the application still held or had not acknowledged. The
    /// next owner receives them again. A loop may leave records open on purpose, so these do not make the
    /// shutdown [incomplete](Self::is_complete).
    pub open_records: BTreeMap<TopicPartition, u64>,
    /// Why the member has ended by itself, if every step of its shutdown could still finish.
    pub(super) fault: Option<String>,
    /// Why `on_revoked` or a listener could not store its state. `cut_off` has this too.
    pub(super) release_failure: Option<String>,
}

/// A member has ended by itself, or its shutdown was not complete. Created by
/// [`ShutdownOutcome::into_result`], and wrapped in the error of `run_until_terminated`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the member did not end cleanly: {}", reasons.join("; "))]
#[non_exhaustive]
pub struct ShutdownError {
    /// The causes, and the steps that did not finish. Never empty.
    pub reasons: Vec<String>,
    /// The outcome of the shutdown.
    pub outcome: Box<ShutdownOutcome>,
}

impl ShutdownOutcome {
    /// Whether the shutdown was clean: handlers finished, `on_revoked` and automatic commits succeeded,
    /// partitions were released, the session closed and the threads ended.
    pub fn is_complete(&self) -> bool {
        self.cut_off.is_empty()
    }

    /// Turns the outcome into an error, unless the member was asked to end and has done so cleanly.
    /// `run_until_terminated` does this itself.
    ///
    /// # Errors
    /// Fails if the member has ended by itself, for example because another has taken its
    /// `group.instance.id`, or if the shutdown is not [complete](Self::is_complete).
    pub fn into_result(self) -> Result<(), ShutdownError> {
        let reasons: Vec<_> = self.fault.iter().chain(&self.cut_off).cloned().collect();
        if reasons.is_empty() { Ok(()) } else { Err(ShutdownError { reasons, outcome: Box::new(self) }) }
    }
}

/// The state that outlives the member's actors: its threads, shutdown deadlines and outcome.
pub(crate) struct Life {
    state: Mutex<State>,
    /// The outcome of the shutdown; `None` until the threads have ended.
    final_outcome: watch::Sender<Option<ShutdownOutcome>>,
    /// The result of the first join; `None` while it lasts, and if a shutdown interrupted it.
    pub(super) joined: watch::Sender<Option<Result<(), JoinError>>>,
    /// What a job or a table adds to the status.
    pub(super) additions: Mutex<Vec<Addition>>,
    /// Counts, by its receivers, the callers that wait in `ConsumerHandle::joined`. While there is one, an
    /// outage fails the first join instead of being retried.
    pub(super) awaited: watch::Sender<()>,
    /// The deadline for the handlers of a share group to finish.
    pub(super) drained: Deadline,
    /// The deadline for committing offsets and releasing partitions.
    pub(super) released: Deadline,
    /// The deadline for closing the session.
    pub(super) closed: Deadline,
    /// The deadline for handlers to return from `Actor::stopped`.
    pub(super) stopped: Deadline,
    /// `troupe.shutdown.timeout.ms`.
    limit: Duration,
}

#[derive(Default)]
struct State {
    /// All threads except those of disks, and the control thread, which stops the others.
    threads: Vec<Thread>,
    /// These write only disposable copies, so a shutdown is complete without them.
    disk_threads: Vec<Thread>,
    /// Keep the member's supervised actors running until its end.
    served_by: Vec<ServedMember>,
    /// Keeps the member in its application's list.
    in_application: Option<Arc<dyn Member>>,
    has_ended: bool,
    /// The outcome so far. [`Life::end`] publishes it.
    outcome: ShutdownOutcome,
    /// Whether the member runs as a job.
    is_job: bool,
}

/// How long threads are waited for when the shutdown has used up its time.
const MIN_THREAD_WAIT: Duration = Duration::from_millis(50);
/// How much longer than the shutdown timeout the end of the application's `System` waits.
const EXIT_MARGIN: Duration = Duration::from_secs(1);
/// The reason logged when the end of the application's runtime causes the shutdown.
const SYSTEM_ENDED: &str = "the runtime that it was started in has ended";

impl Life {
    pub(super) fn new(limit: Duration) -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::default(),
            final_outcome: watch::Sender::new(None),
            joined: watch::Sender::new(None),
            awaited: watch::Sender::new(()),
            additions: Mutex::default(),
            drained: Deadline::new(),
            released: Deadline::new(),
            closed: Deadline::new(),
            stopped: Deadline::new(),
            limit,
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    pub(super) fn is_job(&self) -> bool {
        self.state().is_job
    }

    pub(super) fn mark_as_job(&self) {
        self.state().is_job = true;
    }

    /// Registers a thread to stop with the member.
    pub(super) fn add_thread(&self, thread: Thread) {
        self.state().threads.push(thread);
    }

    /// Registers a thread to stop after the others, which give it their last checkpoints.
    #[cfg(feature = "state-disk")]
    pub(super) fn add_disk_thread(&self, thread: Thread) {
        self.state().disk_threads.push(thread);
    }

    /// Makes the stop of a supervised actor shut this member down, and wait for its end.
    pub(super) fn depend_on(&self, actor: &Arc<Supervision>, system: Addr<ConsumerSystem>) {
        let shutdown = Shutdown { within: Some(self.limit), why: "its SharedActor is being stopped" };
        let served = actor.serve(self.limit, Box::new(move || system.do_send(shutdown.clone())));

        let mut state = self.state();
        if !state.has_ended {
            state.served_by.push(served);
        }
    }

    /// Records a shutdown step that did not finish.
    pub(super) fn cut_off(&self, what: String) {
        tracing::warn!(what, "shutdown step did not finish");
        self.add_to_outcome(what);
    }

    /// Notes that `on_revoked` or a listener of this member or of an added one has failed.
    pub(super) fn set_release_failure(&self, why: String) {
        self.state().outcome.release_failure = Some(why);
    }

    /// Like [`cut_off`](Self::cut_off), without a warning.
    pub(super) fn add_to_outcome(&self, what: String) {
        self.state().outcome.cut_off.push(what);
    }

    /// Records why the member ends by itself.
    pub(super) fn set_fault(&self, why: String) {
        self.state().outcome.fault.get_or_insert(why);
    }

    pub(super) fn add_open_records(&self, partition: TopicPartition, count: u64) {
        *self.state().outcome.open_records.entry(partition).or_default() += count;
    }

    /// The outcome of the shutdown, once that is over.
    pub(crate) fn outcome(&self) -> Option<ShutdownOutcome> {
        self.final_outcome.borrow().clone()
    }

    /// Waits until the shutdown is over.
    pub(crate) async fn over(&self) -> ShutdownOutcome {
        let mut receiver = self.final_outcome.subscribe();

        // cannot fail: `self` holds the sender
        let outcome = receiver.wait_for(Option::is_some).await;
        outcome.ok().and_then(|outcome| outcome.clone()).unwrap_or_default()
    }

    /// Stops the threads and publishes the outcome. Called after the actors have ended.
    pub(super) fn end(&self) {
        let threads = std::mem::take(&mut self.state().threads);
        let now = Instant::now();

        // a closure, because another shutdown request can bring the deadline forward during the wait
        let until = || {
            let stopped = self.stopped.get().map_or(now + self.limit, tokio::time::Instant::into_std);
            stopped.max(now + MIN_THREAD_WAIT)
        };

        for thread in &threads {
            thread.stop();
        }
        for thread in threads {
            if let Err(name) = thread.join(until) {
                self.cut_off(format!(
                    "{name}: the thread is still busy and will stop when its work finishes"
                ));
            }
        }

        let disk_threads = std::mem::take(&mut self.state().disk_threads);
        disk_threads.iter().for_each(Thread::stop);
        for thread in disk_threads {
            if thread.join(until).is_err() {
                tracing::warn!("the disk is still busy, so the next start may read more of the changelog");
            }
        }

        let outcome = std::mem::take(&mut self.state().outcome);
        self.final_outcome.send_replace(Some(outcome));

        let mut state = self.state();
        state.has_ended = true;
        state.in_application = None;
        state.served_by.clear();
    }
}

/// Stops the rest of the member when the `ConsumerSystem` actor is dropped, even by a panic.
pub(super) struct StopGuard {
    life: Arc<Life>,
    streams: Arc<Streams>,
    /// The `System` of the control thread. `None` if the actors run on the caller's thread.
    control: Option<System>,
    /// The member has left its group in an orderly way.
    has_left: bool,
}

impl StopGuard {
    pub(super) fn new(life: Arc<Life>, streams: Arc<Streams>, control: Option<System>) -> Self {
        Self { life, streams, control, has_left: false }
    }

    pub(super) fn life(&self) -> &Arc<Life> {
        &self.life
    }

    /// Notes that the member left its group in an orderly way.
    pub(super) fn mark_left(&mut self) {
        self.has_left = true;
    }
}

impl Drop for StopGuard {
    fn drop(&mut self) {
        if !self.has_left {
            self.life.cut_off("the consumer system ended without leaving its group".to_owned());

            // end the pulled streams, or the application would wait on them forever
            for stream in self.streams.all() {
                stream.queue.do_send(Stop);
                stream.queue.clear();
            }
        }

        match &self.control {
            Some(system) => system.stop(),
            None => self.life.end(),
        }
    }
}

/// Dropped with the application's runtime. The drop makes the member leave its group, and blocks until it
/// has, because the process may exit next.
pub(super) struct RuntimeGuard {
    pub(super) system: Addr<ConsumerSystem>,
    pub(super) life: Arc<Life>,
    pub(super) application: ApplicationId,
    /// Disconnects when the control thread ends.
    pub(super) control_alive: Receiver<()>,
    /// The member's own `System`, where the application has none.
    pub(super) host: Option<System>,
}

/// A member in its application's list.
struct Listed {
    system: Addr<ConsumerSystem>,
    life: Arc<Life>,
}

impl Member for Listed {
    fn shut_down(&self) {
        self.system.do_send(Shutdown { within: Some(self.life.limit), why: SYSTEM_ENDED });
    }

    fn depend_on(&self, actor: &Arc<Supervision>) {
        self.life.depend_on(actor, self.system.clone());
    }
}

impl RuntimeGuard {
    /// Makes the member leave its group when the application's `System` stops, or when its runtime drops this
    /// guard.
    pub(super) fn watch(self, application: &Application, control: &ArbiterHandle) {
        let member: Arc<dyn Member> =
            Arc::new(Listed { system: self.system.clone(), life: Arc::clone(&self.life) });
        application.add_member(&member);
        self.life.state().in_application = Some(Arc::clone(&member));

        let stopped = application.stopped();
        control.spawn(async move {
            stopped.await;
            member.shut_down();
        });

        application.spawn(async move {
            // moves the whole guard into the task
            let guard = self;
            guard.life.over().await;
        });
    }
}

impl Drop for RuntimeGuard {
    fn drop(&mut self) {
        // from here on, a handler that fails for lack of the application's runtime skips no record
        if let Some(host) = &self.host {
            host.stop();
        }

        // the guard of a member that has ended is dropped although the runtime continues
        if self.life.outcome().is_some() {
            return;
        }

        // all members begin at once, because their guards drop and block one by one
        for member in self.application.members() {
            member.shut_down();
        }

        // the margin lets the threads end after the shutdown
        let until = Instant::now() + self.life.limit + EXIT_MARGIN;
        if !has_ended(&self.control_alive, until) {
            tracing::error!(
                limit = ?self.life.limit,
                why = "troupe.shutdown.timeout.ms",
                "shutdown timed out; unreleased partitions stay owned until the session expires"
            );
        }
    }
}
