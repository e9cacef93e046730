//! Starts, stops and measures the process of one member.

use std::ffi::OsString;
use std::time::{Duration, Instant};

use troupe_cluster::Program;
use troupe_killed::audit::check_memory;

use crate::world::World;
use crate::{Mode, Result};

/// The age from which a process's memory must be flat.
const WARM_UP: Duration = Duration::from_secs(20);
/// The exit code of a process that got SIGTERM before it had joined.
const TERMINATED: i32 = 143;

/// One member, across restarts.
pub struct Process {
    index: usize,
    /// The `troupe.coordination` of the next start.
    pub coordination: &'static str,
    starts: usize,
    started: Instant,
    program: Option<Program>,
    memory: Vec<u64>,
}

impl Process {
    pub fn new(index: usize, mode: Mode) -> Self {
        let coordination = if mode.uses_zookeeper() { "zookeeper" } else { "kafka" };
        Self { index, coordination, starts: 0, started: Instant::now(), program: None, memory: Vec::new() }
    }

    /// The name in journals and logs: `m2-3` is the third process of member 2.
    fn name(&self) -> String {
        format!("m{}-{}", self.index, self.starts)
    }

    pub fn program(&mut self) -> Result<&mut Program> {
        Ok(self.program.as_mut().ok_or("the member is not running")?)
    }

    pub fn start(&mut self, world: &World<'_>) -> Result {
        self.starts += 1;
        let name = self.name();
        // the first backtrace would load the debug information, which looks like a leak
        let mut command: Vec<OsString> = vec!["env".into(), "RUST_BACKTRACE=0".into()];
        command.extend([std::env::current_exe()?.into(), "member".into(), world.folder.into()]);
        command.extend([self.index.to_string().into(), name.clone().into()]);
        command.extend(world.servers.properties(self.index, self.coordination).map(OsString::from));
        command.extend(world.args.without_lease.then(|| "--without-lease".into()));
        self.program = Some(Program::start(&name, command, &world.folder.join(format!("{name}.log")))?);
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
        match status.code() {
            Some(0 | TERMINATED) => Ok(()),
            _ => Err(format!("{name} did not shut down cleanly: {status}").into()),
        }
    }

    /// Checks that the process is running and that its memory is flat. Returns the growth in KiB.
    pub fn check(&mut self) -> Result<u64> {
        if let Some(status) = self.program()?.ended()? {
            return Err(format!("{} exited unexpectedly: {status}", self.name()).into());
        }
        if self.started.elapsed() >= WARM_UP {
            let status = std::fs::read_to_string(format!("/proc/{}/status", self.program()?.pid()))?;
            let size = status.split_whitespace().skip_while(|word| *word != "RssAnon:").nth(1);
            self.memory.push(size.ok_or("the process status has no RssAnon")?.parse()?);
        }
        Ok(check_memory(&self.memory).map_err(|why| format!("{}: {why}", self.name()))?)
    }
}
