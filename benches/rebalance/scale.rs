//! One more member joins a large ZooKeeper group, last by name, which moves the most partitions. Afterwards a single
//! member of another group claims all partitions and commits them to Kafka.
//!
//! Each member is a process. The topic is empty, and fetches wait for 10 s: with the default of 100 ms, empty fetches
//! would keep the broker busy on the cores that it shares with ZooKeeper and all members.

use std::thread::sleep;
use std::time::{Duration, Instant};

use troupe_cluster::Cluster;

use crate::group::{LIMIT, QUIET};
use crate::member::{Member, millis, now, troupe};
use crate::ownership::Ownership;
use crate::table::{Spread, show};
use crate::{Arguments, Result, TOPIC, start_cluster};

const GROUP: &str = "scale";
const NEWCOMER: &str = "new";
/// By then the members have begun to check each other's owner nodes, and their cached leaders have expired.
const AFTERMATH: Duration = Duration::from_secs(10);
/// A member at rest sends fewer requests per second.
const AT_REST: u64 = 3;

/// One join.
#[derive(Debug)]
pub struct Join {
    /// Milliseconds from the registration until every partition had its final owner.
    owned: f64,
    moved: usize,
    /// ZooKeeper's requests until the owners had been unchanged for [`QUIET`].
    requests: u64,
    /// Its further requests until the group was at rest: the members' checks of each other, and heartbeats.
    afterwards: u64,
}

pub struct Outcome {
    joins: Vec<Join>,
    /// Milliseconds from the single member's registration until it owned all partitions, and until Kafka had all offsets.
    alone: [f64; 2],
}

struct Group<'a> {
    cluster: &'a Cluster,
    arguments: &'a Arguments,
    name: &'a str,
    partitions: usize,
    members: Vec<(String, Member)>,
    ownership: Ownership,
}

impl<'a> Group<'a> {
    fn new(cluster: &'a Cluster, arguments: &'a Arguments, name: &'a str, partitions: usize) -> Self {
        let ownership = Ownership::of(cluster, name);
        Self { cluster, arguments, name, partitions, members: Vec::new(), ownership }
    }

    fn start(&mut self, member: &str, more: &[&str]) -> Result {
        let mut properties = vec![format!("consumer.id={member}"), "fetch.wait.max.ms=10000".to_owned()];
        properties.extend(more.iter().map(ToString::to_string));
        let servers = ["--zookeeper", &self.cluster.zookeeper_connect()];
        let command = troupe(self.arguments, servers, self.name, &properties);
        self.members.push((member.to_owned(), Member::spawn(command, self.arguments)?));
        Ok(())
    }

    /// Polls until `is_done`. Fails if a member ends.
    fn wait(&mut self, what: &str, mut is_done: impl FnMut(&mut Self) -> Result<bool>) -> Result {
        let begun = Instant::now();
        loop {
            sleep(QUIET);
            if is_done(self)? {
                return Ok(());
            }
            for (name, member) in &mut self.members {
                if member.process.ended()?.is_some() {
                    return Err(format!("{name} has ended").into());
                }
            }
            if begun.elapsed() > LIMIT {
                return Err(format!("not within {LIMIT:?}: {what}").into());
            }
        }
    }

    fn settle(&mut self) -> Result {
        self.wait("all partitions are owned evenly", |group| {
            let names: Vec<_> = group.members.iter().map(|(name, _)| name.as_str()).collect();
            Ok(!group.ownership.read() && group.ownership.is_whole(group.partitions, &names))
        })
    }

    fn rest(&mut self) -> Result {
        sleep(AFTERMATH);
        let mut count = requests_so_far(self.cluster)?;
        self.wait("ZooKeeper is at rest", |group| {
            let before = std::mem::replace(&mut count, requests_so_far(group.cluster)?);
            Ok(count - before < AT_REST * (group.members.len() as u64 + 1))
        })
    }

    /// When `member` registered, and when each partition that has moved since then got its owner.
    fn moves(&self, member: &str) -> Result<(i64, Vec<i64>)> {
        let zero = self.ownership.registered(member).ok_or("the member is not registered")?;
        Ok((zero, self.ownership.owners().map(|(.., since)| since).filter(|since| *since >= zero).collect()))
    }

    fn join(&mut self) -> Result<Join> {
        self.settle()?;
        self.rest()?;
        let before = requests_so_far(self.cluster)?;
        self.start(NEWCOMER, &[])?;
        self.settle()?;
        let settled = requests_so_far(self.cluster)?;
        self.rest()?;
        let afterwards = requests_so_far(self.cluster)? - settled;
        // a later change of owners counts too
        self.settle()?;
        let (zero, moves) = self.moves(NEWCOMER)?;
        let (_, mut newcomer) = self.members.pop().ok_or("nobody to leave")?;
        newcomer.process.terminate()?;
        newcomer.process.wait()?;
        let owned = millis(moves.iter().max().map_or(0, |last| last - zero));
        Ok(Join { owned, moved: moves.len(), requests: settled - before, afterwards })
    }

    fn alone(mut self) -> Result<[f64; 2]> {
        let (client, count) = (self.cluster.client(), i32::try_from(self.partitions)?);
        // creates the offsets topic
        client.committed_offsets_of(self.name, TOPIC, 1)?;
        self.start(NEWCOMER, &["offsets.storage=kafka", "dual.commit.enabled=false"])?;
        self.wait("all offsets are in Kafka", |group| {
            Ok(client.committed_offsets_of(group.name, TOPIC, count)?.len() == group.partitions)
        })?;
        let committed = now();
        self.settle()?;
        let (zero, moves) = self.moves(NEWCOMER)?;
        Ok([moves.into_iter().max().unwrap_or(zero), committed].map(|at| millis(at - zero)))
    }
}

/// The number of requests that ZooKeeper has received, including reads, which its log omits.
fn requests_so_far(cluster: &Cluster) -> Result<u64> {
    let status = cluster.zookeeper().command("srvr")?;
    let count = status.lines().find_map(|line| line.strip_prefix("Received: "));
    Ok(count.ok_or("ZooKeeper's status has no count of requests")?.parse()?)
}

pub fn measure(arguments: &Arguments, partitions: usize) -> Result<Outcome> {
    let cluster = start_cluster(Cluster::builder(), partitions)?;
    eprintln!("{partitions} partitions have leaders");
    let (mut group, mut joins) = (Group::new(&cluster, arguments, GROUP, partitions), Vec::new());
    (0..arguments.members).try_for_each(|number| group.start(&format!("m{number:04}"), &[]))?;
    for round in 0..arguments.rounds {
        let join = group.join()?;
        eprintln!("{partitions} partitions, round {round}: {join:?}");
        joins.push(join);
    }
    group.members.iter().try_for_each(|(_, member)| member.process.terminate())?;
    group.members.iter_mut().try_for_each(|(_, member)| member.process.wait().map(drop))?;
    // with so long a name, 10,000 offsets exceed the broker's `message.max.bytes`
    let alone = Group::new(&cluster, arguments, &"alone".repeat(20), partitions).alone()?;
    Ok(Outcome { joins, alone })
}

pub fn print(members: usize, results: &[(usize, Outcome)]) {
    println!(
        "| | all owned | partitions moved | ZooKeeper requests | requests afterwards | all committed |\n\
         |---|---|---|---|---|---|"
    );
    for (partitions, Outcome { joins, alone: [owned, committed] }) in results {
        println!(
            "| {partitions} partitions, {members} -> {} | {} | {} | {} | {} | |",
            members + 1,
            show(Spread::of(joins, |it| it.owned)),
            show(Spread::of(joins, |it| it.moved as f64)),
            show(Spread::of(joins, |it| it.requests as f64)),
            show(Spread::of(joins, |it| it.afterwards as f64)),
        );
        println!("| {partitions} partitions, 0 -> 1 | {owned:.0} | {partitions} | | | {committed:.0} |");
    }
}
