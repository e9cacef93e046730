//! Starts calls on another thread in batches.
//!
//! Waking a thread costs as much as dozens of quick calls. A thread that receives its calls one by one
//! finishes each before the next arrives, and falls asleep again. So a driver with several calls in flight
//! collects those of one poll, and starts them together when that poll ends. Their results then arrive
//! together too.

use std::any::Any;
use std::cell::{Cell, OnceCell, RefCell};
use std::ptr::null;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context as Task, Waker};

use tokio::time::Instant;

use crate::base::clock::{self, Tick};

/// Runs calls on another thread.
pub(crate) trait Destination: 'static {
    type Call: 'static;

    /// Starts the calls, in this order.
    fn start_all(self: &Arc<Self>, calls: Vec<Self::Call>);
}

thread_local! {
    /// Whether a driver is being polled that has begun [`Batching`].
    static IS_BATCHING: Cell<bool> = const { Cell::new(false) };
    /// Identifies the waker of the call that the driver is beginning.
    static EXPECTED_WAKER: Cell<*const ()> = const { Cell::new(null()) };
    static OPEN_BATCH: RefCell<Option<OpenBatch>> = const { RefCell::new(None) };
}

/// The calls that wait for the end of the driver's poll.
struct OpenBatch {
    calls: Box<dyn AnyCalls>,
    /// The coarse time of the first call.
    opened: Tick,
    start_time: Option<StartTime>,
}

struct Calls<D: Destination> {
    destination: Arc<D>,
    calls: Vec<D::Call>,
}

/// [`Calls`] for any destination.
trait AnyCalls: Any {
    fn start(self: Box<Self>);
}

impl<D: Destination> AnyCalls for Calls<D> {
    fn start(self: Box<Self>) {
        self.destination.start_all(self.calls);
    }
}

/// Collects this thread's calls until it is dropped, and then starts them.
pub(super) struct Batching(());

impl Batching {
    #[inline]
    pub(super) fn begin() -> Self {
        IS_BATCHING.set(true);
        Self(())
    }
}

impl Drop for Batching {
    #[inline]
    fn drop(&mut self) {
        IS_BATCHING.set(false);
        start_open_batch();
    }
}

/// Notes the waker with which a driver polls the call that it begins next.
#[inline]
pub(super) fn expect_call(waker: &Waker) {
    EXPECTED_WAKER.set(waker.data());
}

/// Starts a call at its destination: at the end of the driver's poll, or at once if no driver polls `task`.
///
/// Only the driver's own waker shows that it will regain control. A handler may also run the call under
/// `block_on`, which would wait forever for a batch.
pub(crate) fn start<D: Destination>(destination: &Arc<D>, call: D::Call, task: &Task<'_>) {
    let is_polled_by_driver = IS_BATCHING.get() && EXPECTED_WAKER.get() == task.waker().data();
    if !is_polled_by_driver {
        start_open_batch();
        return destination.start_all(vec![call]);
    }

    let now = clock::tick();
    let refused = OPEN_BATCH.with_borrow_mut(|open| match open {
        Some(batch) => batch.add(destination, call, now),
        None => Some(call),
    });
    let Some(call) = refused else { return };

    start_open_batch();
    let calls = Box::new(Calls { destination: Arc::clone(destination), calls: vec![call] });
    OPEN_BATCH.set(Some(OpenBatch { calls, opened: now, start_time: None }));
}

impl OpenBatch {
    /// Adds a call, or returns it if it needs another batch. A batch ends with its tick of the coarse clock,
    /// so that a slow decoder does not keep many calls waiting.
    fn add<D: Destination>(&mut self, destination: &Arc<D>, call: D::Call, now: Tick) -> Option<D::Call> {
        let calls: &mut dyn Any = &mut *self.calls;

        match calls.downcast_mut::<Calls<D>>() {
            Some(batch) if now == self.opened && Arc::ptr_eq(&batch.destination, destination) => {
                batch.calls.push(call);
                None
            }
            _ => Some(call),
        }
    }
}

fn start_open_batch() {
    let Some(OpenBatch { calls, start_time, .. }) = OPEN_BATCH.take() else { return };

    if let Some(StartTime(time)) = start_time {
        time.get_or_init(Instant::now);
    }
    calls.start();
}

/// When a batch has started. A call's timeout counts from then, because the wait before is not the handler's
/// fault.
#[derive(Clone, Default)]
pub(super) struct StartTime(Rc<OnceCell<Instant>>);

impl StartTime {
    /// Returns the start time of the batch that is being collected, if there is one.
    pub(super) fn of_open_batch() -> Option<Self> {
        OPEN_BATCH.with_borrow_mut(|open| Some(open.as_mut()?.start_time.get_or_insert_default().clone()))
    }

    /// The time, or the present if the batch has not started yet.
    pub(super) fn get(&self) -> Instant {
        self.0.get().copied().unwrap_or_else(Instant::now)
    }
}
