//! A group as `kafka-consumer-groups.sh --describe` and `ConsumerOffsetChecker` print it.

use kafka_troupe::admin::KafkaAdmin;
use kafka_troupe_actors::fetcher_manager::BrokerAddress;

use super::rows::PartitionRow;
use super::{Coordination, Described, View};
use crate::output::old::{Columns, Release};
use crate::output::or_dash;

/// The lines of `ConsumerOffsetChecker`; `brokers` are listed for `--broker-info`.
pub fn offset_checker(groups: &[Described], brokers: Option<&KafkaAdmin>) -> Vec<String> {
    if groups.is_empty() {
        return Vec::new();
    }

    let rows: Vec<_> =
        groups.iter().flat_map(|group| &group.partitions).filter(|row| row.topic.is_some()).collect();
    report_notes(&rows);

    let or_unknown = |number: Option<i64>| number.map_or("unknown".to_owned(), |number| number.to_string());
    let mut table = Columns::of(&rows);
    table.fixed("Group", 15, |row| row.group.clone());
    table.fixed("Topic", 30, |row| or_dash(row.topic.as_ref()));
    table.fixed("Pid", 3, |row| or_dash(row.partition));
    table.fixed("Offset", 15, |row| row.committed.unwrap_or(-1).to_string());
    table.fixed("logSize", 15, |row| or_unknown(row.log_end));
    table.fixed("Lag", 15, |row| or_unknown(lag(row)));
    table.fixed("Owner", 0, |row| row.owner.as_deref().unwrap_or("none").to_owned());
    let mut lines = table.lines();

    if let Some(brokers) = brokers {
        lines.push("BROKER INFO".to_owned());

        // A bootstrap server whose broker id is unknown has a negative one.
        let registered = brokers.brokers().into_iter().filter(|broker| broker.id >= 0);
        lines.extend(registered.map(|broker| format!("{} -> {}:{}", broker.id, broker.host, broker.port)));
    }
    lines
}

/// The lines of `kafka-consumer-groups.sh --describe` for one group.
pub async fn group(
    group: &Described,
    view: &View,
    release: Release,
    verbose: bool,
    kafka: Option<&KafkaAdmin>,
) -> Vec<String> {
    if view.members {
        members(group, release, verbose)
    } else if view.state {
        let coordinator = find_coordinator(group, kafka).await;
        state(group, release, coordinator)
    } else {
        offsets(group, release)
    }
}

/// The group coordinator, if Kafka coordinates the group. A failed lookup is reported on stderr.
async fn find_coordinator(group: &Described, kafka: Option<&KafkaAdmin>) -> Option<BrokerAddress> {
    if group.state.coordination != Coordination::Kafka {
        return None;
    }

    match kafka?.coordinator_of(&group.state.group).await {
        Ok(coordinator) => Some(coordinator),
        Err(why) => {
            say!("{why}");
            None
        }
    }
}

/// The lines of `kafka-consumer-groups.sh --describe` for a group that does not exist.
pub fn missing(group: &str, release: Release, in_zookeeper: bool) -> Vec<String> {
    let subject = if in_zookeeper { "The consumer group" } else { "Consumer group" };
    release.error(&format!("{subject} '{group}' does not exist."))
}

/// The table of `--offsets`.
fn offsets(group: &Described, release: Release) -> Vec<String> {
    // The table of 1.1.1 for a group in ZooKeeper is the only one that lists members without partitions. It
    // has no columns for the host and the client id.
    let is_zookeeper_form = group.state.coordination == Coordination::ZooKeeper && release == Release::V1;
    let rows: Vec<_> =
        group.partitions.iter().filter(|row| is_zookeeper_form || row.topic.is_some()).collect();
    if rows.is_empty() && !is_zookeeper_form {
        return Vec::new();
    }
    report_notes(&rows);

    let mut table = Columns::of(&rows);
    if release == Release::V3 {
        table.at_least("GROUP", 15, |row| row.group.clone());
    }
    table.at_least("TOPIC", 15, |row| or_dash(row.topic.as_ref()));
    table.fixed("PARTITION", 10, |row| or_dash(row.partition));
    table.fixed("CURRENT-OFFSET", 15, |row| or_dash(row.committed));
    table.fixed("LOG-END-OFFSET", 15, |row| or_dash(row.log_end));
    table.fixed("LAG", 15, |row| or_dash(lag(row)));
    table.at_least("CONSUMER-ID", 15, |row| or_dash(row.member.as_ref()));
    if is_zookeeper_form {
        pad_line_ends(&mut table);
    } else {
        table.at_least("HOST", 15, |row| host(row.client_host.as_deref()));
        table.fixed("CLIENT-ID", 0, |row| {
            let member = group.members.iter().find(|member| Some(&member.member) == row.member.as_ref());
            or_dash(member.and_then(|member| member.client_id.as_ref()))
        });
    }

    table.paragraph()
}

/// The table of `--members`.
fn members(group: &Described, release: Release, verbose: bool) -> Vec<String> {
    if group.members.is_empty() && release == Release::V1 {
        return Vec::new();
    }
    for row in &group.members {
        if let Some(note) = &row.note {
            say!("{:?}: {}: {note}", row.group, row.member);
        }
    }

    let mut table = Columns::of(&group.members);
    if release == Release::V3 {
        table.at_least("GROUP", 15, |row| row.group.clone());
    }
    table.at_least("CONSUMER-ID", 15, |row| row.member.clone());
    if release == Release::V3 && group.members.iter().any(|row| row.instance.is_some()) {
        table.at_least("GROUP-INSTANCE-ID", 17, |row| row.instance.clone().unwrap_or_default());
    }
    table.at_least("HOST", 15, |row| host(row.client_host.as_deref()));
    table.at_least("CLIENT-ID", 15, |row| or_dash(row.client_id.as_ref()));
    table.fixed("#PARTITIONS", 15, |row| row.owned.to_string());
    if verbose {
        table.fixed("ASSIGNMENT", 0, |row| row.assignment(", "));
    } else {
        pad_line_ends(&mut table);
    }

    table.paragraph()
}

/// The table of `--state`.
fn state(group: &Described, release: Release, coordinator: Option<BrokerAddress>) -> Vec<String> {
    let gap = if release == Release::V3 { "  " } else { " " };
    let coordinator =
        or_dash(coordinator.map(|broker| format!("{}:{}{gap}({})", broker.host, broker.port, broker.id)));

    // The first column is COORDINATOR in 1.1.1 and GROUP in 3.9.1. In both, its width depends on the length
    // of the coordinator's address.
    let first_column_width = coordinator.len().max(25);
    let [coordinator_width, assignor_width, state_width] = match release {
        Release::V1 => [first_column_width, 25, 20],
        Release::V3 => [25, 20, 15],
    };

    let mut table = Columns::of(std::slice::from_ref(&group.state));
    if release == Release::V3 {
        table.fixed("GROUP", first_column_width, |row| row.group.clone());
    }
    table.fixed("COORDINATOR (ID)", coordinator_width, |_| coordinator.clone());
    table.fixed("ASSIGNMENT-STRATEGY", assignor_width, |row| row.assignor.clone().unwrap_or_default());
    table.fixed("STATE", state_width, |row| or_dash(row.state.as_ref()));
    table.fixed("#MEMBERS", 0, |row| or_dash(row.members));

    table.paragraph()
}

/// Adds an empty column, so that each line ends with a blank, as it does in Kafka's tool.
fn pad_line_ends<R>(table: &mut Columns<'_, R>) {
    table.fixed("", 0, |_| String::new());
}

/// The lag as Kafka's tools compute it. Unlike Troupe's, it is negative for an offset beyond the log end.
fn lag(row: &PartitionRow) -> Option<i64> {
    if row.shared_by.is_some() {
        // A share group may have finished records after its start offset, so its lag is not the difference.
        return row.lag;
    }

    Some(row.log_end?.saturating_sub(row.committed?))
}

/// Java prints an address as `name/address`, where the name is usually empty.
fn host(host: Option<&str>) -> String {
    or_dash(host.map(|host| if host.contains('/') { host.to_owned() } else { format!("/{host}") }))
}

/// Writes the rows' notes to stderr, because the old tables have no column for them.
fn report_notes(rows: &[&PartitionRow]) {
    for row in rows {
        if let Some(topic) = &row.topic
            && let Some(partition) = row.partition
            && let Some(note) = &row.note
        {
            say!("{:?}: {topic}-{partition}: {note}", row.group);
        }
    }
}
