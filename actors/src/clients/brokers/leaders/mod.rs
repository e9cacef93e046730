//! Finds leaders with a Metadata request to the first broker that responds. Never creates topics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::metadata::{MetadataRequest, MetadataResponse};
use tokio::time::timeout;

use super::{Acl, BrokerAddress};
use crate::clients::broker_connection::{BrokerConnection, ConnectOptions, ConnectionError};

/// How long a broker may be silent before another is asked as well.
pub(crate) const PATIENCE: Duration = Duration::from_secs(3);

/// The partition leaders according to one broker.
pub(crate) struct Leaders {
    /// The live brokers.
    pub(crate) brokers: Vec<BrokerAddress>,
    /// Topic-level errors.
    refused: BTreeMap<Arc<str>, ErrorCode>,
    leaders: BTreeMap<TopicPartition, Result<Led, ErrorCode>>,
    /// The in-sync replicas of the partitions that have a leader.
    in_sync: BTreeMap<TopicPartition, Vec<i32>>,
}

impl Leaders {
    /// The leader of a partition, or why there is none.
    pub(crate) fn of(&self, key: &TopicPartition) -> Result<Led, String> {
        match (self.leaders.get(key), self.refused.get(&key.topic)) {
            (Some(Ok(led)), _) => Ok(*led),
            (Some(Err(error)), _) => Err(format!("no leader: {error}")),
            (None, Some(error)) => {
                Err(format!("topic metadata: {}", Acl::Describe.explain(*error, &key.topic)))
            }
            (None, None) => Err("topic metadata: no such topic or partition".to_owned()),
        }
    }

    /// The leader of a partition if it is one of `brokers`, or why it cannot be reached.
    pub(crate) fn among(
        &self,
        key: &TopicPartition,
        brokers: &BTreeMap<i32, BrokerAddress>,
    ) -> Result<Led, String> {
        let led = self.of(key)?;
        let known = brokers.contains_key(&led.broker);
        if known { Ok(led) } else { Err(format!("its leader {} has no known address", led.broker)) }
    }

    /// Whether the response covers more than these topics.
    pub(crate) fn has_other_topics(&self, topics: &BTreeSet<Arc<str>>) -> bool {
        self.leaders.keys().any(|key| !topics.contains(&key.topic))
    }

    /// The number of the topic's partitions in the response.
    pub(crate) fn partitions_of(&self, topic: &str) -> usize {
        self.leaders.keys().filter(|key| *key.topic == *topic).count()
    }

    /// Whether the response lists the partition, with or without a leader.
    pub(crate) fn includes(&self, key: &TopicPartition) -> bool {
        self.leaders.contains_key(key)
    }

    /// Whether the partition has a leader, and `replica` is not among its in-sync replicas.
    pub(crate) fn is_out_of_sync(&self, key: &TopicPartition, replica: i32) -> bool {
        self.in_sync.get(key).is_some_and(|replicas| !replicas.contains(&replica))
    }

    /// The topic-level error, if any.
    pub(crate) fn refusal(&self, topic: &str) -> Option<ErrorCode> {
        self.refused.get(topic).copied()
    }
}

impl From<MetadataResponse> for Leaders {
    fn from(response: MetadataResponse) -> Self {
        let mut leaders = Self {
            brokers: Vec::new(),
            refused: BTreeMap::new(),
            leaders: BTreeMap::new(),
            in_sync: BTreeMap::new(),
        };
        for broker in response.brokers {
            if let Ok(port) = u16::try_from(broker.port) {
                leaders.brokers.push(BrokerAddress { id: broker.id, host: broker.host.to_string(), port });
            }
        }
        for topic in response.topics {
            if !topic.error.is_ok() {
                leaders.refused.insert(Arc::clone(&topic.name), topic.error);
            }
            for partition in topic.partitions {
                let key = TopicPartition::new(Arc::clone(&topic.name), partition.partition);
                let led = |broker| Led { broker, epoch: partition.leader_epoch };
                leaders.leaders.insert(key.clone(), partition.leader.map(led).ok_or(partition.error));
                if partition.leader.is_some() {
                    leaders.in_sync.insert(key, partition.isr);
                }
            }
        }
        leaders
    }
}

/// Finds the partition leaders of `topics` with [`ask_metadata`].
///
/// # Errors
/// If all brokers fail, returns their errors.
pub(crate) async fn find_leaders(
    brokers: Vec<BrokerAddress>,
    options: ConnectOptions,
    topics: BTreeSet<Arc<str>>,
) -> Result<(i32, Leaders), String> {
    let (broker, response) = ask_metadata(brokers, options, Some(topics)).await?;
    Ok((broker, response.into()))
}

/// Requests metadata for `topics` (`None`: all) from `brokers` [`in_turn`], and returns it with the responder's id. A
/// response without brokers comes from a broker that has not heard from its controller, and is returned only if no
/// other broker responds.
///
/// # Errors
/// If all brokers fail, returns their errors.
pub(crate) async fn ask_metadata(
    brokers: Vec<BrokerAddress>,
    options: ConnectOptions,
    topics: Option<BTreeSet<Arc<str>>>,
) -> Result<(i32, MetadataResponse), String> {
    let request = MetadataRequest { topics: topics.map(|topics| topics.into_iter().collect()) };
    let (options, request) = (&options, &request);
    let informed = |broker| async move {
        match ask(broker, options, request).await {
            Ok(answer) if !answer.1.brokers.is_empty() => Ok(answer),
            other => Err(other),
        }
    };
    in_turn(&brokers, PATIENCE, informed).await.or_else(|outcomes| {
        let errors = outcomes.iter().filter_map(|outcome| outcome.as_ref().err());
        let why = errors.map(ToString::to_string).collect::<Vec<_>>().join("; ");
        outcomes.into_iter().find_map(Result::ok).ok_or(why)
    })
}

/// Tries `brokers` in order and returns the first success. After `patience` without a response, the next broker is
/// tried while the earlier requests stay in flight.
///
/// # Errors
/// If all brokers fail, returns their errors.
pub(crate) async fn in_turn<'a, T, E, F: Future<Output = Result<T, E>>>(
    brokers: &'a [BrokerAddress],
    patience: Duration,
    ask: impl Fn(&'a BrokerAddress) -> F,
) -> Result<T, Vec<E>> {
    let (mut next, mut asked, mut refusals) =
        (brokers.iter().peekable(), FuturesUnordered::new(), Vec::new());
    loop {
        asked.extend(next.next().map(&ask));
        let answer = match next.peek() {
            Some(_) => timeout(patience, asked.next()).await,
            None => Ok(asked.next().await),
        };
        match answer {
            Ok(Some(Ok(answer))) => return Ok(answer),
            Ok(Some(Err(error))) => refusals.push(error),
            Ok(None) => return Err(refusals),
            Err(_) => {}
        }
    }
}

/// Below this version, a broker with `auto.create.topics.enable` creates the topics that a request names.
pub(crate) const CREATES_NOTHING: i16 = 4;

/// Below this version (2.4) brokers report stale leader epochs during a reassignment (KAFKA-9212).
const RELIABLE_EPOCHS: i16 = 9;

async fn ask(
    broker: &BrokerAddress,
    options: &ConnectOptions,
    request: &MetadataRequest,
) -> Result<(i32, MetadataResponse), ConnectionError> {
    let mut connection = BrokerConnection::connect(&broker.host, broker.port, options.clone()).await?;
    let version = connection.version_of::<MetadataRequest>()?;
    // a request for all topics creates none, so it cannot bring back a deleted topic
    let all = MetadataRequest { topics: None };
    let request = if version < CREATES_NOTHING { &all } else { request };
    let mut response = connection.call(request).await?;
    if version < RELIABLE_EPOCHS {
        let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        partitions.for_each(|partition| partition.leader_epoch = None);
    }
    Ok((broker.id, response))
}

/// A partition's leader, and its epoch if metadata reported one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Led {
    pub(crate) broker: i32,
    pub(crate) epoch: Option<i32>,
}

#[cfg(test)]
mod tests;
