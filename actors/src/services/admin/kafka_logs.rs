//! Log start and end offsets, offsets by timestamp, and the cleanup policy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::kafka::describe_configs::{DescribeConfigsRequest, DescribeConfigsResponse};
use kafka_troupe_proto::kafka::error_code::{Disposition, ErrorCode};
use kafka_troupe_proto::kafka::list_offsets::{EARLIEST, LATEST};
use kafka_troupe_proto::{Compression, TopicPartition};
use tokio::time::{Instant, timeout_at};

use super::{AdminError, KafkaAdmin};
use crate::base::actor_meter::ActorMeter;
use crate::base::supervise::Slot;
use crate::base::tasks;
use crate::clients::broker_connection::ConnectionError;
use crate::clients::brokers::{Acl, BrokerAddress, Connection, LeaderConnection, Leaders, Listed};
use crate::data::traces::Conventions;
use crate::services::writer::{Buffer, Collector, Limits, Output, Settings, WriterSetup};

/// For each partition, an offset, `None` if the log has no offset for the timestamp, or an error message.
pub type LogOffsets = BTreeMap<TopicPartition, Result<Option<i64>, String>>;

/// The resource type of a topic in DescribeConfigs.
const TOPIC: i8 = 2;
const CLEANUP_POLICY: &str = "cleanup.policy";
const NO_TIMES: &str = "a search by time needs Kafka 0.10.1 and a message.format.version of 0.10.0 or later; use an offset instead";

/// The kind of lookup, with its timestamp.
#[derive(Clone, Copy)]
enum Question {
    /// The broker's result, unchanged.
    Listed(i64),
    /// The offset at which a consumer would start.
    Position(i64),
    /// Like `Position`, but an error where the broker knows only the times of segments.
    ExactPosition(i64),
}

impl KafkaAdmin {
    /// Looks up each partition's offset for `at`, which is a timestamp in milliseconds since the Unix epoch or one of
    /// [`LATEST`] and [`EARLIEST`].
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

    /// The offset of the first record at or after `time`, or else the log end. `time` may be `EARLIEST` or `LATEST`.
    pub(crate) async fn offset_at(&self, key: &TopicPartition, time: i64) -> Result<i64, String> {
        let is_end = time == EARLIEST || time == LATEST;
        let question = if is_end { Question::Position(time) } else { Question::ExactPosition(time) };

        let found = self.ask_leaders(std::slice::from_ref(key), question).await.remove(key);
        found.transpose()?.flatten().ok_or_else(|| "the leader returned no offset".to_owned())
    }

    /// Whether the brokers report the topic as compacted, which needs the ACL DescribeConfigs on the topic.
    ///
    /// # Errors
    /// Fails if no broker responds, or the brokers are too old to say.
    #[doc(hidden)]
    pub async fn is_compacted(&self, topic: &str) -> Result<bool, AdminError> {
        Ok(self.topic_setting(topic, CLEANUP_POLICY).await?.is_some_and(|policy| policy.contains("compact")))
    }

    /// The effective value of a topic's setting; `None` if the topic is missing or the ACL DescribeConfigs is.
    pub(crate) async fn topic_setting(
        &self,
        topic: &str,
        key: &'static str,
    ) -> Result<Option<String>, AdminError> {
        let [value] = self.topic_settings(topic, [key]).await?;
        Ok(value)
    }

    /// Like [`topic_setting`](Self::topic_setting), for several settings in one request.
    pub(crate) async fn topic_settings<const N: usize>(
        &self,
        topic: &str,
        keys: [&'static str; N],
    ) -> Result<[Option<String>; N], AdminError> {
        let response = self.describe_settings(topic, &keys).await?;
        Ok(keys.map(|key| response.value(key).map(str::to_owned)))
    }

    /// Requests settings of a topic. The response has an error if the topic is missing or the ACL DescribeConfigs is.
    pub(crate) async fn describe_settings(
        &self,
        topic: &str,
        keys: &[&'static str],
    ) -> Result<DescribeConfigsResponse, AdminError> {
        let request = describe(topic, keys);
        self.retry(keys.join(", "), async || {
            let request = &request;
            let request = |mut connection: Connection| async move { connection.call(request).await };
            let (_, response) = self.client.ask_any(self.client.candidates(), request).await?;
            Ok(response)
        })
        .await
    }

    /// Starts a writer on the current actix `System`, for the `troupe` program. It compresses with gzip, so that records
    /// fit that were compressed when they were first produced.
    #[doc(hidden)]
    pub fn output(&self) -> Output {
        let buffer = Buffer::new(Slot::default(), Limits::AWAITED);
        let collector = Collector::new(buffer.writer().clone(), Duration::ZERO, 0);
        let setup = WriterSetup::of(
            &buffer,
            self.client.clone(),
            Settings::new(Compression::Gzip, self.client.options.backoff),
        );
        setup.with(Arc::clone(&collector) as _).start(
            &actix::Arbiter::current(),
            ActorMeter::default(),
            None,
        );
        let output = Output::new(collector, buffer, usize::MAX, false, Conventions::default());
        output.set_running(true);
        output
    }

    async fn ask_leaders(&self, keys: &[TopicPartition], question: Question) -> LogOffsets {
        tasks::with_runtime(self.ask_leaders_until_timeout(keys, question)).await
    }

    async fn ask_leaders_until_timeout(&self, keys: &[TopicPartition], question: Question) -> LogOffsets {
        let deadline = Instant::now() + self.limit;
        let (mut reported, mut open) = (LogOffsets::new(), keys.to_vec());
        loop {
            for (key, outcome) in self.ask_round(std::mem::take(&mut open), question, deadline).await {
                open.extend(matches!(outcome, Err((_, true))).then(|| key.clone()));
                // an error is the result unless a retry replaces it
                reported.insert(key, outcome.map_err(|(why, _)| why));
            }
            if open.is_empty() || self.once || Instant::now() + self.client.options.backoff >= deadline {
                return reported;
            }
            self.back_off().await;
        }
    }

    /// Queries the leaders concurrently. Each times out separately, so that a hung one does not lose the other results.
    async fn ask_round(
        &self,
        keys: Vec<TopicPartition>,
        question: Question,
        deadline: Instant,
    ) -> Vec<(TopicPartition, Outcome)> {
        let topics = keys.iter().map(|key| Arc::clone(&key.topic)).collect_tree();
        let found = timeout_at(deadline, self.client.clone().leaders(topics, BTreeSet::new())).await;
        let found = found.unwrap_or_else(|_| Err("the brokers are not responding".to_owned()));
        let (mut outcomes, mut by_leader) = (Vec::new(), OrderedMap::new());
        for key in keys {
            match found.as_ref().map_err(|why| (why.clone(), true)).and_then(|leaders| leader(leaders, &key))
            {
                Ok(broker) => by_leader.entry(broker.id).or_insert((broker, Vec::new())).1.push(key),
                Err(failure) => outcomes.push((key, Err(failure))),
            }
        }
        let asked = by_leader.into_values().map(async |(broker, keys)| {
            let requests = |connection| self.ask_leader(connection, &keys, question);
            let listed = match timeout_at(deadline, self.client.ask(broker, requests)).await {
                Ok(listed) => listed.unwrap_or_else(|error| Err((error.to_string(), true))),
                Err(_) => Err((format!("broker {} is not responding", broker.id), true)),
            };
            keys.iter().map(|key| (key.clone(), outcome(&listed, key))).collect::<Vec<_>>()
        });
        outcomes.extend(tasks::join_all(asked).await.into_iter().flatten());
        outcomes
    }

    async fn ask_leader(
        &self,
        connection: Connection,
        keys: &[TopicPartition],
        question: Question,
    ) -> Result<Result<Listed, Failure>, ConnectionError> {
        let mut leader = LeaderConnection { connection, read_committed: self.read_committed };
        let at = |time| keys.iter().map(|key| (key.clone(), time)).collect::<Vec<_>>();
        Ok(Ok(match question {
            Question::Listed(time) => leader.list(at(time)).await?,
            Question::ExactPosition(_) if leader.knows_only_segment_times()? => {
                return Ok(Err((NO_TIMES.to_owned(), false)));
            }
            Question::Position(time) | Question::ExactPosition(time) => {
                leader.list_ends(&at(time)).await?.asked
            }
        }))
    }
}

fn describe(topic: &str, keys: &[&str]) -> DescribeConfigsRequest {
    let keys = keys.iter().map(|key| (*key).into()).collect();
    DescribeConfigsRequest { resource_type: TOPIC, name: topic.into(), keys: Some(keys) }
}

/// Whether this broker reports the topic as compacted.
pub(super) async fn is_compacted_at(connection: &mut Connection, topic: &str) -> bool {
    let response = connection.call(&describe(topic, &[CLEANUP_POLICY])).await;
    response.is_ok_and(|it| it.value(CLEANUP_POLICY).is_some_and(|policy| policy.contains("compact")))
}

/// An error message, and whether a retry may help.
type Failure = (String, bool);

/// The result of one attempt for one partition.
type Outcome = Result<Option<i64>, Failure>;

fn leader<'a>(leaders: &'a Leaders, key: &TopicPartition) -> Result<&'a BrokerAddress, Failure> {
    let permanent = match (leaders.refusal(&key.topic), leaders.partitions_of(&key.topic)) {
        (None, 0) | (Some(ErrorCode::UnknownTopicOrPartition), _) => "there is no such topic".to_owned(),
        (Some(error), _) if error.disposition() == Disposition::Fatal => {
            Acl::Describe.explain(error, &key.topic)
        }
        (None, count) if !leaders.includes(key) => {
            format!("there is no such partition: the topic has {count}")
        }
        _ => return leaders.broker_of(key).map(|(_, broker)| broker).map_err(|why| (why, true)),
    };
    Err((permanent, false))
}

fn outcome(listed: &Result<Listed, Failure>, key: &TopicPartition) -> Outcome {
    let listed = listed.as_ref().map_err(Clone::clone)?.get(key);
    let listed = listed.ok_or_else(|| ("the partition is missing from the response".to_owned(), true))?;
    let failure = |error: ErrorCode| match error {
        ErrorCode::UnsupportedForMessageFormat => (NO_TIMES.to_owned(), false),
        _ => (Acl::Describe.explain(error, &key.topic), error.disposition() != Disposition::Fatal),
    };
    listed.error.ok().map(|()| listed.offset).map_err(failure)
}
