//! The families of seeds, and the names by which `cargo sim` selects them.

use std::fmt;

use clap::ValueEnum;

use crate::{
    BROKER_SEEDS, CHANGE_SEEDS, COMBINATION_SEEDS, END_SEEDS, PIPELINE_SEEDS, SERVICE_SEEDS, SHARE_SEEDS,
    STORE_SEEDS,
};

/// A range of seeds with the same kind of run. Within its family, each seed has a number from 0 on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Family {
    /// A ZooKeeper group, with a check of each delivery and commit.
    Zookeeper,
    /// Like `zookeeper`, in a broker group.
    Brokers,
    /// A topic grows, is recreated or truncated, or loses an ACL, within 3 s of a change of owner.
    ZookeeperChanges,
    /// Like `zookeeper-changes`, in a broker group.
    BrokersChanges,
    /// Handlers with marked errors, timeouts, outages, gathered batches and partition actors.
    ZookeeperServices,
    /// Like `zookeeper-services`, in a broker group.
    BrokersServices,
    /// Like `zookeeper-services`, with changes to topics.
    ZookeeperServicesChanges,
    /// Like `brokers-services`, with changes to topics.
    BrokersServicesChanges,
    /// Services that emit their results, with faults of the writer.
    ZookeeperPipelines,
    /// Like `zookeeper-pipelines`, in a broker group.
    BrokersPipelines,
    /// Like `zookeeper-pipelines`, with changes to topics.
    ZookeeperPipelinesChanges,
    /// Like `brokers-pipelines`, with changes to topics.
    BrokersPipelinesChanges,
    /// A way to consume with a failure policy, features and faults. Seeds from 2000000000 on have all choices.
    Combinations,
    /// A share group.
    Share,
    /// An application with its own store.
    Stores,
    /// Tables, jobs and a join, which must know the ends of logs under a quota and beside a deposed broker.
    Ends,
}

impl Family {
    /// The family of a seed.
    pub fn of(seed: u64) -> Self {
        let family = Self::value_variants().iter().rfind(|family| family.first_seed() <= seed);
        *family.expect("the first family begins at 0")
    }

    /// The seed with this number, or `None` if the family has fewer seeds.
    pub fn seed(self, number: u64) -> Option<u64> {
        self.first_seed().checked_add(number).filter(|seed| Self::of(*seed) == self)
    }

    fn first_seed(self) -> u64 {
        match self {
            Self::Zookeeper => 0,
            Self::Brokers => BROKER_SEEDS,
            Self::ZookeeperChanges => CHANGE_SEEDS,
            Self::BrokersChanges => CHANGE_SEEDS + BROKER_SEEDS,
            Self::ZookeeperServices => SERVICE_SEEDS,
            Self::BrokersServices => SERVICE_SEEDS + BROKER_SEEDS,
            Self::ZookeeperServicesChanges => SERVICE_SEEDS + CHANGE_SEEDS,
            Self::BrokersServicesChanges => SERVICE_SEEDS + CHANGE_SEEDS + BROKER_SEEDS,
            Self::ZookeeperPipelines => PIPELINE_SEEDS,
            Self::BrokersPipelines => PIPELINE_SEEDS + BROKER_SEEDS,
            Self::ZookeeperPipelinesChanges => PIPELINE_SEEDS + CHANGE_SEEDS,
            Self::BrokersPipelinesChanges => PIPELINE_SEEDS + CHANGE_SEEDS + BROKER_SEEDS,
            Self::Combinations => COMBINATION_SEEDS,
            Self::Share => SHARE_SEEDS,
            Self::Stores => STORE_SEEDS,
            Self::Ends => END_SEEDS,
        }
    }
}

impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.to_possible_value().expect("each family has a name");
        f.write_str(value.get_name())
    }
}

/// Names a seed by its family and its number, such as `share 18`.
pub fn name_of(seed: u64) -> String {
    format!("{} {}", Family::of(seed), number_of(seed))
}

/// The command whose first run has this seed, such as `cargo sim share --from 18`.
pub fn command_for(seed: u64) -> String {
    format!("cargo sim {} --from {}", Family::of(seed), number_of(seed))
}

fn number_of(seed: u64) -> u64 {
    seed - Family::of(seed).first_seed()
}
