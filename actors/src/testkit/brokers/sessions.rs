//! The broker's side of fetch sessions (KIP-227).

use std::collections::BTreeMap;

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{FetchRequest, FetchResponse, TopicName};

const NO_SESSION: i32 = 0;
const NEW_SESSION_EPOCH: i32 = 0;
const NO_SESSION_EPOCH: i32 = -1;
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

struct Remembered {
    /// The topic's name and id, without partitions. The name is empty for an unknown id, and the id is nil in a session by name.
    topic: FetchTopic,
    asked: FetchPartition,
    /// The value last sent to the client.
    high_watermark: i64,
}

impl Sessions {
    /// Expands a request to all partitions of its session. Returns the session id and whether it is incremental.
    pub(super) fn begin(
        &mut self,
        broker: i32,
        request: &mut FetchRequest,
        uses_topic_ids: bool,
    ) -> Result<(i32, bool), i16> {
        match request.session_epoch {
            NO_SESSION_EPOCH => Ok((NO_SESSION, false)),
            NEW_SESSION_EPOCH => {
                self.by_id.remove(&request.session_id);
                self.last_id += 1;
                let partitions = remember(&request.topics);
                self.by_id.insert(self.last_id, Session { broker, epoch: 1, uses_topic_ids, partitions });
                Ok((self.last_id, false))
            }
            epoch => {
                let session = self.by_id.get_mut(&request.session_id);
                let session = session.filter(|it| it.broker == broker).ok_or(FETCH_SESSION_ID_NOT_FOUND)?;
                if session.epoch != epoch {
                    return Err(INVALID_FETCH_SESSION_EPOCH);
                }
                if session.uses_topic_ids != uses_topic_ids {
                    return Err(FETCH_SESSION_TOPIC_ID_ERROR);
                }
                session.update(request);
                if session.partitions.is_empty() {
                    self.by_id.remove(&request.session_id);
                    return Ok((NO_SESSION, true));
                }
                Ok((request.session_id, true))
            }
        }
    }

    /// Records what the response reports, and removes unchanged partitions from an incremental response.
    pub(super) fn end(&mut self, (id, is_incremental): (i32, bool), answer: &mut FetchResponse) {
        answer.session_id = id;
        let Some(session) = self.by_id.get_mut(&id) else { return };
        // the response lists the partitions in the session's order
        let mut remembered = std::mem::take(&mut session.partitions).into_iter();
        let (mut stay, mut go_back) = (Vec::new(), Vec::new());
        for topic in &mut answer.responses {
            topic.partitions.retain(|sent| {
                let Some(mut it) = remembered.next() else { return true };
                debug_assert!(it.is(&topic.topic, topic.topic_id.as_u128(), sent.partition_index));
                let had = std::mem::replace(&mut it.high_watermark, sent.high_watermark);
                let has_records = sent.records.as_ref().is_some_and(|records| !records.is_empty());
                (if has_records { &mut go_back } else { &mut stay }).push(it);
                let is_refused = sent.error_code != 0 || sent.preferred_read_replica.0 >= 0;
                !is_incremental || has_records || is_refused || sent.high_watermark != had
            });
        }
        stay.append(&mut go_back);
        session.partitions = stay;
        answer.responses.retain(|topic| !topic.partitions.is_empty());
    }

    /// Evicts all sessions of a broker.
    pub(super) fn forget(&mut self, broker: i32) {
        self.by_id.retain(|_, session| session.broker != broker);
    }
}

impl Session {
    fn update(&mut self, request: &mut FetchRequest) {
        self.epoch = if self.epoch == i32::MAX { 1 } else { self.epoch + 1 };
        for new in remember(&request.topics) {
            let id = new.topic.topic_id.as_u128();
            match self.partitions.iter_mut().find(|it| it.is(&new.topic.topic, id, new.asked.partition)) {
                Some(known) => known.asked = new.asked,
                None => self.partitions.push(new),
            }
        }
        for gone in &request.forgotten_topics_data {
            let id = gone.topic_id.as_u128();
            self.partitions
                .retain(|it| !gone.partitions.iter().any(|partition| it.is(&gone.topic, id, *partition)));
        }
        let all = self.partitions.iter().map(|it| it.topic.clone().with_partitions(vec![it.asked.clone()]));
        request.topics = all.collect();
    }
}

impl Remembered {
    /// Compares by `id`, or by `name` if the id is nil.
    fn is(&self, name: &TopicName, id: u128, partition: i32) -> bool {
        let is_same_topic =
            if id == 0 { self.topic.topic == *name } else { self.topic.topic_id.as_u128() == id };
        is_same_topic && self.asked.partition == partition
    }
}

fn remember(topics: &[FetchTopic]) -> Vec<Remembered> {
    let of = |topic: &FetchTopic| {
        let identity = FetchTopic::default().with_topic(topic.topic.clone()).with_topic_id(topic.topic_id);
        let new = move |asked: &FetchPartition| Remembered {
            topic: identity.clone(),
            asked: asked.clone(),
            high_watermark: -1,
        };
        topic.partitions.iter().map(new).collect::<Vec<_>>()
    };
    topics.iter().flat_map(of).collect()
}
