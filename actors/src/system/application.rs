//! The runtime in which the application starts a member or an actor: an actix `System`, or tokio alone.

use std::io;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use actix::System;
use tokio::runtime::{self, Handle};

use super::threads::{HOST, Thread};
use crate::actors::stream_queue::Supervision;
use crate::base::sync::lock;
use crate::base::tasks;

/// How often to check for `System::stop`, of which actix sends no notice.
const STOP_CHECK: Duration = Duration::from_millis(100);

/// The running members of all applications in this process.
static MEMBERS: Mutex<Vec<(ApplicationId, Weak<dyn Member>)>> = Mutex::new(Vec::new());

/// A member, as the end of its application sees it.
pub(super) trait Member: Send + Sync {
    /// Begins the member's shutdown.
    fn shut_down(&self);

    /// Makes the stop of a supervised actor shut the member down, and wait for its end.
    fn depend_on(&self, actor: &Arc<Supervision>);
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ApplicationId {
    System(usize),
    Tokio(runtime::Id),
}

impl ApplicationId {
    /// Stops an actor at the application's end, after all its members. Even one without a subscription of
    /// that actor may send it the results of its last records. Returns how long that may take.
    pub(super) fn stop_actor(self, actor: &Arc<Supervision>) -> Duration {
        for member in self.members() {
            member.depend_on(actor);
        }
        actor.stop()
    }

    pub(super) fn members(self) -> Vec<Arc<dyn Member>> {
        let all = lock(&MEMBERS);
        let own = all.iter().filter(|(application, _)| *application == self);
        own.filter_map(|(_, member)| member.upgrade()).collect()
    }
}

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

    pub(super) fn id(&self) -> ApplicationId {
        match &self.tokio {
            Some(tokio) => ApplicationId::Tokio(tokio.id()),
            None => ApplicationId::System(self.system.id()),
        }
    }

    /// Adds a member, for as long as `member` lives.
    pub(super) fn add_member(&self, member: &Arc<dyn Member>) {
        let mut members = lock(&MEMBERS);
        members.retain(|(_, member)| member.strong_count() > 0);
        members.push((self.id(), Arc::downgrade(member)));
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
