//! A group as `kafka-consumer-groups.sh --describe` and `ConsumerOffsetChecker` print it.

use kafka_troupe::actors::fetcher_manager::BrokerAddress;
use kafka_troupe::admin::KafkaAdmin;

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
        groups.iter().flat_map(|it| &it.partitions).filter(|row| row.topic.is_some()).collect();
    rows.iter().copied().for_each(report_note);
    let or_unknown = |number: Option<i64>| number.map_or("unknown".to_owned(), |it| it.to_string());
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
        let registered = brokers.brokers().into_iter().filter(|it| it.id >= 0);
        lines.extend(registered.map(|it| format!("{} -> {}:{}", it.id, it.host, it.port)));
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
        return members(group, release, verbose);
    }
    if !view.state {
        return offsets(group, release);
    }
    let coordinator = match kafka.filter(|_| group.state.coordination == Coordination::Kafka) {
        Some(kafka) => kafka.coordinator_of(&group.state.group).await.map_err(|why| say!("{why}")).ok(),
        None => None,
    };
    state(group, release, coordinator)
}

/// The lines of `kafka-consumer-groups.sh --describe` for a group that does not exist.
pub fn missing(group: &str, release: Release, in_zookeeper: bool) -> Vec<String> {
    let subject = if in_zookeeper { "The consumer group" } else { "Consumer group" };
    release.error(&format!("{subject} '{group}' does not exist."))
}

fn offsets(group: &Described, release: Release) -> Vec<String> {
    // only this form lists members without partitions, and it has no host and no client id
    let is_zookeeper_form = group.state.coordination == Coordination::ZooKeeper && release == Release::V1;
    let rows: Vec<_> =
        group.partitions.iter().filter(|row| is_zookeeper_form || row.topic.is_some()).collect();
    if rows.is_empty() && !is_zookeeper_form {
        return Vec::new();
    }
    rows.iter().copied().for_each(report_note);
    let mut table = Columns::of(&rows);
    if release == Release::V3 {
        table.fitted("GROUP", 15, |row| row.group.clone());
    }
    table.fitted("TOPIC", 15, |row| or_dash(row.topic.as_ref()));
    table.fixed("PARTITION", 10, |row| or_dash(row.partition));
    table.fixed("CURRENT-OFFSET", 15, |row| or_dash(row.committed));
    table.fixed("LOG-END-OFFSET", 15, |row| or_dash(row.log_end));
    table.fixed("LAG", 15, |row| or_dash(lag(row)));
    table.fitted("CONSUMER-ID", 15, |row| or_dash(row.member.as_ref()));
    if is_zookeeper_form {
        table.fixed("", 0, |_| String::new());
    } else {
        table.fitted("HOST", 15, |row| host(row.client_host.as_deref()));
        table.fixed("CLIENT-ID", 0, |row| {
            let member = group.members.iter().find(|it| Some(&it.member) == row.member.as_ref());
            or_dash(member.and_then(|it| it.client_id.as_ref()))
        });
    }
    table.paragraph()
}

fn members(group: &Described, release: Release, verbose: bool) -> Vec<String> {
    if group.members.is_empty() && release == Release::V1 {
        return Vec::new();
    }
    for row in &group.members {
        row.note.iter().for_each(|note| say!("{:?}: {}: {note}", row.group, row.member));
    }
    let mut table = Columns::of(&group.members);
    if release == Release::V3 {
        table.fitted("GROUP", 15, |row| row.group.clone());
    }
    table.fitted("CONSUMER-ID", 15, |row| row.member.clone());
    if release == Release::V3 && group.members.iter().any(|row| row.instance.is_some()) {
        table.fitted("GROUP-INSTANCE-ID", 17, |row| row.instance.clone().unwrap_or_default());
    }
    table.fitted("HOST", 15, |row| host(row.client_host.as_deref()));
    table.fitted("CLIENT-ID", 15, |row| or_dash(row.client_id.as_ref()));
    table.fixed("#PARTITIONS", 15, |row| row.owned.to_string());
    if verbose {
        table.fixed("ASSIGNMENT", 0, |row| row.assignment(", "));
    } else {
        table.fixed("", 0, |_| String::new());
    }
    table.paragraph()
}

fn state(group: &Described, release: Release, coordinator: Option<BrokerAddress>) -> Vec<String> {
    let gap = if release == Release::V3 { "  " } else { " " };
    let coordinator = or_dash(coordinator.map(|it| format!("{}:{}{gap}({})", it.host, it.port, it.id)));
    let first = coordinator.len().max(25);
    let mut table = Columns::of(std::slice::from_ref(&group.state));
    let widths = match release {
        Release::V1 => [first, 25, 20],
        Release::V3 => {
            table.fixed("GROUP", first, |row| row.group.clone());
            [25, 20, 15]
        }
    };
    table.fixed("COORDINATOR (ID)", widths[0], |_| coordinator.clone());
    table.fixed("ASSIGNMENT-STRATEGY", widths[1], |row| row.assignor.clone().unwrap_or_default());
    table.fixed("STATE", widths[2], |row| or_dash(row.state.as_ref()));
    table.fixed("#MEMBERS", 0, |row| or_dash(row.members));
    table.paragraph()
}

/// Unlike Troupe's own lag, this is negative for an offset beyond the end of the log.
fn lag(row: &PartitionRow) -> Option<i64> {
    if row.shared_by.is_some() {
        // a share group has also finished records after its start offset
        return row.lag;
    }
    Some(row.log_end?.saturating_sub(row.committed?))
}

/// Java prints an address as `name/address`, where the name is usually empty.
fn host(host: Option<&str>) -> String {
    or_dash(host.map(|host| if host.contains('/') { host.to_owned() } else { format!("/{host}") }))
}

/// The old tables have no column for notes.
fn report_note(row: &PartitionRow) {
    if let (Some(topic), Some(partition), Some(note)) = (&row.topic, row.partition, &row.note) {
        say!("{:?}: {topic}-{partition}: {note}", row.group);
    }
}
