//! Groups that ZooKeeper coordinates.

pub mod features;
mod kafka_offsets;
mod metadata_mode;
mod old_brokers;
mod scale;
