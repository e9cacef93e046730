//! `troupe groups reset`.
//!
//! - `target` and `scope`: the new position, and the partitions to reset.
//! - `plan`: the old and new offset of each partition.
//! - `zookeeper` and `kafka`: read a group, check that it is stopped, and write its offsets.
//! - `old`: the output of Kafka's own tools.

mod kafka;
mod old;
mod plan;
mod scope;
mod target;
mod zookeeper;

use std::io::{self, Write};

use futures_util::stream::{self, StreamExt};
use kafka_troupe::admin::{KafkaAdmin, ZooKeeperAdmin};
use kafka_troupe_proto::group::reset::file::ResetRow;

use super::AT_A_TIME;
use crate::exit::{self, Failure, Outcome, finish};
use crate::offset_row::OffsetRow;
use crate::output::Output;
use crate::output::old::print_lines;
use crate::servers::Servers;
use plan::{Plan, Written};
use scope::Scope;
use target::Target;

const HELP: &str = "\
With --zookeeper, offsets are set wherever the group stores them: in ZooKeeper, in Kafka, or in both. Use
--bootstrap-server alone only for a group that Kafka coordinates, because members in ZooKeeper are then not detected.

A group is left unchanged (exit code 1) if it has members, or if the new offset of any partition cannot be determined.
An offset outside the log is clamped to the start or end of the log, with a note.";

#[derive(clap::Args)]
#[command(after_help = HELP)]
pub struct Args {
    #[command(flatten)]
    pub servers: Servers,
    /// The group to reset; may be repeated
    #[arg(long, required = true, value_name = "GROUP")]
    pub group: Vec<String>,
    /// A topic, or some of its partitions (orders:0,1); may be repeated
    #[arg(long, value_name = "TOPIC[:P,P]")]
    pub topic: Vec<String>,
    /// Reset every partition for which the group has an offset, also in its retry topics
    #[arg(long, conflicts_with = "topic")]
    pub all_topics: bool,
    #[command(flatten)]
    pub target: target::TargetArgs,
    /// Write the new offsets
    #[arg(long, conflicts_with = "dry_run")]
    pub execute: bool,
    /// Only show the new offsets (this is the default)
    #[arg(long)]
    pub dry_run: bool,
    /// Print CSV for --from-file instead of a table: topic,partition,offset, or with several groups
    /// group,topic,partition,offset
    #[arg(long)]
    pub export: bool,
}

/// Resets offsets.
pub async fn run(args: Args, output: Output) -> Outcome {
    let target = args.target.read()?;
    let scope = Scope::of(&args.topic, args.all_topics, &target)?;

    let mut names = args.group.clone();
    names.sort_unstable();
    names.dedup();
    target.check(&names)?;

    args.servers.require_one()?;
    let (zookeeper, kafka) = if args.servers.zookeeper.is_some() {
        let zookeeper = args.servers.zookeeper().await?;
        let kafka = args.servers.kafka_beside(&zookeeper).await?;
        (Some(zookeeper), kafka)
    } else {
        (None, args.servers.kafka().await?)
    };

    let resets =
        names.iter().map(|name| reset(zookeeper.as_ref(), &kafka, name, &scope, &target, args.execute));
    let results = stream::iter(resets).buffered(AT_A_TIME).collect().await;
    if let Some(zookeeper) = zookeeper {
        zookeeper.close().await;
    }

    report(&args, results, output)
}

/// Resets one group, which is coordinated through `zookeeper` if that is set. Each group has its own result,
/// so that one failure neither stops nor hides the others.
async fn reset(
    zookeeper: Option<&ZooKeeperAdmin>,
    kafka: &KafkaAdmin,
    group: &str,
    scope: &Scope,
    target: &Target,
    execute: bool,
) -> Result<Plan, Failure> {
    let found = match zookeeper {
        Some(zookeeper) => zookeeper::find(zookeeper, kafka, group).await?,
        None => kafka::find(kafka, group).await?,
    };

    let selection = scope.select(group, &found, target, kafka).await?;
    let mut plan = Plan::of(group, found, target, selection.keys, kafka).await;
    plan.refusals.extend(selection.unmatched);
    plan.warnings.extend(scope.omissions(&plan.found, kafka).await);

    if execute && plan.refusals.is_empty() {
        let mut written = Written::default();
        match zookeeper {
            Some(zookeeper) => zookeeper::write(zookeeper, kafka, &plan, &mut written).await,
            None => kafka::write(kafka, &plan, &mut written).await,
        }
        plan.set_written(written);
    }

    Ok(plan)
}

/// Prints the results of all groups.
fn report(args: &Args, results: Vec<Result<Plan, Failure>>, output: Output) -> Outcome {
    let has_several_groups = results.len() > 1;
    let mut plans = Vec::new();
    let mut failures = Vec::new();
    for result in results {
        match result {
            Ok(plan) => plans.push(plan),
            Err(failure) => failures.push(failure),
        }
    }

    let rows: Vec<_> = plans.iter().flat_map(|plan| plan.rows.iter().cloned()).collect();
    let printed = match output {
        _ if args.export => export(&rows, has_several_groups, output),
        _ if plans.is_empty() => Ok(()),
        Output::Old(format) => print_lines(&old::lines(&plans, format)),
        _ => output.print(&rows),
    };

    let lacks_note_column = args.export || matches!(output, Output::Old(_));
    if lacks_note_column {
        for row in &rows {
            row.report_note();
        }
    }
    for plan in &plans {
        report_problems(plan);
        let write_failures = plan.written.failures.iter();
        failures.extend(write_failures.map(|why| Failure::work(format!("{}: {why}", plan.group))));
    }
    report_effects(args, &plans);

    // The last failure determines the exit code, and is printed at the exit.
    let last_failure = failures.pop();
    for why in &failures {
        say!("{why}");
    }
    finish(printed, exit::outcome(last_failure, plans.iter().all(Plan::is_ok)))
}

/// Writes a group's warnings, its refusals and the signs that it is in use to stderr.
fn report_problems(Plan { group, refusals, warnings, written, .. }: &Plan) {
    for what in warnings {
        say!("warning: {group}: {what}");
    }
    for why in refusals {
        say!("{group}: not reset: {why}");
    }
    for why in &written.in_use {
        say!("{group}: {why}");
    }
}

/// Says on stderr which groups the reset creates, and whether it was only a dry run.
fn report_effects(args: &Args, plans: &[Plan]) {
    for Plan { group, .. } in plans.iter().filter(|plan| plan.creates_group()) {
        if args.execute {
            say!("{group}: the group did not exist and was created");
        } else {
            say!("{group}: the group does not exist; --execute would create it");
        }
    }

    if !args.execute && plans.iter().any(|plan| plan.refusals.is_empty()) {
        say!("dry run: no offset was set; add --execute to apply the changes");
    }
}

/// Prints the CSV that `--from-file` reads. Under the name of Kafka's tool, an empty line follows it.
fn export(rows: &[OffsetRow], has_several_groups: bool, output: Output) -> io::Result<()> {
    let mut out = io::stdout().lock();
    for row in rows {
        let Some(offset) = row.new_offset else { continue };
        let group = has_several_groups.then(|| row.group.clone());
        writeln!(out, "{}", ResetRow { group, key: row.key(), offset })?;
    }

    if matches!(output, Output::Old(_)) {
        writeln!(out)?;
    }
    out.flush()
}
