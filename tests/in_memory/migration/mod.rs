//! Moving a running group between ZooKeeper and the brokers.

mod bridge;
mod move_command;
