//! Log start and end offsets, offsets by timestamp, and the cleanup policy.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::kafka::describe_configs::DescribeConfigsResponse;
use kafka_troupe_proto::kafka::list_offsets::{EARLIEST, LATEST};
use kafka_troupe_proto::{Compression, TopicPartition};
use tokio::time::{Instant, timeout_at};

use super::{AdminError, KafkaAdmin};
use crate::base::actor_meter::ActorMeter;
use crate::base::supervise::Slot;
use crate::base::tasks;
use crate::clients::broker_connection::ConnectionError;
use crate::clients::brokers::each_leader::{NoAnswer, ask_each_leader};
use crate::clients::brokers::log_ends::{NO_SEARCH_BY_TIME, offset_in};
use crate::clients::brokers::topic_settings::{CLEANUP_POLICY, reports_compaction, settings_request};
use crate::clients::brokers::{BrokerAddress, Connection, LeaderConnection, Listed};
use crate::services::writer::{Buffer, Collector, Limits, Output, Settings, WriterSetup};

/// For each partition, an offset, `None` if the log has no offset for the timestamp, or an error message.
pub type LogOffsets = BTreeMap<TopicPartition, Result<Option<i64>, String>>;

/// The kind of lookup, with its timestamp.
#[derive(Clone, Copy)]
enum Question {
    /// The offset as ListOffsets returns it, or none; see [`KafkaAdmin::log_offsets`].
    Listed(i64),
    /// The offset at which a consumer would start; see [`KafkaAdmin::log_positions`].
    Position(i64),
    /// Like `Position`, but an error where the broker knows only the times of segments.
    ExactPosition(i64),
}

impl KafkaAdmin {
    /// Looks up each partition's offset for `at`, which is a timestamp in milliseconds since the Unix epoch
    /// or one of [`LATEST`] and [`EARLIEST`].
    ///
    /// A timestamp gives the first record at or after that time, or `None` if all records are older. Brokers
    /// before 0.10.1 use segment modification times instead: they give the start of the newest segment that
    /// was not modified after that time, or `None` if all segments were.
    pub async fn log_offsets(&self, keys: &[TopicPartition], at: i64) -> LogOffsets {
        self.ask_leaders(keys, Question::Listed(at)).await
    }

    /// Looks up where a consumer must start to read every record from time `at` on. Where
    /// [`Self::log_offsets`] gives `None`, this gives the log end, or the log start on brokers before 0.10.1.
    pub async fn log_positions(&self, keys: &[TopicPartition], at: i64) -> LogOffsets {
        self.ask_leaders(keys, Question::Position(at)).await
    }

    /// The offset of the first record at or after `time`, or else the log end. `time` may be `EARLIEST` or
    /// `LATEST`.
    pub(crate) async fn offset_at(&self, key: &TopicPartition, time: i64) -> Result<i64, String> {
        let is_start_or_end = time == EARLIEST || time == LATEST;
        let question = if is_start_or_end { Question::Position(time) } else { Question::ExactPosition(time) };

        let found = self.ask_leaders(std::slice::from_ref(key), question).await.remove(key);
        found.transpose()?.flatten().ok_or_else(|| "the leader returned no offset".to_owned())
    }

    /// Whether the brokers report the topic as compacted, which needs the ACL DescribeConfigs on the topic.
    ///
    /// # Errors
    /// Fails if no broker responds, or the brokers are too old to say.
    #[doc(hidden)]
    pub async fn is_compacted(&self, topic: &str) -> Result<bool, AdminError> {
        let response = self.describe_settings(topic, &[CLEANUP_POLICY]).await?;
        Ok(reports_compaction(&response))
    }

    /// The effective value of a topic's setting; `None` if the topic does not exist or the client lacks the
    /// ACL DescribeConfigs.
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

    /// Requests settings of a topic. The response has an error if the topic does not exist or the client
    /// lacks the ACL DescribeConfigs.
    pub(crate) async fn describe_settings(
        &self,
        topic: &str,
        keys: &[&'static str],
    ) -> Result<DescribeConfigsResponse, AdminError> {
        let request = settings_request(topic, keys);
        self.retry(keys.join(", "), async || {
            let request = &request;
            let send = |mut connection: Connection| async move { connection.call(request).await };
            let (_, response) = self.client.ask_any(self.client.candidates(), send).await?;
            Ok(response)
        })
        .await
    }

    /// Starts a writer on the current actix `System`, for the `troupe` program. It compresses with gzip,
    /// because a record that was compressed when it was first produced may otherwise exceed the topic's size
    /// limit.
    #[doc(hidden)]
    pub fn output(&self) -> Output {
        let buffer = Buffer::new(Slot::default(), Limits::AWAITED);
        let collector = Collector::new(buffer.writer().clone(), Duration::ZERO, 0);

        let settings = Settings::new(Compression::Gzip, self.client.options.backoff);
        let setup = WriterSetup::of(&buffer, self.client.clone(), settings);
        let arbiter = actix::Arbiter::current();
        setup.with(Arc::clone(&collector) as _).start(&arbiter, ActorMeter::default(), None);

        let output = Output::new(collector, buffer, usize::MAX, false);
        output.set_running(true);
        output
    }

    async fn ask_leaders(&self, keys: &[TopicPartition], question: Question) -> LogOffsets {
        tasks::with_runtime(self.ask_leaders_until_timeout(keys, question)).await
    }

    async fn ask_leaders_until_timeout(&self, keys: &[TopicPartition], question: Question) -> LogOffsets {
        let deadline = Instant::now() + self.limit;
        let mut offsets = LogOffsets::new();
        let mut to_ask = keys.to_vec();

        loop {
            let round = self.ask_round(std::mem::take(&mut to_ask), question, deadline);
            for (key, outcome) in round.await {
                if outcome.as_ref().is_err_and(|failure| failure.is_retriable) {
                    to_ask.push(key.clone());
                }
                // An error is the result unless a retry replaces it.
                offsets.insert(key, outcome.map_err(|failure| failure.why));
            }

            if to_ask.is_empty() || self.once || !self.has_time_to_retry(deadline) {
                return offsets;
            }
            self.back_off().await;
        }
    }

    /// Queries the leaders concurrently. Each times out separately, so that a hung one does not lose the
    /// other results.
    async fn ask_round(
        &self,
        keys: Vec<TopicPartition>,
        question: Question,
        deadline: Instant,
    ) -> Vec<(TopicPartition, Result<Option<i64>, NoAnswer>)> {
        let topics = keys.iter().map(|key| Arc::clone(&key.topic)).collect_tree();
        let lookup = timeout_at(deadline, self.client.clone().confirmed_leaders(topics)).await;
        let leaders = match lookup.unwrap_or_else(|_| Err("the brokers are not responding".to_owned())) {
            Ok(leaders) => leaders,
            Err(why) => return keys.into_iter().map(|key| (key, Err(NoAnswer::retriable(&why)))).collect(),
        };

        let ask = async |broker: &BrokerAddress, keys: Vec<TopicPartition>| {
            let requests = |connection| self.ask_leader(connection, &keys, question);
            match timeout_at(deadline, self.client.ask(broker, requests)).await {
                Ok(answer) => answer?,
                Err(_timed_out) => {
                    Err(NoAnswer::retriable(format!("broker {} is not responding", broker.id)))
                }
            }
        };
        ask_each_leader(&leaders, keys, ask, offset_in).await
    }

    /// Sends the requests for `question` to one leader. The inner error means that the leader cannot answer
    /// such a question.
    async fn ask_leader(
        &self,
        connection: Connection,
        keys: &[TopicPartition],
        question: Question,
    ) -> Result<Result<Listed, NoAnswer>, ConnectionError> {
        let mut leader = LeaderConnection { connection, read_committed: self.is_read_committed() };
        let keys_at = |time| keys.iter().map(|key| (key.clone(), time)).collect::<Vec<_>>();

        let listed = match question {
            Question::Listed(time) => leader.list(keys_at(time)).await?,
            Question::ExactPosition(_) if leader.knows_only_segment_times()? => {
                return Ok(Err(NoAnswer::permanent(NO_SEARCH_BY_TIME)));
            }
            Question::Position(time) | Question::ExactPosition(time) => {
                leader.list_ends(&keys_at(time)).await?.asked
            }
        };
        Ok(Ok(listed))
    }
}

/// Whether this broker reports the topic as compacted.
pub(super) async fn is_compacted_at(connection: &mut Connection, topic: &str) -> bool {
    let response = connection.call(&settings_request(topic, &[CLEANUP_POLICY])).await;
    response.is_ok_and(|response| reports_compaction(&response))
}
