//! `cargo sim --seeds N [--from S]` runs seeds until one fails, and prints its event log and its shrunk story.
#![expect(clippy::print_stdout, reason = "the program prints its reports")]

use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

use clap::Parser;
use troupe_simulation::{
    BROKER_SEEDS, COMBINATION_SEEDS, Choice, MemberLog, Report, SHARE_SEEDS, STORE_SEEDS, Story, choices_of,
    run_story, shrink, unmet_pairs,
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
    /// Of those seeds, run only the combinations with this choice. Repeat the flag to require several.
    #[arg(long, value_name = "CHOICE", hide_possible_values = true)]
    with: Vec<Choice>,
    /// Run only fresh seeds of share groups.
    #[arg(long, conflicts_with_all = ["from", "combinations", "with"])]
    share: bool,
    /// Run only fresh seeds of applications with their own store.
    #[arg(long, conflicts_with_all = ["from", "combinations", "with", "share"])]
    stores: bool,
    /// Run each seed's application through this many stories. This affects only the seeds from 120000000000 on.
    #[arg(long, default_value_t = 1)]
    stories: u64,
    /// Run the story that a failure has printed, with the application of the seed in --from.
    #[arg(long, value_name = "LINE", requires = "from", conflicts_with_all = ["seeds", "stories"])]
    story: Option<String>,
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
    if let Some(line) = &args.story {
        let has_passed = run_and_print(from, Story::Line(line), &args).wrong.is_none();
        return if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }

    let (mut failed, mut met) = (Vec::new(), Vec::new());
    for seed in from..from.saturating_add(args.seeds) {
        let seed = match args.from {
            Some(_) => seed,
            None if args.combinations => COMBINATION_SEEDS + seed,
            None if args.share => SHARE_SEEDS + seed,
            None if args.stores => STORE_SEEDS + seed,
            None => seed + seed % 15 * BROKER_SEEDS,
        };
        if args.with.iter().any(|choice| !choices_of(seed).contains(choice)) {
            continue;
        }

        for number in (seed..).take(args.stories as usize) {
            let report = run_and_print(seed, Story::Drawn(number), &args);
            met.push(report.met);

            if report.wrong.is_some() {
                failed.push(seed);
                break;
            }
        }
        if !failed.is_empty() && !args.keep_going {
            break;
        }
    }
    if met.is_empty() {
        println!("no seed was run; raise --seeds");
        return ExitCode::FAILURE;
    }
    if args.seeds > 1
        && args.with.is_empty()
        && (args.combinations || (COMBINATION_SEEDS..SHARE_SEEDS).contains(&from))
    {
        let unmet = unmet_pairs(&met);
        println!("{} supported pairs of choices never met: {unmet:?}", unmet.len());
    }
    if failed.is_empty() {
        return ExitCode::SUCCESS;
    }
    println!(
        "failed seeds: {failed:?}; replay one with: cargo sim --seeds 1 --stories {} --from {}",
        args.stories, failed[0]
    );
    ExitCode::FAILURE
}

/// Returns a seed derived from the system clock.
fn fresh_seed() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    now.as_millis() as u64 % 1_000_000_000
}

/// Runs one story, and prints its result. For the last run, a failure also gets its event log and is shrunk.
fn run_and_print(seed: u64, story: Story<'_>, args: &Args) -> Report {
    let log = if args.trace { MemberLog::Included } else { MemberLog::Omitted };
    let mut report = run_story(seed, story, log);

    let is_explained = report.wrong.is_some() && !args.keep_going;
    if is_explained && !args.trace {
        report = run_story(seed, story, MemberLog::Included);
    }
    if is_explained || args.trace {
        report.trace.iter().for_each(|line| println!("{line}"));
    }
    println!("{report}");

    if is_explained && let Some(failure) = shrink(&report) {
        println!("\n{failure}\nHere, that is: cargo sim --from {seed} --story '{}'", failure.replay_line());
    }
    report
}
