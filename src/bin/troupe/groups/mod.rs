//! `troupe groups`: consumer groups coordinated through ZooKeeper or by Kafka.
//!
//! Each subcommand has its own module. They share `places`, which connects to the two systems, and
//! `snapshot`, which reads a group from either.
//!
//! A running group can *move* from ZooKeeper to the brokers, and back. Meanwhile its members run as
//! *bridges*, which can take their partitions from either system, and the group's *stage* says how far the
//! move has come. A group *has moved* while the brokers assign its partitions, even if it still has znodes.

mod delete;
mod describe;
mod list;
mod moving;
mod places;
mod reset;
mod set_cluster;
mod snapshot;
mod watch;

use std::fmt::{self, Display};

use serde::Serialize;

use crate::exit::Outcome;
use crate::output::Output;
pub use places::describe_if_exists;

#[derive(clap::Subcommand)]
pub enum Command {
    /// List consumer groups
    ///
    /// --zookeeper lists the groups in ZooKeeper, and --bootstrap-server those in Kafka. You can give both.
    List(list::Args),
    /// Show the owner, offset and lag of each partition of a group
    ///
    /// --zookeeper looks in ZooKeeper, and --bootstrap-server in Kafka. With both, a group that exists in
    /// both is shown twice, unless it is moving or has moved. Exits with 1 if a group does not exist.
    Describe(describe::Args),
    /// Delete groups that have no members
    ///
    /// --zookeeper deletes from ZooKeeper, and --bootstrap-server from Kafka. You can give both. Exits with 1
    /// if a group has members or does not exist.
    Delete(delete::Args),
    /// Reset the offsets of a stopped group; a dry run unless --execute is given
    Reset(reset::Args),
    /// Assign a stopped group to another Kafka cluster; a dry run unless --execute is given
    SetCluster(set_cluster::Args),
    /// Move a running group from ZooKeeper to the brokers or back; a dry run unless --execute is given
    Move(moving::Args),
    /// Show a live view of a group
    ///
    /// --zookeeper looks in ZooKeeper, and --bootstrap-server in Kafka. With both, the group in ZooKeeper
    /// takes precedence. Without a terminal, or with --output json, each refresh is printed.
    Watch(watch::Args),
}

impl Command {
    pub async fn run(self, output: Output) -> Outcome {
        match self {
            Self::List(args) => list::run(args, output).await,
            Self::Describe(args) => describe::run(args, output).await,
            Self::Delete(args) => delete::run(args, output).await,
            Self::Reset(args) => reset::run(args, output).await,
            Self::SetCluster(args) => set_cluster::run(args, output).await,
            Self::Move(args) => moving::run(args, output).await,
            Self::Watch(args) => watch::run(args, output).await,
        }
    }
}

/// How many groups are processed concurrently.
const AT_A_TIME: usize = 8;

/// What coordinates a group. The same name can exist in both systems.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, clap::ValueEnum)]
#[value(rename_all = "lower")]
#[serde(rename_all = "lowercase")]
enum Coordination {
    ZooKeeper,
    Kafka,
}

/// The state shown for a group in ZooKeeper, which stores none.
fn zookeeper_state(member_count: usize) -> &'static str {
    if member_count == 0 { "Empty" } else { "Active" }
}

impl Display for Coordination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ZooKeeper => "zookeeper",
            Self::Kafka => "kafka",
        })
    }
}
