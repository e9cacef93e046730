//! The runtime in which the application starts a member: an actix `System`, or tokio alone.

use actix::System;
use tokio::runtime::Handle;

use crate::base::tasks;
use crate::system::consumer_system::StartError;
use crate::system::consumer_system::life::Life;
use crate::system::threads::{HOST, Thread};

pub(crate) struct Application {
    /// What handlers see as `System::current()`. The member leaves its group when this stops.
    pub(crate) system: System,
    /// The application's runtime, if it has no `System`. Then `system` is the member's own.
    pub(crate) tokio: Option<Handle>,
}

impl Application {
    /// The runtime of the calling task.
    pub(crate) fn current(life: &Life) -> Result<Self, StartError> {
        match System::try_current() {
            Some(system) if system.arbiter().alive() => Ok(Self { system, tokio: None }),
            // `try_current` also returns a `System` that has stopped
            Some(_) => Err(StartError::NoSystem),
            None => {
                let tokio = Handle::try_current().map_err(|_| StartError::NoSystem)?;
                let at_end = || {};
                let thread = Thread::own(HOST, at_end).map_err(StartError::Thread)?;
                let system = thread.system().ok_or(StartError::NoSystem)?;
                life.add_thread(thread);

                Ok(Self { system, tokio: Some(tokio) })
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
