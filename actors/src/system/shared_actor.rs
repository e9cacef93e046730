//! An actor of the application that Troupe restarts: its handle, its thread and its end.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Instant;

use actix::{Actor, Addr, Arbiter, ArbiterHandle, Context};
use futures_util::FutureExt as _;
use tokio::time::timeout;

use super::application::{Application, ApplicationId};
use super::threads::Thread;
use crate::actors::stream_queue::{Supervised, Supervision};
use crate::base::clock;
use crate::base::tasks;
use crate::data::record::HandlerError;

/// An actor that serves both records and the application's messages, and that Troupe restarts after a panic
/// or a `ctx.stop()`. Its [address](Self::address) stays valid. Clones refer to the same actor.
///
/// ```
/// use actix::prelude::*;
/// use kafka_troupe::{HandlerResult, Record, SharedActor, Subscription};
///
/// struct Printer;
///
/// impl Actor for Printer {
///     type Context = Context<Self>;
/// }
///
/// impl Handler<Record> for Printer {
///     type Result = HandlerResult;
///
///     fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
///         println!("{}", record.text());
///         Ok(())
///     }
/// }
///
/// # System::new().block_on(async {
/// let printer = SharedActor::start(async |_| anyhow::Ok(Printer));
/// let address: Addr<Printer> = printer.address();
/// let orders = Subscription::topic("orders").streams(8).handle_shared(&printer);
/// # });
/// ```
///
/// # Restarts
/// An end fails the message or the record that has caused it, and the responses that run in the actor's
/// context, such as a `ResponseActFuture`. Waiting messages reach the next instance, and the records of
/// cancelled calls are delivered again. **The instance's memory is lost**, so store a record's result before
/// you return `Ok`, and let the factory load it.
///
/// | What has happened | The next start follows | Health fails |
/// |---|---|---|
/// | An end in a message or a record | At once | No |
/// | The factory has failed, or the instance has ended before it received anything | After 100 ms, and then up to 5 s | At once |
/// | Any other end, as in a future of the context | After 100 ms, if the instance has run for less than 1 s | If that goes on for 15 s, and no record succeeds |
/// | 100 instances in a row have each ended in a new message within 100 ms | After 100 ms | The same |
///
/// Troupe never gives up. Health also reports a factory that has run for `troupe.handler.stuck.ms`.
///
/// While no instance runs, up to 10,000 messages wait, so give a request a `timeout`. Further messages are
/// dropped, counted and logged, and their requests fail.
///
/// # Time
/// Records and messages each get about half of a busy actor's time, and all of it while the other side has no
/// work. During a backlog, a message can wait for 10 ms plus one call. A slow message also delays each
/// `await` of a record's call, whose [timeout](crate::Subscription::timeout) keeps running.
///
/// # The end
/// The actor ends at [`stop`](Self::stop), after the members that use it. It also ends at `System::stop()` or
/// when `main` returns, after all members of the application. It never ends because a member has ended, or
/// because its handles and addresses were dropped.
///
/// It then has 10 s for its waiting messages, and for `Actor::stopping` to agree. As with any actor, the end
/// cancels the futures that still run. So if a message of `do_send` must finish its work, reply with an
/// `AtomicResponse`.
pub struct SharedActor<A: Actor<Context = Context<A>>>(pub(super) Arc<Supervised<A>>);

impl<A: Actor<Context = Context<A>>> SharedActor<A> {
    /// Starts an actor on a thread of its own. `factory` creates each instance there, and gets the actor's
    /// address. Messages and records wait until it has succeeded, so it must not await a reply from that
    /// address.
    ///
    /// Under `testkit::run` the actor has no thread, and belongs to the simulated process that calls this.
    ///
    /// # Panics
    /// Panics outside a tokio runtime, after `System::stop`, and if the operating system cannot spawn a
    /// thread.
    #[track_caller]
    pub fn start<E>(factory: impl AsyncFnMut(Addr<A>) -> Result<A, E> + Send + 'static) -> Self
    where
        E: Into<HandlerError> + 'static, // to name this type, end the closure with `anyhow::Ok(actor)`
    {
        let (actor, unstarted) = Supervised::new();
        let arbiter = match arbiter_for(&actor.supervision) {
            Ok(arbiter) => arbiter,
            Err(error) => panic!("could not start the actor {}: {error}", actor.supervision.name),
        };

        tasks::spawn_in(&arbiter, move || unstarted.run(factory).boxed_local());
        Self(actor)
    }

    /// Returns the address that reaches every instance. `ctx.address()` returns the same.
    pub fn address(&self) -> Addr<A> {
        self.0.address.clone()
    }

    /// Ends the actor for good, and waits until `Actor::stopped` has run.
    ///
    /// The members that use it first [shut down](crate::ConsumerHandle::shutdown_within), within their
    /// `troupe.shutdown.timeout.ms`. The actor then has 10 s for the messages that are waiting. If it still
    /// blocks its thread after that, this logs an error and returns.
    pub async fn stop(&self) {
        let supervision = &self.0.supervision;
        let limit = supervision.stop();

        if tasks::with_runtime(async { timeout(limit, supervision.ended()).await }).await.is_err() {
            log_late_end(supervision);
        }
    }
}

impl<A: Actor<Context = Context<A>>> Clone for SharedActor<A> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<A: Actor<Context = Context<A>>> fmt::Debug for SharedActor<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SharedActor").field(&self.0.supervision).finish()
    }
}

/// Starts the thread of an actor, and ties the actor to the application's runtime.
fn arbiter_for(supervision: &Arc<Supervision>) -> io::Result<ArbiterHandle> {
    if clock::is_paused() {
        return Ok(Arbiter::current());
    }

    let no_runtime =
        "call SharedActor::start under #[actix::main] or #[tokio::main], and not after System::stop";
    let (application, host) = Application::current()?.ok_or_else(|| io::Error::other(no_runtime))?;
    let id = application.id();
    let mut guard =
        RuntimeGuard { supervision: Arc::clone(supervision), application: id, host, thread: None };

    let thread = Thread::of_handler(supervision.name.to_owned(), application.system.clone(), None)?;
    let arbiter = guard.thread.insert(thread).arbiter();

    let stopped = application.stopped();
    let supervision = Arc::clone(supervision);
    arbiter.spawn(async move {
        tokio::select! {
            () = stopped => drop(id.stop_actor(&supervision)),
            () = supervision.ended() => {}
        }
        supervision.ended().await;
        Arbiter::current().stop();
    });

    application.spawn(async move {
        // moves the whole guard into the task
        let guard = guard;
        guard.supervision.ended().await;
    });
    Ok(arbiter)
}

/// Dropped with the application's runtime. The drop stops the actor, and blocks until it has ended, because
/// the process may exit next.
struct RuntimeGuard {
    supervision: Arc<Supervision>,
    application: ApplicationId,
    /// Runs the actor's `System`, if the application has none.
    host: Option<Thread>,
    thread: Option<Thread>,
}

impl Drop for RuntimeGuard {
    fn drop(&mut self) {
        if let Some(host) = &self.host {
            host.stop();
        }

        let Some(thread) = self.thread.take().filter(|_| !self.supervision.has_ended()) else { return };
        let deadline = Instant::now() + self.application.stop_actor(&self.supervision);
        if thread.join(|| deadline).is_err() {
            log_late_end(&self.supervision);
        }
    }
}

fn log_late_end(supervision: &Supervision) {
    tracing::error!(
        actor = supervision.name,
        "the actor has not ended in time, because it blocks its thread"
    );
}
