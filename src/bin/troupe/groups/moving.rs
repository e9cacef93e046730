//! `troupe groups move`: moves a running group from ZooKeeper to the brokers, or back.

use std::io;
use std::time::Duration;

use kafka_troupe::admin::{
    AdminError, GroupMove, MoveBlocker, MovePlan, MoveStep, MoveTarget, ZooKeeperAdmin,
};
use serde_json::{Value, json};

use super::Coordination;
use crate::exit::{Answer, Failure, Outcome, finish};
use crate::output::old::print_lines;
use crate::output::progress::Progress;
use crate::output::shown::shown;
use crate::output::{Output, print_json};
use crate::servers::Servers;

const HELP: &str = "\
A group moves in three steps, and consumes throughout:
  1. Restart its members one by one with troupe.coordination=bridge.
  2. Run this command with --execute until it succeeds. Start only bridges meanwhile.
  3. Restart the members one by one with troupe.coordination=kafka (or zookeeper, with dual commit).

Without --execute, the command prints the group's stage, what blocks the move, and the next step. With it, the command
waits until nothing blocks the move, switches the group by one write to ZooKeeper, and waits until all members have
followed. You can kill it at any moment and run it again. Exits with 1 if something still blocks the move.";

/// How many blockers a line of progress names.
const MAX_NAMED_BLOCKERS: usize = 3;

/// The group and the direction of its move.
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub struct Args {
    #[command(flatten)]
    servers: Servers,
    /// The group to move
    #[arg(long, value_name = "GROUP")]
    group: String,
    /// The system that is to coordinate the group
    #[arg(long, value_enum, value_name = "zookeeper|kafka", hide_possible_values = true)]
    to: Coordination,
    /// Move the group
    #[arg(long, conflicts_with = "dry_run")]
    execute: bool,
    /// Only show the state of the move (this is the default)
    #[arg(long)]
    dry_run: bool,
    /// Switch even if checks fail, which can repeat or skip records; meant for a moved group that ZooKeeper
    /// has lost
    #[arg(long)]
    force: bool,
    /// How long --execute waits for the members, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 120_000)]
    within: u64,
}

/// Shows or makes the move.
pub async fn run(args: Args, output: Output) -> Outcome {
    let plan = args.servers.with_zookeeper(async |zookeeper| plan_or_move(&args, zookeeper).await).await?;
    let printed = print(&args, &plan, output);

    let within = args.within;
    if !args.execute {
        say!("dry run: nothing was changed");
    } else if plan.step == MoveStep::Prepare {
        say!("the move is still blocked after {within} ms; nothing was changed");
    } else if plan.step == MoveStep::Wait {
        say!("not all members have followed after {within} ms; run this command again");
    }

    let answer = if plan.blockers.is_empty() { Answer::Yes } else { Answer::No };
    finish(printed, Ok(answer))
}

/// Plans the move, and with `--execute` makes it. Returns the last plan, also if the move is incomplete.
async fn plan_or_move(args: &Args, zookeeper: &ZooKeeperAdmin) -> Result<MovePlan, Failure> {
    let kafka = args.servers.kafka_beside(zookeeper).await?;
    let target = match args.to {
        Coordination::Kafka => MoveTarget::Kafka,
        Coordination::ZooKeeper => MoveTarget::ZooKeeper,
    };
    let request =
        GroupMove::to(target).with_force(args.force).with_timeout(Duration::from_millis(args.within));
    if !args.execute {
        return Ok(zookeeper.plan_move(&args.group, &kafka, request).await?);
    }

    let progress = Progress::waiting("moving the group");
    let on_progress = |plan: &MovePlan| progress.beside(|| report_progress(args, plan));
    match zookeeper.move_group(&args.group, &kafka, request, on_progress).await {
        Err(AdminError::MoveIncomplete { plan, .. }) => Ok(*plan),
        moved => Ok(moved?),
    }
}

/// Writes one line of progress to stderr.
fn report_progress(args: &Args, plan: &MovePlan) {
    let mut blockers: Vec<_> =
        plan.blockers.iter().take(MAX_NAMED_BLOCKERS).map(ToString::to_string).collect();
    if plan.blockers.len() > MAX_NAMED_BLOCKERS {
        blockers.push(format!("and {} more", plan.blockers.len() - MAX_NAMED_BLOCKERS));
    }

    match plan.step {
        MoveStep::Prepare => say!("waiting to switch: {}", blockers.join("; ")),
        MoveStep::Switch => {
            for warning in &plan.warnings {
                say!("warning: {warning}");
            }
            say!("switching group {:?} to {}", args.group, args.to);
        }
        MoveStep::Wait => say!("waiting for the members: {}", blockers.join("; ")),
        _ => say!("group {:?} is coordinated by {}", args.group, args.to),
    }
}

fn print(args: &Args, plan: &MovePlan, output: Output) -> io::Result<()> {
    if output == Output::Json {
        return print_json(&[json!({
            "group": args.group,
            "to": args.to,
            "stage": plan.stage.name(),
            "step": plan.step.name(),
            "registered": plan.registered,
            "blockers": Value::from_iter(plan.blockers.iter().map(as_json)),
            "warnings": Value::from_iter(plan.warnings.iter().map(as_json)),
            "next": plan.advice(),
        })]);
    }

    let line = |label: &str, text: &dyn ToString| format!("{label:<12}{}", shown(&text.to_string()));
    let mut lines = vec![
        line("Group:", &args.group),
        line("Stage:", &plan.stage),
        line("Members:", &format!("{} in ZooKeeper", plan.registered)),
    ];
    lines.extend(plan.blockers.iter().map(|blocker| line("Blocked by:", blocker)));
    lines.extend(plan.warnings.iter().map(|warning| line("Warning:", warning)));
    lines.push(line("Next step:", &plan.advice()));

    print_lines(&lines)
}

fn as_json(blocker: &MoveBlocker) -> Value {
    json!({
        "reason": blocker.name(),
        "member": blocker.member(),
        "topic": blocker.partition().map(|key| &*key.topic),
        "partition": blocker.partition().map(|key| key.partition),
        "why": blocker.to_string(),
    })
}
