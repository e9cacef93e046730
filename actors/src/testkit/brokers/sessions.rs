//! The broker's side of fetch sessions (KIP-227).
//!
//! A *full* fetch lists all its partitions, and may open a session that remembers them. An *incremental*
//! fetch lists only the changes to its session, and its response only the partitions that have something new.
//!
//! Unlike Kafka's `FetchSessionCache`, the cache has no size limit, so only a test or a restart evicts a
//! session.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, FetchResponse, TopicName};

use super::NO_OFFSET;

const NO_SESSION: i32 = 0;

/// The epoch of a full fetch that opens a session.
const NEW_SESSION_EPOCH: i32 = 0;
/// The epoch of a full fetch that wants no session.
const NO_SESSION_EPOCH: i32 = -1;
/// The epoch of a session's first incremental fetch. It also follows `i32::MAX` (`FetchMetadata.nextEpoch`).
const FIRST_EPOCH: i32 = 1;

const FETCH_SESSION_ID_NOT_FOUND: i16 = 70;
const INVALID_FETCH_SESSION_EPOCH: i16 = 71;
const FETCH_SESSION_TOPIC_ID_ERROR: i16 = 106;

/// The sessions of all brokers. Session ids are never reused.
#[derive(Default)]
pub(super) struct Sessions {
    by_id: BTreeMap<i32, Session>,
    last_id: i32,
}

struct Session {
    broker: i32,
    /// The epoch expected in the next request.
    epoch: i32,
    uses_topic_ids: bool,
    /// The order in which responses are filled. A partition that returns records moves to the end.
    partitions: Vec<Remembered>,
}

/// What a session remembers about one partition.
struct Remembered {
    /// The topic's name and id, without partitions. The name is empty for an unknown id, and the id is nil in
    /// a session by name.
    topic: FetchTopic,
    asked: FetchPartition,
    /// The value last sent to the client.
    high_watermark: i64,
}

/// How one fetch uses its session.
#[derive(Clone, Copy)]
pub(super) struct FetchContext {
    /// [`NO_SESSION`] if there is none, or if this fetch has closed it.
    session_id: i32,
    is_incremental: bool,
}

impl Sessions {
    /// Opens or continues the session of a request, and expands the request to all partitions of that session
    /// (`FetchManager.newContext`).
    pub(super) fn begin_fetch(
        &mut self,
        broker: i32,
        request: &mut FetchRequest,
        uses_topic_ids: bool,
    ) -> Result<FetchContext, i16> {
        match request.session_epoch {
            // Kafka also closes the session that such a fetch names. Troupe names none.
            NO_SESSION_EPOCH => Ok(FetchContext { session_id: NO_SESSION, is_incremental: false }),
            NEW_SESSION_EPOCH => Ok(self.open(broker, request, uses_topic_ids)),
            _ => self.resume(broker, request, uses_topic_ids),
        }
    }

    /// Opens a session, which replaces the one that the request names.
    fn open(&mut self, broker: i32, request: &FetchRequest, uses_topic_ids: bool) -> FetchContext {
        self.by_id.remove(&request.session_id);

        self.last_id += 1;
        let partitions = remember(&request.topics);
        self.by_id.insert(self.last_id, Session { broker, epoch: FIRST_EPOCH, uses_topic_ids, partitions });

        FetchContext { session_id: self.last_id, is_incremental: false }
    }

    /// Applies an incremental fetch to its session, and closes the session if no partition is left.
    fn resume(
        &mut self,
        broker: i32,
        request: &mut FetchRequest,
        uses_topic_ids: bool,
    ) -> Result<FetchContext, i16> {
        let session = match self.by_id.get_mut(&request.session_id) {
            Some(session) if session.broker == broker => session,
            _ => return Err(FETCH_SESSION_ID_NOT_FOUND),
        };
        if session.epoch != request.session_epoch {
            return Err(INVALID_FETCH_SESSION_EPOCH);
        }
        if session.uses_topic_ids != uses_topic_ids {
            return Err(FETCH_SESSION_TOPIC_ID_ERROR);
        }

        session.update(request);
        request.topics = session.partitions.iter().map(Remembered::to_topic).collect();

        if session.partitions.is_empty() {
            self.by_id.remove(&request.session_id);
            return Ok(FetchContext { session_id: NO_SESSION, is_incremental: true });
        }
        Ok(FetchContext { session_id: request.session_id, is_incremental: true })
    }

    /// Records what the response reports, and removes unchanged partitions from an incremental response.
    ///
    /// The partitions that return records move to the end of the session, so that they cannot use up the size
    /// limit of every response (`IncrementalFetchContext.PartitionIterator`). Kafka does that only for an
    /// incremental fetch.
    pub(super) fn end_fetch(&mut self, context: FetchContext, response: &mut FetchResponse) {
        response.session_id = context.session_id;
        let Some(session) = self.by_id.get_mut(&context.session_id) else { return };

        // The response lists the partitions in the session's order.
        let mut in_order = std::mem::take(&mut session.partitions).into_iter();
        let mut with_records = Vec::new();

        for topic in &mut response.responses {
            for data in std::mem::take(&mut topic.partitions) {
                let Some(mut remembered) = in_order.next() else {
                    topic.partitions.push(data);
                    continue;
                };
                debug_assert!(remembered.is(&topic.topic, topic.topic_id.as_u128(), data.partition_index));

                let must_respond = !context.is_incremental || remembered.has_news_in(&data);
                remembered.high_watermark = data.high_watermark;

                if has_records(&data) {
                    with_records.push(remembered);
                } else {
                    session.partitions.push(remembered);
                }
                if must_respond {
                    topic.partitions.push(data);
                }
            }
        }

        session.partitions.append(&mut with_records);
        response.responses.retain(|topic| !topic.partitions.is_empty());
    }

    /// The response to a throttled fetch, which has no partitions. Only an incremental fetch keeps its
    /// session (`FetchContext.getThrottledResponse`).
    pub(super) fn throttle_fetch(&mut self, context: FetchContext, time: Duration) -> FetchResponse {
        let throttle_ms = i32::try_from(time.as_millis()).unwrap_or(i32::MAX);
        let response = FetchResponse::default().with_throttle_time_ms(throttle_ms);
        if context.is_incremental {
            return response.with_session_id(context.session_id);
        }

        self.by_id.remove(&context.session_id);
        response
    }

    /// Evicts all sessions of a broker.
    pub(super) fn forget(&mut self, broker: i32) {
        self.by_id.retain(|_, session| session.broker != broker);
    }
}

impl Session {
    /// Advances the epoch, and adds, changes and removes the partitions that a request lists
    /// (`FetchSession.update`).
    fn update(&mut self, request: &FetchRequest) {
        self.epoch = self.epoch.checked_add(1).unwrap_or(FIRST_EPOCH);

        for listed in remember(&request.topics) {
            let id = listed.topic.topic_id.as_u128();
            let is_same = |known: &Remembered| known.is(&listed.topic.topic, id, listed.asked.partition);

            match self.partitions.iter().position(is_same) {
                Some(index) => self.partitions[index].asked = listed.asked,
                None => self.partitions.push(listed),
            }
        }

        for forgotten in &request.forgotten_topics_data {
            let id = forgotten.topic_id.as_u128();
            for partition in &forgotten.partitions {
                self.partitions.retain(|known| !known.is(&forgotten.topic, id, *partition));
            }
        }
    }
}

impl Remembered {
    /// Whether an incremental response must include this partition
    /// (`CachedPartition.maybeUpdateResponseData`).
    ///
    /// Kafka also compares the log start offset, which these brokers do not report.
    fn has_news_in(&self, data: &PartitionData) -> bool {
        let is_redirected = data.preferred_read_replica.0 >= 0;
        has_records(data)
            || data.error_code != 0
            || is_redirected
            || data.high_watermark != self.high_watermark
    }

    /// A request's topic entry with only this partition. One entry for each partition keeps the session's
    /// order, in which the partitions of several topics can alternate.
    fn to_topic(&self) -> FetchTopic {
        self.topic.clone().with_partitions(vec![self.asked.clone()])
    }

    /// Whether this is the given partition. Topics are compared by `id`, or by `name` if the id is nil.
    fn is(&self, name: &TopicName, id: u128, partition: i32) -> bool {
        let is_same_topic =
            if id == 0 { self.topic.topic == *name } else { self.topic.topic_id.as_u128() == id };
        is_same_topic && self.asked.partition == partition
    }
}

/// The partitions of a request, in order, with nothing sent yet.
fn remember(topics: &[FetchTopic]) -> Vec<Remembered> {
    let mut partitions = Vec::new();
    for topic in topics {
        let identity = FetchTopic::default().with_topic(topic.topic.clone()).with_topic_id(topic.topic_id);
        for asked in &topic.partitions {
            partitions.push(Remembered {
                topic: identity.clone(),
                asked: asked.clone(),
                high_watermark: NO_OFFSET,
            });
        }
    }
    partitions
}

fn has_records(data: &PartitionData) -> bool {
    data.records.as_ref().is_some_and(|records| !records.is_empty())
}
