//! The harness for child processes other than JVMs: members, tools, examples and browsers.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};

use rustix::process::{Pid, Signal, kill_process};

use crate::keeper::until_stopped;
use crate::poll::{self, Look};
use crate::{ClusterError, Polled, until};

/// Kills process `$1` when standard input closes, which happens however our own process ends.
const WATCH: &str = r#"read -r _; kill -9 "$1""#;

/// A child process. It is killed when this is dropped, and when our own process ends in any way.
#[derive(Debug)]
pub struct Process {
    /// Standard input, if the command has piped it.
    pub stdin: Option<ChildStdin>,
    /// Standard output, if the command has piped it and nothing collects its lines.
    pub stdout: Option<ChildStdout>,
    /// Standard error, if the command has piped it.
    pub stderr: Option<ChildStderr>,
    name: String,
    child: Child,
    watcher: Child,
    status: Option<ExitStatus>,
    log: Option<PathBuf>,
    lines: Arc<Mutex<Vec<String>>>,
    reader: Option<JoinHandle<()>>,
}

impl Process {
    /// Starts a command with the standard streams that it has set.
    pub fn spawn(command: &mut Command) -> Result<Self, ClusterError> {
        let name = command.get_program().display().to_string();
        let failed = || ClusterError::io(format!("start {name}"));
        let mut child = command.spawn().map_err(failed())?;
        let mut watcher = Command::new("sh");
        watcher.args(["-c", WATCH, "watcher", &child.id().to_string()]).process_group(0);
        let watcher = watcher.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let watcher = watcher.inspect_err(|_| drop((child.kill(), child.wait()))).map_err(failed())?;
        let (stdin, stdout, stderr) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let (status, log, lines, reader) = Default::default();
        Ok(Self { stdin, stdout, stderr, name, child, watcher, status, log, lines, reader })
    }

    /// Starts a command that appends its standard error to `log`. A test that fails prints the log.
    pub fn with_log(command: &mut Command, log: &Path) -> Result<Self, ClusterError> {
        let mut process = Self::spawn(command.stderr(append(log)?))?;
        process.log = Some(log.to_owned());
        Ok(process)
    }

    /// Starts a program with its arguments and without input, and appends all of its output to `log`.
    pub fn start(words: impl IntoIterator<Item: AsRef<OsStr>>, log: &Path) -> Result<Self, ClusterError> {
        Self::with_log(Command::new("env").args(words).stdin(Stdio::null()).stdout(append(log)?), log)
    }

    /// Starts a command without input, and collects the [lines](Self::lines) of its standard output.
    pub fn with_lines(command: &mut Command) -> Result<Self, ClusterError> {
        let lines = Arc::<Mutex<Vec<String>>>::default();
        let all = Arc::clone(&lines);
        let mut process = Self::on_each_line(command, move |line| {
            all.lock().unwrap_or_else(PoisonError::into_inner).push(line);
        })?;
        process.lines = lines;
        Ok(process)
    }

    /// Starts a command without input, and passes each line of its standard output to `take` as it arrives.
    pub fn on_each_line(
        command: &mut Command,
        take: impl FnMut(String) + Send + 'static,
    ) -> Result<Self, ClusterError> {
        let mut process = Self::spawn(command.stdin(Stdio::null()).stdout(Stdio::piped()))?;
        let read =
            |output| thread::spawn(|| BufReader::new(output).lines().map_while(Result::ok).for_each(take));
        process.reader = process.stdout.take().map(read);
        Ok(process)
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The standard output so far of a process that was started [with lines](Self::with_lines).
    pub fn lines(&self) -> Vec<String> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The log so far, which is empty for a process without one.
    pub fn log(&self) -> String {
        let bytes = self.log.as_ref().and_then(|log| fs::read(log).ok());
        String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
    }

    /// The first word of a field in `/proc/PID/status`, such as `RssAnon`.
    pub fn status_field(&self, name: &str) -> Option<String> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid())).ok()?;
        let value = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
        value.split_whitespace().next().map(str::to_owned)
    }

    /// Sends a signal. Fails if the process is known to have exited.
    pub fn signal(&self, signal: Signal) -> Result<(), ClusterError> {
        if let Some(status) = self.status {
            return Err(ClusterError::Invalid(format!("{} has already exited: {status}", self.name)));
        }
        let failed = ClusterError::io(format!("send {signal:?} to {}", self.name));
        kill_process(Pid::from_child(&self.child), signal).map_err(|error| failed(error.into()))
    }

    /// Sends SIGSTOP, and waits until all threads have stopped.
    pub fn pause(&self) -> Result<(), ClusterError> {
        self.signal(Signal::STOP)?;
        until_stopped(&self.name, self.pid())
    }

    /// Sends SIGCONT.
    pub fn resume(&self) -> Result<(), ClusterError> {
        self.signal(Signal::CONT)
    }

    /// Sends SIGTERM.
    pub fn terminate(&self) -> Result<(), ClusterError> {
        self.signal(Signal::TERM)
    }

    /// Sends SIGKILL and waits for the exit. Fails if the process had exited by itself.
    pub fn kill(&mut self) -> Result<(), ClusterError> {
        self.ended()?;
        self.signal(Signal::KILL)?;
        self.wait().map(drop)
    }

    /// The exit status, or `None` while the process runs or its lines are still being read.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>, ClusterError> {
        self.status = self.child.try_wait().map_err(ClusterError::io(format!("poll {}", self.name)))?;
        if self.status.is_some() {
            self.stop_watcher();
        }
        Ok(self.status.filter(|_| self.reader.as_ref().is_none_or(JoinHandle::is_finished)))
    }

    /// Waits for the exit, for at most [`PATIENCE`](crate::PATIENCE).
    pub fn wait(&mut self) -> Result<ExitStatus, ClusterError> {
        poll::until(&format!("the exit of {}", self.name), || {
            Ok(self.ended()?.map_or_else(|| Look::NotYet("it is running".to_owned()), Look::Done))
        })
    }

    /// Polls the process until `poll` is ready, like [`until`].
    ///
    /// # Panics
    /// Also if the process exits first.
    #[track_caller]
    pub fn until<P: Polled>(&mut self, what: &str, mut poll: impl FnMut(&Self) -> P) -> P::Value {
        until(what, || {
            // checked first, so that the poll sees the final output
            let ended = self.ended().expect("the state of a child is known");
            poll(self).ready().inspect_err(|seen| {
                assert!(ended.is_none(), "{} exited with {ended:?} before {what}{seen}", self.name);
            })
        })
    }

    /// The watcher must not outlive the process, whose id can be reused.
    fn stop_watcher(&mut self) {
        // these fail only if the watcher has exited
        let _ = (self.watcher.kill(), self.watcher.wait());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.stop_watcher();
        // these fail only if the process has exited
        let _ = (self.child.kill(), self.child.wait());
        if let Some(log) = self.log.as_ref().filter(|_| thread::panicking()) {
            eprintln!("--- {}\n{}", log.display(), self.log());
        }
    }
}

fn append(path: &Path) -> Result<File, ClusterError> {
    let file = File::options().create(true).append(true).open(path);
    file.map_err(ClusterError::io(format!("open {}", path.display())))
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    #[test]
    fn a_process_is_killed_when_its_parent_ends() {
        let mut process = Process::spawn(Command::new("sleep").arg("600")).unwrap();
        // the end of the parent closes this pipe
        process.watcher.stdin = None;
        assert_eq!(process.wait().unwrap().signal(), Some(Signal::KILL.as_raw()));
        assert!(process.terminate().is_err());
    }

    #[test]
    #[should_panic(expected = "before a second line")]
    fn a_wait_ends_when_the_process_exits() {
        let mut process = Process::with_lines(Command::new("echo").arg("one")).unwrap();
        process.until("the first line", |it| it.lines() == ["one"]);
        process.until("a second line", |it| it.lines().len() == 2);
    }
}
