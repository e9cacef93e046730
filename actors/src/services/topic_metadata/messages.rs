//! The arguments, messages and status of the metadata actor.

use std::sync::Arc;
use std::time::Duration;

use actix::Message;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::kafka::metadata::TopicId;

#[cfg(doc)]
use super::TopicMetadata;
use super::{Changes, MetadataSnapshot};
use crate::base::supervise::ExitGuard;
use crate::clients::broker_connection::ConnectOptions;
use crate::clients::brokers::Topics;

/// Topics by name, or `None` for all topics of the cluster.
pub(crate) type Scope = Option<Topics>;

/// The scope of all topics of the cluster.
pub(crate) const ALL_TOPICS: Scope = None;

/// Like [`ReadTopics`], for a snapshot that covers at least these topics. If the polls do not cover them,
/// they are requested once.
#[derive(Message)]
#[rtype(result = "Result<Arc<MetadataSnapshot>, MetadataError>")]
pub(crate) struct ReadScope(pub(crate) Scope);

/// Why a reader gets no snapshot.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum MetadataError {
    #[error("cannot get metadata from bootstrap.servers: {0}")]
    PollFailed(String),
    #[error("the brokers of bootstrap.servers have not answered yet")]
    NotAnswered,
    /// The single request for topics that the polls do not cover has failed.
    #[error("{0}")]
    RequestFailed(String),
    #[error("the topic metadata actor is not running")]
    NotRunning,
}

impl From<MetadataError> for String {
    fn from(error: MetadataError) -> Self {
        error.to_string()
    }
}

/// Sets the topics that the polls cover.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Follow(pub(crate) Scope);

/// Requests all current topics and brokers. A snapshot older than one second is refreshed first, and is
/// returned only if that fails or takes over a second. Fails if no broker has responded yet.
#[derive(Message)]
#[rtype(result = "Result<Arc<MetadataSnapshot>, MetadataError>")]
pub(crate) struct ReadTopics;

/// Requests an early poll, because a topic may have been deleted or recreated. Such polls are at least
/// `refresh.leader.backoff.ms` apart.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct PollNow;

/// Reports that the group knows a topic id to be outdated, because the topic was recreated. Brokers that
/// still report this id are polled last, until a response no longer has it.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Outdated {
    /// The name of the topic.
    pub(crate) topic: Arc<str>,
    /// The id of the deleted topic.
    pub(crate) id: TopicId,
}

/// Withdraws an [`Outdated`], because the brokers have confirmed that id.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Confirmed {
    pub(crate) topic: Arc<str>,
    pub(crate) id: TopicId,
}

/// Asks for a topic to be reported as changed after a time, so that a disputed id is checked again.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct ReportAgain {
    pub(crate) topic: Arc<str>,
    pub(crate) after: Duration,
}

/// Reports that a claim fetches with an id that a leader lookup does not show. Acts like [`PollNow`]. If the
/// snapshot has another id too, the topic is also reported as changed, because only a group read gives a
/// claim a new id.
///
/// Polls alone can miss a recreation: the ids A, none and B in successive snapshots are no [`Changes`].
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct DisputedId {
    pub(crate) topic: Arc<str>,
    /// The id that the claim has.
    pub(crate) id: TopicId,
}

/// Names the subscribed topics. If a response lacks one, the poll checks whether an ACL hides it.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Watch(pub(crate) Topics);

/// Requests the actor's [`TopicMetadataStatus`].
#[derive(Message)]
#[rtype(result = "TopicMetadataStatus")]
pub(crate) struct Describe;

/// Stops the metadata actor.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Stop;

/// The status of a [`TopicMetadata`] actor.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub(crate) struct TopicMetadataStatus {
    /// The number of polls whose response was accepted.
    pub(crate) polls: u64,
    /// The age of the snapshot; `None` before the first response.
    pub(crate) age: Option<Duration>,
    /// The error of the last failed poll, until a poll succeeds.
    pub(crate) last_error: Option<String>,
}

/// The arguments of [`TopicMetadata::new`].
pub(crate) struct TopicMetadataParts {
    /// The options for broker connections.
    pub(crate) connect: ConnectOptions,
    /// `metadata.max.age.ms`: the interval between regular polls.
    pub(crate) interval: Duration,
    /// `refresh.leader.backoff.ms`: pause after the first failure.
    pub(crate) backoff: Duration,
    /// The callback for metadata changes.
    pub(crate) tell: Box<dyn Fn(Changes) + Send>,
    /// Notifies the supervisor of a panic.
    pub(crate) guard: ExitGuard,
}

impl TopicMetadataParts {
    /// Creates the arguments, taking the intervals from `config`.
    pub(crate) fn new(
        config: &ConsumerConfig,
        connect: ConnectOptions,
        tell: impl Fn(Changes) + Send + 'static,
        guard: ExitGuard,
    ) -> Self {
        Self {
            connect,
            interval: config.metadata_max_age,
            backoff: config.refresh_leader_backoff,
            tell: Box::new(tell),
            guard,
        }
    }
}
