//! Fetch sessions (KIP-227, from Fetch 7). Mirrors the broker's session state, so that a request lists only
//! the partitions that changed. No I/O.
//!
//! ```text
//!       full fetch, epoch 0          response with an id
//! none ---------------------> sent ----------------------> session: incremental fetches, epoch 1, 2, ...
//!  ^                            |  response with id 0         |
//!  '----------------------------+-----------------------------'  a session error, id 0, or a new connection
//! ```
//!
//! A broker fetches *every* partition of the session, listed or not. A paused or full partition must
//! therefore be removed (forgotten) and added again later. Every request is a full fetch before Fetch 7, or
//! if the broker's session cache is full. A request for a new session carries the old id, so that the broker
//! can evict the old one.
//!
//! A session identifies all its topics either by name or, from Fetch 13, by id. It is replaced when that
//! choice changes, and when a topic gets another id.

use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::fetch::{
    FetchHead, FetchPartition, FetchTopic, ForgottenTopic, NEW_SESSION_EPOCH, TopicIds,
};

const NO_SESSION: i32 = 0;

/// The error code for a request by topic id in a session by name, or the reverse.
const FETCH_SESSION_TOPIC_ID_ERROR: i16 = 106;

/// The client's copy of a broker's fetch session.
#[derive(Debug, Default)]
pub(super) struct FetchSession {
    id: i32,
    /// The epoch of the next request; [`NEW_SESSION_EPOCH`] starts a session.
    epoch: i32,
    /// The session's partitions once the broker has processed the last request.
    known: OrderedMap<TopicPartition, FetchPartition>,
    /// The ids of the topics in `known` and in the next request, or `None` if topics are identified by name.
    topic_ids: Option<Arc<TopicIds>>,
    /// Whether the next request must start a new session.
    renew: bool,
}

/// The fields of a fetch request that depend on the session.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SessionRequest {
    pub(super) session_id: i32,
    pub(super) session_epoch: i32,
    /// Partitions that are new to the session or have changed.
    pub(super) topics: Vec<FetchTopic>,
    /// Partitions to remove from the session.
    pub(super) forgotten: Vec<ForgottenTopic>,
}

/// The state of the session according to a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Continued {
    /// The response is valid.
    Yes,
    /// The broker has lost the session. The response is empty, and the next request starts a new session.
    Lost,
}

impl FetchSession {
    /// Makes the next request start a new session.
    pub(super) fn renew(&mut self) {
        self.renew = true;
    }

    /// Renews the session if it has `partition`: the broker would not resend an unchanged log end for a new
    /// claim.
    pub(super) fn renew_if_knows(&mut self, partition: &TopicPartition) {
        self.renew |= self.known.contains_key(partition);
    }

    /// Sets the ids of the topics that are to be fetched; `None` fetches them by name. Renews the session if
    /// it cannot continue with those.
    pub(super) fn set_topic_ids(&mut self, wanted: Option<TopicIds>) {
        let continued = match (&self.topic_ids, &wanted) {
            (None, None) => return,
            (Some(current), Some(wanted)) => {
                // A topic that is no longer wanted needs its id until a request has removed it from the
                // session.
                let in_session = self.known.keys().map(|key| (&key.topic, current.id_of(&key.topic)));
                TopicIds::of(wanted.iter().map(|(name, id)| (name, Some(id))).chain(in_session))
            }
            _ => None,
        };

        self.renew |= continued.is_none();
        self.topic_ids = continued.or(wanted).map(Arc::new);
    }

    /// The ids for the next request and its response, or `None` if topics are identified by name.
    pub(super) fn topic_ids(&self) -> Option<Arc<TopicIds>> {
        self.topic_ids.clone()
    }

    /// Whether the next request continues the session, and so needs only the partitions that may have
    /// changed.
    pub(super) fn is_open(&self) -> bool {
        self.epoch != NEW_SESSION_EPOCH && !self.renew
    }

    /// Builds the request fields that fetch the `wanted` partitions in the given order, and not those in
    /// `left_out`. An open session also goes on fetching its other partitions.
    pub(super) fn ask(
        &mut self,
        wanted: &[(TopicPartition, FetchPartition)],
        left_out: &[TopicPartition],
    ) -> SessionRequest {
        if !self.is_open() {
            self.reset();
        }

        let mut topics = Vec::new();
        for (key, asked) in wanted {
            match self.known.get_mut(key) {
                Some(known) if known == asked => continue,
                Some(known) => *known = *asked,
                None => {
                    self.known.insert(key.clone(), *asked);
                }
            }
            push_by_topic(&mut topics, key, *asked);
        }
        let forgotten = self.forget(left_out);

        self.renew = false;
        SessionRequest { session_id: self.id, session_epoch: self.epoch, topics, forgotten }
    }

    /// Removes these partitions from the session. Returns those that it had, by topic.
    fn forget(&mut self, left_out: &[TopicPartition]) -> Vec<ForgottenTopic> {
        let mut topics: Vec<ForgottenTopic> = Vec::new();
        for key in left_out {
            let was_known = self.known.remove(key).is_some();
            if !was_known {
                continue;
            }

            match topics.last_mut() {
                Some(last) if last.topic == key.topic => last.partitions.push(key.partition),
                _ => {
                    let topic = Arc::clone(&key.topic);
                    topics.push(ForgottenTopic { topic, partitions: vec![key.partition] });
                }
            }
        }
        topics
    }

    /// Updates the session from the response to the last request.
    ///
    /// # Errors
    /// Returns the error code if the broker rejected the whole request.
    pub(super) fn answered(&mut self, head: &FetchHead) -> Result<Continued, ErrorCode> {
        let was_new = self.epoch == NEW_SESSION_EPOCH;
        match head.error {
            ErrorCode::None => {}
            error if !was_new && is_session_error(error) => {
                self.reset();
                return Ok(Continued::Lost);
            }
            error => {
                self.reset();
                return Err(error);
            }
        }

        let continues = head.session_id != NO_SESSION && (was_new || head.session_id == self.id);
        self.id = head.session_id;
        if continues {
            // The epoch wraps to 1, because 0 would start a new session.
            self.epoch = if self.epoch == i32::MAX { 1 } else { self.epoch + 1 };
        } else {
            // The response is still valid.
            self.reset();
        }

        Ok(Continued::Yes)
    }

    /// Clears the session but keeps its id, so that the next request evicts it from the broker.
    fn reset(&mut self) {
        self.epoch = NEW_SESSION_EPOCH;
        self.known.clear();
    }
}

/// Whether a new session may succeed where a whole request has failed with `error`.
fn is_session_error(error: ErrorCode) -> bool {
    match error {
        ErrorCode::FetchSessionIdNotFound
        | ErrorCode::InvalidFetchSessionEpoch
        | ErrorCode::InconsistentTopicId => true,
        other => other.code() == FETCH_SESSION_TOPIC_ID_ERROR,
    }
}

/// Appends a partition. Order is preserved, so a topic may appear more than once.
fn push_by_topic(topics: &mut Vec<FetchTopic>, key: &TopicPartition, asked: FetchPartition) {
    match topics.last_mut() {
        Some(last) if last.topic == key.topic => last.partitions.push(asked),
        _ => topics.push(FetchTopic { topic: Arc::clone(&key.topic), partitions: vec![asked] }),
    }
}

#[cfg(test)]
mod tests;
