//! Deletions as `kafka-consumer-groups.sh --delete` and `--delete-offsets` print them.

use kafka_troupe::admin::{AdminError, KafkaAdmin};

use super::{Args, Coordination, Results, is_missing};
use crate::output::joined;
use crate::output::old::{Columns, Release};

/// The deletion of one group from one store.
struct Deletion<'a> {
    group: &'a str,
    /// Why the group was not deleted.
    error: Option<&'a AdminError>,
}

/// The lines for the results of all groups.
pub async fn lines(
    args: &Args,
    results: &[(&String, Results)],
    release: Release,
    kafka: Option<&KafkaAdmin>,
) -> Vec<String> {
    let mut lines = zookeeper_lines(args, &deletions_in(Coordination::ZooKeeper, results));

    let in_kafka = deletions_in(Coordination::Kafka, results);
    if in_kafka.is_empty() {
        return lines;
    }

    if let Some(topic) = &args.topic
        && let Some(kafka) = kafka
    {
        let partitions = partitions_of(kafka, topic).await;
        lines.extend(in_kafka.iter().flat_map(|deletion| kafka_offsets(deletion, topic, &partitions)));
    } else {
        lines.extend(kafka_groups(&in_kafka, release));
    }
    lines
}

/// The deletions from one store. A group need not exist in both stores, so it is left out if only the other
/// store has it.
fn deletions_in<'a>(store: Coordination, results: &'a [(&String, Results)]) -> Vec<Deletion<'a>> {
    let mut deletions = Vec::new();
    for (group, results) in results {
        let is_found = results.iter().any(|(_, result)| !is_missing(result));
        for (store_of_result, result) in results {
            let is_only_elsewhere = is_found && is_missing(result);
            if *store_of_result == store && !is_only_elsewhere {
                deletions.push(Deletion { group, error: result.as_ref().err() });
            }
        }
    }

    deletions
}

/// The topic's partition numbers. If they cannot be read, reports that on stderr and returns none.
async fn partitions_of(kafka: &KafkaAdmin, topic: &str) -> Vec<i32> {
    match kafka.topics().await {
        Ok(mut topics) => topics.remove(topic).map(|known| known.partitions).unwrap_or_default(),
        Err(why) => {
            say!("{why}");
            Vec::new()
        }
    }
}

/// A line for each group, or a single line if `--topic` without `--group` has succeeded.
fn zookeeper_lines(args: &Args, deletions: &[Deletion<'_>]) -> Vec<String> {
    let topic = args.topic.as_deref();
    if let Some(topic) = topic
        && args.group.is_empty()
        && deletions.iter().all(|deletion| deletion.error.is_none())
    {
        return vec![format!(
            "Deleted consumer group information for all inactive consumer groups for topic '{topic}' in \
             zookeeper."
        )];
    }

    deletions.iter().map(|deletion| zookeeper_line(deletion, topic)).collect()
}

fn zookeeper_line(Deletion { group, error }: &Deletion<'_>, topic: Option<&str>) -> String {
    let all = if topic.is_none() { "all " } else { "" };
    let topic = topic.map(|topic| format!(" topic '{topic}'")).unwrap_or_default();
    let Some(error) = error else {
        return format!("Deleted {all}consumer group information for group '{group}'{topic} in zookeeper.");
    };

    let reason = match error {
        AdminError::Active { .. } => "its consumers are still active".to_owned(),
        AdminError::NoSuchGroup { .. } => "group does not exist".to_owned(),
        error => error.to_string(),
    };
    format!("Error: Delete for group '{group}'{topic} failed because {reason}.")
}

/// The lines of `--delete` for groups in Kafka.
fn kafka_groups(deletions: &[Deletion<'_>], release: Release) -> Vec<String> {
    let succeeded = deletions.iter().filter(|deletion| deletion.error.is_none());
    let deleted = joined(succeeded.map(|deletion| format!("'{}'", deletion.group)), ", ");
    if deletions.iter().all(|deletion| deletion.error.is_none()) {
        return vec![format!("Deletion of requested consumer groups ({deleted}) was successful.")];
    }

    let mut lines = release.error("Deletion of some consumer groups failed:");
    for Deletion { group, error } in deletions {
        let reason = match error {
            None => continue,
            Some(AdminError::Active { .. }) => "NON_EMPTY_GROUP".to_owned(),
            Some(AdminError::NoSuchGroup { .. }) => "GROUP_ID_NOT_FOUND".to_owned(),
            Some(error) => error.to_string(),
        };
        lines.push(format!("* Group '{group}' could not be deleted due to: {reason}"));
    }

    if !deleted.is_empty() {
        lines.extend([String::new(), format!("These consumer groups were deleted successfully: {deleted}")]);
    }
    lines
}

/// The lines of `--delete-offsets` for one group. 1.1.1 has no such flag, so the format is that of 3.9.1.
fn kafka_offsets(Deletion { group, error }: &Deletion<'_>, topic: &str, partitions: &[i32]) -> Vec<String> {
    let mut lines = match error {
        None => vec![format!("Request succeed for deleting offsets with topic {topic} group {group}")],
        Some(AdminError::NoSuchGroup { .. }) => Release::V3.error(&format!("'{group}' does not exist.")),
        Some(_) => Release::V3.error("Encounter some partition level error, see the follow-up details:"),
    };

    let mut table = Columns::of(partitions);
    table.fixed("TOPIC", 30, |_| topic.to_owned());
    table.fixed("PARTITION", 15, i32::to_string);
    table.fixed("STATUS", 15, |_| error.map_or("Successful".to_owned(), |why| format!("Error: {why}")));
    lines.extend(table.paragraph());

    lines
}
