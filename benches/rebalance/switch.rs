//! `troupe groups move` switches a balanced group of three bridge members with default settings, in both directions.
//!
//! A pause is measured as the time from a record's production to its delivery. That can understate the pause of a single
//! partition by up to the interval between its records. The row "no switch" is the machine's own noise.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use troupe_cluster::Cluster;

use crate::flow::{longest_wait, settle};
use crate::member::{Member, lost, millis, now, troupe};
use crate::table::{Spread, show};
use crate::{Arguments, Result, set_up};

const GROUP: &str = "moving";
/// How long the group is observed after the command: two heartbeat intervals, in which further rebalances would start.
const AFTERMATH: Duration = Duration::from_secs(6);

/// One switch. Times are in milliseconds.
#[derive(Debug)]
pub struct Outcome {
    command: f64,
    pause: f64,
    /// Partitions that another member delivered at any time.
    moved: usize,
    held_up: f64,
}

/// By the value of `--to`.
pub type Outcomes = BTreeMap<Option<&'static str>, Vec<Outcome>>;

pub fn measure(arguments: &Arguments, partitions: usize) -> Result<Outcomes> {
    let (cluster, load) = set_up(Cluster::builder(), partitions)?;
    let (zookeeper, bootstrap) = (cluster.zookeeper_connect(), cluster.bootstrap());
    let properties = ["troupe.coordination=bridge".to_owned(), format!("bootstrap.servers={bootstrap}")];
    let start =
        |_| Member::spawn(troupe(arguments, ["--zookeeper", &zookeeper], GROUP, &properties), arguments);
    let mut members = (0..3).map(start).collect::<Result<Vec<_>>>()?;
    let mut readers = settle(&mut members, partitions)?;
    let mut outcomes = Outcomes::new();
    for to in [None, Some("kafka"), Some("zookeeper")].repeat(arguments.rounds) {
        load.begin();
        let begun = now();
        if let Some(to) = to {
            let mut command = Command::new(env!("CARGO_BIN_EXE_troupe"));
            command.args(["groups", "move", "--zookeeper", &zookeeper, "--bootstrap-server", &bootstrap]);
            let output = command.args(["--group", GROUP, "--to", to, "--execute"]).output()?;
            if !output.status.success() {
                return Err(format!("the move to {to} failed: {output:?}").into());
            }
        }
        let command = millis(now() - begun);
        sleep(AFTERMATH);
        let before = std::mem::replace(&mut readers, settle(&mut members, partitions)?);
        let mut moved = BTreeSet::new();
        for (index, member) in members.iter().enumerate() {
            let delivered = member.delivered();
            let read = delivered.iter().rev().take_while(|it| it.at >= begun).map(|it| it.partition);
            moved.extend(read.filter(|partition| before[partition] != index));
        }
        let (pause, held_up) = (millis(longest_wait(&members, begun)), load.longest().as_secs_f64() * 1000.0);
        let outcome = Outcome { command, pause, moved: moved.len(), held_up };
        eprintln!("{partitions} partitions, {}: {outcome:?}", title(to));
        outcomes.entry(to).or_default().push(outcome);
    }
    load.end()?;
    match lost(members.iter()) {
        0 => Ok(outcomes),
        lost => Err(format!("the group has lost {lost} records").into()),
    }
}

fn title(to: Option<&str>) -> String {
    to.map_or_else(|| "no switch".to_owned(), |to| format!("to {to}"))
}

pub fn print(results: &[(usize, Outcomes)]) {
    println!("| | command | longest pause | partitions moved | producer held up |\n|---|---|---|---|---|");
    for (partitions, outcomes) in results {
        for (to, switches) in outcomes {
            println!(
                "| {partitions} partitions, {} | {} | {} | {} | {} |",
                title(*to),
                show(to.and(Spread::of(switches, |it| it.command))),
                show(Spread::of(switches, |it| it.pause)),
                show(Spread::of(switches, |it| it.moved as f64)),
                show(Spread::of(switches, |it| it.held_up)),
            );
        }
    }
}
