//! `troupe offsets`: offsets of groups and of logs.

mod copy;
mod dump;
mod export;
mod get;
mod import;
mod partition;
mod partition_pattern;

use crate::exit::Outcome;
use crate::output::Output;

#[derive(clap::Subcommand)]
pub enum Command {
    /// Export group offsets from ZooKeeper to a file
    Export(export::Args),
    /// Import group offsets from a file into ZooKeeper
    Import(import::Args),
    /// Show the earliest or latest offset of each partition, or the offset at a time
    ///
    /// Prints topic:partition:offset, like kafka.tools.GetOffsetShell. The offset is empty if the partition
    /// has no record at or after that time, as in Kafka 2.x (3.x omits the line). Brokers before 0.10.1
    /// return the start of the newest segment that was last written before that time.
    Get(get::Args),
    /// Print the records of `__consumer_offsets`
    Dump(dump::Args),
    /// Show which partition of `__consumer_offsets` holds a group
    Partition(partition::Args),
    /// Copy a group's offsets between ZooKeeper and Kafka
    ///
    /// Offsets are never lowered (see --allow-lower), and topics that do not exist are skipped.
    ///
    /// The group must be stopped, unless its members are in ZooKeeper and commit to both stores
    /// (offsets.storage=kafka, dual.commit.enabled=true). In that case only unowned partitions that are
    /// missing from the destination are set. Run this before the last step of a migration to Kafka. With
    /// --dry-run, each row without a note is an offset that still has to be copied.
    Copy(copy::Args),
}

impl Command {
    pub async fn run(self, output: Output) -> Outcome {
        match self {
            Self::Export(args) => export::run(args, output).await,
            Self::Import(args) => import::run(args, output).await,
            Self::Get(args) => get::run(args, output).await,
            Self::Dump(args) => dump::run(args, output).await,
            Self::Partition(args) => partition::run(args, output).await,
            Self::Copy(args) => copy::run(args, output).await,
        }
    }
}
