//! The parameters of a run, drawn from its seed.

use std::time::Duration;

use kafka_troupe::testkit::internals::Chance;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::group::InFlight;

use super::changes::CHANGE_SEEDS;
use super::coordination::{BROKER_SEEDS, ByBrokers};
use super::handling::{self, OnFailure};
use super::offset_storage::{self, Storage};
use super::service::{PIPELINE_SEEDS, SERVICE_SEEDS, Service};
use crate::GROUP;

/// Seeds that are multiples of this number are loaded runs, unless topics change.
const LOADED_EVERY: u64 = 5;
/// Seeds with these remainders of 16 have aborted input, unless topics change.
const ABORTING: [u64; 2] = [8, 15];

#[derive(Clone, Debug)]
pub struct Plan {
    /// The initial number of members.
    pub members: usize,
    pub most_members: usize,
    /// Topic names and partition counts.
    pub topics: Vec<(String, usize)>,
    pub brokers: i32,
    /// How long faults are injected.
    pub troubled: Duration,
    /// Allows only events that must not cause duplicates, such as joins, leaves, leader moves and new partitions.
    pub calm: bool,
    /// Topics change together with their owners.
    pub changes: bool,
    /// `auto.offset.reset` is `largest`, and otherwise not set.
    pub largest: bool,
    /// A producer aborts transactions in the topics.
    pub aborts: bool,
    /// `auto.commit.enable`.
    pub auto_commit: bool,
    /// `partition.assignment.strategy`: round-robin instead of range.
    pub round_robin: bool,
    /// Handlers occasionally take seconds.
    pub slow_handlers: bool,
    /// The session timeout of ZooKeeper or the group coordinator, in milliseconds.
    pub session_timeout: u64,
    /// `auto.commit.interval.ms`.
    pub commit_interval: u64,
    /// `rebalance.backoff.ms`.
    pub backoff: u64,
    /// The normal maximum network latency, in milliseconds.
    pub pace: u64,
    /// The longest time between two faults, in milliseconds.
    pub between_faults: u64,
    /// The offset stores to use, in order. Each change is a rolling restart.
    pub storages: Vec<Storage>,
    /// `offsets.channel.backoff.ms`.
    pub channel_backoff: u64,
    /// `offsets.channel.socket.timeout.ms`.
    pub channel_timeout: u64,
    /// `num.consumer.fetchers`.
    pub fetchers: u32,
    /// Fetches are so small that they grow, and need a second connection, after any outage.
    pub small_fetches: bool,
    pub in_flight: InFlight,
    pub on_failure: OnFailure,
    /// Members pause topics.
    pub pauses: bool,
    /// In a loaded run, the time that handlers take for every record.
    pub per_record: Option<Duration>,
    /// `None` if ZooKeeper coordinates the group.
    pub by_brokers: Option<ByBrokers>,
    pub service: Option<Service>,
    /// A record counts as handled only once its output is stored.
    pub emits: bool,
}

impl Plan {
    pub fn new(seed: u64) -> Self {
        let plan = Self::without_service(seed);
        if seed < SERVICE_SEEDS { plan } else { Service::add_to(plan, &Chance::new(seed, 21)) }
    }

    fn without_service(seed: u64) -> Self {
        let chance = Chance::new(seed, 0);
        // a separate random stream, so that it does not affect the other choices
        let how = Chance::new(seed, 4);
        let dead_letters = Chance::new(seed, 6).once_in(4);
        let changes = seed % SERVICE_SEEDS >= CHANGE_SEEDS;
        let largest = chance.once_in(if changes { 2 } else { 4 });
        let members = chance.draw(|rng| rng.usize(1..=3));
        let partitions = |most: usize| chance.draw(|rng| rng.usize(1..=most));
        let load = Chance::new(seed, 7);
        let mut plan = Self {
            members,
            most_members: 4,
            topics: vec![("orders".to_owned(), partitions(6)), ("payments".to_owned(), partitions(3))],
            brokers: chance.draw(|rng| rng.i32(1..=3)),
            troubled: chance.millis(30_000, 80_000),
            calm: chance.once_in(5) && !changes,
            changes,
            largest,
            // a truncation could destroy a marker, and leave its transaction open
            aborts: ABORTING.contains(&(seed % 16)) && !changes,
            // `largest` must be committed, or the next owner resolves it to a later offset
            auto_commit: largest || !chance.once_in(6),
            round_robin: chance.once_in(4),
            slow_handlers: chance.once_in(3),
            session_timeout: chance.draw(|rng| rng.u64(2..=8)) * 1_000,
            commit_interval: chance.draw(|rng| rng.u64(200..=10_000)),
            backoff: chance.draw(|rng| rng.u64(500..=2_500)),
            pace: chance.one_of(&[1, 5, 20, 100]).unwrap_or(5),
            between_faults: chance.one_of(&[500, 1_500, 4_000]).unwrap_or(4_000),
            storages: offset_storage::draw(&chance),
            channel_backoff: chance.draw(|rng| rng.u64(50..=1_000)),
            channel_timeout: chance.draw(|rng| rng.u64(500..=10_000)),
            fetchers: chance.one_of(&[1, 3, 1]).unwrap_or(1),
            small_fetches: Chance::new(seed, 20).once_in(3),
            in_flight: handling::draw_in_flight(&how),
            on_failure: match handling::draw_on_failure(&how) {
                _ if dead_letters => OnFailure::DeadLetters,
                drawn => drawn,
            },
            pauses: how.once_in(3),
            per_record: None,
            by_brokers: None,
            service: None,
            emits: seed >= PIPELINE_SEEDS,
        };
        if seed / BROKER_SEEDS % 2 == 1 {
            let chance = Chance::new(seed, 8);
            plan.session_timeout = chance.draw(|rng| rng.u64(6..=12)) * 1_000;
            plan.by_brokers = Some(ByBrokers::draw(seed % SERVICE_SEEDS, &chance, plan.session_timeout));
            plan.storages = vec![Storage::Kafka];
        }
        if changes {
            return Self { between_faults: 8_000, ..plan };
        }
        if !seed.is_multiple_of(LOADED_EVERY) {
            return plan;
        }
        let (per_record, troubled) = (Some(load.millis(20, 200)), load.millis(60_000, 100_000));
        Self { per_record, troubled, calm: false, between_faults: 6_000, ..plan }
    }

    /// The configuration of a member.
    pub fn config(&self, name: &str, storage: Storage) -> ConsumerConfig {
        let coordination = match self.by_brokers {
            Some(by_brokers) => by_brokers.properties(self, name),
            None => format!(
                "zookeeper.connect=memory\nzookeeper.session.timeout.ms={}\npartition.assignment.strategy={}\n",
                self.session_timeout,
                self.strategy()
            ),
        };
        let properties = format!(
            "{coordination}group.id={GROUP}\nconsumer.id={name}\nclient.id={name}\n\
             auto.commit.interval.ms={}\nrebalance.backoff.ms={}\n\
             {}auto.commit.enable={}\n\
             fetch.wait.max.ms=500\nnum.consumer.fetchers={}\n{}offsets.channel.backoff.ms={}\noffsets.channel.socket.timeout.ms={}\n",
            self.commit_interval,
            self.backoff,
            if self.largest { "auto.offset.reset=largest\n" } else { "" },
            self.auto_commit,
            self.fetchers,
            storage.properties(),
            self.channel_backoff,
            self.channel_timeout
        );
        let small = "fetch.message.max.bytes=300\ntroupe.fetch.response.max.bytes=600\n\
                     troupe.fetch.adaptive.max.bytes=2000\n";
        match ConsumerConfig::from_properties(&(properties + if self.small_fetches { small } else { "" })) {
            Ok(parsed) => parsed.config,
            Err(errors) => unreachable!("the plan has invalid properties: {errors:?}"),
        }
    }

    pub fn strategy(&self) -> &'static str {
        if self.round_robin { "roundrobin" } else { "range" }
    }

    /// Whether members write dead letters or output.
    pub fn writes_letters(&self) -> bool {
        self.emits || self.on_failure == OnFailure::DeadLetters
    }
}
