//! `cargo sim [FAMILY]` runs seeds until one fails, and prints its event log and its shrunk story.
#![expect(clippy::print_stdout, reason = "the program prints its reports")]

use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

use clap::error::ErrorKind;
use clap::{CommandFactory as _, Parser, ValueEnum as _};
use troupe_simulation::{
    ALL_CHOICES, Choice, Family, MemberLog, Report, Story, choices_of, command_for, name_of, run_story,
    shrink, unmet_pairs,
};

/// Simulates whole groups on in-memory ZooKeeper and brokers, with seeded random faults.
#[derive(Parser)]
#[command(bin_name = "cargo sim")]
struct Args {
    /// The family of the seeds. By default, fresh seeds rotate through all families.
    family: Option<Family>,
    /// The number of seeds to run.
    #[arg(long, default_value_t = 20)]
    seeds: u64,
    /// The number of the first seed in its family. By default, it is derived from the current time.
    ///
    /// Without a family, the seed is absolute: each family has the next 10000000000, in the order above.
    #[arg(long)]
    from: Option<u64>,
    /// Run only the combinations with this choice. Repeat the flag to require several.
    #[arg(long, value_name = "CHOICE", hide_possible_values = true)]
    with: Vec<Choice>,
    /// Run each seed's application through this many stories, in `combinations`, `share` and `stores`.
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
    /// Print the selected seeds without running them.
    #[arg(long)]
    list: bool,
}

impl Args {
    /// The absolute seed for a number. Ends the program if the family has no such seed.
    fn seed(&self, number: u64) -> u64 {
        let all = Family::value_variants();
        let family = match self.family {
            Some(family) => family,
            None if self.from.is_some() => return number,
            None => all[(number % all.len() as u64) as usize],
        };

        family.seed(number).unwrap_or_else(|| {
            refuse(&format!("{family} has no seed {number}; for an absolute seed, omit the family"))
        })
    }

    /// The absolute seeds to run.
    fn selected_seeds(&self) -> impl Iterator<Item = u64> {
        if !self.with.is_empty() && self.family.is_some_and(|family| family != Family::Combinations) {
            refuse("only combinations have choices; remove --with");
        }

        let first = self.from.unwrap_or_else(fresh_number);
        let count = if self.story.is_some() { 1 } else { self.seeds };

        let seeds = (first..first.saturating_add(count)).map(|number| self.seed(number));
        seeds.filter(|seed| self.with.iter().all(|choice| choices_of(*seed).contains(choice)))
    }
}

fn refuse(reason: &str) -> ! {
    Args::command().error(ErrorKind::ArgumentConflict, reason).exit()
}

fn main() -> ExitCode {
    let args = Args::parse();

    if args.list {
        for seed in args.selected_seeds() {
            println!("{}", name_of(seed));
        }
        return ExitCode::SUCCESS;
    }
    if let (Some(line), Some(number)) = (&args.story, args.from) {
        let has_passed = run_and_print(args.seed(number), Story::Line(line), &args).wrong.is_none();
        return if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }

    let mut failed = Vec::new();
    let mut met = Vec::new();
    for seed in args.selected_seeds() {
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
        println!(
            "no seed was run; raise --seeds. Only the combinations from {ALL_CHOICES} on have all choices."
        );
        return ExitCode::FAILURE;
    }

    let family = args.family.or(args.from.map(Family::of));
    if args.seeds > 1 && args.with.is_empty() && family == Some(Family::Combinations) {
        let unmet = unmet_pairs(&met);
        println!("{} supported pairs of choices never met: {unmet:?}", unmet.len());
    }
    if failed.is_empty() {
        return ExitCode::SUCCESS;
    }

    let names = Vec::from_iter(failed.iter().copied().map(name_of));
    println!("failed seeds: {}", names.join(", "));
    println!("replay one with: {} --seeds 1 --stories {}", command_for(failed[0]), args.stories);
    ExitCode::FAILURE
}

/// Returns the number of a seed, derived from the system clock.
fn fresh_number() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    ALL_CHOICES + now.as_millis() as u64 % 1_000_000_000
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
        println!("\n{failure}\nHere, that is: {} --story '{}'", command_for(seed), failure.replay_line());
    }
    report
}
