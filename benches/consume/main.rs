//! Troupe as an application builds it, against the floor (fetch, walk, checksum) and other clients, on real brokers.
//!
//! `cargo bench --bench consume [-- --case cost,distance --only floor,handler ...]` builds the contenders in
//! `benches/peers`, starts brokers, fills topics, and runs each contender as a process, in turn, for several rounds.
//! It prints Markdown tables of medians and ranges. Machines are noisy: only ratios of one run count. Results are kept
//! in `benches/RESULTS.md`.
//!
//! A full run needs about 18 GB of page cache, and as much space in the temporary folder.

mod batches;
mod cases;
mod commits;
mod contender;
mod database;
mod link;
mod orders;
mod output;
mod produce;
mod produce_request;
mod rounds;
mod servers;
mod shares;
mod table;

use std::collections::BTreeSet;

use batches::Codec;
use cases::{Case, Distance, Workload};
use clap::Parser;
use contender::Contender;
use servers::Servers;
use troupe_cluster::KafkaVersion;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Lists are separated by commas, and replace the defaults of the cases that they name.
#[derive(Parser)]
struct Arguments {
    /// The cases to run [default: all]
    #[arg(long, value_delimiter = ',')]
    case: Vec<Case>,
    /// Run only these of each case's contenders
    #[arg(long, value_delimiter = ',')]
    only: Vec<Contender>,
    /// The number of rounds
    #[arg(long, default_value_t = 3)]
    runs: usize,
    /// Partitions of the topic (all cases)
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Vec<i32>,
    /// Links as MILLISECONDS of a round trip, or MILLISECONDS@MBIT; 0 is loopback (distance, backlog, and the cases that write)
    #[arg(long, value_delimiter = ',')]
    link: Vec<Distance>,
    /// Brokers of the cluster; the floor needs 1
    #[arg(long, default_value_t = 1)]
    brokers: usize,
    /// Codecs of the batches (cost)
    #[arg(long, value_delimiter = ',')]
    codec: Vec<Codec>,
    /// Bytes of a value (cost, distance, backlog, and the cases that write)
    #[arg(long, value_delimiter = ',')]
    size: Vec<usize>,
    /// Records in each filled topic, rounded up to whole batches
    #[arg(long)]
    records: Option<i64>,
    /// How long a run measures, in ms; a pipeline always copies its whole topic, and a quota allows its topic in this time
    #[arg(long)]
    millis: Option<u64>,
    /// The streams of a Troupe member
    #[arg(long)]
    streams: Option<u32>,
    /// The brokers' release [default: 3.9.1, 4.1.1 for groups, and 4.4.0 for share and jobs]
    #[arg(long)]
    kafka: Option<KafkaVersion>,
    /// A consumer property for Troupe; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    property: Vec<String>,
    /// The MiB that a tuned peer fetches from a distant broker, divided among the partitions (distance, backlog)
    #[arg(long, default_value_t = 32)]
    fetch_mib: i32,
    /// The jobs that each member runs at once (jobs)
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u32).range(1..))]
    window: Vec<u32>,
    /// The records that a tuned peer acquires with one fetch (share, jobs)
    #[arg(long)]
    acquire: Option<u32>,
    /// Measure nothing: print each contender's command, and keep the servers running until interrupted
    #[arg(long)]
    keep: bool,
    /// Run the programs of benches/peers as they were last built
    #[arg(long)]
    no_build: bool,
    /// What `cargo bench` adds
    #[arg(long, hide = true)]
    bench: bool,
}

fn main() -> Result {
    if !std::env::args().any(|argument| argument == "--bench") {
        println!("nothing to test: this is run by `cargo bench --bench consume`");
        return Ok(());
    }
    let arguments = Arguments::parse();
    let workloads = cases::plan(&arguments);
    if workloads.is_empty() {
        return Err("these options leave nothing to measure".into());
    }
    if !arguments.no_build {
        build(&workloads)?;
    }
    let (mut kept, mut results) = (Vec::new(), Vec::new());
    for workloads in workloads.chunk_by(|one, other| one.setup == other.setup) {
        let mut servers = Servers::start(workloads)?;
        let mut trickles = Vec::new();
        for turn in workloads.chunk_by(|one, other| one.case == other.case && one.case.runs_side_by_side()) {
            for workload in turn.iter().filter(|it| it.case != Case::Producer) {
                trickles.extend(servers.prepare(&workload.topic)?);
            }
            if arguments.keep {
                turn.iter().try_for_each(|workload| print_commands(workload, &servers, &arguments))?;
            } else {
                results.extend(rounds::measure(turn, &servers, &arguments));
                trickles.clear();
                for workload in turn.iter().filter(|workload| workload.has_long_backlog()) {
                    servers.discard(&workload.topic)?;
                }
            }
        }
        if arguments.keep {
            kept.push((trickles, servers));
        }
    }
    if arguments.keep {
        println!("# ready: every command uses a fresh group; end process {} to stop", std::process::id());
        loop {
            std::thread::park();
        }
    }
    table::print(&results);
    match results.iter().map(|it| it.failures).sum() {
        0 => Ok(()),
        failures => Err(format!("{failures} runs failed and are missing from the tables").into()),
    }
}

fn build(workloads: &[Workload]) -> Result {
    let mut programs = BTreeSet::new();
    for workload in workloads {
        programs.extend(workload.contenders.iter().map(|it| it.program()));
        programs.extend(workload.case.has_transactions().then_some(output::COUNTER));
        programs.extend(workload.link.listener().map(|_| servers::PROXY));
    }
    programs.into_iter().try_for_each(contender::Program::build)
}

fn print_commands(workload: &Workload, servers: &Servers, arguments: &Arguments) -> Result {
    for contender in &workload.contenders {
        let mut words = contender.command(workload, servers, arguments)?;
        if workload.case.writes() {
            output::create(&mut words, workload, servers)?;
        } else if workload.case.has_share_group() {
            shares::create(&mut words, servers)?;
        } else if workload.case == Case::Postgres {
            database::prepare(&mut words, workload, servers)?;
        }
        let quote =
            |word: &String| if word.contains([' ', '*', '?']) { format!("'{word}'") } else { word.clone() };
        let words: Vec<_> = words.iter().map(quote).collect();
        println!("# {workload}: {contender}\n{}", words.join(" "));
    }
    Ok(())
}
