//! # ShareStream: supervises the handler of one thread
//!
//! A driver on the handler's thread takes records from the backlog, and calls the handler (`driver.rs`). A record that
//! has output or has failed continues as a task, which outlives the handler (`aftermath.rs`).
//!
//! - *Mailbox*: events `HandlerGone`, `ActorReplaced`.
//! - *State*: the handler's restart budget. The status is in the shared [`Stream`], because the handler can block this thread.
//! - *Supervision*: restarts its handler, and is restarted by the `ConsumerSystem`. Either way, the records of the cancelled
//!   calls return to the backlog under their locks.
//! - *Talks to*: the backlog, the fetchers (`Finished`) and the writer.

mod aftermath;
mod calls;
mod driver;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::{Member, Phase};
use crate::actors::stream_queue::{
    ActorReplaced, Ending, ExistingActor, Handling, PassedOver, RecordHost, StreamReport, StreamStatus,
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

/// Creates or reaches a handler, and starts a driver for it. Fails if the handler has ended for good.
#[derive(Clone)]
pub(crate) struct Launch(Arc<dyn Fn(Life) -> Result<(), Detached> + Send + Sync>);

impl fmt::Debug for Launch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Launch").finish_non_exhaustive()
    }
}

impl Launch {
    pub(crate) fn creating(host: RecordHost) -> Self {
        Self(Arc::new(move |life| {
            host.start(Box::new(Driver::new(life)));
            Ok(())
        }))
    }

    pub(crate) fn attaching(actor: Arc<dyn ExistingActor>) -> Self {
        Self(Arc::new(move |life| {
            actor.attach(Box::new(move || Box::new(Driver::new(life))));
            if actor.is_connected() { Ok(()) } else { Err(Detached) }
        }))
    }
}

/// The settings and the status of one stream, which survive restarts.
pub(crate) struct Stream {
    pub(crate) name: String,
    pub(crate) index: u32,
    pub(crate) member: Arc<Member>,
    pub(crate) handling: Arc<Handling>,
    pub(crate) launch: Launch,
    pub(crate) letters: DeadLetters,
    pub(crate) report: StreamReport,
    pub(crate) calls: Calls,
    pub(crate) actor: Slot<ShareStream>,
}

impl Stream {
    pub(crate) fn describe(&self) -> StreamStatus {
        let (handled, reported) = (self.handled(), self.report.lock());
        let (name, handler_ending) = (self.name.clone(), reported.endings.now(handled));
        StreamStatus { name, in_flight: self.calls.running(), handler_ending, ..reported.status.clone() }
    }

    fn handled(&self) -> u64 {
        self.handling.meter.describe(&self.name).calls
    }

    /// Delivers the records that wait for a new actor, if the subscription has one.
    fn continue_with_new_actor(&self) {
        if self.handling.target.as_ref().is_some_and(|target| target.is_open()) {
            self.member.backlog.retry_for_new_actor();
        }
    }

    /// Counts a record that has a dead letter, or is skipped.
    pub(crate) fn count_given_up(&self, record: PassedOver, has_letter: bool) {
        let status = &mut self.report.lock().status;
        let (count, last) = match has_letter {
            true => (&mut status.dead_letters, &mut status.last_dead_letter),
            false => (&mut status.skipped, &mut status.last_skipped),
        };
        (*count, *last) = (*count + 1, Some(record));
    }
}

/// Ties one handler instance to its supervisor. Each learns of the other's end.
struct Life {
    stream: Arc<Stream>,
    /// The stream's own runtime, even if the handler runs elsewhere.
    runtime: Handle,
    supervisor: Address<ShareStream>,
    dismissed: oneshot::Receiver<()>,
    /// A record has ended the handler, and meets the failure policy.
    is_explained: bool,
}

#[derive(Message)]
#[rtype(result = "()")]
struct HandlerGone {
    is_explained: bool,
    ending: Ending,
}

impl Drop for Life {
    fn drop(&mut self) {
        self.supervisor.do_send(HandlerGone { is_explained: self.is_explained, ending: Ending::current() });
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
            last_ending: Ending::Unknown,
        }
    }

    fn launch(&mut self, ctx: &mut Context<Self>) {
        let (stream, (handler, dismissed)) = (&self.stream, oneshot::channel());
        self.handler = Some(handler);
        self.relaunch = None;
        let (runtime, supervisor) = (Handle::current(), Address::of(ctx));
        let life = Life { stream: Arc::clone(stream), runtime, supervisor, dismissed, is_explained: false };
        let (handled, mut launched) = (stream.handled(), Ok(()));
        let panic = panic_of(|| launched = (stream.launch.0)(life));
        panic.iter().for_each(|message| stream.report.meter.actor().count_panic(message.clone()));

        let mut reported = stream.report.lock();
        reported.endings.made(handled, panic);
        reported.status.stopped = launched.err().map(|Detached| why_stopped(&self.last_ending));
        match reported.status.stopped.clone() {
            Some(why) => reported.endings.actor_lost(why),
            None => self.last_ending = Ending::Unknown,
        }
    }
}

metered!(ShareStream);

impl Actor for ShareStream {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.launch(ctx);
        // the previous instance may have missed a replacement
        self.stream.continue_with_new_actor();
        ctx.spawn(self.stream.member.reached(Phase::Closing).into_actor(self).map(|(), this, ctx| {
            this.guard.dismiss();
            ctx.stop();
        }));
    }
}

impl Handler<HandlerGone> for ShareStream {
    type Result = ();

    fn handle(&mut self, HandlerGone { is_explained, ending }: HandlerGone, ctx: &mut Self::Context) {
        if let Some(message) = ending.panic() {
            self.stream.report.meter.actor().count_panic(message.to_owned());
            self.last_ending = ending.clone();
        }

        let (stream, mut delay) = (&self.stream, Duration::ZERO);
        stream.report.lock().status.handler_restarts += 1;
        // otherwise the failure policy supplies the backoff
        if !is_explained {
            stream.report.lock().endings.ended(stream.handled(), &ending);
            delay = self.budget.next_delay().unwrap_or(Duration::from_secs(5));
        }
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
