//! `cargo chaos`: five member processes consume from real servers under faults, while this process audits their
//! journals, their output and the offset stores. The three brokers are 100 ms away. The faults, which
//! `--help` lists, occur one at a time, in shuffled rounds. With `--kill-rounds`, one or two members read
//! from one broker, emit nothing, and are only killed.
//!
//! | Check | Fails if |
//! |---|---|
//! | No silent skip | A record is out of order, or is never handled and committed. The "Limits of the evidence" in `docs/guarantees.md` are exempt. |
//! | No aborted input | A handler gets a record of an aborted transaction. |
//! | One reader | A member gets a second record after its successor got one. |
//! | Commits | A fenced commit lowers an offset in the store's own log, except after a truncation or a recreation. |
//! | Output | A commit passes a record before Java's consumer can find its output, or a failed call has output. |
//! | Exactly once | Java's consumer finds an output twice, or out of its key's order. |
//! | Durable state | A count in the changelog is not that of the input, a timer is lost or has fired twice, or the log cleaner has not run. With record time, also if expiries or timers have not followed the timestamps. |
//! | Recovery | A partition or a member has not caught up 90 s after a fault, or while a member or a broker is down. |
//! | Memory, fetches | A process grows by over 8 MiB after its first 20 s, or no fetch has grown. |
//! | Repeats, with `--kill-rounds` | A commit fails, a process handles a record twice, or more is handled again than a kill has left uncommitted. |
//! | Share groups | A record has neither output nor a dead letter, lag remains, a good record is dead-lettered, the brokers give up a tenth, or no slow record succeeds in one delivery. |

mod changes;
mod faults;
mod gaps;
mod kills;
mod member;
mod moving;
mod process;
mod reports;
mod servers;
mod share;
mod state;
mod transactions;
mod verdict;
mod world;

use std::path::Path;
use std::process::ExitCode;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use changes::OfOwner;
use clap::{Parser, ValueEnum};
use faults::Fault;
use troupe_cluster::KafkaVersion;
use world::World;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const TOPIC: &str = "numbers";
/// A second topic of all groups, which is not audited. It keeps them from losing all their offsets with the first.
const OTHER_TOPIC: &str = "other";
/// A run of this many minutes completes its first round of faults.
const FULL_RUN: u32 = 15;
const MEMBERS: usize = 5;
/// The members' session timeout, in ZooKeeper and at the brokers.
const SESSION: Duration = Duration::from_secs(8);
/// The members' `transaction.timeout.ms`.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(10);
/// How soon after a fault every partition must have caught up, and every member must read again.
const RECOVERY: Duration = Duration::from_secs(90);

/// Runs consumer groups under faults, and checks the delivery guarantees from outside.
#[derive(Parser)]
#[command(name = "cargo chaos")]
struct Args {
    /// How long faults are injected; from 15 on, the first round of faults is completed, and `moving` always completes
    /// its first round trip
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    minutes: u32,
    /// Complete the first round of faults in a shorter run too
    #[arg(long)]
    whole_round: bool,
    /// Decides the order and the victims of the faults
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// What coordinates the groups
    #[arg(long, value_enum, default_value_t = Mode::Zookeeper)]
    coordination: Mode,
    /// The brokers' release [default: 3.9.1, 4.1.1 for `consumer`, and 4.4.0 for `share`]
    #[arg(long)]
    kafka: Option<KafkaVersion>,
    /// Commit output and offsets in transactions, and require each output once and in key order
    #[arg(long)]
    exactly_once: bool,
    /// Count the records in durable state, with timers and the log cleaner, and require exact counts
    #[arg(long, requires = "exactly_once")]
    state: bool,
    /// Give that state record time with this grace, which must cover how long a fault can hide a record, and add downtime
    #[arg(long, value_name = "SECONDS", requires = "state")]
    record_time: Option<u64>,
    /// Inject only these faults
    #[arg(long, value_enum, value_delimiter = ',')]
    faults: Vec<Fault>,
    /// Combine the changes to the topic only with these changes of owner; each pair occurs once a round, within 3 s
    #[arg(long, value_enum, value_delimiter = ',')]
    owners: Vec<OfOwner>,
    /// Only kill members of ZooKeeper groups, in this many rounds of six kills, and limit the repeats
    #[arg(long, conflicts_with_all = ["minutes", "coordination", "exactly_once", "faults", "owners"])]
    kill_rounds: Option<u32>,
    /// Disable the members' leases, to show that the check for one reader fails
    #[arg(long)]
    without_lease: bool,
    /// Send the output without making commits wait for it, to show that the check of the output fails
    #[arg(long)]
    detached_output: bool,
    /// Send plain offset commits beside the transactions, to show that the check of exactly once fails
    #[arg(long, requires = "exactly_once")]
    plain_commits: bool,
}

impl Args {
    fn only_kills(&self) -> bool {
        self.kill_rounds.is_some()
    }

    fn kafka(&self) -> KafkaVersion {
        self.kafka.unwrap_or(match self.coordination {
            Mode::Consumer => KafkaVersion::V4_1_1,
            Mode::Share => KafkaVersion::V4_4_0,
            _ => KafkaVersion::V3_9_1,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Mode {
    /// Three groups, with offsets in ZooKeeper, in Kafka and in both
    Zookeeper,
    /// Two classic groups, with cooperative-sticky and with range
    Classic,
    /// Two KIP-848 groups, with dynamic and with static members
    Consumer,
    /// One group that keeps moving from ZooKeeper to the brokers and back, with interruptions
    Moving,
    /// One share group, with locks of 6 s and jobs of up to 13 s, of which 1% fail
    Share,
}

impl Mode {
    fn partitions(self) -> usize {
        if self == Self::Share { share::PARTITIONS } else { servers::PARTITIONS }
    }

    fn uses_zookeeper(self) -> bool {
        matches!(self, Self::Zookeeper | Self::Moving)
    }
}

fn main() -> ExitCode {
    let result = match std::env::args().nth(1).as_deref() {
        Some("member") => member::run(member::Args::parse_from(std::env::args().skip(1))),
        _ => report(&Args::parse()),
    };
    result.inspect_err(|error| eprintln!("FAILED: {error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

/// Runs, and keeps the logs unless the run passes.
fn report(args: &Args) -> Result {
    if let Some(fault) = args.faults.iter().find(|fault| !fault.applies_to(args)) {
        return Err(format!("{fault} does not apply to these options").into());
    } else if args.exactly_once && !matches!(args.coordination, Mode::Classic | Mode::Consumer) {
        return Err("--exactly-once needs --coordination classic or consumer".into());
    } else if args.coordination == Mode::Share && args.kafka() < KafkaVersion::V4_4_0 {
        return Err("--coordination share needs the dead-letter topics of Kafka 4.4".into());
    } else if args.only_kills() && args.kafka().is_kraft() {
        return Err("--kill-rounds needs brokers that register in ZooKeeper".into());
    }
    let folder = tempfile::Builder::new().prefix("troupe-chaos-").tempdir()?.keep();
    let about =
        format!("{:?}, seed {}; journals and logs are in {}", args.coordination, args.seed, folder.display());
    println!("{about}");
    run(args, &folder).map_err(|error| format!("{error}\n{about}"))?;
    Ok(std::fs::remove_dir_all(folder)?)
}

fn run(args: &Args, folder: &Path) -> Result {
    let world = World::start(args, folder)?;
    let result = match args.kill_rounds {
        Some(rounds) => kills::run(&world, rounds),
        None => run_with_faults(&world),
    };
    result.inspect_err(|_| world.servers.copy_logs(folder))
}

fn run_with_faults(world: &World<'_>) -> Result {
    let mode = world.args.coordination;
    world.members.iter().try_for_each(|member| lock(member).start(world))?;
    // no record precedes the first positions, so none is exempt
    world.wait("the first positions", || world.servers.check_positions())?;

    thread::scope(|scope| {
        scope.spawn(|| world.run_part(|| world.produce()));
        if mode == Mode::Moving {
            scope.spawn(|| world.run_part(|| moving::keep_moving(world)));
        }
        world.run_part(|| inject_rounds(world));
    });
    world.outcome()?;

    if mode == Mode::Share { share::verdict::finish(world) } else { verdict::finish(world) }
}

/// Injects all faults in a shuffled order, one at a time, and repeats that until the time is over.
fn inject_rounds(world: &World<'_>) -> Result {
    let args = world.args;
    let mut random = fastrand::Rng::with_seed(args.seed);
    let mut faults = if args.faults.is_empty() { Fault::value_variants() } else { &args.faults }.to_vec();
    faults.retain(|fault| fault.applies_to(args));
    let owners = if args.owners.is_empty() { OfOwner::value_variants() } else { &args.owners };
    let mut round = Vec::new();
    for fault in faults {
        match fault.change() {
            Some(_) => round.extend(owners.iter().map(|owner| (fault, Some(*owner)))),
            None => round.push((fault, None)),
        }
    }
    world.recover()?;
    let end = Instant::now() + Duration::from_secs(60) * args.minutes;
    let mut may_end = args.minutes < FULL_RUN && !args.whole_round;
    loop {
        random.shuffle(&mut round);
        for &(fault, owner) in &round {
            if may_end
                && Instant::now() >= end
                && (args.coordination != Mode::Moving || lock(&world.tally).switches >= 2)
            {
                return Ok(());
            }
            let name =
                owner.map_or(fault.to_string(), |owner| format!("{fault} with {owner:?}").to_lowercase());
            world.log(&name);
            match fault.change().zip(owner) {
                Some((of_topic, of_owner)) => changes::combine(world, of_topic, of_owner, &mut random),
                None => fault.inject(world, &mut random),
            }?;
            world.recover()?;
            *lock(&world.tally).faults.entry(name).or_default() += 1;
        }
        may_end = true;
    }
}

/// The topic to which a group emits one record for each record of [`TOPIC`].
fn output_topic(group: &str) -> String {
    format!("output-{group}")
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
