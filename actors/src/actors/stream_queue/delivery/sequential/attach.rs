//! Runs a driver in the context of an actor that the application has started.

use std::fmt;
use std::sync::Arc;
use std::task::{Context as Task, Poll};

use actix::prelude::*;

use super::Driver;
use super::records::{RecordCallee, RecordDriver, RecordHost, Records};
use crate::actors::stream_queue::delivery::handler::{Drive as _, SharedClosure, is_cancellable, spawn_in};
use crate::actors::stream_queue::delivery::parts::DriverParts;
use crate::actors::stream_queue::failure::lost_actor::StandInRelieved;
use crate::actors::stream_queue::shared_actor::MailboxId;
use crate::actors::stream_queue::shared_actor::life::Life;
use crate::actors::stream_queue::shared_actor::thread_turns::ThreadTurns;
use crate::actors::stream_queue::{AnyTarget, Ending, HandlerGone, KnownFailures, Target};
use crate::base::panics::witnessed;
use crate::data::record::decoder::{Decoder, Undecoded};
use crate::data::record::{Detached, HandlerResult, Record};

/// Asks an existing actor to handle the records of one stream. The actor's handler must call
/// [`to`](Self::to); see [`Subscription::attach_to`](crate::Subscription::attach_to).
#[must_use = "call `to`, or the actor receives no records"]
pub struct Attach<A: Actor<Context = Context<A>>>(SpawnDriver<A>);

type SpawnDriver<A> = Box<dyn FnOnce(&mut Context<A>) + Send>;

impl<A: Actor<Context = Context<A>>> Attach<A> {
    /// Starts delivering the stream's records in the actor's context.
    pub fn to(self, ctx: &mut Context<A>) {
        (self.0)(ctx);
    }
}

impl<A: Actor<Context = Context<A>>> Message for Attach<A> {
    type Result = ();
}

impl<A: Actor<Context = Context<A>>> fmt::Debug for Attach<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Attach").finish_non_exhaustive()
    }
}

/// Creates a driver on the thread of its actor. It is dropped without a call if the actor has ended, or
/// ignores [`Attach`].
pub(crate) type NewDriver = Box<dyn FnOnce() -> Box<dyn RecordDriver> + Send>;

/// A supervised or attached actor, with the decoder of its records.
pub(crate) trait ExistingActor: Send + Sync {
    /// Whether the actor's mailbox is still open.
    fn is_connected(&self) -> bool;

    /// Whether dropping a pending answer ends its call, as a timeout requires.
    fn is_cancellable(&self) -> bool;

    /// Sends the actor a driver. Call it on the stream's thread.
    fn attach(&self, new_driver: NewDriver);
}

/// The [`ExistingActor`] at an address.
pub(crate) struct Addressed<A: Actor, D> {
    pub(crate) target: Arc<Target<Addr<A>>>,
    pub(crate) decoder: Arc<D>,
}

impl<A, D: Decoder> ExistingActor for Addressed<A, D>
where
    A: Actor<Context = Context<A>> + Handler<Record<D::Output>, Result: 'static> + Handler<Attach<A>>,
{
    fn is_connected(&self) -> bool {
        self.target.is_open()
    }

    fn is_cancellable(&self) -> bool {
        is_cancellable::<A, <A as Handler<Record<D::Output>>>::Result>()
    }

    fn attach(&self, new_driver: NewDriver) {
        let decoder = Arc::clone(&self.decoder);
        #[cfg(feature = "testkit")]
        let new_driver = until_killed::wrap(new_driver);

        let address = self.target.current().mailbox;
        let target = Arc::clone(&self.target);
        let mailbox = MailboxId::of(&address);
        let spawn = move |ctx: &mut Context<A>| {
            let mut records = Records { driver: Attached::boxed(new_driver(), mailbox, target), decoder };
            spawn_in(ctx, move |actor, task| records.poll(actor, task));
        };

        address.do_send(Attach::<A>(Box::new(spawn)));
    }
}

/// A driver in the context of the application's actor, whose task Troupe does not poll. So it must notice an
/// end itself, and leave time for the thread's other tasks.
struct Attached {
    /// `None` only while this is dropped.
    driver: Option<Box<dyn RecordDriver>>,
    mailbox: MailboxId,
    target: Arc<dyn AnyTarget>,
    has_stream_ended: bool,
    life: Life,
    turns: ThreadTurns,
}

impl Attached {
    /// Adds a driver to the actor that has this mailbox, and runs on this thread.
    fn boxed(
        driver: Box<dyn RecordDriver>,
        mailbox: MailboxId,
        target: Arc<dyn AnyTarget>,
    ) -> Box<dyn RecordDriver> {
        Box::new(Self {
            driver: Some(driver),
            mailbox,
            target,
            has_stream_ended: false,
            life: Life::join(mailbox),
            turns: ThreadTurns::join(),
        })
    }
}

impl RecordDriver for Attached {
    fn poll(&mut self, callee: &mut dyn RecordCallee, task: &mut Task<'_>) -> Poll<()> {
        let Some(driver) = &mut self.driver else { return Poll::Ready(()) };
        if !self.life.continues() {
            return Poll::Pending;
        }

        // Only new records need a turn. With eight busy streams, each `await` of a call would otherwise take
        // a round of 0.8 s, while the call's timeout runs.
        let has_turn = self.turns.poll(task).is_ready();
        let drive = || {
            if has_turn {
                return driver.poll(callee, task);
            }

            driver.continue_calls(callee, task);
            Poll::Pending
        };

        let note_panic = |message: String| self.life.note_end(Ending::Panic(message.into()));
        let polled = witnessed(drive, note_panic);
        self.has_stream_ended = polled.is_ready();

        if callee.is_stopping() {
            self.life.note_end(Ending::Stop);
        }
        polled
    }
}

impl Drop for Attached {
    fn drop(&mut self) {
        // Only a `Supervisor` keeps the mailbox open after an end. Any other restart is a replacement, which
        // the target counts.
        let is_restarted =
            !self.has_stream_ended && self.target.is_open() && self.target.mailbox_id() == self.mailbox;
        if is_restarted && self.life.note_drop() {
            self.target.shared().meter.restarts.add(1);
        }

        self.life.ending().explain_drop_of(self.driver.take());
    }
}

/// Attaches a driver to `actor`, or stops the stream at its next record if the actor has ended.
pub(crate) fn attach(actor: &Arc<dyn ExistingActor>, parts: DriverParts) {
    if actor.is_connected() {
        let unattached = Unattached(Some(parts));
        actor.attach(Box::new(move || unattached.into_driver()));
        return;
    }

    // The stand-in gets neither the known failures nor the decoder. Either could make the policy skip a
    // record that no actor has seen.
    let parts = DriverParts { known_failures: KnownFailures::default(), ..parts };
    let stand_in = StandIn { driver: Driver::new(parts), actor: Arc::clone(actor) };
    let refuse = SharedClosure::new(async |_: Record| HandlerResult::Err(Detached::default().into()));
    RecordHost::new(Undecoded, refuse).start(Box::new(stand_in));
}

/// The driver of a stream whose actor has ended. Its handler fails each record with [`Detached`].
///
/// It gives way to a new actor when the next chunk wakes it.
struct StandIn {
    driver: Driver,
    actor: Arc<dyn ExistingActor>,
}

impl RecordDriver for StandIn {
    fn poll(&mut self, callee: &mut dyn RecordCallee, task: &mut Task<'_>) -> Poll<()> {
        if !self.actor.is_connected() {
            return self.driver.poll(callee, task);
        }

        self.driver.reports_end = false;
        self.driver.queue.do_send(StandInRelieved);
        Poll::Ready(())
    }
}

/// The parts of a driver on their way to its actor.
struct Unattached(Option<DriverParts>);

impl Unattached {
    fn into_driver(mut self) -> Box<dyn RecordDriver> {
        let parts = self.0.take().expect("only this method and `drop` take the parts");
        Box::new(Driver::new(parts))
    }
}

/// The actor has ended or has ignored the message, so the stream must report that and try again.
impl Drop for Unattached {
    fn drop(&mut self) {
        if let Some(parts) = self.0.take() {
            parts.queue.do_send(HandlerGone::new(parts.instance, Vec::new()));
        }
    }
}

/// A test's actor can outlast the simulated process of its member. The kill must still drop the running call.
#[cfg(feature = "testkit")]
mod until_killed {
    use futures_util::FutureExt as _;
    use futures_util::future::LocalBoxFuture;

    use super::{NewDriver, Poll, RecordCallee, RecordDriver, Task};
    use crate::base::process::MemoryProcess;

    /// Makes the driver end with the current process.
    pub(super) fn wrap(new_driver: NewDriver) -> NewDriver {
        let Some(process) = MemoryProcess::current() else { return new_driver };

        Box::new(move || {
            let watched = process.clone();
            let killed = async move { watched.killed().await }.boxed_local();

            Box::new(UntilKilled { driver: new_driver(), process, killed })
        })
    }

    struct UntilKilled {
        driver: Box<dyn RecordDriver>,
        process: MemoryProcess,
        killed: LocalBoxFuture<'static, ()>,
    }

    impl RecordDriver for UntilKilled {
        fn poll(&mut self, callee: &mut dyn RecordCallee, task: &mut Task<'_>) -> Poll<()> {
            if self.killed.poll_unpin(task).is_ready() {
                return Poll::Ready(());
            }

            self.driver.poll(callee, task)
        }

        fn continue_calls(&mut self, callee: &mut dyn RecordCallee, task: &mut Task<'_>) {
            if !self.process.is_killed() {
                self.driver.continue_calls(callee, task);
            }
        }
    }
}
