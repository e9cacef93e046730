//! # Administration of groups, offsets and partitions
//!
//! Clients for tools and for applications that manage groups. They are plain async structs, not actors. None
//! of them joins a group or holds an ephemeral node, and reading topics or offsets never creates a topic.
//!
//! - [`ZooKeeperAdmin`]: ZooKeeper-coordinated groups, their offsets, and the brokers and topics registered
//!   there. It also [moves a group](ZooKeeperAdmin::move_group) to the brokers and back.
//! - [`KafkaAdmin`]: topics, log offsets, groups and committed offsets, as the brokers report them. It also
//!   creates, grows and deletes topics.
//! - [`PartitionReader`]: the records of chosen partitions, or of [a whole topic](KafkaAdmin::read_topic).

mod error;
pub(crate) mod group;
mod kafka;
mod kafka_access;
mod kafka_describe;
mod kafka_groups;
mod kafka_logs;
mod kafka_offsets;
mod kafka_share;
mod kafka_topics;
mod partition_reader;
pub(crate) mod tombstones;
mod zookeeper;

pub use error::AdminError;
pub use kafka::KafkaAdmin;
pub use kafka_groups::{KafkaGroup, KafkaGroupListing, KafkaMember};
pub use kafka_logs::LogOffsets;
pub use kafka_offsets::Committed;
pub use kafka_topics::PartitionDescription;
#[doc(inline)]
pub use kafka_troupe_proto::group::moving::{MoveBlocker, MovePlan, MoveStage, MoveStep, MoveTarget};
#[doc(inline)]
pub use kafka_troupe_proto::kafka::create_topics::NewTopic;
#[doc(inline)]
pub use kafka_troupe_proto::kafka::list_offsets::{EARLIEST, LATEST};
#[doc(inline)]
pub use kafka_troupe_proto::kafka::metadata::TopicId;
pub use partition_reader::{
    PartitionReadError, PartitionReadOptions, PartitionReader, ReadProgress, ReadUntil, StartAt,
};
pub(crate) use zookeeper::group_paths;
pub(crate) use zookeeper::seeds::cluster_of;
pub use zookeeper::{ClusterChange, GroupMove, OffsetNode, ZooKeeperAdmin};

pub use crate::clients::broker_connection::ConnectOptions;
pub use crate::clients::brokers::BrokerAddress;
pub use crate::data::record::ReadOptions;
pub use crate::services::topic_metadata::KnownTopic;
