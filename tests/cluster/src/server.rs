//! What ZooKeeper and a broker have in common: one Java process with a folder, a log and faults to inject.

use crate::{
    ClusterError,
    jvm::Jvm,
    keeper::{Keeper, Streams},
    poll::{Look, until},
    scratch::Scratch,
};
use rustix::process::Signal;
use std::{
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// One server, running or not.
#[derive(Debug)]
pub struct Server {
    name: String,
    folder: PathBuf,
    scratch: Arc<Scratch>,
    /// `None` while it is not running.
    keeper: Mutex<Option<Keeper>>,
}

impl Server {
    pub(crate) fn new(scratch: &Arc<Scratch>, name: &str) -> Result<Self, ClusterError> {
        let folder = scratch.path().join(name);
        // it exists when a server of this name failed before
        fs::create_dir_all(&folder).map_err(ClusterError::io(format!("create {}", folder.display())))?;
        Ok(Self { name: name.to_owned(), folder, scratch: Arc::clone(scratch), keeper: Mutex::new(None) })
    }

    /// `broker-N`, `zookeeper`, or `zookeeper-N` for one of several.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    pub(crate) fn log(&self) -> PathBuf {
        self.folder.join("server.log")
    }

    /// Writes a properties file into the server's folder; of two lines with the same key the later counts.
    pub(crate) fn write_properties(
        &self,
        file: &str,
        properties: &[(String, String)],
    ) -> Result<PathBuf, ClusterError> {
        let path = self.folder.join(file);
        let text: String = properties.iter().map(|(key, value)| format!("{key}={value}\n")).collect();
        fs::write(&path, text).map_err(ClusterError::io(format!("write {}", path.display())))?;
        Ok(path)
    }

    /// Starts the Java process; an error if it runs already.
    pub(crate) fn start(&self, jvm: &Jvm, arguments: &[OsString]) -> Result<(), ClusterError> {
        let mut keeper = self.keeper();
        if keeper.is_some() {
            return Err(self.error("is already running"));
        }
        let mut command = jvm.command(&self.scratch, None);
        command.extend(jvm.list_classes(&self.class_list()));
        command.extend_from_slice(arguments);
        *keeper = Some(Keeper::start(&self.name, &command, &self.log(), Streams::Log)?);
        Ok(())
    }

    /// Runs a Java process to its end instead, which is to be a success.
    pub(crate) fn run(&self, jvm: &Jvm, arguments: &[OsString]) -> Result<(), ClusterError> {
        self.start(jvm, arguments)?;
        let status = until(&format!("end of a tool for {}", self.name), || {
            let status = self.keeper().as_mut().map(Keeper::ended).transpose()?.flatten();
            Ok(status.map_or_else(|| Look::NotYet("it runs".to_owned()), Look::Done))
        })?;
        self.kill()?;
        if status.success() { Ok(()) } else { Err(self.error(&format!("could not be set up: {status}"))) }
    }

    /// Waits until `look` is done; an error with the log's end if the process ends or takes too long.
    pub(crate) fn wait_until_up(
        &self,
        jvm: &Jvm,
        mut look: impl FnMut() -> Result<(), String>,
    ) -> Result<(), ClusterError> {
        let up = until(&self.name, || {
            let status = self.keeper().as_mut().map(Keeper::ended).transpose()?.flatten();
            if let Some(status) = status {
                return Err(self.error(&format!("exited during startup: {status}")));
            }
            Ok(look().map_or_else(Look::NotYet, Look::Done))
        });
        up.inspect(|()| jvm.keep_class_list(&self.class_list())).map_err(|error| match error {
            ClusterError::TimedOut { within, seen, .. } => {
                self.error(&format!("did not start within {within:?}: {seen}"))
            }
            other => other,
        })
    }

    /// Ends the process as `kill -9` does and waits until it is gone; fine if it is not running. A broker's node in
    /// ZooKeeper lives on until the session expires (`zookeeper.session.timeout.ms`, here 6000).
    ///
    /// # Errors
    /// [`ClusterError::Io`] if its end cannot be waited for.
    pub fn kill(&self) -> Result<(), ClusterError> {
        self.keeper().take().map_or(Ok(()), |mut keeper| keeper.kill())
    }

    /// Ends the process by SIGTERM and waits until it is gone; fine if it is not running. A broker gives up its session.
    ///
    /// # Errors
    /// [`ClusterError::TimedOut`] if it does not end within a minute.
    pub fn stop(&self) -> Result<(), ClusterError> {
        let Some(mut keeper) = self.keeper().take() else { return Ok(()) };
        if keeper.ended()?.is_none() {
            // a paused process would sleep on its SIGTERM
            keeper.resume()?;
            keeper.signal(Signal::TERM)?;
        }
        until(&format!("end of {}", self.name), || {
            Ok(keeper.ended()?.map_or_else(|| Look::NotYet("it runs".to_owned()), |_| Look::Done(())))
        })
    }

    /// Stops its world by SIGSTOP: connections stay open and nothing is answered. A ZooKeeper's sessions do not expire
    /// before [`Server::resume`], for the clock that expires them stands still too; afterwards they may.
    ///
    /// # Errors
    /// [`ClusterError::Server`] if it is not running.
    pub fn pause(&self) -> Result<(), ClusterError> {
        self.keeper().as_mut().ok_or_else(|| self.error("is not running"))?.pause()
    }

    /// Lets it run again after [`Server::pause`].
    ///
    /// # Errors
    /// [`ClusterError::Server`] if it is not running.
    pub fn resume(&self) -> Result<(), ClusterError> {
        self.keeper().as_mut().ok_or_else(|| self.error("is not running"))?.resume()
    }

    /// The process id, or `None` while it is not running.
    pub fn pid(&self) -> Option<u32> {
        let mut keeper = self.keeper();
        let running = keeper.as_mut()?;
        matches!(running.ended(), Ok(None)).then(|| running.pid())
    }

    fn class_list(&self) -> PathBuf {
        self.folder.join("classes")
    }

    fn error(&self, what: &str) -> ClusterError {
        ClusterError::server(&self.name, what, &self.log())
    }

    fn keeper(&self) -> MutexGuard<'_, Option<Keeper>> {
        self.keeper.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
