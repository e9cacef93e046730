//! The runtime in which the application starts a member or an actor: an actix `System`, or tokio alone.

use std::io;
use std::time::Duration;

use actix::System;
use tokio::runtime::Handle;

use super::threads::{HOST, Thread};
use crate::base::tasks;

/// How often to check for `System::stop`, of which actix sends no notice.
const STOP_CHECK: Duration = Duration::from_millis(100);

pub(crate) struct Application {
    /// What handlers see as `System::current()`. The member leaves its group when this stops.
    pub(crate) system: System,
    /// The application's runtime, if it has no `System`. Then `system` is Troupe's own.
    pub(crate) tokio: Option<Handle>,
}

impl Application {
    /// The runtime of the calling task, with the thread that runs its `System` if it had none. The caller
    /// must stop that thread. Returns `None` without a runtime, or after `System::stop`.
    pub(super) fn current() -> io::Result<Option<(Self, Option<Thread>)>> {
        // `try_current` also returns a `System` that has stopped
        if let Some(system) = System::try_current() {
            return Ok(system.arbiter().alive().then_some((Self { system, tokio: None }, None)));
        }

        let Ok(tokio) = Handle::try_current() else { return Ok(None) };
        let at_end = || {};
        let host = Thread::own(HOST, at_end)?;

        Ok(host.system().map(|system| (Self { system, tokio: Some(tokio) }, Some(host))))
    }

    /// Waits for `System::stop`. A `block_on` outlives that, and so do the tasks of [`spawn`](Self::spawn).
    pub(super) fn stopped(&self) -> impl Future<Output = ()> + Send + use<> {
        let main_arbiter = self.system.arbiter().clone();

        async move {
            while main_arbiter.alive() {
                tokio::time::sleep(STOP_CHECK).await;
            }
        }
    }

    /// Runs a task that is dropped when the application's runtime ends.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        match &self.tokio {
            Some(tokio) => drop(tasks::spawn_on(tokio, task)),
            None => drop(self.system.arbiter().spawn(task)),
        }
    }
}
