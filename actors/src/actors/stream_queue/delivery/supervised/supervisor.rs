//! The task that starts one instance of a supervised actor after another.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use actix::dev::channel::AddressReceiver;
use actix::{Actor, Addr, Context};
use futures_util::FutureExt as _;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::instance::{Arrival, Inheritance, Instance};
use super::mailbox::LastingMailbox;
use crate::actors::stream_queue::delivery::handler::start_actor;
use crate::actors::stream_queue::errors::panicking::Ending;
use crate::actors::stream_queue::shared_actor::restarts::End;
use crate::actors::stream_queue::shared_actor::supervision::Supervision;
use crate::base::failure_log::{FailureLog, log_failure};
use crate::base::panics::message_of;
use crate::data::record::HandlerError;

/// Fewer waiting messages come and go with ordinary traffic.
const LONG_BACKLOG: usize = 100;

/// The receiving ends of a supervised actor, on their way to its thread.
pub(crate) struct Unstarted<A: Actor<Context = Context<A>>> {
    pub(super) messages: AddressReceiver<A>,
    pub(super) arrivals: UnboundedReceiver<Arrival<A>>,
    pub(super) life: FinalEndGuard,
}

/// Notes the actor's final end when it is dropped, also with its thread or its simulated process.
pub(super) struct FinalEndGuard(pub(super) Arc<Supervision>);

impl Drop for FinalEndGuard {
    fn drop(&mut self) {
        self.0.note_final_end();
    }
}

impl<A: Actor<Context = Context<A>>> Unstarted<A> {
    /// Runs the actors of `factory` on this thread, until the [`Supervision`] is stopped.
    pub(crate) async fn run<E: Into<HandlerError>>(self, factory: impl AsyncFnMut(Addr<A>) -> Result<A, E>) {
        let Self { messages, arrivals, life } = self;
        let supervision = Arc::clone(&life.0);

        let inheritance = Rc::new(Inheritance {
            mailbox: RefCell::new(LastingMailbox::new(messages, Arc::clone(&supervision))),
            arrivals: RefCell::new(arrivals),
            last_end: Cell::default(),
            last_fatal_message: Cell::default(),
        });
        let supervisor = Supervisor {
            inheritance,
            supervision,
            log: FailureLog::default(),
            waiting_at_last_end: Cell::new(0),
        };
        supervisor.run(factory).await;
    }
}

struct Supervisor<A: Actor<Context = Context<A>>> {
    inheritance: Rc<Inheritance<A>>,
    supervision: Arc<Supervision>,
    log: FailureLog,
    /// How many messages the last instance has left in the mailbox.
    waiting_at_last_end: Cell<usize>,
}

impl<A: Actor<Context = Context<A>>> Supervisor<A> {
    async fn run<E: Into<HandlerError>>(self, mut factory: impl AsyncFnMut(Addr<A>) -> Result<A, E>) {
        loop {
            let Some(created) = self.create(&mut factory).await else { return };
            let (end, why) = match created {
                Ok(actor) => self.run_instance(actor).await,
                Err(why) => (End::AtStart, why),
            };

            self.keep_messages_after(end);

            // A closing actor restarts only for its waiting messages, and only if that needs no delay.
            let delay = self.supervision.note_end(end, &why);
            if self.is_closed() && !(delay.is_zero() && self.has_messages()) {
                return;
            }

            let actor = self.supervision.name;
            self.supervision.shared.meter.restarts.add(1);
            log_failure!(self.log, error, "restarting the actor", &why, actor, ?delay, why);

            if !delay.is_zero() {
                tokio::select! {
                    biased;
                    () = self.close_after_members() => return,
                    () = self.keeping_messages(sleep(delay)) => {}
                }
            }
        }
    }

    /// Keeps all messages that have waited for a running instance. Those that have arrived during a failed
    /// start are subject to the mailbox's bound, also if that start has blocked the thread.
    fn keep_messages_after(&self, end: End) {
        if end == End::AtStart {
            return;
        }

        let waiting = self.inheritance.mailbox.borrow_mut().keep_waiting();

        // A thousand fatal messages in the mailbox are no loop, and must not delay those behind them.
        let has_shrunk = waiting < self.waiting_at_last_end.replace(waiting);
        if has_shrunk && waiting >= LONG_BACKLOG {
            self.supervision.note_progress();
        }
    }

    /// Calls the factory, and describes its failure. Returns `None` if the actor closes first.
    async fn create<E: Into<HandlerError>>(
        &self,
        factory: &mut impl AsyncFnMut(Addr<A>) -> Result<A, E>,
    ) -> Option<Result<A, String>> {
        self.supervision.note_factory_call();
        let address = self.inheritance.mailbox.borrow().address();
        let creating = AssertUnwindSafe(async { factory(address).await.map_err(Into::into) }).catch_unwind();

        let is_needless = async {
            self.close_after_members().await;
            if self.has_messages() {
                self.supervision.closing_overdue().await;
            }
        };

        let created = tokio::select! {
            biased;
            created = self.keeping_messages(creating) => created,
            () = is_needless => return None,
        };

        Some(match created {
            Ok(Ok(actor)) => Ok(actor),
            Ok(Err(error)) => Err(format!("{error:#}")),
            Err(panic) => Err(self.count_panic("its factory", &message_of(&*panic))),
        })
    }

    /// Runs an instance until it has ended and is dropped. Returns where and why that was.
    async fn run_instance(&self, actor: A) -> (End, String) {
        self.supervision.note_start();

        let (notice, mut dropped) = oneshot::channel();
        let notice = DropNotice(Some(notice));
        let supervision = Arc::clone(&self.supervision);
        // The instance's task drops this future after the actor.
        let deadline = Box::pin(async move {
            let _notice = notice;
            supervision.closing_overdue().await;
        });

        let ctx = self.inheritance.mailbox.borrow().new_context();
        let meter = Arc::clone(&self.supervision.shared.meter);
        let mut instance = Instance::new(Rc::clone(&self.inheritance), meter);
        start_actor(ctx, || actor, deadline, move |actor, task| instance.poll(actor, task));

        let ending = tokio::select! {
            biased;
            () = self.close_after_members() => dropped.await,
            ending = &mut dropped => ending,
        };

        let why = match ending.unwrap_or_default().panic() {
            Some(message) => self.count_panic("it", message),
            None => "it has stopped".to_owned(),
        };
        (self.inheritance.last_end.take(), why)
    }

    /// Counts a panic, and describes it.
    fn count_panic(&self, who: &str, message: &str) -> String {
        self.supervision.shared.meter.note_panic(message);
        format!("{who} panicked: {message}")
    }

    /// Waits for `event` while no instance runs.
    async fn keeping_messages<T>(&self, event: impl Future<Output = T>) -> T {
        let mut event = pin!(event);

        poll_fn(|task| {
            let polled = event.as_mut().poll(task);
            if polled.is_pending() {
                self.inheritance.mailbox.borrow_mut().keep_arriving(task);
            }
            polled
        })
        .await
    }

    /// Closes the mailbox once the actor is stopped and its members have ended.
    async fn close_after_members(&self) {
        self.supervision.closing().await;
        self.inheritance.mailbox.borrow_mut().close();
    }

    fn is_closed(&self) -> bool {
        self.inheritance.mailbox.borrow().is_closed()
    }

    fn has_messages(&self) -> bool {
        self.inheritance.mailbox.borrow().has_kept_messages()
    }
}

/// Sends the [`Ending`] of the task that drops it.
struct DropNotice(Option<oneshot::Sender<Ending>>);

impl Drop for DropNotice {
    fn drop(&mut self) {
        if let Some(notice) = self.0.take() {
            // The supervisor may have ended with its thread.
            let _ = notice.send(Ending::current());
        }
    }
}
