//! The parts of a member that tests can replace: its ZooKeeper client, broker transport, disk and threads.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::Receiver;

#[cfg(feature = "testkit")]
use actix::Arbiter;
use actix::{ArbiterHandle, System};
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::zk::ConsumerId;

use crate::clients::broker_connection::Transport;
use crate::clients::zookeeper::{ZooKeeperAsync, port::ZkConnector};
use crate::system::consumer_system::life::Life;
use crate::system::stream_runtime::StreamRuntime;
use crate::system::threads::{CONTROL, FETCHING, Thread};

/// The connections and threads that a member uses. An added member inherits them.
#[derive(Clone)]
pub(crate) struct Ports {
    pub(crate) connector: Arc<dyn ZkConnector>,
    pub(crate) transport: Transport,
    /// `None` for the file system.
    #[cfg(feature = "state-disk")]
    pub(crate) disk: Option<Arc<dyn crate::services::state::Disk>>,
    pub(crate) threads: Threads,
    /// `None` if each handler's thread has a runtime of its own.
    pub(crate) stream_runtime: Option<StreamRuntime>,
    /// The simulated process that the member's tasks belong to, if any.
    #[cfg(feature = "testkit")]
    pub(crate) process: Option<crate::base::process::MemoryProcess>,
}

impl Default for Ports {
    fn default() -> Self {
        Self {
            connector: Arc::new(ZooKeeperAsync),
            transport: Transport::default(),
            #[cfg(feature = "state-disk")]
            disk: None,
            threads: Threads::default(),
            stream_runtime: None,
            #[cfg(feature = "testkit")]
            process: None,
        }
    }
}

impl Ports {
    /// Runs `start`, whose actors belong to the member's simulated process if it has one.
    pub(crate) fn in_process<T>(&self, start: impl FnOnce() -> T) -> T {
        #[cfg(feature = "testkit")]
        if let Some(process) = &self.process {
            return process.enter(start);
        }

        start()
    }

    /// An arbiter for code of the application, which `name` describes. Its `System::current()` is `system`.
    pub(crate) fn arbiter_for(
        &self,
        name: String,
        system: &System,
        life: &Life,
    ) -> io::Result<ArbiterHandle> {
        match self.threads {
            Threads::Own => {
                let thread = Thread::of_handler(name, system.clone(), self.stream_runtime.as_ref())?;
                let arbiter = thread.arbiter();
                life.add_thread(thread);
                Ok(arbiter)
            }
            #[cfg(feature = "testkit")]
            Threads::Here => Ok(Arbiter::current()),
        }
    }

    /// An arbiter that may block on the disk of durable state.
    #[cfg(feature = "state-disk")]
    pub(crate) fn arbiter_for_disk(&self, life: &Life) -> io::Result<ArbiterHandle> {
        match self.threads {
            Threads::Own => {
                let at_end = || {};
                let thread = Thread::own("troupe-disk", at_end)?;
                let arbiter = thread.arbiter();
                life.add_disk_thread(thread);
                Ok(arbiter)
            }
            #[cfg(feature = "testkit")]
            Threads::Here => Ok(Arbiter::current()),
        }
    }
}

#[cfg(feature = "testkit")]
impl Ports {
    /// Gives in-memory brokers access to the member's positions.
    pub(crate) fn introduce(&self, group: &str, registry: &Arc<crate::data::registry::TopicRegistry>) {
        if let Transport::Memory { brokers, .. } = &self.transport {
            brokers.0.clone().introduce(group, registry);
        }
    }
}

/// The name under which the dashboard and in-memory brokers know a member's positions.
pub(crate) fn progress_name<'a>(config: &'a ConsumerConfig, id: &'a ConsumerId) -> &'a str {
    if config.has_group() { &config.group_id } else { id.as_str() }
}

/// Where actors run.
#[derive(Clone, Copy, Default)]
pub(crate) enum Threads {
    /// On threads of their own: control, fetching, and each stream that has a handler.
    #[default]
    Own,
    /// All on the thread that starts the member.
    #[cfg(feature = "testkit")]
    Here,
}

/// The arbiters of a member's internal actors.
pub(crate) struct Arbiters {
    pub(crate) control: ArbiterHandle,
    pub(crate) fetching: ArbiterHandle,
    /// `None` if the actors run on the caller's thread.
    pub(crate) control_thread: Option<ControlThread>,
}

/// What stops the control thread, and what shows its end.
pub(crate) struct ControlThread {
    pub(crate) system: System,
    /// Disconnects when the thread ends.
    pub(crate) alive: Receiver<()>,
}

impl Threads {
    /// Whether the actors run on threads of their own, and need no `System` on the caller's.
    pub(crate) fn are_own(self) -> bool {
        matches!(self, Self::Own)
    }

    /// Starts the fetch thread and the control thread. The control thread calls [`Life::end`] when it stops.
    pub(crate) fn start(self, life: &Arc<Life>) -> io::Result<Arbiters> {
        match self {
            Self::Own => {
                let at_end = || {};
                let fetch_thread = Thread::own(FETCHING, at_end)?;
                let fetching = fetch_thread.arbiter();
                life.add_thread(fetch_thread);

                let life = Arc::clone(life);
                let thread = Thread::own(CONTROL, move || life.end())?;
                let control = thread.arbiter();
                let (system, alive) = thread.into_parts();
                let control_thread = system.map(|system| ControlThread { system, alive });

                Ok(Arbiters { control, fetching, control_thread })
            }
            #[cfg(feature = "testkit")]
            Self::Here => Ok(Arbiters {
                control: Arbiter::current(),
                fetching: Arbiter::current(),
                control_thread: None,
            }),
        }
    }
}
