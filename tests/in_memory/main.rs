//! Tests of whole members on the public testkit: in-memory ZooKeeper and brokers, and a paused clock.

mod avro;
mod bridge;
mod broker_groups;
mod broker_status;
mod commits;
mod connections;
mod deadlines;
mod failure_policies;
mod fetching;
mod handler_metrics;
mod handlers;
mod harness;
mod health;
mod idle;
mod in_flight;
mod kafka_offsets;
mod lag;
mod listener;
mod metadata_mode;
mod move_command;
mod new_owners;
mod partition_actors;
mod pausing;
mod producing;
mod pulling;
mod recreated_topics;
mod restarts;
mod scale;
mod seeking;
mod shutdown;
mod spans;
mod starting;
mod stuck;
mod testkit;

use harness::*;
