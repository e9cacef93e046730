//! The health, faults and figures of a member or a producer.
//!
//! [`ConsumerHandle::health`](crate::ConsumerHandle::health) answers a probe, and
//! [`ConsumerHandle::status`](crate::ConsumerHandle::status) returns every figure. Without the features `web`
//! and `axum`, you can serve a probe from any HTTP server:
//!
//! ```
//! use kafka_troupe::ConsumerHandle;
//! use kafka_troupe::status::Health;
//!
//! /// The status and body of `GET /readyz`. For `/livez`, use `Health::is_live`.
//! async fn readyz(member: &ConsumerHandle) -> (u16, String) {
//!     match member.health().await {
//!         Health::Failing { why } => (503, why.join("\n")),
//!         health => (if health.is_ready() { 200 } else { 503 }, health.as_str().to_owned()),
//!     }
//! }
//! ```
//!
//! The guide to [operations](crate::guide::operations) explains each state, and [`FaultKind`] each fault.

pub use kafka_troupe_actors::consumer_system::{
    ActorMetrics, ActorPanic, DiskStatus, DueTimer, GroupMembership, HandlerStatus, OwnMessages,
    RebalanceEvents, SharePartitionStatus, ShareStatus, SharedActorMetrics, StateStatus, Status, TableStatus,
    TimerWait,
};
pub use kafka_troupe_actors::{OutputStatus, ProducerStatus, TransactionStatus};
pub use kafka_troupe_proto::health::{Fault, FaultKind, Health};
pub use kafka_troupe_proto::schemas::group::PartitionProblem;
pub use kafka_troupe_proto::schemas::group::v1::{GroupMember, GroupPartition, GroupView, SubscribedTopic};
pub use kafka_troupe_proto::schemas::rebalance::v1::{Outcome, Partition, RebalanceTrace, WaitedFor};
pub use kafka_troupe_proto::schemas::status::v1::{
    ActorStatus, Broker, Commits, DeadLetters, FailingCommit, HaltedPartition, HandlerEnding, HealthState,
    HealthStatus, OwnedPartition, PassedOverRecord, PeerFault, RebalanceListener, Rebalances, RetriedRecord,
    Session, SessionState, StatusSnapshot, Stream, StuckHandler, TopicMetadata, UnreadablePartition,
    UnwrittenLetter, WaitingPartition,
};
