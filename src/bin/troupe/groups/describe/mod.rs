//! `troupe groups describe`: a group's partitions, members or state.
//!
//! - `rows` defines the three tables, and `described` fills them from a snapshot.
//! - `old` prints them as Kafka's own tools do.

mod described;
mod old;
mod rows;
#[cfg(test)]
mod tests;

use std::io;

use futures_util::stream::{self, StreamExt};
use kafka_troupe::admin::{AdminError, KafkaAdmin, MoveStage, ZooKeeperAdmin};

use super::places::Places;
use super::snapshot::Snapshot;
use super::{AT_A_TIME, Coordination};
use crate::exit::{self, Failure, Outcome, finish};
use crate::offset_row::unrecognized_node_notes;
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
    #[arg(
        long,
        value_name = "TOPIC[,TOPIC]",
        value_delimiter = ',',
        conflicts_with_all = ["members", "state"]
    )]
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

impl Found {
    /// Adds a group, and the note on its state.
    fn add(&mut self, snapshot: &Snapshot) {
        let described = Described::new(snapshot);
        self.notes.extend(described.state.note.clone());
        self.groups.push(described);
    }
}

/// What was found for all names together.
#[derive(Default)]
struct Summary<'a> {
    groups: Vec<Described>,
    /// The names of `--group` that exist in neither system.
    absent: Vec<&'a str>,
    /// Set if any lookup failed.
    failure: Option<Failure>,
}

/// Describes groups. A failure for one group does not prevent the output for the others.
pub async fn run(args: Args, output: Output) -> Outcome {
    let places = Places::of(&args.servers).await?;
    let brokers = registered_brokers(&args.servers, &places).await;
    let (names, listing_failure) =
        if args.all_groups { places.names().await? } else { (args.group.clone(), None) };
    let found = describe_all(&places, brokers.as_ref(), &names).await;
    let kafka = places.kafka.clone().or(brokers);
    places.close().await;

    let Summary { mut groups, absent, failure } = summarize(&args, &names, found);
    let has_all_topics = of_topics(&mut groups, &args.topic);

    let printed = match output {
        Output::Old(OldFormat::OffsetChecker { broker_info }) => {
            let brokers = if broker_info { kafka.as_ref() } else { None };
            print_lines(&old::offset_checker(&groups, brokers))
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

    let is_all_found = absent.is_empty() && has_all_topics;
    finish(printed, exit::outcome(listing_failure.or(failure), is_all_found))
}

/// Gathers the groups, and reports absent ones, failures and notes on stderr. `found` is in the order of
/// `names`.
fn summarize<'a>(args: &Args, names: &'a [String], found: Vec<Found>) -> Summary<'a> {
    let mut summary = Summary::default();
    for (name, Found { groups, notes, failures }) in names.iter().zip(found) {
        // A group that was listed may have been deleted since, which is no fault of the command.
        if groups.is_empty() && failures.is_empty() && !args.all_groups {
            say!("{}", AdminError::NoSuchGroup { group: name.clone() });
            summary.absent.push(name);
        }

        for error in failures {
            say!("{name:?}: {error}");
            summary.failure = Some(Failure::work("some groups could not be described"));
        }
        for note in notes {
            say!("{name:?}: {note}");
        }
        summary.groups.extend(groups);
    }

    summary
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
async fn registered_brokers(servers: &Servers, places: &Places) -> Option<KafkaAdmin> {
    if places.kafka.is_some() {
        return None;
    }

    let zookeeper = places.zookeeper.as_ref()?;
    match servers.kafka_beside(zookeeper).await {
        Ok(brokers) => Some(brokers),
        Err(why) => {
            say!("log end offsets and offsets committed to Kafka are not shown: {why}");
            None
        }
    }
}

/// Looks for the group in ZooKeeper and in Kafka. A failure in one does not hide the other's result.
async fn describe(places: &Places, brokers: Option<&KafkaAdmin>, group: &str) -> Found {
    let mut found = Found::default();
    let mut stage = None;
    if let Some(zookeeper) = &places.zookeeper {
        match in_zookeeper(zookeeper, places.kafka.as_ref().or(brokers), group).await {
            Ok(Some(snapshot)) => {
                stage = snapshot.stage;
                found.notes.extend_from_slice(&snapshot.view.errors);
                found.add(&snapshot);
            }
            Ok(None) => {}
            Err(error) => found.failures.push(error),
        }
    }

    // If the group has moved, its snapshot from ZooKeeper covers the group in Kafka too.
    let is_moved = stage.is_some_and(MoveStage::is_moved);
    if !is_moved && let Some(kafka) = &places.kafka {
        match Snapshot::read_kafka(kafka, group).await {
            // Bridges commit to Kafka too, which makes an empty group appear there. The snapshot from
            // ZooKeeper already shows those offsets.
            Ok(snapshot) if stage.is_some() && snapshot.view.members.is_empty() => {}
            Ok(snapshot) if snapshot.exists => found.add(&snapshot),
            Ok(_) => {}
            // Brokers of Kafka 0.8 coordinate no groups.
            Err(AdminError::Unsupported { .. }) if places.zookeeper.is_some() => {}
            Err(error) => found.failures.push(error),
        }
    }

    if found.groups.len() > 1 {
        found.notes.push("separate groups with this name exist in ZooKeeper and in Kafka".to_owned());
    }
    found
}

/// Reads a group in ZooKeeper, or returns `None` if there is no such group.
async fn in_zookeeper(
    zookeeper: &ZooKeeperAdmin,
    brokers: Option<&KafkaAdmin>,
    group: &str,
) -> Result<Option<Snapshot>, AdminError> {
    match zookeeper.group_exists(group).await {
        Ok(true) => {}
        // A name that is invalid in ZooKeeper may still be a group in Kafka, so it is not an error.
        Ok(false) | Err(AdminError::Name { .. }) => return Ok(None),
        Err(error) => return Err(error),
    }

    let (snapshot, unrecognized) = tokio::join!(
        Snapshot::read_zookeeper(zookeeper, brokers, group),
        unrecognized_node_notes(zookeeper, group)
    );
    let mut snapshot = snapshot?;

    // The snapshot's view has listed the same nodes and reports a failure to do so, so the error is dropped
    // here.
    snapshot.view.errors.extend(unrecognized.unwrap_or_default());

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

    let mut has_all_topics = true;
    for topic in topics {
        let mut rows = groups.iter().flat_map(|group| &group.partitions);
        if !rows.any(|row| row.topic.as_ref() == Some(topic)) {
            say!("the described groups have no partition of topic {topic:?}");
            has_all_topics = false;
        }
    }

    has_all_topics
}

/// Prints the table that `view` selects.
fn print(view: &View, output: Output, groups: Vec<Described>) -> io::Result<()> {
    if view.state {
        let rows: Vec<_> = groups.into_iter().map(|group| group.state).collect();
        output.print(&rows)
    } else if view.members {
        let rows: Vec<_> = groups.into_iter().flat_map(|group| group.members).collect();
        output.print(&rows)
    } else {
        let rows: Vec<_> = groups.into_iter().flat_map(|group| group.partitions).collect();
        output.print(&rows)
    }
}
