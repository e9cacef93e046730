//! Moves a running group between ZooKeeper and the brokers.

mod formats;

pub use formats::*;
