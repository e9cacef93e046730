//! The paths and data formats that a consumer group uses in ZooKeeper.
//!
//! | module | node or frame |
//! |---|---|
//! | [`connect_string`] | `zookeeper.connect`: hosts and chroot |
//! | [`paths`] | `/consumers/<group>/{ids,owners,offsets}`, `/brokers/{ids,topics}`, relative to the chroot |
//! | [`registration`] | `/consumers/<group>/ids/<consumer>`: what a member subscribes to |
//! | [`topic_filter`] | the whitelists and blacklists in a registration |
//! | [`consumer_id`] | names of members and of their threads, and the order that assignment depends on |
//! | [`offset`] | `/consumers/<group>/offsets/<topic>/<partition>` |
//! | [`offsets_file`] | the file that the old tools export offsets to and import them from |
//! | [`broker`], [`topic`] | `/brokers/ids/<id>`, `/brokers/topics/<topic>` |
//! | [`topic_ids`] | Troupe's own `/consumers/<group>/topics/<topic>`, which the old consumer ignores |
//! | [`cluster_id`] | `/cluster/id`, and Troupe's own `/consumers/<group>/cluster`, which the old consumer ignores |
//! | [`connect_request`] | the first frames of a ZooKeeper connection, to learn the negotiated timeout |
//!
//! Except for Troupe's own nodes, these formats must match the old Scala consumer's, because a group may mix
//! both.

pub mod broker;
pub mod cluster_id;
pub mod connect_request;
pub mod connect_string;
pub(crate) mod consumer_id;
pub mod offset;
pub mod offsets_file;
pub mod paths;
pub mod registration;
pub mod topic;
pub mod topic_filter;
pub mod topic_ids;

pub use consumer_id::{ConsumerId, ConsumerThreadId};
