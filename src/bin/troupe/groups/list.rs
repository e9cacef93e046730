//! `troupe groups list`.

use futures_util::stream::{self, StreamExt};
use kafka_troupe::admin::{AdminError, KafkaAdmin, KafkaGroupListing, MoveStage, ZooKeeperAdmin};
use serde::Serialize;

use super::places::{Places, describe_if_exists};
use super::snapshot::shows_members;
use super::{AT_A_TIME, Coordination, zookeeper_state};
use crate::exit::{Answer, Failure, Outcome, finish};
use crate::output::old::{Columns, print_lines};
use crate::output::{Column, Output, Row, or_dash};
use crate::pipeline;
use crate::servers::Servers;

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    pub servers: Servers,
    /// Only groups in these states, such as Stable,Empty
    #[arg(long, num_args = 0..=1, value_delimiter = ',', value_name = "STATE,..")]
    pub state: Option<Vec<String>>,
    /// Only groups of these types, such as classic,consumer,share
    #[arg(long, num_args = 0..=1, value_delimiter = ',', value_name = "TYPE,..")]
    pub r#type: Option<Vec<String>>,
}

/// Whether the value passes the filter. An absent or empty filter passes everything.
fn is_wanted(value: Option<&str>, filter: Option<&[String]>) -> bool {
    let wanted = filter.unwrap_or_default();
    if wanted.is_empty() {
        return true;
    }

    value.is_some_and(|value| wanted.iter().any(|name| name.trim().eq_ignore_ascii_case(value)))
}

/// The row for one group.
#[derive(Debug, Serialize)]
struct Listed {
    group: String,
    coordination: Coordination,
    /// The type of a Kafka group: classic, consumer (KIP-848), share or streams. Brokers list it since 3.8.
    r#type: Option<String>,
    /// The state that the group coordinator reports. A group in ZooKeeper is Active, Empty, Moving or Moved.
    state: Option<String>,
    members: Option<usize>,
}

impl Row for Listed {
    const COLUMNS: &[Column<Self>] = &[
        ("GROUP", |row| row.group.clone()),
        ("COORDINATION", |row| row.coordination.to_string()),
        ("TYPE", |row| or_dash(row.r#type.as_ref())),
        ("STATE", |row| or_dash(row.state.as_ref())),
        ("#MEMBERS", |row| or_dash(row.members)),
    ];
}

/// The groups of one system, including those whose details could not be read.
#[derive(Default)]
struct Listing {
    rows: Vec<Listed>,
    /// The first error in reading a group's details.
    first_error: Option<AdminError>,
}

/// Lists groups. A failure in one system does not hide the groups of the other.
pub async fn run(args: Args, output: Output) -> Outcome {
    let places = Places::of(&args.servers).await?;
    let mut rows = Vec::new();
    let mut failure = None;

    if let Some(zookeeper) = &places.zookeeper {
        match in_zookeeper(zookeeper).await {
            Ok(listing) => {
                rows = listing.rows;
                failure = listing.first_error.map(Failure::from);
            }
            Err(why) => failure = Some(why.into()),
        }
    }

    if let Some(kafka) = &places.kafka {
        match places.kafka_groups().await {
            Ok((groups, incomplete)) => {
                let listing = in_kafka(kafka, groups).await;
                rows.extend(listing.rows);
                let kafka_failure = keep_first(incomplete, listing.first_error.map(Failure::from));
                failure = keep_first(failure, kafka_failure);
            }
            // This failure determines the exit code, and an earlier one is only reported.
            Err(why) => failure = keep_first(Some(why.into()), failure),
        }
    }
    places.close().await;

    rows.retain(|row| {
        is_wanted(row.state.as_deref(), args.state.as_deref())
            && is_wanted(row.r#type.as_deref(), args.r#type.as_deref())
    });
    rows.sort_by(|one, other| one.group.cmp(&other.group));

    let printed = if failure.is_some() && rows.is_empty() {
        Ok(())
    } else if matches!(output, Output::Old(_)) {
        print_lines(&old_lines(&args, &rows))
    } else {
        output.print(&rows)
    };
    finish(printed, failure.map_or(Ok(Answer::Yes), Err))
}

/// The lines of `kafka-consumer-groups.sh --list`: names, or with `--state` or `--type` the table of 3.9.1.
fn old_lines(args: &Args, rows: &[Listed]) -> Vec<String> {
    if args.state.is_none() && args.r#type.is_none() {
        return rows.iter().map(|row| row.group.clone()).collect();
    }

    let mut table = Columns::of(rows);
    let width = rows.iter().map(|row| row.group.chars().count()).fold(15, usize::max) + 10;
    table.fixed("GROUP", width, |row| row.group.clone());
    if args.r#type.is_some() {
        table.fixed("TYPE", 20, old_type);
    }
    if args.state.is_some() {
        table.fixed("STATE", 20, |row| row.state.as_deref().unwrap_or("Unknown").to_owned());
    }

    table.lines()
}

/// A group's type as Kafka's tool spells it, such as `Classic`.
fn old_type(row: &Listed) -> String {
    match row.r#type.as_ref().and_then(|name| name.split_at_checked(1)) {
        Some((initial, rest)) => initial.to_uppercase() + rest,
        None => "Unknown".to_owned(),
    }
}

/// Lists the groups in ZooKeeper. Fails if their names cannot be read, or ZooKeeper stops responding.
async fn in_zookeeper(admin: &ZooKeeperAdmin) -> Result<Listing, AdminError> {
    let groups = admin.groups().await?;
    let mut reads = pipeline::run(groups.into_iter().map(|group| zookeeper_group(admin, group)));

    let mut listing = Listing::default();
    while let Some((row, error)) = reads.next().await {
        match error {
            // ZooKeeper is unreachable, so every other read would time out too.
            Some(AdminError::ZooKeeper(why)) if why.is_in_doubt() => return Err(why.into()),
            error => listing.first_error = listing.first_error.or(error),
        }
        listing.rows.push(row);
    }

    Ok(listing)
}

/// The row for a group in ZooKeeper, and the error if its members or its stage cannot be read.
async fn zookeeper_group(admin: &ZooKeeperAdmin, group: String) -> (Listed, Option<AdminError>) {
    let read = tokio::try_join!(admin.members(&group), admin.move_stage(&group));
    let mut row =
        Listed { group, coordination: Coordination::ZooKeeper, r#type: None, state: None, members: None };

    match read {
        Ok((members, MoveStage::ZooKeeper | MoveStage::Bridging)) => {
            row.state = Some(zookeeper_state(members.len()).to_owned());
            row.members = Some(members.len());
        }
        // In the other stages, only the brokers know all members.
        Ok((_, MoveStage::Kafka)) => row.state = Some("Moved".to_owned()),
        Ok(_) => row.state = Some("Moving".to_owned()),
        Err(why) => return (row, Some(why)),
    }

    (row, None)
}

/// Describes the groups that the brokers have listed.
async fn in_kafka(admin: &KafkaAdmin, groups: Vec<KafkaGroupListing>) -> Listing {
    let reads = groups.into_iter().map(|group| kafka_group(admin, group));
    let (rows, errors): (Vec<_>, Vec<_>) = stream::iter(reads).buffered(AT_A_TIME).unzip().await;

    Listing { rows, first_error: errors.into_iter().flatten().next() }
}

/// The row for a group in Kafka, and the error if the group cannot be described.
async fn kafka_group(admin: &KafkaAdmin, listed: KafkaGroupListing) -> (Listed, Option<AdminError>) {
    let description = describe_if_exists(admin, &listed.name).await;
    let mut row = Listed {
        group: listed.name,
        coordination: Coordination::Kafka,
        r#type: listed.group_type,
        state: listed.state,
        members: None,
    };

    match description {
        Ok(Some(group)) => {
            row.members = shows_members(&group).then_some(group.members.len());
            row.r#type.get_or_insert(group.group_type);
            row.state = Some(group.state);
        }
        // The group may have been deleted meanwhile.
        Ok(None) => {}
        Err(why) => return (row, Some(why)),
    }

    (row, None)
}

/// Returns the first of two failures. If there are both, the second is reported on stderr.
fn keep_first(first: Option<Failure>, second: Option<Failure>) -> Option<Failure> {
    if first.is_none() {
        return second;
    }

    if let Some(why) = second {
        say!("{why}");
    }
    first
}
