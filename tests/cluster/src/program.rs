//! Any program, such as a browser.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitStatus;

use rustix::process::Signal;

use crate::ClusterError;
use crate::keeper::{Keeper, Streams};

/// A running program; killed by its id when dropped, and however our process ends.
#[derive(Debug)]
pub struct Program(Keeper);

impl Program {
    /// Starts `command` (program and arguments), whose output goes to `log`.
    ///
    /// # Errors
    /// [`ClusterError`]: it cannot be started.
    pub fn start<S: Into<OsString>>(
        name: &str,
        command: impl IntoIterator<Item = S>,
        log: &Path,
    ) -> Result<Self, ClusterError> {
        let command: Vec<OsString> = command.into_iter().map(Into::into).collect();
        Keeper::start(name, &command, log, Streams::Log).map(Self)
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.0.pid()
    }

    /// Returns the exit status (128 plus the number of a signal), or `None` while the program runs.
    ///
    /// # Errors
    /// [`ClusterError::Io`] if the status cannot be read.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>, ClusterError> {
        self.0.ended()
    }

    /// Sends SIGTERM.
    ///
    /// # Errors
    /// [`ClusterError::Server`] if the program has exited.
    pub fn terminate(&mut self) -> Result<(), ClusterError> {
        self.0.signal(Signal::TERM)
    }

    /// Sends SIGSTOP, and waits until all threads have stopped.
    ///
    /// # Errors
    /// [`ClusterError::Server`] if the program has exited.
    pub fn pause(&mut self) -> Result<(), ClusterError> {
        self.0.pause()
    }

    /// Sends SIGCONT.
    ///
    /// # Errors
    /// [`ClusterError::Server`] if the program has exited.
    pub fn resume(&mut self) -> Result<(), ClusterError> {
        self.0.resume()
    }
}
