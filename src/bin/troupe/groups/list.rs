//! `troupe groups list`.

use futures_util::stream::{self, StreamExt};
use kafka_troupe::admin::{AdminError, KafkaAdmin, KafkaGroupListing, MoveStage, ZooKeeperAdmin};
use serde::Serialize;

use super::places::{Places, described};
use super::snapshot::shows_members;
use super::{AT_A_TIME, Coordination};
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

/// Whether the value passes the filter. An empty filter passes everything.
fn is_wanted(value: Option<&String>, wanted: Option<&Vec<String>>) -> bool {
    match wanted.map(Vec::as_slice) {
        None | Some([]) => true,
        Some(wanted) => {
            value.is_some_and(|value| wanted.iter().any(|it| it.trim().eq_ignore_ascii_case(value)))
        }
    }
}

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

/// Lists groups.
pub async fn run(args: Args, output: Output) -> Outcome {
    let places = Places::of(&args.servers).await?;
    let (mut rows, mut failed) = (Vec::new(), None);
    if let Some(zookeeper) = &places.zookeeper {
        match in_zookeeper(zookeeper).await {
            Ok((listed, why)) => (rows, failed) = (listed, why.map(Failure::from)),
            Err(why) => failed = Some(why.into()),
        }
    }
    if let Some(kafka) = &places.kafka {
        match places.kafka_groups().await {
            Ok((groups, missing)) => {
                let (listed, why) = in_kafka(kafka, groups).await;
                rows.extend(listed);
                failed = first(failed, first(missing, why.map(Failure::from)));
            }
            Err(why) => failed.replace(why.into()).into_iter().for_each(|why| say!("{why}")),
        }
    }
    places.close().await;
    rows.retain(|row: &Listed| {
        is_wanted(row.state.as_ref(), args.state.as_ref())
            && is_wanted(row.r#type.as_ref(), args.r#type.as_ref())
    });
    rows.sort_by(|one, other| one.group.cmp(&other.group));
    let printed = match failed {
        Some(_) if rows.is_empty() => Ok(()),
        _ if matches!(output, Output::Old(_)) => print_lines(&old_lines(&args, &rows)),
        _ => output.print(&rows),
    };
    finish(printed, failed.map_or(Ok(Answer::Yes), Err))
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
        table.fixed("TYPE", 20, |row| {
            let parts = row.r#type.as_ref().and_then(|name| name.split_at_checked(1));
            parts.map_or("Unknown".to_owned(), |(first, rest)| first.to_uppercase() + rest)
        });
    }
    if args.state.is_some() {
        table.fixed("STATE", 20, |row| row.state.as_deref().unwrap_or("Unknown").to_owned());
    }
    table.lines()
}

/// The groups in ZooKeeper, including those whose members are unreadable, and the first such error.
async fn in_zookeeper(admin: &ZooKeeperAdmin) -> Result<(Vec<Listed>, Option<AdminError>), AdminError> {
    let groups = admin.groups().await?;
    let rows = groups.into_iter().map(|group| async move {
        let read = tokio::try_join!(admin.members(&group), admin.move_stage(&group));
        let (read, why) = read.map_or_else(|why| (None, Some(why)), |read| (Some(read), None));
        let (state, members) = match read {
            Some((members, MoveStage::ZooKeeper | MoveStage::Bridging)) => {
                (Some(Coordination::state(members.len())), Some(members.len()))
            }
            // only the brokers know all members
            Some((_, MoveStage::Kafka)) => (Some("Moved"), None),
            Some(_) => (Some("Moving"), None),
            None => (None, None),
        };
        let state = state.map(str::to_owned);
        (Listed { group, coordination: Coordination::ZooKeeper, r#type: None, state, members }, why)
    });
    let (mut listed, mut rows, mut first) = (pipeline::run(rows), Vec::new(), None);
    while let Some((row, why)) = listed.next().await {
        match why {
            // ZooKeeper is unreachable, so every other read would time out too
            Some(AdminError::ZooKeeper(why)) if why.is_in_doubt() => return Err(why.into()),
            why => first = first.or(why),
        }
        rows.push(row);
    }
    Ok((rows, first))
}

/// The rows for groups in Kafka, including those that cannot be described, and the first such error.
async fn in_kafka(admin: &KafkaAdmin, groups: Vec<KafkaGroupListing>) -> (Vec<Listed>, Option<AdminError>) {
    let rows = groups.into_iter().map(|group| kafka_group(admin, group));
    let (rows, errors): (Vec<_>, Vec<_>) = stream::iter(rows).buffered(AT_A_TIME).unzip().await;
    (rows, errors.into_iter().flatten().next())
}

/// Returns the first failure, and reports the second on stderr.
fn first(one: Option<Failure>, other: Option<Failure>) -> Option<Failure> {
    let Some(one) = one else { return other };
    other.iter().for_each(|why| say!("{why}"));
    Some(one)
}

/// The row for a group, and the error if the group cannot be described.
async fn kafka_group(admin: &KafkaAdmin, listed: KafkaGroupListing) -> (Listed, Option<AdminError>) {
    // the group may have been deleted meanwhile
    let (described, why) = match described(admin, &listed.name).await {
        Ok(described) => (described, None),
        Err(why) => (None, Some(why)),
    };
    let members = described.as_ref().filter(|group| shows_members(group)).map(|it| it.members.len());
    let (group_type, state) = described.map(|group| (group.group_type, group.state)).unzip();
    let row = Listed {
        group: listed.name,
        coordination: Coordination::Kafka,
        r#type: listed.group_type.or(group_type),
        state: state.or(listed.state),
        members,
    };
    (row, why)
}
