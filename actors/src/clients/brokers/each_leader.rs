//! Divides a question about several partitions among their leaders.

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::kafka::error_code::{Disposition, ErrorCode};

use super::{Acl, BrokerAddress, Leaders};
use crate::base::tasks;
use crate::clients::broker_connection::ConnectionError;

/// Why one attempt has no answer for a partition.
#[derive(Clone)]
pub(crate) struct NoAnswer {
    pub(crate) why: String,
    pub(crate) is_retriable: bool,
}

impl NoAnswer {
    pub(crate) fn retriable(why: impl Into<String>) -> Self {
        Self { why: why.into(), is_retriable: true }
    }

    pub(crate) fn permanent(why: impl Into<String>) -> Self {
        Self { why: why.into(), is_retriable: false }
    }
}

impl From<ConnectionError> for NoAnswer {
    fn from(error: ConnectionError) -> Self {
        Self::retriable(error.to_string())
    }
}

/// Calls `ask` concurrently for each leader with its partitions among `keys`. `read` takes one partition's
/// answer from its leader's response.
pub(crate) async fn ask_each_leader<'a, R, T: Send, F: Future<Output = Result<R, NoAnswer>> + Send>(
    leaders: &'a Leaders,
    keys: Vec<TopicPartition>,
    ask: impl Fn(&'a BrokerAddress, Vec<TopicPartition>) -> F + Sync,
    read: fn(&R, &TopicPartition) -> Result<T, NoAnswer>,
) -> Vec<(TopicPartition, Result<T, NoAnswer>)> {
    let mut answers = Vec::new();
    let mut by_leader = OrderedMap::new();
    for key in keys {
        match leader_of(leaders, &key) {
            Ok(broker) => {
                let (_, led_keys) = by_leader.entry(broker.id).or_insert((broker, Vec::new()));
                led_keys.push(key);
            }
            Err(failure) => answers.push((key, Err(failure))),
        }
    }

    let requests = by_leader.into_values().map(async |(broker, keys)| {
        let response = ask(broker, keys.clone()).await;
        let answer = |key| read(response.as_ref().map_err(NoAnswer::clone)?, key);
        Vec::from_iter(keys.iter().map(|key| (key.clone(), answer(key))))
    });
    answers.extend(tasks::join_all(requests).await.into_iter().flatten());
    answers
}

/// Finds a partition's undisputed leader. A missing topic or partition and a fatal error are permanent
/// failures.
fn leader_of<'a>(leaders: &'a Leaders, key: &TopicPartition) -> Result<&'a BrokerAddress, NoAnswer> {
    // The pair is the topic's error in the metadata, and its number of partitions.
    match (leaders.refusal(&key.topic), leaders.partitions_of(&key.topic)) {
        (None, 0) | (Some(ErrorCode::UnknownTopicOrPartition), _) => {
            Err(NoAnswer::permanent("there is no such topic"))
        }
        (Some(error), _) if error.disposition() == Disposition::Fatal => {
            Err(NoAnswer::permanent(Acl::Describe.explain(error, &key.topic)))
        }
        (None, count) if !leaders.includes(key) => {
            Err(NoAnswer::permanent(format!("there is no such partition: the topic has {count}")))
        }
        _ => {
            let found = leaders.check_undisputed(key).and_then(|()| leaders.broker_of(key));
            found.map(|(_, broker)| broker).map_err(NoAnswer::retriable)
        }
    }
}
