//! Reads a group from ZooKeeper and the brokers, for the admin client and for members.

pub(crate) mod assembled;
mod broker_group;
pub(crate) mod brokers;
pub(crate) mod cluster;
pub(crate) mod nodes;
pub(crate) mod reading;
