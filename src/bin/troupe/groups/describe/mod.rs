//! `troupe groups describe`.

mod described;
mod old;
mod rows;
#[cfg(test)]
mod tests;

use futures_util::stream::{self, StreamExt};
use kafka_troupe::admin::{AdminError, KafkaAdmin, MoveStage, ZooKeeperAdmin};

use super::places::Places;
use super::snapshot::Snapshot;
use super::{AT_A_TIME, Coordination};
use crate::exit::{Answer, Failure, Outcome, finish};
use crate::offset_row::left_out;
use crate::output::Output;
use crate::output::old::{OldFormat, print_lines};
use crate::output::progress::Progress;
use crate::servers::Servers;
use described::Described;

/// The arguments of `groups describe`.
#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    pub servers: Servers,
    /// The group to describe; may be repeated
    #[arg(long, required_unless_present = "all_groups", value_name = "GROUP")]
    pub group: Vec<String>,
    /// Describe all groups
    #[arg(long, conflicts_with = "group")]
    pub all_groups: bool,
    /// Show only the partitions of these comma-separated topics; may be repeated
    #[arg(long, value_name = "TOPIC[,TOPIC]", value_delimiter = ',', conflicts_with_all = ["members", "state"])]
    pub topic: Vec<String>,
    #[command(flatten)]
    pub view: View,
}

/// The table to print.
#[derive(clap::Args)]
#[group(multiple = false)]
pub struct View {
    /// Show each partition's offset, log end, lag and owner, and members without partitions (default)
    #[arg(long)]
    pub offsets: bool,
    /// Show each member's subscription and partitions
    #[arg(long)]
    pub members: bool,
    /// Show one summary line per group
    #[arg(long)]
    pub state: bool,
}

/// The groups with one name: at most one in ZooKeeper and one in Kafka.
#[derive(Default)]
struct Found {
    groups: Vec<Described>,
    /// Warnings, such as parts that could not be read.
    notes: Vec<String>,
    /// Lookups that failed entirely.
    failures: Vec<AdminError>,
}

/// Describes groups. A failure for one group does not prevent the output for the others.
pub async fn run(args: Args, output: Output) -> Outcome {
    let places = Places::of(&args.servers).await?;
    let brokers = brokers_beside(&args.servers, &places).await;
    let (names, missing) = if args.all_groups { places.names().await? } else { (args.group, None) };
    let described = describe_all(&places, brokers.as_ref(), &names).await;
    let kafka = places.kafka.clone().or(brokers);
    places.close().await;
    let (mut groups, mut absent, mut outcome) = (Vec::new(), Vec::new(), Ok(Answer::Yes));
    for (name, found) in names.iter().zip(described) {
        // A group that was listed may have been deleted since, which is no fault of the command.
        if found.groups.is_empty() && found.failures.is_empty() && !args.all_groups {
            say!("{}", AdminError::NoSuchGroup { group: name.clone() });
            absent.push(name);
            outcome = outcome.and(Ok(Answer::No));
        }
        for error in found.failures {
            say!("{name:?}: {error}");
            outcome = Err(Failure::work("some groups could not be described"));
        }
        found.notes.iter().for_each(|note| say!("{name:?}: {note}"));
        groups.extend(found.groups);
    }
    if !of_topics(&mut groups, &args.topic) {
        outcome = outcome.and(Ok(Answer::No));
    }
    let printed = match output {
        Output::Old(OldFormat::OffsetChecker { broker_info }) => {
            print_lines(&old::offset_checker(&groups, kafka.as_ref().filter(|_| broker_info)))
        }
        Output::Old(OldFormat::Groups { release, verbose }) => {
            let in_zookeeper = args.servers.zookeeper.is_some();
            let mut lines: Vec<_> =
                absent.iter().flat_map(|name| old::missing(name, release, in_zookeeper)).collect();
            for group in &groups {
                lines.extend(old::group(group, &args.view, release, verbose, kafka.as_ref()).await);
            }
            print_lines(&lines)
        }
        _ => print(&args.view, output, groups),
    };
    finish(printed, missing.map_or(outcome, Err))
}

/// Describes groups concurrently, and returns the results in the order of `names`.
async fn describe_all(places: &Places, brokers: Option<&KafkaAdmin>, names: &[String]) -> Vec<Found> {
    let progress = Progress::of("groups described", u64::try_from(names.len()).ok());
    let described = names.iter().map(async |name| {
        let found = describe(places, brokers, name).await;
        progress.add(1);
        found
    });
    stream::iter(described).buffered(AT_A_TIME).collect().await
}

/// The brokers registered in ZooKeeper, unless `--bootstrap-server` is given. A failure is only a warning.
async fn brokers_beside(servers: &Servers, places: &Places) -> Option<KafkaAdmin> {
    let (Some(zookeeper), None) = (&places.zookeeper, &places.kafka) else { return None };
    let brokers = servers.kafka_beside(zookeeper).await;
    brokers.map_err(|why| say!("log end offsets and offsets committed to Kafka are not shown: {why}")).ok()
}

/// Looks for the group in ZooKeeper and in Kafka. A failure in one does not hide the other's result.
async fn describe(places: &Places, brokers: Option<&KafkaAdmin>, group: &str) -> Found {
    let (mut found, mut stage) = (Found::default(), None);
    if let Some(zookeeper) = &places.zookeeper {
        match in_zookeeper(zookeeper, places.kafka.as_ref().or(brokers), group).await {
            Ok(Some(snapshot)) => {
                let described = Described::new(&snapshot);
                found.notes.extend(snapshot.view.errors.into_iter().chain(described.state.note.clone()));
                found.groups.push(described);
                stage = snapshot.stage;
            }
            Ok(None) => {}
            Err(error) => found.failures.push(error),
        }
    }
    if let Some(kafka) = places.kafka.as_ref().filter(|_| !stage.is_some_and(MoveStage::is_moved)) {
        match Snapshot::read_kafka(kafka, group).await {
            // the bridges' offsets in Kafka are already shown
            Ok(snapshot) if stage.is_some() && snapshot.view.members.is_empty() => {}
            Ok(snapshot) => {
                let described = snapshot.exists.then(|| Described::new(&snapshot));
                found.notes.extend(described.iter().filter_map(|it| it.state.note.clone()));
                found.groups.extend(described);
            }
            // 0.8 brokers coordinate no groups
            Err(AdminError::Unsupported { .. }) if places.zookeeper.is_some() => {}
            Err(error) => found.failures.push(error),
        }
    }
    if found.groups.len() > 1 {
        found.notes.push("separate groups with this name exist in ZooKeeper and in Kafka".to_owned());
    }
    found
}

async fn in_zookeeper(
    zookeeper: &ZooKeeperAdmin,
    brokers: Option<&KafkaAdmin>,
    group: &str,
) -> Result<Option<Snapshot>, AdminError> {
    match zookeeper.group_exists(group).await {
        // a name that is invalid in ZooKeeper may still be a group in Kafka, so it is not an error
        Ok(false) | Err(AdminError::Name { .. }) => return Ok(None),
        exists => exists?,
    };
    let (snapshot, others) =
        tokio::join!(Snapshot::read_zookeeper(zookeeper, brokers, group), left_out(zookeeper, group));
    let mut snapshot = snapshot?;
    // the view lists the same nodes, and reports a listing that fails
    snapshot.view.errors.extend(others.unwrap_or_default());
    Ok(Some(snapshot))
}

/// Keeps only the partitions of `topics`, if any are given. Returns whether every topic matched.
fn of_topics(groups: &mut [Described], topics: &[String]) -> bool {
    if topics.is_empty() {
        return true;
    }
    for group in groups.iter_mut() {
        group.partitions.retain(|row| row.topic.as_ref().is_some_and(|topic| topics.contains(topic)));
    }
    let has = |topic: &String| {
        groups.iter().flat_map(|group| &group.partitions).any(|row| row.topic.as_ref() == Some(topic))
    };
    let without: Vec<_> = topics.iter().filter(|topic| !has(topic)).collect();
    without.iter().for_each(|topic| say!("the described groups have no partition of topic {topic:?}"));
    without.is_empty()
}

fn print(view: &View, output: Output, found: Vec<Described>) -> std::io::Result<()> {
    if view.state {
        output.print(&found.into_iter().map(|it| it.state).collect::<Vec<_>>())
    } else if view.members {
        output.print(&found.into_iter().flat_map(|it| it.members).collect::<Vec<_>>())
    } else {
        output.print(&found.into_iter().flat_map(|it| it.partitions).collect::<Vec<_>>())
    }
}
