//! `cargo demo`: real servers, a million numbered records, and a group whose members join and die. ZooKeeper
//! coordinates the group; with `--coordination kafka` the broker does, and no ZooKeeper runs. With `--move`, no member
//! dies; instead the group moves from ZooKeeper to the broker while it consumes.
//!
//! Member `a` runs in this process, and `b` and `c` in child processes. Each handler appends its records to a file,
//! which survives a kill. An audit then compares the files with the produced records and the offsets. The exit code
//! is 0 only if no record is missing, only the killed member's uncommitted records were redelivered, no partition had
//! two owners at once, and every partition is committed to its end.
//!
//! If Java is unavailable, the same scenario runs in one process on the test kit's in-memory servers.
//!
//! - `scenario` drives the `servers`, the `member`s and the producer (`producing`).
//! - `board`, `live` and `dashboard` show the running group.
//! - `handled_log`, `observer`, `audit` and `report` check the result.
//! - `tour` then runs a short pipeline with Avro, retries, dead letters, transactions and state.

mod audit;
mod board;
mod dashboard;
mod handled_log;
mod live;
mod member;
mod observer;
mod producing;
mod report;
mod scenario;
mod servers;
mod tour;

use std::error::Error;
use std::io::{self, Write};
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use troupe_cluster::cache_root;

use member::{GROUP, MemberArgs, TOPIC};
use report::Report;
use scenario::Scenario;
use servers::{Coordination, ServerKind, Servers};

/// A consumer group under load on real servers: members join, one is killed, and nothing is lost.
#[derive(Parser)]
#[command(name = "demo")]
struct Arguments {
    #[command(subcommand)]
    member: Option<Role>,
    /// What coordinates the group
    #[arg(long, value_enum, default_value = "zookeeper")]
    coordination: Coordination,
    /// Move the running group from ZooKeeper to the broker, instead of killing a member
    #[arg(long = "move", conflicts_with = "coordination")]
    moves: bool,
    /// Number of records to produce, spread over about 18 seconds
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1000..))]
    records: u64,
    /// Keep the servers and the group running after the report, until Ctrl-C
    #[arg(long)]
    keep: bool,
}

#[derive(Subcommand)]
enum Role {
    /// Run one member; the demo starts its child processes with this command
    #[command(hide = true)]
    Member(MemberArgs),
}

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// The exit code by which shells report a Ctrl-C.
const INTERRUPTED: i32 = 130;

/// The result of a demo that has run to its end.
#[derive(Clone, Copy)]
enum AuditOutcome {
    Passed,
    Failed,
}

fn main() -> ExitCode {
    // the alias already ends in `--`, and `cargo demo -- --keep` must work too
    let arguments = Arguments::parse_from(std::env::args_os().filter(|argument| argument != "--"));

    execute(arguments).unwrap_or_else(|error| {
        eprintln!("error: {error}");
        ExitCode::FAILURE
    })
}

fn execute(arguments: Arguments) -> Result<ExitCode> {
    if let Some(Role::Member(member)) = arguments.member {
        actix::System::new().block_on(member::serve(member))?;
        return Ok(ExitCode::SUCCESS);
    }

    let coordination = if arguments.moves { Coordination::Bridge } else { arguments.coordination };
    match demo(coordination, arguments.records, arguments.keep)? {
        AuditOutcome::Passed => Ok(ExitCode::SUCCESS),
        AuditOutcome::Failed => Ok(ExitCode::FAILURE),
    }
}

/// Runs the demo, and keeps the logs unless it passes. Child processes and servers exit when this process does.
fn demo(coordination: Coordination, records: u64, keep: bool) -> Result<AuditOutcome> {
    let servers = Servers::start(coordination)?;
    member::log_to(&servers.log_folder().join("a.log"))?;

    let outcome = actix::System::new().block_on(run(&servers, records, keep));

    if !matches!(outcome, Ok(AuditOutcome::Passed)) {
        let kept = std::env::temp_dir().join(format!("troupe-demo-{}", std::process::id()));
        std::fs::rename(servers.log_folder(), &kept)?;
        eprintln!("the members' logs are in {}", kept.display());
    }
    outcome
}

/// Removes the in-memory servers' folder on Ctrl-C, and exits. A real cluster cleans up after itself.
async fn exit_on_interrupt(servers: &Servers) -> Result<Report> {
    let ServerKind::InMemory(_, folder) = &servers.kind else { return std::future::pending().await };

    tokio::signal::ctrl_c().await?;
    std::fs::remove_dir_all(folder)?;
    std::process::exit(INTERRUPTED)
}

async fn run(servers: &Servers, records: u64, keep: bool) -> Result<AuditOutcome> {
    let moves = servers.coordination == Coordination::Bridge;
    let first_coordination = if moves { Coordination::Zookeeper } else { servers.coordination };
    let mut scenario = Scenario::start(servers, first_coordination, records).await?;

    let played = async { if moves { scenario.move_group().await } else { scenario.play().await } };
    let report = tokio::select! {
        report = played => report?,
        error = exit_on_interrupt(servers) => error?,
    };

    let failures = report.failures();
    let mut text = format!("\n{report}\n");
    for failure in &failures {
        text += &format!("FAILED: {failure}\n");
    }
    if failures.is_empty() {
        text += "ok: nothing missing, duplicates within the bound, one owner at a time, all committed\n";
    }
    io::stdout().write_all(text.as_bytes())?;

    let tour = tour::run(servers).await?;
    io::stdout().write_all(tour.as_bytes())?;

    if keep {
        let hints = things_to_try(servers, &report, &scenario.dashboard());
        io::stdout().write_all(hints.as_bytes())?;
        scenario.keep().await?;
    }

    scenario.end().await?;
    Ok(if failures.is_empty() { AuditOutcome::Passed } else { AuditOutcome::Failed })
}

/// The addresses and commands that `--keep` prints.
fn things_to_try(servers: &Servers, report: &Report, dashboard: &str) -> String {
    let common = format!(
        "\nrunning until Ctrl-C:\n  dashboard        {dashboard}\n  members' logs    {}\n",
        servers.log_folder().display()
    );
    let ServerKind::Real(cluster) = &servers.kind else { return common };

    let zookeeper = cluster.zookeeper_connect();
    let brokers = cluster.bootstrap();
    let mut pids = report.members.iter().map(|member| member.pid);
    let peer = pids.rfind(|pid| *pid != std::process::id()).unwrap_or(0);
    let common = format!("{common}  brokers          {brokers}\n  kill a member    kill -9 {peer}\n");

    let read = format!("--group look --topic {TOPIC} --from-beginning --max-messages 5");
    if servers.coordination != Coordination::Zookeeper {
        return format!(
            "{common}  show the group   cargo troupe groups describe --bootstrap-server {brokers} --group {GROUP}
  read records     cargo troupe consume --bootstrap-server {brokers} {read}
"
        );
    }

    let jars = cache_root().join(servers.coordination.kafka().to_string());
    let shell =
        format!("java -cp '{}/*' org.apache.zookeeper.ZooKeeperMain -server {zookeeper}", jars.display());
    format!(
        "{common}  list the znodes  {shell} ls -R /consumers/{GROUP}
  show an owner    {shell} get /consumers/{GROUP}/owners/{TOPIC}/0
  show an offset   {shell} get /consumers/{GROUP}/offsets/{TOPIC}/0
  read records     cargo troupe consume --zookeeper {zookeeper} {read}
"
    )
}
