//! `cargo sim --seeds N [--from S]` runs seeds until one fails, and prints its event log.
#![expect(clippy::print_stdout, reason = "the program prints its reports")]

use std::process::ExitCode;

use clap::Parser;
use troupe_simulation::{
    BROKER_SEEDS, COMBINATION_SEEDS, Choice, SHARE_SEEDS, STORE_SEEDS, choices_of, fresh_seed, replay, run,
    unmet_pairs,
};

/// Simulates whole groups on in-memory ZooKeeper and brokers, with seeded random faults.
#[derive(Parser)]
struct Args {
    /// The number of seeds to run.
    #[arg(long, default_value_t = 20)]
    seeds: u64,
    /// The first seed. Small seeds use ZooKeeper. Add 10000000000 for broker coordination, 20000000000 for changes
    /// to topics and their owners, and 40000000000 for the handlers of services or 80000000000 for pipelines. Seeds from
    /// 120000000000 on combine features, those from 130000000000 on run share groups, and those from 140000000000 on
    /// run an application with its own store.
    /// A change grows, recreates or truncates a topic, or removes an ACL, within 3 s of a change of owner. Services add
    /// marked errors, timeouts, outages, gathered batches and partition actors, and pipelines add faults of the writer.
    /// By default, seeds are derived from the current time and rotate through all ranges.
    #[arg(long)]
    from: Option<u64>,
    /// Run only fresh seeds that combine features.
    #[arg(long, conflicts_with = "from")]
    combinations: bool,
    /// Of those seeds, run only the combinations with this choice.
    #[arg(long, value_name = "CHOICE", hide_possible_values = true)]
    with: Option<Choice>,
    /// Run only fresh seeds of share groups.
    #[arg(long, conflicts_with_all = ["from", "combinations", "with"])]
    share: bool,
    /// Run only fresh seeds of applications with their own store.
    #[arg(long, conflicts_with_all = ["from", "combinations", "with", "share"])]
    stores: bool,
    /// Print the event log of every run.
    #[arg(long)]
    trace: bool,
    /// Continue after a failure.
    #[arg(long)]
    keep_going: bool,
}

fn main() -> ExitCode {
    let args = Args::parse();
    let from = args.from.unwrap_or_else(fresh_seed);
    let (mut failed, mut met) = (Vec::new(), Vec::new());
    for seed in from..from.saturating_add(args.seeds) {
        let seed = match args.from {
            Some(_) => seed,
            None if args.combinations => COMBINATION_SEEDS + seed,
            None if args.share => SHARE_SEEDS + seed,
            None if args.stores => STORE_SEEDS + seed,
            None => seed + seed % 15 * BROKER_SEEDS,
        };
        if args.with.is_some_and(|choice| !choices_of(seed).contains(&choice)) {
            continue;
        }
        let mut report = if args.trace { replay(seed) } else { run(seed) };
        if report.wrong.is_some() && !args.keep_going {
            report = replay(seed);
        }
        report.trace.iter().for_each(|line| println!("{line}"));
        println!("{report}");
        met.push(report.met);
        if report.wrong.is_some() {
            failed.push(seed);
            if !args.keep_going {
                break;
            }
        }
    }
    if met.is_empty() {
        println!("no seed was run; raise --seeds");
        return ExitCode::FAILURE;
    }
    if args.seeds > 1
        && args.with.is_none()
        && (args.combinations || (COMBINATION_SEEDS..SHARE_SEEDS).contains(&from))
    {
        let unmet = unmet_pairs(&met);
        println!("{} supported pairs of choices never met: {unmet:?}", unmet.len());
    }
    if failed.is_empty() {
        return ExitCode::SUCCESS;
    }
    println!("failed seeds: {failed:?}; replay one with: cargo sim --seeds 1 --from {}", failed[0]);
    ExitCode::FAILURE
}
