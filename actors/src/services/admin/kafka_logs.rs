//! Log start and end offsets, offsets by timestamp, and the cleanup policy.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::describe_configs::DescribeConfigsRequest;
use kafka_troupe_proto::kafka::error_code::{Disposition, ErrorCode};
use tokio::time::{Instant, timeout_at};

use super::kafka::{AttemptError, BACKOFF};
use super::{AdminError, KafkaAdmin};
use crate::clients::broker_connection::ConnectionError;
use crate::clients::brokers::{Acl, BrokerAddress, LeaderConnection, Leaders, Listed, find_leaders};

/// For each partition, an offset, `None` if the log has no offset for the timestamp, or an error message.
pub type LogOffsets = BTreeMap<TopicPartition, Result<Option<i64>, String>>;

/// The resource type of a topic in DescribeConfigs.
const TOPIC: i8 = 2;
const CLEANUP_POLICY: &str = "cleanup.policy";

/// The kind of lookup, with its timestamp.
#[derive(Clone, Copy)]
enum Question {
    /// The broker's result, unchanged.
    Listed(i64),
    /// The offset at which a consumer would start.
    Position(i64),
}

impl KafkaAdmin {
    /// Looks up each partition's offset for `at`, which is a timestamp in milliseconds since the Unix epoch or one of
    /// [`LATEST`](kafka_troupe_proto::kafka::list_offsets::LATEST),
    /// [`EARLIEST`](kafka_troupe_proto::kafka::list_offsets::EARLIEST).
    ///
    /// A timestamp gives the first record at or after that time, or `None` if all records are older. Brokers before
    /// 0.10.1 use segment modification times instead: they give the start of the newest segment that was not modified
    /// after that time, or `None` if all segments were.
    pub async fn log_offsets(&self, keys: &[TopicPartition], at: i64) -> LogOffsets {
        self.ask_leaders(keys, Question::Listed(at)).await
    }

    /// Looks up where a consumer must start to read every record from time `at` on. Where [`Self::log_offsets`] gives
    /// `None`, this gives the log end, or the log start on brokers before 0.10.1.
    pub async fn log_positions(&self, keys: &[TopicPartition], at: i64) -> LogOffsets {
        self.ask_leaders(keys, Question::Position(at)).await
    }

    /// Whether the brokers report the topic as compacted, which needs the ACL DescribeConfigs on the topic.
    pub(crate) async fn is_compacted(&self, topic: &str) -> Result<bool, AdminError> {
        let keys = Some(vec![CLEANUP_POLICY.into()]);
        let request = DescribeConfigsRequest { resource_type: TOPIC, name: topic.into(), keys };
        self.retry(CLEANUP_POLICY, async || {
            let broker = self.candidates().into_iter().next();
            let broker = broker.ok_or_else(|| AttemptError::Permanent("no broker is known".to_owned()))?;
            let response = self.dial(&broker).await?.call(&request).await?;
            Ok(response.value(CLEANUP_POLICY).is_some_and(|policy| policy.contains("compact")))
        })
        .await
    }

    async fn ask_leaders(&self, keys: &[TopicPartition], question: Question) -> LogOffsets {
        let deadline = Instant::now() + self.limit;
        let (mut reported, mut open) = (LogOffsets::new(), keys.to_vec());
        loop {
            let first = self.first();
            let round = self.ask_round(&open, question, deadline).await;
            reported.extend(round.reported);
            // these errors are the result unless a retry replaces them
            reported.extend(round.retriable.iter().map(|(key, why)| (key.clone(), Err(why.clone()))));
            open = round.retriable.into_keys().collect();
            if open.is_empty() || self.once || Instant::now() + BACKOFF >= deadline {
                return reported;
            }
            self.back_off(first).await;
        }
    }

    /// Queries the leaders concurrently. Each times out separately, so that a hung one does not lose the other results.
    async fn ask_round(&self, keys: &[TopicPartition], question: Question, deadline: Instant) -> Round {
        let mut round = Round::default();
        let topics = keys.iter().map(|key| Arc::clone(&key.topic)).collect();
        let found = timeout_at(deadline, find_leaders(self.candidates(), self.options.clone(), topics)).await;
        let leaders = match found.unwrap_or_else(|_| Err("the brokers are not responding".to_owned())) {
            Ok((_, leaders)) => leaders,
            Err(why) => {
                round.retriable = keys.iter().map(|key| (key.clone(), why.clone())).collect();
                return round;
            }
        };
        let by_leader = round.by_leader(keys, &leaders);
        let asked = by_leader.into_iter().map(async |(broker, keys)| {
            let address = leaders.brokers.iter().find(|it| it.id == broker);
            let Some(address) = address else { return (keys, Err(format!("broker {broker} is not up"))) };
            let listed = timeout_at(deadline, self.ask_leader(address, &keys, question)).await;
            let listed = listed.map(|listed| listed.map_err(|error| error.to_string()));
            (keys, listed.unwrap_or_else(|_| Err(format!("broker {broker} is not responding"))))
        });
        for (keys, listed) in join_all(asked).await {
            round.sort(keys, listed);
        }
        round
    }

    async fn ask_leader(
        &self,
        leader: &BrokerAddress,
        keys: &[TopicPartition],
        question: Question,
    ) -> Result<Listed, ConnectionError> {
        let mut connection =
            LeaderConnection::connect(leader, self.options.clone(), self.read_committed).await?;
        let at = |time| keys.iter().map(|key| (key.clone(), time)).collect::<Vec<_>>();
        match question {
            Question::Listed(time) => connection.list(at(time)).await,
            Question::Position(time) => connection.list_ends(&at(time)).await.map(|ends| ends.asked),
        }
    }
}

/// The permanent error for a partition, if any: it does not exist, or its topic has a fatal error.
fn missing(leaders: &Leaders, key: &TopicPartition) -> Option<String> {
    match (leaders.refusal(&key.topic), leaders.partitions_of(&key.topic)) {
        (None, 0) | (Some(ErrorCode::UnknownTopicOrPartition), _) => {
            Some("there is no such topic".to_owned())
        }
        (Some(error), _) if error.disposition() == Disposition::Fatal => {
            Some(Acl::Describe.explain(error, &key.topic))
        }
        (None, count) if !leaders.includes(key) => {
            Some(format!("there is no such partition: the topic has {count}"))
        }
        _ => None,
    }
}

/// The results of one attempt.
#[derive(Default)]
struct Round {
    reported: LogOffsets,
    retriable: BTreeMap<TopicPartition, String>,
}

impl Round {
    /// Groups the partitions by leader, and records an error for each that has none.
    fn by_leader(
        &mut self,
        keys: &[TopicPartition],
        leaders: &Leaders,
    ) -> BTreeMap<i32, Vec<TopicPartition>> {
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for key in keys {
            match (missing(leaders, key), leaders.of(key)) {
                (Some(why), _) => drop(self.reported.insert(key.clone(), Err(why))),
                (None, Ok(led)) => by_leader.entry(led.broker).or_default().push(key.clone()),
                (None, Err(why)) => drop(self.retriable.insert(key.clone(), why)),
            }
        }
        by_leader
    }

    fn sort(&mut self, keys: Vec<TopicPartition>, listed: Result<Listed, String>) {
        let mut listed = match listed {
            Ok(listed) => listed,
            Err(why) => return self.retriable.extend(keys.into_iter().map(|key| (key, why.clone()))),
        };
        for key in keys {
            match listed.remove(&key).map(|listed| (listed.error, listed.offset)) {
                None => {
                    self.retriable.insert(key, "the partition is missing from the response".to_owned());
                }
                Some((ErrorCode::None, offset)) => drop(self.reported.insert(key, Ok(offset))),
                Some((error, _)) if error.disposition() == Disposition::Fatal => {
                    let why = Acl::Describe.explain(error, &key.topic);
                    self.reported.insert(key, Err(why));
                }
                Some((error, _)) => drop(self.retriable.insert(key, error.to_string())),
            }
        }
    }
}
