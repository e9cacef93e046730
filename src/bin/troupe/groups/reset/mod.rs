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
use kafka_troupe::proto::group::reset::file::ResetRow;

use super::AT_A_TIME;
use crate::exit::{Answer, Failure, Outcome, finish};
use crate::offset_row::OffsetRow;
use crate::output::Output;
use crate::output::old::print_lines;
use crate::servers::Servers;
use plan::{Found, Plan, Written};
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
    /// Reset every partition for which the group has an offset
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
    let places = Places::of(&args.servers).await?;
    let done = reset(&places, &names, &scope, &target, args.execute).await;
    if let Some(zookeeper) = places.zookeeper {
        zookeeper.close().await;
    }
    done.end(&args, names.len() > 1, output)
}

struct Places {
    /// Set if the groups are coordinated through ZooKeeper.
    zookeeper: Option<ZooKeeperAdmin>,
    kafka: KafkaAdmin,
}

impl Places {
    async fn of(servers: &Servers) -> Result<Self, Failure> {
        servers.require_one()?;
        if servers.zookeeper.is_none() {
            return Ok(Self { zookeeper: None, kafka: servers.kafka().await? });
        }
        let zookeeper = servers.zookeeper().await?;
        let kafka = servers.kafka_beside(&zookeeper).await?;
        Ok(Self { zookeeper: Some(zookeeper), kafka })
    }

    async fn find(&self, group: &str) -> Result<Found, Failure> {
        match &self.zookeeper {
            Some(zookeeper) => zookeeper::find(zookeeper, &self.kafka, group).await,
            None => kafka::find(&self.kafka, group).await,
        }
    }

    async fn write(&self, plan: &Plan) -> Written {
        match &self.zookeeper {
            Some(zookeeper) => zookeeper::write(zookeeper, &self.kafka, plan).await,
            None => kafka::write(&self.kafka, plan).await,
        }
    }
}

/// The results of all groups.
#[derive(Default)]
struct Done {
    plans: Vec<Plan>,
    failures: Vec<Failure>,
}

/// Resets each group independently, so that one failure neither stops nor hides the others.
async fn reset(places: &Places, names: &[String], scope: &Scope, target: &Target, execute: bool) -> Done {
    let mut done = Done::default();
    let resets = names.iter().map(async |name| {
        let mut plan = plan(places, name, scope, target).await?;
        if execute && plan.refusals.is_empty() {
            plan.note(places.write(&plan).await);
        }
        Ok(plan)
    });
    for reset in stream::iter(resets).buffered(AT_A_TIME).collect::<Vec<_>>().await {
        match reset {
            Ok(plan) => done.plans.push(plan),
            Err(failure) => done.failures.push(failure),
        }
    }
    done
}

async fn plan(places: &Places, group: &str, scope: &Scope, target: &Target) -> Result<Plan, Failure> {
    let found = places.find(group).await?;
    let (keys, missing) = scope.keys(group, &found, target, &places.kafka).await?;
    let mut plan = Plan::of(group, found, target, keys, &places.kafka).await;
    plan.refusals.extend(missing);
    Ok(plan)
}

impl Done {
    fn end(mut self, args: &Args, of_several: bool, output: Output) -> Outcome {
        let rows: Vec<_> = self.plans.iter().flat_map(|plan| plan.rows.iter().cloned()).collect();
        let printed = match output {
            Output::Old(_) if args.export => {
                export(&rows, of_several).and_then(|()| print_lines(&[String::new()]))
            }
            _ if args.export => export(&rows, of_several),
            _ if self.plans.is_empty() => Ok(()),
            Output::Old(format) => print_lines(&old::lines(&self.plans, format)),
            _ => output.print(&rows),
        };
        if args.export || matches!(output, Output::Old(_)) {
            rows.iter().for_each(OffsetRow::report_note);
        }
        for Plan { group, refusals, written, .. } in &self.plans {
            refusals.iter().for_each(|why| say!("{group}: not reset: {why}"));
            written.in_use.iter().for_each(|why| say!("{group}: {why}"));
            self.failures.extend(written.failures.iter().map(|why| Failure::work(format!("{group}: {why}"))));
        }
        for Plan { group, .. } in self.plans.iter().filter(|plan| plan.creates_group()) {
            match args.execute {
                true => say!("{group}: the group did not exist and was created"),
                false => say!("{group}: the group does not exist; --execute would create it"),
            }
        }
        if !args.execute && self.plans.iter().any(|plan| plan.refusals.is_empty()) {
            say!("dry run: no offset was set; add --execute to apply the changes");
        }
        let last = self.failures.pop();
        self.failures.iter().for_each(|why| say!("{why}"));
        let outcome = match last {
            Some(failure) => Err(failure),
            None if self.plans.iter().all(Plan::is_ok) => Ok(Answer::Yes),
            None => Ok(Answer::No),
        };
        finish(printed, outcome)
    }
}

/// Prints the CSV that `--from-file` reads.
fn export(rows: &[OffsetRow], of_several: bool) -> io::Result<()> {
    let mut out = io::stdout().lock();
    for row in rows {
        let Some(offset) = row.new_offset else { continue };
        let group = of_several.then(|| row.group.clone());
        writeln!(out, "{}", ResetRow { group, key: row.key(), offset })?;
    }
    out.flush()
}
