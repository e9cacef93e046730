//! A repeating timer, whose lateness shows whether its thread is starved.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

const PERIOD: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct Timer(Arc<Mutex<Wait>>);

struct Wait {
    due: Instant,
    earlier_lateness: Duration,
}

impl Timer {
    /// Starts a timer on the current thread.
    pub fn start() -> Self {
        let wait = Wait { due: Instant::now() + PERIOD, earlier_lateness: Duration::ZERO };
        let timer = Self(Arc::new(Mutex::new(wait)));

        actix::spawn(timer.clone().repeat());
        timer
    }

    async fn repeat(self) {
        loop {
            let due = self.0.lock().unwrap().due;
            tokio::time::sleep_until(due.into()).await;

            let next = Wait { earlier_lateness: self.greatest_lateness(), due: Instant::now() + PERIOD };
            *self.0.lock().unwrap() = next;
        }
    }

    /// Includes the current wait, which may never end on a starved thread.
    pub fn greatest_lateness(&self) -> Duration {
        let wait = self.0.lock().unwrap();
        wait.earlier_lateness.max(wait.due.elapsed())
    }
}
