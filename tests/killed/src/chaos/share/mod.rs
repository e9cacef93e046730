//! The mode `share`: one share group works off [jobs](troupe_killed::jobs).

pub mod admin;
pub mod handlers;
pub mod verdict;

use std::time::Duration;

/// Fewer than the members, so that the brokers assign each partition to several.
pub const PARTITIONS: usize = 4;
/// How long a record's lock lasts without a renewal.
pub const LOCK: Duration = Duration::from_secs(6);
/// The members' dead-letter topic.
pub const LETTERS: &str = "letters";
/// The topic in which the brokers keep the records that have used up their deliveries.
pub const BROKER_LETTERS: &str = "dlq.numbers";
