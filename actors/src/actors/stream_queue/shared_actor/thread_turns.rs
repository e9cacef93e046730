//! Divides a thread's time among the drivers of all actors of the application that run on it.
//!
//! Tokio polls a busy actor 61 times before it looks at timers, signals and sockets, and each poll serves all
//! the actor's drivers. With four streams that each deliver for 100 ms, that would take 24 s. So the drivers
//! share one turn, after which the runtime does its other work. The driver that has waited longest then
//! begins the next turn.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::{Rc, Weak};
use std::task::{Context as Task, Poll, Waker};
use std::time::Duration;

use tokio::task::yield_now;

use crate::base::clock::{self, Tick};
use crate::base::tasks;

/// For how long drivers may begin a poll. The last one may then deliver for one turn of its stream.
const SHARED_TURN: Duration = Duration::from_millis(100);

thread_local! {
    /// The turns of this thread, while it has drivers.
    static TURNS: RefCell<Weak<RefCell<Turns>>> = const { RefCell::new(Weak::new()) };
}

#[derive(Default)]
struct Turns {
    /// How many drivers the thread has had, which is also the number of the next.
    drivers: u64,
    ends: Tick,
    /// The drivers that have found the turn over. Actix polls an actor's drivers in a fixed order, in which
    /// the first would take every turn.
    line: VecDeque<WaitingDriver>,
    /// The driver that may begin the next turn.
    invited: Option<u64>,
    has_usher: bool,
}

struct WaitingDriver {
    number: u64,
    waker: Waker,
}

impl Turns {
    fn wake_line(&self) {
        for waiting in &self.line {
            waiting.waker.wake_by_ref();
        }
    }

    fn leave_line(&mut self, number: u64) {
        self.line.retain(|waiting| waiting.number != number);
    }
}

/// One driver's part in the turns of its thread.
pub(crate) struct ThreadTurns {
    number: u64,
    turns: Rc<RefCell<Turns>>,
}

impl ThreadTurns {
    /// Adds a driver that runs on this thread.
    pub(crate) fn join() -> Self {
        let turns = TURNS.with_borrow(Weak::upgrade).unwrap_or_default();
        TURNS.set(Rc::downgrade(&turns));

        let number = turns.borrow().drivers;
        turns.borrow_mut().drivers += 1;
        Self { number, turns }
    }

    /// Ready if the driver may run now.
    #[inline]
    pub(crate) fn poll(&self, task: &mut Task<'_>) -> Poll<()> {
        let turns = self.turns.borrow();
        if clock::tick() < turns.ends && turns.line.is_empty() {
            return Poll::Ready(());
        }

        drop(turns);
        self.poll_with_line(task)
    }

    fn poll_with_line(&self, task: &mut Task<'_>) -> Poll<()> {
        // No call takes any time on the testkit's clock, and one thread stands for those of several
        // processes.
        if clock::is_paused() {
            return Poll::Ready(());
        }

        let mut turns = self.turns.borrow_mut();
        let now = clock::tick();

        if turns.invited == Some(self.number) {
            turns.invited = None;
            turns.ends = now + SHARED_TURN;
            turns.wake_line();
        }
        if now < turns.ends {
            turns.leave_line(self.number);
            return Poll::Ready(());
        }

        if turns.line.iter().all(|waiting| waiting.number != self.number) {
            turns.line.push_back(WaitingDriver { number: self.number, waker: task.waker().clone() });
        }
        if !turns.has_usher {
            turns.has_usher = true;
            drop(turns);
            tasks::spawn_local(Usher(Rc::clone(&self.turns)).run());
        }
        Poll::Pending
    }
}

impl Drop for ThreadTurns {
    fn drop(&mut self) {
        self.turns.borrow_mut().leave_line(self.number);
    }
}

/// The task that invites the waiting drivers, each after the runtime has done its other work.
struct Usher(Rc<RefCell<Turns>>);

impl Usher {
    /// Waits for no driver to accept, because its actor may be in a long `ctx.wait`. Such a driver joins the
    /// line again.
    async fn run(self) {
        loop {
            yield_now().await;

            let mut turns = self.0.borrow_mut();
            let Some(next) = turns.line.pop_front() else { return };
            turns.invited = Some(next.number);
            next.waker.wake();
        }
    }
}

/// If the task is cancelled, a driver of the line starts another.
impl Drop for Usher {
    fn drop(&mut self) {
        let mut turns = self.0.borrow_mut();
        turns.has_usher = false;
        turns.wake_line();
    }
}
