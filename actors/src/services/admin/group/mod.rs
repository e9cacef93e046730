//! Reads a group from ZooKeeper and the brokers, for the admin client and for members.
//!
//! The result is a *view*: the group's members, and each partition's owner, offsets and lag. A *broker group*
//! is one that Kafka's group coordinator manages. A *bridge* is a member that follows its group's move
//! between ZooKeeper and the brokers.
//!
//! | Module | Job |
//! |---|---|
//! | `nodes` | reads single ZooKeeper nodes |
//! | `reading` | collects the members, owners, topics and offsets of a view |
//! | `broker_group` | the members that the group coordinator reports |
//! | `brokers` | log end offsets, and offsets committed to Kafka |
//! | `assembled` | builds the view from all of that (no I/O) |
//! | `cluster` | whether the brokers are those of the group's offsets |

pub(crate) mod assembled;
mod broker_group;
pub(crate) mod brokers;
pub(crate) mod cluster;
pub(crate) mod nodes;
pub(crate) mod reading;
