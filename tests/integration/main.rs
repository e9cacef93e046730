//! Troupe against real ZooKeeper and Kafka servers.
//!
//! A test drives a [`support::Group`], whose members are processes or run in this process. The checks do not rely on
//! what members report: deliveries come from their output, and ownership from ZooKeeper's transaction log.
//!
//! Tests that leave the servers alone share one cluster per version, so their topic and group names must be unique.
//! Each module is an area of the long run.

mod actors;
mod avro;
mod avro_judge;
mod broker_groups;
mod brokers;
mod consuming;
mod dashboard;
mod differential;
mod examples;
mod groups;
mod monitoring;
mod offsets;
mod processes;
mod schemas;
mod security;
mod share;
mod support;
mod tools;
