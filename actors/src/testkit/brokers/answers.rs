//! Dispatches requests, and responds to Fetch, ListOffsets, Metadata and ApiVersions.

use std::io;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages as wire;
use kafka_protocol::messages::{BrokerId, TopicName};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use kafka_troupe_proto::kafka::frame::ApiKey;
use kafka_troupe_proto::kafka::list_offsets::{EARLIEST, LATEST};
use tokio::time::{Instant, timeout_at};

use super::connection::HungUp;
use super::generation::{Generation, Reaction};
use super::groups::Sender;
use super::{Fate, Log, MemoryBrokers, PORT, Partition, RequestSeen, State, TopicAccess};

/// An invalid or unsupported request, which closes the connection.
#[derive(Debug, thiserror::Error)]
#[error("request of {bytes} bytes: {why}")]
struct RequestFailed {
    bytes: usize,
    why: String,
}

const OFFSET_OUT_OF_RANGE: i16 = 1;
pub(super) const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const LEADER_NOT_AVAILABLE: i16 = 5;
const NOT_LEADER_FOR_PARTITION: i16 = 6;
const UNSUPPORTED_VERSION: i16 = 35;
const INVALID_REQUEST: i16 = 42;
const OFFSET_NOT_AVAILABLE: i16 = 78;

impl MemoryBrokers {
    /// Returns the correlation id and body of the response, or `None` if the request gets no response.
    pub(super) async fn answer(
        &self,
        broker: i32,
        mut request: Bytes,
        process: &Arc<str>,
        client: &HungUp,
        fate: Fate,
    ) -> io::Result<Option<Bytes>> {
        let bytes = request.len();
        let failed = |why: String| io::Error::other(RequestFailed { bytes, why });
        let header = header(&mut request).map_err(|error| failed(error.to_string()))?;
        let (api, version) = (header.request_api_key, header.request_api_version);
        let generation = self.saw(RequestSeen { broker, api, version, bytes });
        let version = generation.read_as(api, version);
        let api = match generation.reaction(api, version) {
            Reaction::Answer(api) => api,
            Reaction::RefuseVersion => {
                let mut out = BytesMut::from(&header.correlation_id.to_be_bytes()[..]);
                let refusal = wire::ApiVersionsResponse::default().with_error_code(UNSUPPORTED_VERSION);
                refusal.encode(&mut out, 0).map_err(|error| failed(error.to_string()))?;
                return Ok(Some(out.freeze()));
            }
            Reaction::Ignore => return Ok(None),
            Reaction::Close => return Err(failed(format!("API {api} version {version} is not supported"))),
        };
        if let Fate::ApplyLate(delay) = fate {
            tokio::time::sleep(delay).await;
        }
        let mut out = BytesMut::new();
        bytes::BufMut::put_i32(&mut out, header.correlation_id);
        if is_flexible(api.code(), version) && api != ApiKey::ApiVersions {
            // no tagged fields
            bytes::BufMut::put_u8(&mut out, 0);
        }
        let view = self.seen_by(broker, api);
        let sender = Sender { client_id: header.client_id.unwrap_or_default(), process: Arc::clone(process) };
        let encoded = match api {
            ApiKey::Fetch => match wire::FetchRequest::decode(&mut request, version) {
                Ok(request) => view.fetch(broker, request, version).await.encode(&mut out, version),
                Err(error) => Err(error),
            },
            ApiKey::ListOffsets => {
                wire::ListOffsetsRequest::decode(&mut request, version).and_then(|request| {
                    view.state().list_offsets(broker, request, version).encode(&mut out, version)
                })
            }
            ApiKey::Metadata => wire::MetadataRequest::decode(&mut request, version).and_then(|request| {
                view.state().metadata(broker, request, version).encode(&mut out, version)
            }),
            ApiKey::OffsetForLeaderEpoch => wire::OffsetForLeaderEpochRequest::decode(&mut request, version)
                .and_then(|request| view.state().epoch_ends(broker, request).encode(&mut out, version)),
            ApiKey::Produce => match wire::ProduceRequest::decode(&mut request, version) {
                Ok(request) => match self.produce(broker, request, version, fate) {
                    Some(answer) => answer.encode(&mut out, version),
                    None => return Ok(None),
                },
                Err(error) => Err(error),
            },
            ApiKey::CreateTopics => wire::CreateTopicsRequest::decode(&mut request, version)
                .and_then(|request| self.create_topics(request).encode(&mut out, version)),
            ApiKey::CreatePartitions => wire::CreatePartitionsRequest::decode(&mut request, version)
                .and_then(|request| self.create_partitions(request).encode(&mut out, version)),
            ApiKey::DeleteTopics => wire::DeleteTopicsRequest::decode(&mut request, version)
                .and_then(|request| self.delete_topics(request).encode(&mut out, version)),
            ApiKey::FindCoordinator => wire::FindCoordinatorRequest::decode(&mut request, version)
                .and_then(|_| view.state().find_coordinator(broker, fate).encode(&mut out, version)),
            ApiKey::OffsetFetch => {
                wire::OffsetFetchRequest::decode(&mut request, version).and_then(|request| {
                    self.state().fetch_offsets(broker, request, version, fate).encode(&mut out, version)
                })
            }
            ApiKey::OffsetCommit => match wire::OffsetCommitRequest::decode(&mut request, version) {
                Ok(request) => match self.commit_offsets(broker, request, version, client, fate).await? {
                    Some(answer) => answer.encode(&mut out, version),
                    None => return Ok(None),
                },
                Err(error) => Err(error),
            },
            ApiKey::InitProducerId
            | ApiKey::AddPartitionsToTxn
            | ApiKey::AddOffsetsToTxn
            | ApiKey::TxnOffsetCommit
            | ApiKey::EndTxn => {
                Ok(self.answer_transaction(broker, (api, version, request), fate, &mut out)?)
            }
            #[cfg(feature = "share")]
            ApiKey::ShareFetch | ApiKey::ShareAcknowledge => {
                let answered =
                    self.answer_share(broker, (api, request), (sender, client), fate, &mut out).await;
                answered.map_err(Into::into)
            }
            ApiKey::ApiVersions => wire::ApiVersionsRequest::decode(&mut request, version)
                .and_then(|request| versions(generation, &request, version).encode(&mut out, version)),
            _ => {
                let answered =
                    self.answer_group(broker, (api, version, request), sender, fate, &mut out).await;
                answered.map_err(|error| failed(error.to_string()))?;
                Ok(())
            }
        };
        encoded.map_err(|error| failed(error.to_string()))?;
        Ok(Some(out.freeze()))
    }

    /// Waits up to `max_wait_ms` for `min_bytes` of records.
    async fn fetch(&self, broker: i32, mut request: wire::FetchRequest, version: i16) -> wire::FetchResponse {
        let session = self.state().begin_fetch(broker, &mut request, version);
        let session = match session {
            Ok(session) => session,
            Err(code) => return wire::FetchResponse::default().with_error_code(code),
        };
        let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
        let deadline = Instant::now() + wait;
        let limit = if version >= 3 { Limit::Whole } else { Limit::Partition };
        self.state().count_fetches(&request);
        let read_time = self.state().read_time(&request);
        super::pause_until(deadline.min(Instant::now() + read_time)).await;
        loop {
            let changed = self.shared().changed.notified();
            let (mut answer, bytes) = self.state().fetch(broker, &request, limit);
            let mut partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
            let is_due = bytes >= request.min_bytes
                || self.state().is_hasty
                || partitions.any(|partition| partition.error_code != 0);
            if is_due || timeout_at(deadline, changed).await.is_err() {
                let mut state = self.state();
                state.sessions.end(session, &mut answer);
                answer.throttle_time_ms = if version >= 1 { state.throttle_ms } else { 0 };
                return answer;
            }
        }
    }
}

/// Whether a request has tagged fields.
fn is_flexible(api: i16, version: i16) -> bool {
    // `kafka-protocol` lacks the requests of share groups
    api >= ApiKey::ShareGroupHeartbeat.code()
        || wire::ApiKey::try_from(api).is_ok_and(|api| api.request_header_version(version) == 2)
}

/// Converts a topic id. Parsing it avoids a direct dependency on `uuid`.
pub(super) fn uuid<T: FromStr + Default>(id: u128) -> T {
    format!("{id:032x}").parse().unwrap_or_default()
}

pub(super) fn header(request: &mut Bytes) -> Result<wire::RequestHeader, impl std::fmt::Display + use<>> {
    let word = |at: usize| request.get(at..at + 2).map_or(0, |word| i16::from_be_bytes([word[0], word[1]]));
    let version = if is_flexible(word(0), word(2)) { 2 } else { 1 };
    wire::RequestHeader::decode(request, version)
}

/// The size limits that apply to a fetch.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Limit {
    /// Before Fetch v3, each partition's data is truncated at its limit.
    Partition,
    /// The whole response is limited too, but its first batch is always complete.
    Whole,
}

/// Whether Kafka accepts `text` as the name or the version of a client's software.
fn is_valid_software(text: &str) -> bool {
    let is_alphanumeric = |letter: char| letter.is_ascii_alphanumeric();
    text.starts_with(is_alphanumeric)
        && text.ends_with(is_alphanumeric)
        && text.chars().all(|letter| is_alphanumeric(letter) || matches!(letter, '.' | '-'))
}

fn versions(
    generation: Generation,
    request: &wire::ApiVersionsRequest,
    version: i16,
) -> wire::ApiVersionsResponse {
    let is_valid = is_valid_software(&request.client_software_name)
        && is_valid_software(&request.client_software_version);
    if version >= 3 && !is_valid {
        return wire::ApiVersionsResponse::default().with_error_code(INVALID_REQUEST);
    }

    let keys = generation.supported().map(|(api, low, high)| {
        wire::api_versions_response::ApiVersion::default()
            .with_api_key(api.code())
            .with_min_version(low)
            .with_max_version(high)
    });
    wire::ApiVersionsResponse::default().with_api_keys(keys.collect())
}

impl State {
    fn partition(&self, topic: &TopicName, index: i32) -> Option<&Partition> {
        self.topics.get(topic.as_str())?.get(usize::try_from(index).ok()?)
    }

    /// Returns the partition if `broker` leads it, or else an error code.
    pub(super) fn led(&self, broker: i32, topic: &TopicName, index: i32) -> Result<&Partition, i16> {
        self.authorize(topic, TopicAccess::Describe)?;
        match self.partition(topic, index) {
            None => Err(UNKNOWN_TOPIC_OR_PARTITION),
            Some(partition) if partition.leader == Some(broker) => Ok(partition),
            Some(_) => Err(NOT_LEADER_FOR_PARTITION),
        }
    }

    /// How long the slowest read of a fetch takes.
    fn read_time(&self, request: &wire::FetchRequest) -> Duration {
        let unread = request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().filter_map(|asked| {
                self.partition(&topic.topic, asked.partition).filter(|it| asked.fetch_offset < it.log.end())
            })
        });
        unread.map(|it| it.read_time).max().unwrap_or_default()
    }

    fn count_fetches(&mut self, request: &wire::FetchRequest) {
        for topic in &request.topics {
            for asked in &topic.partitions {
                let partitions = self.topics.get_mut(topic.topic.as_str());
                let index = usize::try_from(asked.partition).unwrap_or(usize::MAX);
                if let Some(partition) = partitions.and_then(|it| it.get_mut(index)) {
                    partition.fetches += 1;
                }
            }
        }
    }

    fn fetch(
        &mut self,
        broker: i32,
        request: &wire::FetchRequest,
        limit: Limit,
    ) -> (wire::FetchResponse, i32) {
        let mut room = match limit {
            Limit::Partition => usize::MAX,
            Limit::Whole => usize::try_from(request.max_bytes).unwrap_or(0),
        };
        let mut total = 0;
        let mut topics = Vec::new();
        for topic in &request.topics {
            let mut partitions = Vec::new();
            for asked in &topic.partitions {
                let mut data = wire::fetch_response::PartitionData::default()
                    .with_partition_index(asked.partition)
                    .with_high_watermark(-1)
                    .with_last_stable_offset(-1)
                    .with_records(Some(Bytes::new()));
                if let Err(code) = self.check_topic_id(topic) {
                    partitions.push(data.with_error_code(code));
                    continue;
                }
                if let Some(follower) = self.redirect(broker, request, &topic.topic, asked.partition) {
                    partitions.push(data.with_preferred_read_replica(BrokerId(follower)));
                    continue;
                }
                let is_readable = self.read(broker, &topic.topic, asked, (limit, 0), false).is_ok();
                let refused = is_readable.then(|| self.refused.take(&topic.topic, asked.partition)).flatten();
                let read = self.read(broker, &topic.topic, asked, (limit, room), total == 0);
                match refused.map_or(read, Err) {
                    Ok((mut records, log)) => {
                        if request.isolation_level == 1 {
                            records = log.stable(records);
                            data.aborted_transactions = Some(log.aborted_from(asked.fetch_offset));
                        }
                        let (end, stable) = (log.end(), log.stable_end());
                        let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
                        let is_late = self
                            .partition(&topic.topic, asked.partition)
                            .is_some_and(|it| it.read_time > wait);
                        let records = if is_late { Bytes::new() } else { records };
                        (room, total) = (room.saturating_sub(records.len()), total + records.len());
                        data = data.with_high_watermark(end).with_last_stable_offset(stable);
                        data = data.with_records(Some(records));
                    }
                    Err(code) => data = data.with_error_code(code),
                }
                partitions.push(data);
            }
            topics.push(
                wire::fetch_response::FetchableTopicResponse::default()
                    .with_topic(topic.topic.clone())
                    .with_topic_id(topic.topic_id)
                    .with_partitions(partitions),
            );
        }
        let total = i32::try_from(total).unwrap_or(i32::MAX);
        (wire::FetchResponse::default().with_responses(topics), total)
    }

    fn read(
        &self,
        broker: i32,
        topic: &TopicName,
        asked: &wire::fetch_request::FetchPartition,
        (limit, room): (Limit, usize),
        is_first: bool,
    ) -> Result<(Bytes, &Log), i16> {
        self.authorize(topic, TopicAccess::Read)?;
        let followed = self.partition(topic, asked.partition).filter(|it| it.follower == Some(broker));
        let led = followed.map_or_else(|| self.led(broker, topic, asked.partition), Ok)?;
        led.check_epoch(asked.current_leader_epoch)?;
        let log = &led.log;
        if !(log.start()..=log.end()).contains(&asked.fetch_offset) {
            return Err(OFFSET_OUT_OF_RANGE);
        }
        let most = usize::try_from(asked.partition_max_bytes).unwrap_or(0).min(room);
        let records = log.read(asked.fetch_offset, most);
        if limit == Limit::Partition {
            return Ok((records.slice(..records.len().min(most)), log));
        }
        // only the first record set of a response may exceed the limits
        let records = if is_first || records.len() <= most { records } else { Bytes::new() };
        Ok((records, log))
    }

    fn list_offsets(
        &self,
        broker: i32,
        request: wire::ListOffsetsRequest,
        version: i16,
    ) -> wire::ListOffsetsResponse {
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|asked| {
                let answer = wire::list_offsets_response::ListOffsetsPartitionResponse::default()
                    .with_partition_index(asked.partition_index);
                let led = self.led(broker, &topic.name, asked.partition_index).and_then(|partition| {
                    partition.check_epoch(asked.current_leader_epoch)?;
                    if partition.lacks_high_watermark && asked.timestamp != EARLIEST {
                        return Err(if version >= 5 { OFFSET_NOT_AVAILABLE } else { LEADER_NOT_AVAILABLE });
                    }
                    Ok(partition)
                });
                let found = led.map(|partition| {
                    match asked.timestamp {
                        EARLIEST => Some(partition.log.start()),
                        LATEST if request.isolation_level == 1 => Some(partition.log.stable_end()),
                        LATEST => Some(partition.log.end()),
                        // treats every segment's time as 0
                        time if version == 0 => (time <= 0).then(|| partition.log.start()),
                        time => super::stored::first_since(&partition.log, time),
                    }
                });
                match found {
                    Err(code) => answer.with_error_code(code),
                    Ok(offset) if version == 0 => answer.with_old_style_offsets(offset.into_iter().collect()),
                    Ok(offset) => answer.with_offset(offset.unwrap_or(-1)).with_timestamp(-1),
                }
            });
            wire::list_offsets_response::ListOffsetsTopicResponse::default()
                .with_partitions(partitions.collect())
                .with_name(topic.name.clone())
        });
        wire::ListOffsetsResponse::default()
            .with_throttle_time_ms(if version >= 2 { self.throttle_ms } else { 0 })
            .with_topics(topics.collect())
    }

    fn metadata(&self, broker: i32, request: wire::MetadataRequest, version: i16) -> wire::MetadataResponse {
        let hidden_topic =
            self.hidden_topic.as_ref().filter(|(its, _)| *its == broker).map(|(_, topic)| topic);
        let heard = self.topics.keys().filter(|name| Some(*name) != hidden_topic);
        let heard = heard.filter(|name| self.authorize(name, TopicAccess::Describe).is_ok());
        let all = || heard.map(|name| StrBytes::from_string(name.to_string()));
        let names: Vec<StrBytes> = match request.topics {
            // a null list means all topics, as does an empty list in version 0
            None => all().collect(),
            Some(asked) if asked.is_empty() && version == 0 => all().collect(),
            Some(asked) => asked.into_iter().filter_map(|topic| topic.name.map(|name| name.0)).collect(),
        };
        let brokers = self.up().filter(|_| self.without_peers != Some(broker)).map(|id| {
            wire::metadata_response::MetadataResponseBroker::default()
                .with_node_id(BrokerId(id))
                .with_host(StrBytes::from_string(self.host(id)))
                .with_port(PORT.into())
        });
        wire::MetadataResponse::default()
            .with_throttle_time_ms(if version >= 3 { self.throttle_ms } else { 0 })
            .with_brokers(brokers.collect())
            .with_cluster_id(
                self.cluster_ids.get(&broker).filter(|_| version >= 2).cloned().map(StrBytes::from_string),
            )
            .with_controller_id(BrokerId(self.up().next().unwrap_or(-1)))
            .with_topics(names.into_iter().map(|name| self.topic_metadata(name)).collect())
    }

    fn topic_metadata(&self, name: StrBytes) -> wire::metadata_response::MetadataResponseTopic {
        let topic = wire::metadata_response::MetadataResponseTopic::default();
        if let Err(code) = self.authorize(&name, TopicAccess::Describe) {
            return topic.with_name(Some(TopicName(name))).with_error_code(code);
        }
        let Some(partitions) = self.topics.get(name.as_str()) else {
            return topic.with_name(Some(TopicName(name))).with_error_code(UNKNOWN_TOPIC_OR_PARTITION);
        };
        let replicas: Vec<_> = self.brokers.keys().copied().map(BrokerId).collect();
        let partitions = partitions.iter().enumerate().map(|(index, partition)| {
            let code = if partition.leader.is_some() { 0 } else { LEADER_NOT_AVAILABLE };
            wire::metadata_response::MetadataResponsePartition::default()
                .with_partition_index(index as i32)
                .with_leader_id(BrokerId(partition.leader.unwrap_or(-1)))
                .with_leader_epoch(partition.epoch.unwrap_or(-1))
                .with_error_code(code)
                .with_replica_nodes(replicas.clone())
                .with_isr_nodes(self.up().filter(|it| !self.is_isolated(*it)).map(BrokerId).collect())
        });
        let id =
            self.topic_ids.get(name.as_str()).filter(|_| !self.hides_topic_ids).copied().unwrap_or_default();
        topic
            .with_partitions(partitions.collect())
            .with_topic_id(uuid(id.into()))
            .with_is_internal(name.starts_with("__"))
            .with_name(Some(TopicName(name)))
    }
}
