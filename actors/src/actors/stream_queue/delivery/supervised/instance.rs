//! Gives one instance of a supervised actor its messages and records, and sees in which of them it ends.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context as Task, Poll, ready};
use std::time::Duration;

use actix::{Actor, Context};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Sleep, sleep};

use super::mailbox::LastingMailbox;
use super::time_sharing::{Activity, Side, TimeSharing};
use crate::actors::stream_queue::delivery::handler::{Callee as _, InContext, blaming_only};
use crate::actors::stream_queue::delivery::in_flight::Slots;
use crate::actors::stream_queue::errors::panicking::Ending;
use crate::actors::stream_queue::shared_actor::restarts::End;
use crate::actors::stream_queue::turns::turn::OwnTurns;
use crate::base::actor_meter::SharedMeter;
use crate::base::clock::{self, Tick};
use crate::base::occupancy::Stay;

/// The most messages of one step. It also ends with a tick of the coarse clock.
const MESSAGES_PER_STEP: usize = 256;
/// How often a busy actor lets its thread look at timers and sockets.
const YIELD_EVERY: Duration = Duration::from_millis(10);
/// A message's panic is a repeat if it follows another within this time.
const REPEATED_WITHIN: Duration = Duration::from_secs(15);

/// Polls a stream's driver in the actor's context. Ready when the stream has ended.
pub(super) type HostedDriver<A> = Box<dyn FnMut(&mut InContext<'_, A>, &mut Task<'_>) -> Poll<()>>;

/// Creates a stream's driver on the actor's thread.
pub(super) type Arrival<A> = Box<dyn FnOnce() -> HostedDriver<A> + Send>;

/// What the instances of an actor use one after another.
pub(super) struct Inheritance<A: Actor<Context = Context<A>>> {
    pub(super) mailbox: RefCell<LastingMailbox<A>>,
    pub(super) arrivals: RefCell<UnboundedReceiver<Arrival<A>>>,
    /// Where the last instance has ended.
    pub(super) last_end: Cell<End>,
    /// When one of the application's messages has last panicked.
    pub(super) last_fatal_message: Cell<Option<Tick>>,
}

/// Whose code runs in the actor.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Caller {
    Message,
    /// The driver in this slot.
    Driver(usize),
}

/// The result of one side's chance to work.
#[derive(Clone, Copy)]
enum Step {
    Taken,
    NoWork,
    /// The mailbox is closed and empty, so the actor must stop.
    Last,
}

/// The future in an instance's context that calls all its handlers.
pub(super) struct Instance<A: Actor<Context = Context<A>>> {
    inheritance: Rc<Inheritance<A>>,
    meter: Arc<SharedMeter>,
    drivers: Slots<HostedDriver<A>>,
    /// Set during a call. A panic or a `ctx.stop()` in that call leaves it set.
    caller: Option<Caller>,
    has_taken_message: bool,
    time: TimeSharing,
    /// `None` while the actor is idle.
    turns: Option<OwnTurns>,
    /// Counts the actor as busy with messages, until their step is over.
    busy: Option<Stay>,
    /// Ends an [`Activity::AwaitingRecords`].
    patience: Option<Pin<Box<Sleep>>>,
}

impl<A: Actor<Context = Context<A>>> Instance<A> {
    pub(super) fn new(inheritance: Rc<Inheritance<A>>, meter: Arc<SharedMeter>) -> Self {
        Self {
            inheritance,
            meter,
            drivers: Slots::default(),
            caller: None,
            has_taken_message: false,
            time: TimeSharing::default(),
            turns: None,
            busy: None,
            patience: None,
        }
    }

    /// Takes one step, after which actix polls the context's other futures. Ready when the actor must stop.
    pub(super) fn poll(&mut self, actor: &mut InContext<'_, A>, task: &mut Task<'_>) -> Poll<()> {
        // If `Actor::stopping` has returned `Running::Continue`, the last call's stop was no end.
        self.caller = None;
        self.busy = None;
        self.patience = None;

        let now = clock::tick();
        self.time.end_activity(now);

        let turns = self.turns.get_or_insert_with(|| OwnTurns::ending_at(now + YIELD_EVERY));
        ready!(turns.poll_with_length(YIELD_EVERY, task));

        self.drivers.register(task.waker());
        self.add_arrivals(task);

        let first = self.time.next_side();
        for side in [first, first.other()] {
            let step = match side {
                Side::Messages => self.handle_messages(actor, now, task),
                Side::Records => self.poll_driver(actor),
            };

            match step {
                Step::Taken => {
                    self.time.begin(Activity::Step(side), now);
                    task.waker().wake_by_ref();
                    return Poll::Pending;
                }
                Step::NoWork if side == Side::Records && side == first && self.awaits_records(now, task) => {
                    self.time.begin(Activity::AwaitingRecords, now);
                    return Poll::Pending;
                }
                Step::NoWork => self.time.forfeit(),
                Step::Last => return Poll::Ready(()),
            }
        }

        self.turns = None;
        Poll::Pending
    }

    fn add_arrivals(&mut self, task: &mut Task<'_>) {
        while let Poll::Ready(Some(create)) = self.inheritance.arrivals.borrow_mut().poll_recv(task) {
            let slot = self.drivers.insert(create());
            self.drivers.poll_soon(slot);
        }
    }

    fn handle_messages(&mut self, actor: &mut InContext<'_, A>, began: Tick, task: &mut Task<'_>) -> Step {
        let mut step = Step::NoWork;

        for _ in 0..MESSAGES_PER_STEP {
            let polled = self.inheritance.mailbox.borrow_mut().poll_next(task);
            let message = match polled {
                Poll::Ready(Some(message)) => message,
                Poll::Ready(None) if matches!(step, Step::NoWork) => return Step::Last,
                Poll::Ready(None) | Poll::Pending => break,
            };

            step = Step::Taken;
            self.has_taken_message = true;
            self.busy.get_or_insert_with(|| self.meter.begin_own_messages());
            self.meter.count_own_message();

            self.caller = Some(Caller::Message);
            actor.open(message);
            self.end_call(actor);

            if actor.is_waiting() || clock::tick() != began {
                break;
            }
        }
        step
    }

    /// Polls the driver that has been woken longest ago.
    fn poll_driver(&mut self, actor: &mut InContext<'_, A>) -> Step {
        let Some(slot) = self.drivers.next_woken() else { return Step::NoWork };
        let (driver, waker) = self.drivers.get_mut(slot);

        self.caller = Some(Caller::Driver(slot));
        let polled = driver(actor, &mut Task::from_waker(waker));
        self.end_call(actor);

        // The end of a member cancels the calls that it has not waited for, through no fault of theirs.
        if polled.is_ready() {
            Ending::InOtherStream { panic: None }.explain_drop_of(self.drivers.take(slot));
        }
        Step::Taken
    }

    #[inline]
    fn end_call(&mut self, actor: &InContext<'_, A>) {
        if !actor.is_stopping() {
            self.caller = None;
        }
    }

    /// Drops the drivers, and tells each whether the instance has ended in its call.
    fn drop_drivers(&mut self, panic: Option<&Arc<str>>) {
        let is_repeat = panic.is_some() && self.caller == Some(Caller::Message) && self.note_fatal_message();

        for (slot, driver) in std::mem::take(&mut self.drivers).into_values() {
            let panic = panic.cloned();
            let ending = match self.caller {
                Some(Caller::Driver(caller)) if caller == slot => panic.map_or(Ending::Stop, Ending::Panic),
                Some(_) if !is_repeat => Ending::InOtherStream { panic },
                Some(_) | None => Ending::Unknown,
            };
            ending.explain_drop_of(driver);
        }
    }

    /// Notes the panic of a message, and returns whether it is a repeat.
    ///
    /// Suppose that the call of record 5 sends the actor a message that panics. If 5 always came again at
    /// once, it would cancel the other calls for ever. So a repeat counts as an end outside all calls. That
    /// uses up no retry either, but the cancelled records get a backoff, and the status names them.
    fn note_fatal_message(&self) -> bool {
        let now = clock::tick();
        let before = self.inheritance.last_fatal_message.replace(Some(now));
        before.is_some_and(|before| now.since(before) < REPEATED_WITHIN)
    }

    /// Whether the records keep their turn although no driver can continue. A timer then ends that wait.
    fn awaits_records(&mut self, now: Tick, task: &mut Task<'_>) -> bool {
        let patience = self.time.patience(now);
        if patience.is_zero() || !(self.meter.has_record_calls() || self.meter.has_waiting_records()) {
            return false;
        }

        self.patience.insert(Box::pin(sleep(patience))).as_mut().poll(task).is_pending()
    }
}

/// Tells each driver and the supervisor where the instance has ended.
impl<A: Actor<Context = Context<A>>> Drop for Instance<A> {
    fn drop(&mut self) {
        self.busy = None;

        let end = match self.caller {
            Some(_) => End::InCall,
            None if self.has_taken_message || self.meter.has_record_calls() => End::OutsideCalls,
            None => End::AtStart,
        };
        self.inheritance.last_end.set(end);

        match Ending::current().panic() {
            Some(panic) => self.drop_drivers(Some(&panic.into())),
            // Actix forgets which future has called `ctx.stop()`, and it may be one of the application's own.
            None => blaming_only(None, || self.drop_drivers(None)),
        }
    }
}
