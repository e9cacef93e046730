//! Resets a group that Kafka coordinates. The group coordinator accepts outside commits only for an empty group.

use kafka_troupe::admin::{KafkaAdmin, KafkaGroup};
use kafka_troupe::proto::group::reset::StoredOffsets;
use kafka_troupe::proto::group::start::Stamp;

use super::plan::{Found, Plan, Written};
use crate::dead_letters::commits_of_reset;
use crate::exit::Failure;
use crate::groups::described;

/// The group types whose offsets can be reset.
const TYPES: [&str; 2] = ["classic", "consumer"];

/// Reads the group's state and offsets.
pub async fn find(kafka: &KafkaAdmin, group: &str) -> Result<Found, Failure> {
    let (state, busy) = users(kafka, group).await?;
    let mut found = Found { exists: state.is_some(), state, busy, ..Found::default() };
    for (key, committed) in kafka.committed(group, None).await? {
        found.exists = true;
        if Stamp::seal_in(&committed.metadata) > 0 {
            found.with_state.insert(key.clone());
        }
        found.stored.insert(key, StoredOffsets { zookeeper: None, kafka: Some(committed.offset) });
    }
    Ok(found)
}

/// The group's state if Kafka coordinates it, and the reasons why it cannot be reset.
pub async fn users(kafka: &KafkaAdmin, group: &str) -> Result<(Option<String>, Vec<String>), Failure> {
    let Some(KafkaGroup { group_type, state, members, .. }) = described(kafka, group).await? else {
        // a new group may be given start offsets
        return Ok((None, Vec::new()));
    };
    let why = match state.as_str() {
        _ if !TYPES.contains(&group_type.as_str()) => {
            format!(
                "it is a {group_type} group; only classic and consumer groups can be reset: use kafka-{group_type}-groups.sh --reset-offsets"
            )
        }
        "Empty" | "Dead" => return Ok((Some(state), Vec::new())),
        _ => {
            let members: Vec<&str> = members.iter().map(|it| it.id.as_str()).collect();
            format!("its state in Kafka is {state}, not Empty: stop its members {} first", members.join(", "))
        }
    };
    Ok((Some(state), vec![why]))
}

/// Sets the offsets in Kafka.
pub async fn write(kafka: &KafkaAdmin, plan: &Plan, written: &mut Written) {
    let commit = async {
        let commits = commits_of_reset(kafka, &plan.group, &plan.offsets()).await?;
        kafka.commit_with_metadata(&plan.group, &commits).await
    };
    match commit.await {
        Ok(answers) => {
            if answers.values().any(Result::is_err) {
                written.failures.push("Kafka rejected some offsets".to_owned());
            }
            let refused = answers.into_iter().filter_map(|(key, answer)| Some((key, answer.err()?)));
            written.errors.extend(refused.map(|(key, why)| (key, format!("not set in Kafka: {why}"))));
        }
        Err(error) => written.failures.push(format!("the offsets may not have been set in Kafka: {error}")),
    }
}
