//! # ShareStream: supervises the handler of one thread
//!
//! A driver on the handler's thread takes records from the backlog, and calls the handler (`driver.rs`). A
//! record that has output or has failed continues as a task, which outlives the handler (`aftermath.rs`).
//!
//! - *Mailbox*: events `HandlerGone`, `ActorReplaced`.
//! - *State*: the handler's restart budget. The status is in the shared [`Stream`], because the handler can
//!   block this thread.
//! - *Supervision*: restarts its handler, and is restarted by the `ConsumerSystem`. Either way, the records
//!   of the cancelled calls return to the backlog under their locks.
//! - *Talks to*: the backlog, the fetchers (`Finished`) and the writer.

mod aftermath;
mod calls;
mod cancel_requests;
mod driver;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::member::Subject;
use super::{Member, Phase};
use crate::actors::stream_queue::{
    ActorReplaced, Ending, ExistingActor, PassedOver, RecordHost, StreamHandling, StreamReport, StreamStatus,
    why_stopped,
};
use crate::base::failure_log::log_failure;
use crate::base::mailbox::Address;
use crate::base::mailbox::metered;
use crate::base::panics::panic_of;
use crate::base::supervise::{ExitGuard, RestartBudget, Slot};
use crate::data::record::Detached;
use crate::services::dead_letters::DeadLetters;
use calls::Calls;
use driver::Driver;

/// The pause before a restart, once the handler has used up its restart budget.
const SLOWEST_RESTART: Duration = Duration::from_secs(5);
/// How often a stream looks whether a supervised or attached actor still comes to its driver.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// Creates or reaches a handler, and starts a driver for it. Fails if the handler has ended for good.
#[derive(Clone)]
pub(crate) struct Launch(Arc<dyn Fn(HandlerInstance) -> Result<(), Detached> + Send + Sync>);

impl fmt::Debug for Launch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Launch").finish_non_exhaustive()
    }
}

impl Launch {
    /// For a handler that the stream creates itself.
    pub(crate) fn creating(host: RecordHost) -> Self {
        Self(Arc::new(move |instance| {
            host.start(Box::new(Driver::new(instance)));
            Ok(())
        }))
    }

    /// For a supervised or attached actor.
    pub(crate) fn attaching(actor: Arc<dyn ExistingActor>) -> Self {
        Self(Arc::new(move |instance| {
            actor.attach(Box::new(move || Box::new(Driver::new(instance))));
            if actor.is_connected() { Ok(()) } else { Err(Detached::default()) }
        }))
    }
}

/// The settings and the status of one stream, which survive restarts.
pub(crate) struct Stream {
    pub(crate) name: String,
    pub(crate) index: u32,
    pub(crate) member: Arc<Member>,
    pub(crate) handling: Arc<StreamHandling>,
    pub(crate) launch: Launch,
    pub(crate) letters: DeadLetters,
    pub(crate) report: StreamReport,
    pub(crate) calls: Calls,
    pub(crate) actor: Slot<ShareStream>,
}

impl Stream {
    pub(crate) fn describe(&self) -> StreamStatus {
        let handled = self.handled();
        let handler_restarts = self.report.handler_restarts();
        let reported = self.report.lock();

        StreamStatus {
            name: self.name.clone(),
            handler_ending: reported.endings.restart_loop(handled),
            in_flight: self.calls.running(),
            handler_restarts,
            ..reported.status.clone()
        }
    }

    /// The number of calls that have ended, with any result.
    fn handled(&self) -> u64 {
        self.handling.meter.describe(&self.name).calls
    }

    /// Reports an actor that runs, but leaves no time for the stream's driver. A stuck call and an actor that
    /// does not run have their own reports.
    fn probe_actor(&self) {
        let (target, supervision) = (&self.handling.target, &self.handling.supervision);
        let is_running = target.as_ref().is_none_or(|target| target.is_open())
            && supervision.as_ref().is_none_or(|supervision| supervision.has_instance());
        let has_calls = self.handling.shared_actor().is_some_and(|actor| actor.meter.has_record_calls());

        let has_answered = self.calls.probe();
        let is_starved = !has_answered && is_running && !has_calls;

        let why = self.handling.why_actor_is_busy().filter(|_| is_starved);
        self.member.set_problem(Subject::Stream(self.name.clone()), why.map(str::to_owned));
    }

    /// Delivers the records that wait for a new actor, if the subscription has one.
    fn continue_with_new_actor(&self) {
        if self.handling.target.as_ref().is_some_and(|target| target.is_open()) {
            self.member.backlog.retry_for_new_actor();
        }
    }

    pub(crate) fn count_skipped(&self, record: PassedOver) {
        let status = &mut self.report.lock().status;
        status.skipped += 1;
        status.last_skipped = Some(record);
    }

    fn count_dead_letter(&self, record: PassedOver) {
        let status = &mut self.report.lock().status;
        status.dead_letters += 1;
        status.last_dead_letter = Some(record);
    }
}

/// Connects one handler instance to its supervisor. Each learns of the other's end.
struct HandlerInstance {
    stream: Arc<Stream>,
    /// The stream's own runtime, even if the handler runs elsewhere.
    runtime: Handle,
    supervisor: Address<ShareStream>,
    /// Ready once the supervisor has ended.
    dismissed: oneshot::Receiver<()>,
    /// A record has ended the handler, and meets the failure policy.
    is_ended_by_record: bool,
}

/// A handler and its driver have ended.
#[derive(Message)]
#[rtype(result = "()")]
struct HandlerGone {
    is_ended_by_record: bool,
    ending: Ending,
}

impl Drop for HandlerInstance {
    fn drop(&mut self) {
        let gone = HandlerGone { is_ended_by_record: self.is_ended_by_record, ending: Ending::current() };
        self.supervisor.do_send(gone);
    }
}

/// See the [module documentation](self).
pub(crate) struct ShareStream {
    stream: Arc<Stream>,
    guard: ExitGuard,
    budget: RestartBudget,
    /// Dropping this ends the driver.
    handler: Option<oneshot::Sender<()>>,
    /// The timer of the next launch, while no handler runs.
    relaunch: Option<SpawnHandle>,
    /// How many calls had ended at the last restart of a supervised actor.
    handled_at_restart: u64,
    /// Why the last running handler has ended.
    last_ending: Ending,
}

impl ShareStream {
    pub(crate) fn new(stream: Arc<Stream>, guard: ExitGuard) -> Self {
        Self {
            stream,
            guard,
            budget: RestartBudget::default(),
            handler: None,
            relaunch: None,
            handled_at_restart: 0,
            last_ending: Ending::Unknown,
        }
    }

    fn launch(&mut self, ctx: &mut Context<Self>) {
        let stream = &self.stream;
        let (handler, dismissed) = oneshot::channel();
        self.handler = Some(handler);
        self.relaunch = None;

        let instance = HandlerInstance {
            stream: Arc::clone(stream),
            runtime: Handle::current(),
            supervisor: Address::of(ctx),
            dismissed,
            is_ended_by_record: false,
        };

        let handled = stream.handled();
        let mut launched = Ok(());
        let panic = panic_of(|| launched = (stream.launch.0)(instance));
        if let Some(message) = &panic {
            stream.report.meter.actor().count_panic(message.clone());
        }

        let mut reported = stream.report.lock();
        reported.endings.note_creation(handled, panic);
        match launched {
            Ok(()) => {
                reported.status.stopped = None;
                self.last_ending = Ending::Unknown;
            }
            Err(Detached { .. }) => {
                let why = why_stopped(&self.last_ending);
                reported.status.stopped = Some(why.clone());
                reported.endings.actor_lost(why);
            }
        }
    }
}

metered!(ShareStream);

impl Actor for ShareStream {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.launch(ctx);

        // The previous instance of this actor may have ended with `ActorReplaced` in its mailbox.
        self.stream.continue_with_new_actor();

        if self.stream.handling.shares_context() {
            ctx.run_interval(PROBE_INTERVAL, |this, _| this.stream.probe_actor());
        }

        let closing = self.stream.member.reached(Phase::Closing);
        ctx.spawn(closing.into_actor(self).map(|(), this, ctx| {
            this.guard.dismiss();
            ctx.stop();
        }));
    }
}

impl Handler<HandlerGone> for ShareStream {
    type Result = ();

    fn handle(&mut self, HandlerGone { is_ended_by_record, ending }: HandlerGone, ctx: &mut Self::Context) {
        if let Some(message) = ending.panic() {
            self.stream.report.meter.actor().count_panic(message.to_owned());
            self.last_ending = ending.clone();
        }

        let stream = &self.stream;

        // The actor's own supervisor delays, logs and reports its restart.
        if let Some(supervision) = &stream.handling.supervision {
            let handled = stream.handled();
            if std::mem::replace(&mut self.handled_at_restart, handled) != handled {
                supervision.note_progress();
            }

            if !supervision.has_ended() {
                self.launch(ctx);
            }
            return;
        }

        stream.report.lock().status.handler_restarts += 1;

        let delay = if is_ended_by_record {
            stream.report.lock().endings.ended_by_record();

            // The failure policy supplies the backoff.
            Duration::ZERO
        } else {
            stream.report.lock().endings.ended(stream.handled(), &ending);
            self.budget.next_delay().unwrap_or(SLOWEST_RESTART)
        };

        let why = &ending.describe_panic().unwrap_or_else(|| "handler ended".to_owned());
        log_failure!(
            stream.handling.log,
            error,
            "restarting the handler",
            why,
            stream = stream.name,
            ?delay,
            why
        );

        self.relaunch = Some(ctx.run_later(delay, Self::launch));
    }
}

impl Handler<ActorReplaced> for ShareStream {
    type Result = ();

    fn handle(&mut self, _: ActorReplaced, ctx: &mut Self::Context) {
        self.stream.report.lock().endings.actor_replaced();

        if let Some(timer) = self.relaunch.take() {
            ctx.cancel_future(timer);
            self.launch(ctx);
        }

        self.stream.continue_with_new_actor();
    }
}
