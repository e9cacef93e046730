//! The settings of a broker group.

use std::time::Duration;

use kafka_troupe::testkit::internals::Chance;
use kafka_troupe_actors::testkit::{Generation, MemoryBrokers};
use troupe_ways::Group;

use super::changes::CHANGE_SEEDS;
use super::plan::Plan;

/// Seeds form ranges of this length, in which ZooKeeper and the brokers take turns to coordinate the group.
pub const BROKER_SEEDS: u64 = 10_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Eager,
    Cooperative,
    /// KIP-848.
    Consumer,
}

#[derive(Clone, Copy, Debug)]
pub struct ByBrokers {
    pub protocol: Protocol,
    /// Members use their names as `group.instance.id`.
    is_static: bool,
    generation: Generation,
    /// `heartbeat.interval.ms`.
    heartbeat_interval: u64,
    /// `max.poll.interval.ms`.
    rebalance_timeout: u64,
}

impl ByBrokers {
    /// Consecutive seeds use different protocols.
    pub fn draw(seed: u64, chance: &Chance, session_timeout: u64) -> Self {
        let protocol = [Protocol::Eager, Protocol::Cooperative, Protocol::Consumer][(seed % 3) as usize];
        // without topic ids and reliable epochs, a change to a topic can go unnoticed
        let is_old = protocol != Protocol::Consumer && chance.once_in(3) && seed < CHANGE_SEEDS;
        Self {
            protocol,
            is_static: chance.once_in(3),
            generation: if is_old { Generation::Kafka2_3 } else { Generation::Kafka4 },
            heartbeat_interval: chance.draw(|rng| rng.u64(500..=session_timeout / 3)),
            rebalance_timeout: session_timeout * chance.draw(|rng| rng.u64(1..=4)),
        }
    }

    pub fn prepare(self, plan: &Plan, brokers: &MemoryBrokers) {
        (0..plan.brokers).for_each(|broker| brokers.set_generation(broker, self.generation));
        let [timeout, interval] = [plan.session_timeout, self.heartbeat_interval].map(Duration::from_millis);
        brokers.set_consumer_session(timeout, interval);
    }

    /// Whether a static member that has left can outlast a whole rebalance. That rebalance then takes
    /// `max.poll.interval.ms`, after which the other members may have to give up their partitions uncommitted.
    pub fn can_time_out_rebalances(self, plan: &Plan) -> bool {
        self.is_static
            && self.protocol != Protocol::Consumer
            && self.rebalance_timeout <= plan.session_timeout
    }

    /// The kind of group. Static members count as one kind here, whichever protocol they use.
    pub fn group(self) -> Group {
        match self.protocol {
            _ if self.is_static => Group::Static,
            Protocol::Eager => Group::Eager,
            Protocol::Cooperative => Group::Cooperative,
            Protocol::Consumer => Group::Consumer,
        }
    }

    /// The name under which runs of this kind are counted.
    pub fn kind(self) -> &'static str {
        match (self.protocol, self.is_static) {
            (Protocol::Eager, false) => "eager groups",
            (Protocol::Cooperative, false) => "cooperative groups",
            (Protocol::Consumer, false) => "KIP-848 groups",
            (Protocol::Consumer, true) => "static KIP-848 groups",
            (_, true) => "static classic groups",
        }
    }

    pub fn properties(self, plan: &Plan, name: &str) -> String {
        let servers: Vec<_> = (0..plan.brokers).map(|broker| format!("broker-{broker}:9092")).collect();
        let classic = |assignor| {
            format!(
                "partition.assignment.strategy={assignor}\nsession.timeout.ms={}\nheartbeat.interval.ms={}",
                plan.session_timeout, self.heartbeat_interval
            )
        };
        let protocol = match self.protocol {
            Protocol::Eager => classic(plan.strategy()),
            Protocol::Cooperative => classic("cooperative-sticky"),
            Protocol::Consumer if plan.round_robin => {
                "group.protocol=consumer\ngroup.remote.assignor=range".into()
            }
            Protocol::Consumer => "group.protocol=consumer".into(),
        };
        let instance = if self.is_static { format!("group.instance.id={name}") } else { String::new() };
        format!(
            "bootstrap.servers={}\nmax.poll.interval.ms={}\n{protocol}\n{instance}\n",
            servers.join(","),
            self.rebalance_timeout
        )
    }
}
