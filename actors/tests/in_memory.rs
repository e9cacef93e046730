//! Tests of the actors against the in-memory ZooKeeper and brokers, on the paused clock.

mod memory;
mod support;
