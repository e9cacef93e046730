//! `troupe dead-letters`: shows and redrives the records that a group gave up.
//!
//! A *letter* is a record of a dead-letter topic: the record that was given up, and where it came from (its
//! *source* topic). A *redrive* writes that record to a *target* topic, so that the group handles it again.
//!
//! - `list` and `redrive` are the two commands.
//! - `plan` counts what a redrive would write. `mix` checks its target topic, and `placement` its partitions.
//! - `checkpoints` stores the progress of redrives, with one `checkpoint` for each partition.
//! - `of_brokers` reads the letters that brokers write for a share group.

mod checkpoint;
mod checkpoints;
mod list;
mod mix;
mod of_brokers;
mod placement;
mod plan;
mod redrive;

use kafka_troupe::{Record, TopicPartition};
use kafka_troupe_proto::letters::{self, StoredLetter};

pub use checkpoints::commits_of_reset;

use crate::exit::Outcome;
use crate::output::Output;
use crate::reading::partitions;

#[derive(clap::Subcommand)]
pub enum Command {
    /// Print the letters of a dead-letter topic
    ///
    /// Reads Troupe's envelopes, Spring Kafka's headers, and the letters that brokers write for a share
    /// group, up to the current end of the topic.
    List(list::Args),
    /// Write a group's letters to a topic that the group consumes
    ///
    /// Without --execute, only shows the plan. Progress is committed as the group troupe-redrive.GROUP, so
    /// the next run continues where this one ended. The letters stay in the dead-letter topic.
    Redrive(redrive::Args),
}

impl Command {
    pub async fn run(self, output: Output) -> Outcome {
        match self {
            Self::List(args) => list::run(args, output).await,
            Self::Redrive(args) => redrive::run(args, output).await,
        }
    }
}

/// Reads a record as a dead letter of any known format. Returns `None` if it is not one.
fn letter_in(record: &Record) -> Option<StoredLetter> {
    if of_brokers::is_letter(record) {
        return of_brokers::read(record);
    }
    letters::read(record.key(), record.value(), record.timestamp(), record.headers())
}

/// Whether a letter belongs to the group. Spring does not always name the group, so a letter without one
/// belongs to every group.
fn belongs_to(stored: &StoredLetter, group: &str) -> bool {
    stored.letter.group.is_empty() || stored.letter.group == group
}

fn partition_of(record: &Record) -> TopicPartition {
    TopicPartition::new(record.topic(), record.partition())
}

/// A record's position for messages, such as `letters-0 offset 7`.
fn place(record: &Record) -> String {
    format!("{}-{} offset {}", record.topic(), record.partition(), record.offset())
}
