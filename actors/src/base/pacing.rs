//! Limits how many operations on single partitions are in progress at once.
//!
//! An operation holds 2 to 6 KB of futures, messages and requests. If 5,000 partitions started together,
//! their operations would need more memory than the partitions themselves, and the allocator would keep it
//! afterwards.
//!
//! The limit must not multiply a timeout. If a server is silent and each request fails after 60 s, five
//! batches in a row would take five minutes. So after [`STALL`], all remaining operations begin.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The limit for operations that send their own requests, as those on znodes do.
pub(crate) const OWN_REQUESTS: usize = 256;
/// The limit for operations that share a request, as reads and resets of offsets in Kafka do. One request can
/// hold that many.
pub(crate) const SHARED_REQUESTS: usize = 1024;

/// How long operations wait for those before them.
const STALL: Duration = Duration::from_secs(1);

/// Runs the operations in batches of `limit`, and returns their results in order.
///
/// A batch begins when the previous one has ended, so that its operations can share a request.
pub(crate) async fn join_in_batches<F: Future>(
    limit: usize,
    operations: impl ExactSizeIterator<Item = F>,
) -> Vec<F::Output> {
    let mut waiting = operations;
    let mut results = Vec::with_capacity(waiting.len());
    let mut running = FuturesOrdered::new();

    while waiting.len() > limit {
        running.extend(waiting.by_ref().take(limit));

        let has_stalled = timeout(STALL, finish(&mut running, &mut results)).await.is_err();
        if has_stalled {
            break;
        }
    }

    running.extend(waiting);
    finish(&mut running, &mut results).await;
    results
}

async fn finish<F: Future>(running: &mut FuturesOrdered<F>, results: &mut Vec<F::Output>) {
    while let Some(result) = running.next().await {
        results.push(result);
    }
}

/// An operation that has not begun. It is much smaller than its future.
type Operation = Box<dyn FnOnce() -> LocalBoxFuture<'static, ()> + Send>;

/// Runs operations as tasks of this thread, a limited number at once. They begin in order, and end when this
/// is dropped.
pub(crate) struct PacedTasks {
    slots: Arc<Semaphore>,
    tasks: JoinSet<()>,
    /// The operations that wait for a slot. The channel closes when the last of them has begun.
    backlog: Option<UnboundedSender<Operation>>,
}

impl PacedTasks {
    pub(crate) fn new(limit: usize) -> Self {
        Self { slots: Arc::new(Semaphore::new(limit)), tasks: JoinSet::new(), backlog: None }
    }

    /// Calls `begin` at once if a slot is free, or else in its turn, and runs the future that it returns.
    pub(crate) fn spawn<F>(&mut self, begin: impl FnOnce() -> F + Send + 'static)
    where
        F: Future<Output = ()> + 'static,
    {
        self.spawn_boxed(Box::new(move || begin().boxed_local()));
    }

    fn spawn_boxed(&mut self, operation: Operation) {
        if let Some(backlog) = &self.backlog
            && !backlog.is_closed()
        {
            // The receiver is on this thread, so it cannot close in between.
            let _ = backlog.send(operation);
            return;
        }

        if let Ok(slot) = Arc::clone(&self.slots).try_acquire_owned() {
            return run(&mut self.tasks, operation(), Some(slot));
        }

        let (backlog, waiting) = mpsc::unbounded_channel();
        let _ = backlog.send(operation);
        self.backlog = Some(backlog);

        // The task that works off the backlog holds no slot itself.
        run(&mut self.tasks, work_off(waiting, Arc::clone(&self.slots)).boxed_local(), None);
    }
}

/// Begins each waiting operation when it gets a slot, and then waits for their tasks.
async fn work_off(mut waiting: UnboundedReceiver<Operation>, slots: Arc<Semaphore>) {
    let mut tasks = JoinSet::new();
    let mut has_stalled = false;

    while let Ok(operation) = waiting.try_recv() {
        let mut slot = None;
        if !has_stalled {
            slot = timeout(STALL, Arc::clone(&slots).acquire_owned()).await.ok().and_then(Result::ok);
            has_stalled = slot.is_none();
        }

        run(&mut tasks, operation(), slot);
    }
    drop(waiting);

    while tasks.join_next().await.is_some() {}
}

/// Spawns a task that holds `slot` until it ends.
fn run(tasks: &mut JoinSet<()>, task: LocalBoxFuture<'static, ()>, slot: Option<OwnedSemaphorePermit>) {
    // The set keeps a finished task until it is joined.
    while tasks.try_join_next().is_some() {}

    tasks.spawn_local(task.map(move |()| drop(slot)));
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use tokio::task::LocalSet;
    use tokio::time::{Instant, sleep};

    use super::*;
    use crate::base::sync::lock;

    const LIMIT: usize = 3;

    /// The number of each operation that has begun, and when it did, in milliseconds.
    #[derive(Clone)]
    struct Journal {
        origin: Instant,
        begun: Arc<Mutex<Vec<(usize, u128)>>>,
    }

    impl Journal {
        fn new() -> Self {
            Self { origin: Instant::now(), begun: Arc::default() }
        }

        async fn operation(self, number: usize, millis: u64) -> usize {
            lock(&self.begun).push((number, self.origin.elapsed().as_millis()));
            sleep(Duration::from_millis(millis)).await;
            number
        }

        fn spawn(&self, tasks: &mut PacedTasks, number: usize, millis: u64) {
            let journal = self.clone();
            tasks.spawn(move || journal.operation(number, millis).map(drop));
        }

        /// Asserts that the operations began in the order of their numbers, at these times.
        fn assert_began_at(&self, times: &[u128]) {
            let expected: Vec<_> = times.iter().copied().enumerate().collect();
            assert_eq!(*lock(&self.begun), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_begins_when_the_previous_one_has_ended() {
        let journal = Journal::new();
        let operations = (0..7).map(|number| journal.clone().operation(number, 100 - 10 * number as u64));

        assert_eq!(join_in_batches(LIMIT, operations).await, [0, 1, 2, 3, 4, 5, 6]);
        journal.assert_began_at(&[0, 0, 0, 100, 100, 100, 170]);
    }

    #[tokio::test(start_paused = true)]
    async fn batches_do_not_multiply_a_timeout() {
        let journal = Journal::new();
        let operations = (0..8).map(|number| journal.clone().operation(number, 60_000));

        assert_eq!(join_in_batches(LIMIT, operations).await, [0, 1, 2, 3, 4, 5, 6, 7]);
        journal.assert_began_at(&[0, 0, 0, 1000, 1000, 1000, 1000, 1000]);
    }

    #[tokio::test(start_paused = true)]
    async fn tasks_begin_in_order_as_slots_become_free() {
        let test = async {
            let journal = Journal::new();
            let mut tasks = PacedTasks::new(LIMIT);

            for number in 0..7 {
                journal.spawn(&mut tasks, number, 100);
            }
            sleep(Duration::from_millis(100)).await;
            journal.spawn(&mut tasks, 7, 100);
            sleep(Duration::from_millis(400)).await;
            journal.spawn(&mut tasks, 8, 100);
            sleep(Duration::from_millis(1)).await;

            journal.assert_began_at(&[0, 0, 0, 100, 100, 100, 200, 200, 500]);
        };
        LocalSet::new().run_until(test).await;
    }

    #[tokio::test(start_paused = true)]
    async fn tasks_do_not_multiply_a_timeout_and_end_with_their_owner() {
        let test = async {
            let journal = Journal::new();
            let mut tasks = PacedTasks::new(LIMIT);

            for number in 0..8 {
                journal.spawn(&mut tasks, number, 60_000);
            }
            sleep(2 * STALL).await;
            journal.assert_began_at(&[0, 0, 0, 1000, 1000, 1000, 1000, 1000]);

            drop(tasks);
            sleep(STALL).await;
            assert_eq!(Arc::strong_count(&journal.begun), 1, "an operation is still running");
        };
        LocalSet::new().run_until(test).await;
    }
}
