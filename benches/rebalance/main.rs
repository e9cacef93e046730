//! How long a rebalance takes: a group of Troupe members against one of the old Scala consumer's, in one run.
//!
//! `cargo bench --bench rebalance [-- --partitions 1000 --rounds 5 ...]` starts a real ZooKeeper and broker for each
//! number of partitions, and producers that write to all of them. In each round each kind of member has a group of
//! its own, in turn: of two members that are settled, a third joins, leaves, joins again and is killed. Each member is
//! a process: `troupe consume`, or a warm JVM (`peers/java/Warm.java`). The times come from ZooKeeper's transaction log
//! and from the members' output. Machines are noisy: only ratios of one run count. Results are in `benches/RESULTS.md`.
//!
//! `--scenario join` measures a broker group, `switch` the move of a running group, and `scale` a
//! group of 100 members.

mod flow;
mod group;
mod join;
#[path = "../consume/link.rs"]
mod link;
mod load;
mod member;
mod ownership;
#[path = "../consume/produce_request.rs"]
mod produce_request;
mod scale;
mod switch;
mod table;

use std::collections::BTreeMap;
use std::error::Error;

use clap::{Parser, ValueEnum};
use group::{Group, Outcome};
use load::Load;
use member::Kind;
use troupe_cluster::{Cluster, ClusterBuilder, ClusterError, KafkaVersion};

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

const TOPIC: &str = "bench";
/// Kafka's TOPIC_ALREADY_EXISTS.
const EXISTS: i16 = 36;

#[derive(Clone, Copy, ValueEnum)]
enum Scenario {
    /// Joins, leaves and kills in a ZooKeeper group, against the Scala consumer
    Zookeeper,
    /// Joins in a broker group, against the Java consumer
    Join,
    /// The switch of a running group from ZooKeeper to the brokers and back
    Switch,
    /// A join in a large ZooKeeper group, and a single member that commits all its partitions to Kafka
    Scale,
}

#[derive(Parser)]
struct Arguments {
    /// What to measure
    #[arg(long, default_value = "zookeeper")]
    scenario: Scenario,
    /// The protocols of the join scenario
    #[arg(long, value_delimiter = ',', default_value = "range,cooperative-sticky,consumer")]
    protocols: Vec<join::Protocol>,
    /// The heartbeat interval of the join scenario; with a long one, the phase of the heartbeats decides the result
    #[arg(long, default_value_t = 100)]
    heartbeat_ms: u32,
    /// Numbers of partitions; 10000 in the scale scenario
    #[arg(long, value_delimiter = ',', default_value = "64", default_value_if("scenario", "scale", "10000"))]
    partitions: Vec<usize>,
    /// The size of the group before the join in the scale scenario
    #[arg(long, default_value_t = 100)]
    members: usize,
    /// How often each kind of group goes through all events
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Only these kinds of members in the zookeeper scenario: troupe, scala, scala-defaults
    #[arg(long, value_delimiter = ',')]
    only: Vec<Kind>,
    /// A consumer property for Troupe; may be given more than once
    #[arg(long, value_name = "KEY=VALUE")]
    property: Vec<String>,
    /// Members' logs of this level (RUST_LOG) go to stderr
    #[arg(long)]
    log: Option<String>,
    /// What `cargo bench` adds
    #[arg(long, hide = true)]
    bench: bool,
}

/// What happens to a group of two.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Event {
    /// A third joins.
    Join,
    /// The third leaves.
    Leave,
    /// The third is killed.
    Kill,
}

/// Of one number of partitions.
type Outcomes = BTreeMap<(Event, Kind), Vec<Outcome>>;

fn main() -> Result {
    if !std::env::args().any(|argument| argument == "--bench") {
        println!("nothing to test: this is run by `cargo bench --bench rebalance`");
        return Ok(());
    }
    let arguments = Arguments::parse();
    match arguments.scenario {
        Scenario::Zookeeper => table::print(&for_each_size(&arguments, measure)?),
        Scenario::Join => join::print(&for_each_size(&arguments, join::measure)?),
        Scenario::Switch => switch::print(&for_each_size(&arguments, switch::measure)?),
        Scenario::Scale => scale::print(arguments.members, &for_each_size(&arguments, scale::measure)?),
    }
    Ok(())
}

fn for_each_size<T>(
    arguments: &Arguments,
    measure: fn(&Arguments, usize) -> Result<T>,
) -> Result<Vec<(usize, T)>> {
    arguments.partitions.iter().map(|&partitions| Ok((partitions, measure(arguments, partitions)?))).collect()
}

/// Starts the servers and creates the topic.
fn start_cluster(builder: ClusterBuilder, partitions: usize) -> Result<Cluster> {
    let cluster = builder.start()?;
    match cluster.create_topic(TOPIC, i32::try_from(partitions)?, 1) {
        // so many partitions may take longer than one attempt
        Ok(()) | Err(ClusterError::Kafka { code: EXISTS, .. }) => cluster.wait_for_leaders(TOPIC)?,
        Err(error) => return Err(error.into()),
    }
    Ok(cluster)
}

/// Starts the servers and the producer.
fn set_up(builder: ClusterBuilder, partitions: usize) -> Result<(Cluster, Load)> {
    let cluster = start_cluster(builder, partitions)?;
    // a KRaft broker lists itself as the leader before it accepts records
    cluster.log_end_offsets(TOPIC)?;
    let rate = if partitions <= 100 { 20 } else { 1 };
    let load = Load::start(cluster.broker(0).port(), partitions, rate);
    Ok((cluster, load))
}

fn measure(arguments: &Arguments, partitions: usize) -> Result<Outcomes> {
    let (cluster, load) = set_up(Cluster::builder().kafka(KafkaVersion::V1_1_1), partitions)?;
    let mut outcomes = Outcomes::new();
    for round in 0..arguments.rounds {
        for &kind in Kind::value_variants() {
            if arguments.only.is_empty() || arguments.only.contains(&kind) {
                let group =
                    Group::new(&cluster, &load, arguments, kind, format!("{kind:?}-{round}"), partitions)?;
                for (event, outcome) in group.go_through_all()? {
                    eprintln!("{partitions} partitions, round {round}, {kind:?}, {event:?}: {outcome:?}");
                    outcomes.entry((event, kind)).or_default().push(outcome);
                }
            }
        }
    }
    load.end()?;
    Ok(outcomes)
}
