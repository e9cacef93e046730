//! Starts, stops and measures the process of one member.

use std::ffi::OsString;
use std::os::unix::process::ExitStatusExt;
use std::time::{Duration, Instant};

use troupe_cluster::{Process, Signal};
use troupe_killed::audit::check_memory;

use crate::world::World;
use crate::{Mode, Result};

/// The age from which a process's memory must be flat.
const WARM_UP: Duration = Duration::from_secs(20);

/// One member, across restarts.
pub struct Slot {
    index: usize,
    /// The `troupe.coordination` of the next start.
    pub coordination: &'static str,
    starts: usize,
    started: Instant,
    program: Option<Process>,
    memory: Vec<u64>,
}

impl Slot {
    pub fn new(index: usize, mode: Mode) -> Self {
        let coordination = match mode {
            Mode::Zookeeper | Mode::Moving => "zookeeper",
            Mode::Classic | Mode::Consumer => "kafka",
            Mode::Share => "share",
        };
        Self { index, coordination, starts: 0, started: Instant::now(), program: None, memory: Vec::new() }
    }

    /// The name in journals and logs: `m2-3` is the third process of member 2.
    pub fn name(&self) -> String {
        format!("m{}-{}", self.index, self.starts)
    }

    pub fn program(&mut self) -> Result<&mut Process> {
        Ok(self.program.as_mut().ok_or("the member is not running")?)
    }

    pub fn start(&mut self, world: &World<'_>) -> Result {
        self.starts += 1;
        let name = self.name();
        // the first backtrace would load the debug information, which looks like a leak
        let mut command: Vec<OsString> = vec!["RUST_BACKTRACE=0".into()];
        // so would the 2 MiB buffer of each ended ZooKeeper session, which glibc otherwise keeps for reuse
        command.push("MALLOC_MMAP_THRESHOLD_=1048576".into());
        command.extend([std::env::current_exe()?.into(), "member".into(), world.folder.into()]);
        command.extend([self.index.to_string().into(), name.clone().into()]);
        command.extend(world.servers.properties(self.index, self.coordination).map(OsString::from));
        command.extend(world.args.without_lease.then(|| "--without-lease".into()));
        command.extend(world.args.detached_output.then(|| "--detached-output".into()));
        command.extend(world.args.plain_commits.then(|| "--plain-commits".into()));
        command.extend(world.args.only_kills().then(|| "--counted-commits".into()));
        command.extend(world.args.state.then(|| "--state".into()));
        command.extend(world.args.record_time.map(|grace| format!("--record-time={grace}").into()));
        self.program = Some(Process::start(command, &world.folder.join(format!("{name}.log")))?);
        (self.started, self.memory) = (Instant::now(), Vec::new());
        world.log(format_args!("  started {name} ({})", self.coordination));
        Ok(())
    }

    /// Sends SIGKILL.
    pub fn kill(&mut self) -> Result {
        self.check()?;
        self.program = None;
        Ok(())
    }

    /// Sends SIGTERM and waits for the exit.
    pub fn stop(&mut self, world: &World<'_>) -> Result {
        let name = self.name();
        let program = self.program()?;
        program.terminate()?;
        let status =
            world.wait(&format!("the exit of {name}"), || Ok(program.ended()?.ok_or("it is running")?))?;
        self.program = None;
        // SIGTERM ends a process that has not joined yet, but a run that only kills stops no such process
        if status.success() || (status.signal() == Some(Signal::TERM.as_raw()) && !world.args.only_kills()) {
            return Ok(());
        }
        Err(format!("{name} did not shut down cleanly: {status}").into())
    }

    pub fn check_running(&mut self) -> Result {
        match self.program()?.ended()? {
            Some(status) => Err(format!("{} exited unexpectedly: {status}", self.name()).into()),
            None => Ok(()),
        }
    }

    /// Checks that the process is running and that its memory is flat. Returns the growth in KiB.
    pub fn check(&mut self) -> Result<u64> {
        self.check_running()?;
        if self.started.elapsed() >= WARM_UP {
            let size = self.program()?.status_field("RssAnon");
            self.memory.push(size.ok_or("the process status has no RssAnon")?.parse()?);
        }
        Ok(check_memory(&self.memory).map_err(|why| format!("{}: {why}", self.name()))?)
    }
}
