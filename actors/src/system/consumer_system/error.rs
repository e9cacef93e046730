//! Why a member could not start or join its group.

use std::io;

use kafka_troupe_proto::config::ConsumerConfig;

use crate::clients::zookeeper::ZkError;
use crate::clients::zookeeper::port::ConnectError;

/// Why a member or a producer could not start. A failed start leaves nothing running.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// ZooKeeper is unreachable or unusable. The error names the connect string or the path.
    #[error(transparent)]
    ZooKeeper(#[from] ZkError),
    /// The member could not register in its group.
    #[error("could not join the group: {0}")]
    Group(String),
    /// The member has no group, and could not read its topics.
    #[error("could not start the member: {0}")]
    WithoutGroup(String),
    /// The subscriptions are invalid.
    #[error("{0}")]
    Subscription(String),
    /// The caller has no tokio runtime, or its actix `System` has stopped.
    #[error(
        "no actix System runs on this thread: start the consumer system under #[actix::main] or \
         #[tokio::main], and not after System::stop"
    )]
    NoSystem,
    /// The operating system could not spawn a thread.
    #[error("could not spawn a thread for the consumer system: {0}")]
    Thread(#[source] io::Error),
    /// A security setting cannot be used, or the brokers refuse it. The text names the cause and the setting.
    #[error("{0}")]
    Security(String),
    /// A property of the [`Output`](crate::Output) or the producer is invalid, the brokers refuse
    /// `troupe.exactly.once`, or a producer reaches no broker. The text names the remedy.
    #[error("{0}")]
    Output(String),
    /// A [`PendingHandle`](super::PendingHandle) was used before its member existed.
    #[error("the member has not been started; call start or spawn on its builder first")]
    NotStarted,
    /// A member or a producer of the testkit was started outside `testkit::run`.
    #[error(
        "the testkit needs its own runtime: mark the test with #[test] instead of #[tokio::test], and wrap \
         its body in testkit::run(async {{ .. }})"
    )]
    OutsideTestkit,
}

/// The [`StartError`]s of a join, which every handle can return.
#[derive(Clone)]
pub(crate) enum JoinError {
    ZooKeeper(ConnectError),
    Group(String),
    /// Like `Group`, if no broker has responded.
    BrokerOutage(String),
    WithoutGroup(String),
    Security(String),
    Output(String),
}

impl JoinError {
    /// Adapts the error of a rebalance coordinator, which a member without a group has too.
    pub(super) fn for_member(self, config: &ConsumerConfig) -> Self {
        match self {
            Self::Group(why) | Self::BrokerOutage(why) if !config.has_group() => Self::WithoutGroup(why),
            error => error,
        }
    }
}

impl From<JoinError> for StartError {
    fn from(error: JoinError) -> Self {
        match error {
            JoinError::ZooKeeper(error) => Self::ZooKeeper(error.into()),
            JoinError::Group(why) | JoinError::BrokerOutage(why) => Self::Group(why),
            JoinError::WithoutGroup(why) => Self::WithoutGroup(why),
            JoinError::Security(why) => Self::Security(why),
            JoinError::Output(why) => Self::Output(why),
        }
    }
}

/// The error for a start or a join that a shutdown has prevented.
pub(crate) fn has_shut_down(config: &ConsumerConfig) -> StartError {
    JoinError::Group("the consumer system has shut down".to_owned()).for_member(config).into()
}
