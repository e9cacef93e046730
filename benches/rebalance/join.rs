//! A third member joins a broker group: Troupe against the Java consumer, with equal settings.
//!
//! Time zero is the new member's first connection, so neither its start nor a JVM's warm-up counts. The time ends when
//! every partition has delivered a record to its final reader, less the time for which the partition had no record.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use troupe_cluster::{Cluster, KafkaVersion, Proxy};

use crate::flow::{Readers, longest_wait, settle};
use crate::group::LIMIT;
use crate::member::{Member, java, lost, millis, now, troupe};
use crate::table::{Spread, show};
use crate::{Arguments, Result, set_up};

const KAFKA: KafkaVersion = KafkaVersion::V4_1_1;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, clap::ValueEnum)]
pub enum Protocol {
    Range,
    CooperativeSticky,
    /// KIP-848
    Consumer,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Client {
    Troupe,
    Java,
}

/// The times of one join, in milliseconds.
#[derive(Debug)]
pub struct Outcome {
    flowing: f64,
    longest_wait: f64,
    held_up: f64,
}

pub type Outcomes = BTreeMap<(Protocol, Client), Vec<Outcome>>;

pub fn measure(arguments: &Arguments, partitions: usize) -> Result<Outcomes> {
    let builder = Cluster::builder()
        .kafka(KAFKA)
        .broker_property("group.consumer.min.heartbeat.interval.ms", "1")
        .broker_property("group.consumer.heartbeat.interval.ms", arguments.heartbeat_ms.to_string());
    let (cluster, load) = set_up(builder, partitions)?;
    let mut outcomes = Outcomes::new();
    for kind in arguments.protocols.iter().flat_map(|it| [(*it, Client::Troupe), (*it, Client::Java)]) {
        let start = |servers: String| start(arguments, kind, &servers, &cluster);
        let (mut members, mut past) =
            (vec![start(cluster.bootstrap())?, start(cluster.bootstrap())?], Vec::new());
        for round in 0..arguments.rounds {
            settle(&mut members, partitions)?;
            let bootstrap = Proxy::start(cluster.bootstrap())?;
            members.push(start(bootstrap.address())?);
            let zero = first_connection(&bootstrap)?;
            load.begin();
            let readers = settle(&mut members, partitions)?;
            let outcome = Outcome {
                flowing: millis(
                    all_flowing(&members, &readers).ok_or("the new member has no partition")? - zero,
                ),
                longest_wait: millis(longest_wait(&members, zero)),
                held_up: load.longest().as_secs_f64() * 1000.0,
            };
            eprintln!("{partitions} partitions, round {round}, {kind:?}: {outcome:?}");
            outcomes.entry(kind).or_default().push(outcome);
            let mut third = members.remove(2);
            third.process.terminate()?;
            third.process.wait()?;
            past.push(third);
        }
        if kind.1 == Client::Troupe && lost(members.iter().chain(&past)) > 0 {
            return Err(format!("{kind:?} has lost records").into());
        }
    }
    load.end()?;
    Ok(outcomes)
}

fn start(
    arguments: &Arguments,
    (protocol, client): (Protocol, Client),
    servers: &str,
    cluster: &Cluster,
) -> Result<Member> {
    let group = format!("{protocol:?}-{client:?}");
    let properties = match protocol {
        Protocol::Consumer => vec!["group.protocol=consumer".to_owned()],
        Protocol::Range | Protocol::CooperativeSticky => vec![
            format!("partition.assignment.strategy=org.apache.kafka.clients.consumer.{protocol:?}Assignor"),
            format!("heartbeat.interval.ms={}", arguments.heartbeat_ms),
        ],
    };
    if client == Client::Troupe {
        return Member::spawn(
            troupe(arguments, ["--bootstrap-server", servers], &group, &properties),
            arguments,
        );
    }
    let mut command = java("JavaMember", KAFKA)?;
    command.args(properties).args([format!("group.id={group}"), format!("bootstrap.servers={servers}")]);
    command.arg(format!("warm.bootstrap.servers={}", cluster.bootstrap()));
    Member::spawn(command, arguments)
}

fn first_connection(bootstrap: &Proxy) -> Result<i64> {
    let begun = Instant::now();
    while bootstrap.accepted() == 0 {
        if begun.elapsed() > LIMIT {
            return Err("the new member has not connected; run with --log warn".into());
        }
        sleep(Duration::from_millis(1));
    }
    Ok(now())
}

/// When the last partition flowed to its reader. Only deliveries from the new member's first one on count.
fn all_flowing(members: &[Member], readers: &Readers) -> Option<i64> {
    let from = members.last()?.delivered().first()?.at;
    let mut firsts = BTreeMap::new();
    for (index, member) in members.iter().enumerate() {
        for it in member.delivered().iter().filter(|it| it.at >= from && readers[&it.partition] == index) {
            firsts.entry(it.partition).or_insert(it.at - (it.produced - from).max(0));
        }
    }
    firsts.into_values().max()
}

pub fn print(results: &[(usize, Outcomes)]) {
    println!(
        "| | | all flowing | x Java | longest wait of a record | producer held up |\n|---|---|---|---|---|---|"
    );
    for (partitions, outcomes) in results {
        for ((protocol, client), joins) in outcomes {
            let flowing = |client| Spread::of(&outcomes[&(*protocol, client)], |it| it.flowing);
            let ratio =
                flowing(*client).zip(flowing(Client::Java)).map_or(f64::NAN, |(it, java)| it.0 / java.0);
            println!(
                "| {partitions} partitions, {protocol:?} | {client:?} | {} | {ratio:.2} | {} | {} |",
                show(flowing(*client)),
                show(Spread::of(joins, |it| it.longest_wait)),
                show(Spread::of(joins, |it| it.held_up)),
            );
        }
    }
}
