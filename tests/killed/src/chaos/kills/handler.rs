//! The handler of a member that is only killed. It commits by the count of its records, and journals that.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kafka_troupe::{HandlerResult, Offsets, Record, Subscribed, Subscription};
use tokio::sync::{Mutex, Semaphore};
use troupe_killed::journal::Journal;
use troupe_killed::repeats::{COMMIT_INTERVAL, STREAMS};

use crate::{Result, TOPIC};

/// Long enough that a backlog lasts while commits are made and members come and go.
const CALL_TIME: Duration = Duration::from_millis(1);

pub fn subscribe(journal: Journal, offsets: Offsets) -> Subscribed {
    let allowed = Semaphore::new(2 * COMMIT_INTERVAL);
    let handler = Arc::new(Committing {
        journal,
        offsets,
        handled: AtomicUsize::new(0),
        allowed,
        turn: Mutex::new(()),
    });

    Subscription::topic(TOPIC)
        .streams(STREAMS as u32)
        .handle_async(async move |record| handler.call(record).await)
}

/// What the streams of one member share.
struct Committing {
    journal: Journal,
    offsets: Offsets,
    handled: AtomicUsize,
    /// How many more records may be handled before the commit in flight is answered.
    allowed: Semaphore,
    /// Commits take turns, so that each answer in the journal belongs to the commit before it.
    turn: Mutex<()>,
}

impl Committing {
    async fn call(self: &Arc<Self>, record: Record) -> HandlerResult {
        self.allowed.acquire().await?.forget();
        tokio::time::sleep(CALL_TIME).await;
        self.journal.handled(record.partition(), record.offset(), &record.text())?;

        let handled = self.handled.fetch_add(1, Ordering::Relaxed) + 1;
        if handled.is_multiple_of(COMMIT_INTERVAL) {
            let handler = Arc::clone(self);
            actix::spawn(async move {
                if let Err(error) = handler.commit().await {
                    handler.journal.failed(&error.to_string()).expect("the journal is writable");
                }
            });
        }
        Ok(())
    }

    async fn commit(&self) -> Result {
        let _turn = self.turn.lock().await;
        self.journal.committing()?;

        for (partition, outcome) in self.offsets.commit().await?.iter() {
            self.journal.committed(partition, outcome.as_ref().map_err(ToString::to_string)?.offset)?;
        }

        self.allowed.add_permits(COMMIT_INTERVAL);
        Ok(())
    }
}
