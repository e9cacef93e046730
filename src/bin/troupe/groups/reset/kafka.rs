//! Resets a group that Kafka coordinates. The group coordinator accepts outside commits only for an empty
//! group.

use kafka_troupe::admin::{KafkaAdmin, KafkaGroup};
use kafka_troupe_proto::group::reset::StoredOffsets;
use kafka_troupe_proto::group::start::Notes;

use super::plan::{Found, Plan, Written};
use crate::dead_letters::commits_of_reset;
use crate::exit::Failure;
use crate::groups::describe_if_exists;
use crate::output::joined;

/// The group types whose offsets can be reset.
const RESETTABLE_TYPES: [&str; 2] = ["classic", "consumer"];

/// Reads the group's state and offsets.
pub async fn find(kafka: &KafkaAdmin, group: &str) -> Result<Found, Failure> {
    // A group that does not exist is not refused, because a new group may be given start offsets.
    let mut found = Found::default();
    if let Some(description) = describe_if_exists(kafka, group).await? {
        found.exists = true;
        found.obstacles.extend(refusal(&description));
        found.state = Some(description.state);
    }

    for (key, committed) in kafka.committed(group, None).await? {
        found.exists = true;
        let has_durable_state = Notes::parse(&committed.metadata).seal > 0;
        if has_durable_state {
            found.with_durable_state.insert(key.clone());
        }
        found.stored.insert(key, StoredOffsets { zookeeper: None, kafka: Some(committed.offset) });
    }

    Ok(found)
}

/// Why a group that Kafka coordinates cannot be reset, or `None` if it can.
pub fn refusal(KafkaGroup { group_type, state, members, .. }: &KafkaGroup) -> Option<String> {
    if !RESETTABLE_TYPES.contains(&group_type.as_str()) {
        return Some(format!(
            "it is a {group_type} group; only classic and consumer groups can be reset: use \
             kafka-{group_type}-groups.sh --reset-offsets"
        ));
    }
    if matches!(state.as_str(), "Empty" | "Dead") {
        return None;
    }

    let ids = joined(members.iter().map(|member| &member.id), ", ");
    Some(format!("its state in Kafka is {state}, not Empty: stop its members {ids} first"))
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
            for (key, answer) in answers {
                if let Err(why) = answer {
                    written.errors.insert(key, format!("not set in Kafka: {why}"));
                }
            }
        }
        Err(error) => written.failures.push(format!("the offsets may not have been set in Kafka: {error}")),
    }
}
