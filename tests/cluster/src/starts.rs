//! Limits how many servers of a process start at the same time.
//!
//! A starting JVM keeps a core busy for seconds. Six tests that each started three brokers on two cores would
//! starve each other past [`PATIENCE`](crate::PATIENCE), and expire the sessions of the running tests.
//!
//! A restart does not wait here, because a test may need it to end within a session timeout.

use std::num::NonZero;
use std::sync::{Condvar, Mutex, PoisonError};
use std::thread;

/// The number of JVMs that are starting.
static STARTING: Mutex<usize> = Mutex::new(0);
static STARTED: Condvar = Condvar::new();

/// The permission to start some JVMs, which is dropped once they are up.
pub(crate) struct StartPermit {
    jvms: usize,
}

impl StartPermit {
    /// Waits until each JVM can have a core. More JVMs than there are cores wait until no other one starts.
    pub(crate) fn wait_for(jvms: usize) -> Self {
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        let is_crowded = |starting: &mut usize| *starting > 0 && *starting + jvms > cores;

        let starting = STARTING.lock().unwrap_or_else(PoisonError::into_inner);
        let mut starting = STARTED.wait_while(starting, is_crowded).unwrap_or_else(PoisonError::into_inner);
        *starting += jvms;

        Self { jvms }
    }
}

impl Drop for StartPermit {
    fn drop(&mut self) {
        *STARTING.lock().unwrap_or_else(PoisonError::into_inner) -= self.jvms;
        STARTED.notify_all();
    }
}
