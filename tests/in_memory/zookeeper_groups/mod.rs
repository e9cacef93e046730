//! Groups that ZooKeeper coordinates.

mod kafka_offsets;
mod members;
mod metadata_mode;
mod scale;
