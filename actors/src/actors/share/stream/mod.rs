//! # ShareStream: supervises the handler of one thread
//!
//! A driver on the handler's thread takes records from the backlog, and calls the handler (`driver.rs`). A record that
//! has output or has failed continues as a task, which outlives the handler (`aftermath.rs`).
//!
//! - *Mailbox*: event `HandlerGone`.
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
    ExistingActor, Handling, PassedOver, RecordHost, StreamReport, StreamStatus, panic_of,
};
use crate::base::failure_log::log_failure;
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
    supervisor: Addr<ShareStream>,
    dismissed: oneshot::Receiver<()>,
    /// A record has ended the handler, and meets the failure policy.
    is_explained: bool,
}

#[derive(Message)]
#[rtype(result = "()")]
struct HandlerGone {
    is_explained: bool,
}

impl Drop for Life {
    fn drop(&mut self) {
        self.supervisor.do_send(HandlerGone { is_explained: self.is_explained });
    }
}

/// See the [module documentation](self).
pub(crate) struct ShareStream {
    stream: Arc<Stream>,
    guard: ExitGuard,
    budget: RestartBudget,
    /// Dropping this ends the driver.
    handler: Option<oneshot::Sender<()>>,
}

impl ShareStream {
    pub(crate) fn new(stream: Arc<Stream>, guard: ExitGuard) -> Self {
        Self { stream, guard, budget: RestartBudget::default(), handler: None }
    }

    fn launch(&mut self, ctx: &mut Context<Self>) {
        let (stream, (handler, dismissed)) = (&self.stream, oneshot::channel());
        self.handler = Some(handler);
        let (runtime, supervisor) = (Handle::current(), ctx.address());
        let life = Life { stream: Arc::clone(stream), runtime, supervisor, dismissed, is_explained: false };
        let (handled, mut launched) = (stream.handled(), Ok(()));
        let panic = panic_of(|| launched = (stream.launch.0)(life));
        let mut reported = stream.report.lock();
        reported.endings.made(handled, panic);
        if let Err(detached) = &launched {
            reported.endings.set_cause(detached.to_string());
        }
        reported.status.stopped = launched.err().map(|error| error.to_string());
    }
}

impl Actor for ShareStream {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.launch(ctx);
        ctx.spawn(self.stream.member.reached(Phase::Closing).into_actor(self).map(|(), this, ctx| {
            this.guard.dismiss();
            ctx.stop();
        }));
    }
}

impl Handler<HandlerGone> for ShareStream {
    type Result = ();

    fn handle(&mut self, HandlerGone { is_explained }: HandlerGone, ctx: &mut Self::Context) {
        let (stream, mut delay) = (&self.stream, Duration::ZERO);
        stream.report.count_message();
        stream.report.lock().status.handler_restarts += 1;
        // otherwise the failure policy supplies the backoff
        if !is_explained {
            stream.report.lock().endings.ended(stream.handled());
            delay = self.budget.next_delay().unwrap_or(Duration::from_secs(5));
        }
        let why = "handler ended";
        log_failure!(
            stream.handling.log,
            error,
            "restarting the handler",
            why,
            stream = stream.name,
            ?delay,
            why
        );
        ctx.run_later(delay, Self::launch);
    }
}
