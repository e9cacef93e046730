//! The names of a member's actors in its status and its metrics. `proto::health` lists the essential ones.

/// The name of the `ConsumerSystem` itself, in the actors' metrics.
pub(crate) const SYSTEM: &str = "consumer-system";

pub(crate) const SESSION: &str = "zk-session";
pub(crate) const GROUP_SESSION: &str = "group-session";
pub(crate) const METADATA: &str = "topic-metadata";
pub(crate) const COORDINATOR: &str = "rebalance-coordinator";
pub(crate) const FETCHERS: &str = "fetcher-manager";
pub(crate) const COMMITTER: &str = "offset-committer";
pub(crate) const WRITER: &str = "writer";
pub(crate) const DIRECT_WRITER: &str = "direct-writer";
/// The name that replaces [`WRITER`] in a member with a dead-letter topic.
pub(crate) const LETTERS: &str = "dead-letter-writer";
pub(crate) const GROUP_READER: &str = "group-reader";
/// The prefix before a stream's name.
pub(crate) const STREAM: &str = "stream-queue/";
