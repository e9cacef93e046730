//! The service as a child process, seen from the benchmark.

use std::fs::File;
use std::process::{Command, ExitStatus};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use serde::Deserialize;
use troupe_cluster::{PATIENCE, Process};

use crate::Result;
use crate::clients::get;
use crate::ledger::FIRST_CALL;
use crate::orders::{Backlog, CUSTOMERS, customer};
use crate::service::{Figures, Settings};

/// The standard error of all services of one `cargo bench`. `RUST_LOG` sets their level.
const LOG: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/service.log");
/// The pause between two polls of a server or a database.
pub const POLL: Duration = Duration::from_millis(20);

pub fn clear_log() -> Result {
    File::create(LOG)?;
    eprintln!("The services write their log to {LOG}.");
    Ok(())
}

/// Polls a condition, and returns when it was first seen. `None` means that it has not come within a minute.
pub fn first_seen(mut condition: impl FnMut() -> Result<bool>) -> Result<Option<Instant>> {
    let began = Instant::now();
    while began.elapsed() < PATIENCE {
        if condition()? {
            return Ok(Some(Instant::now()));
        }
        thread::sleep(POLL);
    }
    Ok(None)
}

/// A member's part of the response of `/readyz`.
#[derive(Deserialize)]
pub struct Readiness {
    pub health: String,
    pub why: Vec<String>,
}

/// How a service has ended.
pub struct Exit {
    pub status: ExitStatus,
    /// The time since SIGTERM.
    pub took: Duration,
}

pub struct Service {
    pub address: String,
    process: Process,
    /// The lines of its output, each with the time of its arrival.
    lines: Receiver<(String, Instant)>,
}

impl Service {
    /// Starts a service, and waits until it listens.
    pub fn start(settings: &Settings) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["--bench", "--serve", &serde_json::to_string(settings)?]);
        // a backtrace would slow each panic down
        command.env_remove("RUST_BACKTRACE").stderr(File::options().append(true).open(LOG)?);

        let (sender, lines) = mpsc::channel();
        let process =
            Process::on_each_line(&mut command, move |line| drop(sender.send((line, Instant::now()))))?;

        let (address, _) = lines.recv_timeout(PATIENCE).map_err(|_| "the service has not started")?;
        Ok(Self { address, process, lines })
    }

    /// Waits for the ledger's first record, and returns its time.
    pub fn first_call(&self) -> Result<Instant> {
        match self.lines.recv_timeout(PATIENCE) {
            Ok((line, time)) if line == FIRST_CALL => Ok(time),
            other => Err(format!("the service has got no record: {other:?}").into()),
        }
    }

    pub fn figures(&self) -> Result<Figures> {
        Ok(serde_json::from_str(&get(&self.address, "/figures")?.body)?)
    }

    pub fn readiness(&self) -> Result<Readiness> {
        let body: serde_json::Value = serde_json::from_str(&get(&self.address, "/troupe/readyz")?.body)?;
        Ok(Readiness::deserialize(&body["systems"][0])?)
    }

    /// Asks for each customer's total, and returns how many differ from those of the whole backlog.
    pub fn wrong_totals(&self, backlog: &Backlog) -> Result<u32> {
        let mut wrong = 0;
        for customer in (0..CUSTOMERS).map(customer) {
            let response = get(&self.address, &format!("/totals/{customer}"))?;
            wrong += u32::from(response.body != backlog.total_of(&customer).to_string());
        }
        Ok(wrong)
    }

    /// Sends SIGTERM, and waits for the exit.
    pub fn terminate(mut self) -> Result<Exit> {
        let began = Instant::now();
        self.process.terminate()?;

        while began.elapsed() < PATIENCE {
            if let Some(status) = self.process.ended()? {
                return Ok(Exit { status, took: began.elapsed() });
            }
            thread::sleep(Duration::from_millis(2));
        }
        Err(format!("the service still runs {PATIENCE:?} after SIGTERM").into())
    }
}
