//! Tests of whole members on the public testkit: in-memory ZooKeeper and brokers, and a paused clock.

mod actors;
mod avro;
mod broker_groups;
mod database;
mod deployment;
mod durable_state;
mod exactly_once;
mod failures;
mod guarantees;
mod handlers;
mod harness;
mod json_schema;
mod metrics;
mod migration;
mod operations;
mod producing;
mod protobuf;
mod rdkafka;
mod schema_registry;
mod share_groups;
mod state;
mod tables;
mod testing;
mod tracing;
mod zookeeper_groups;
