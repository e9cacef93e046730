//! The seeds from [`COMBINATION_SEEDS`] on, which combine the features of an application with each other.
//!
//! The other seeds check each delivery and commit against the group's state. Replays, transactions and retry topics
//! reorder those events, so these runs are judged by their results: see `journal`.

mod application;
mod choices;
mod existing;
mod job;
mod journal;
mod lookups;
mod mirror;
mod operator;
mod standstill;
mod summing;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use kafka_troupe_actors::chaos::Vanish;
use kafka_troupe_actors::testkit::{Fate, Generation, MemoryBrokers, StoredRecord};
use kafka_troupe_actors::{ConsumerHandle, ConsumerSystem, Record};
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::kafka::frame::ApiKey;
use kafka_troupe_proto::{ErrorCode, TopicPartition};
use tokio::time::{Instant, sleep};

use crate::chance::Chance;
use crate::history::GROUP;
use crate::trace::Trace;
use Choice::*;
use application::{Application, WIDTH};
pub use choices::{Choice, unmet_pairs};
pub use journal::Reports;
use journal::{Excuse, Journal};
use lookups::Prices;
use mirror::Mirror;
use standstill::Stall;

/// The first seed that combines a way to consume with policies, features and faults.
pub const COMBINATION_SEEDS: u64 = 120_000_000_000;
/// Earlier seeds lack the choices that are drawn apart, so that they reproduce the faults for which tests name them.
const CHOICES_APART: u64 = COMBINATION_SEEDS + 5_000;
/// Earlier seeds lack the choices of operators, for the same reason.
const CHOICES_OF_OPERATORS: u64 = COMBINATION_SEEDS + 20_000;
/// Earlier seeds lack the choices of readers.
const CHOICES_OF_READERS: u64 = COMBINATION_SEEDS + 30_000;
/// Earlier seeds lack the choices of subscriptions.
const CHOICES_OF_SUBSCRIPTIONS: u64 = COMBINATION_SEEDS + 40_000;
/// Earlier seeds lack the choices that are drawn by name.
const CHOICES_BY_NAME: u64 = COMBINATION_SEEDS + 50_000;
/// Earlier seeds lack the rebalance closures, which change the timing of a whole run.
const ALL_CHOICES: u64 = COMBINATION_SEEDS + 100_000;

const INPUT: &str = "orders";
const PARTNER: &str = "payments";
const OUTPUT: &str = "invoices";
const RETRIES: &str = "retries";
const DEAD_LETTERS: &str = "dead";
const PARTITIONS: usize = 3;
/// The output topic's `max.message.bytes`.
const MAX_MESSAGE_BYTES: usize = 8_000;
/// `troupe.output.max.bytes`.
const MAX_OUTPUT_BYTES: usize = 12_000;
/// The arguments of `give_up_at_most`.
const LIMIT: (u32, u32) = (2, 12);
/// How long records arrive and faults are injected.
const TROUBLED: Duration = Duration::from_secs(12);
/// The time allowed after that. Without a policy, each record of a failing batch takes 30 s to be reported.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(400);
/// The longest time until a change of members has moved its partitions.
const REBALANCE: Duration = Duration::from_secs(30);

/// The partition and the offset of an input, which are also its value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id(i32, i64);

impl Id {
    fn parse(text: &str) -> Option<Self> {
        let (partition, offset) = text.split_once('@')?;
        Some(Self(partition.parse().ok()?, offset.parse().ok()?))
    }

    fn of(record: &Record) -> Self {
        Self::parse(&record.text()).expect("the value of an input is its id")
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.0, self.1)
    }
}

/// The choices and the brokers of one run.
pub struct Scene {
    seed: u64,
    choices: BTreeSet<Choice>,
    chance: Chance,
    trace: Trace,
    brokers: MemoryBrokers,
    calm_at: Instant,
    journal: Mutex<Journal>,
    mirror: OnceLock<Mirror>,
    stall: Mutex<Option<Stall>>,
}

struct Member {
    name: String,
    app: Arc<Application>,
    handle: ConsumerHandle,
}

fn draw(seed: u64, chance: &Chance) -> BTreeSet<Choice> {
    let (apart, of_operators) = (Chance::new(seed, 2), Chance::new(seed, 4));
    let mut chosen = choices::draw(
        chance,
        (seed >= CHOICES_APART).then_some(&apart),
        (seed >= CHOICES_OF_OPERATORS).then_some(&of_operators),
    );
    if seed >= CHOICES_OF_READERS {
        choices::add_readers(&mut chosen, &Chance::new(seed, 5));
    }
    if seed >= CHOICES_OF_SUBSCRIPTIONS {
        choices::add_subscriptions(&mut chosen, &Chance::new(seed, 6));
    }
    if seed >= CHOICES_BY_NAME {
        choices::add_by_name(&mut chosen, seed);
    }
    if seed < ALL_CHOICES {
        chosen.remove(&RebalanceClosures);
    }
    chosen
}

/// The choices of a seed that combines features, without running it. Other seeds have none.
pub fn choices_of(seed: u64) -> BTreeSet<Choice> {
    let combines = (COMBINATION_SEEDS..crate::SHARE_SEEDS).contains(&seed);
    if combines { draw(seed, &Chance::new(seed, 0)) } else { BTreeSet::new() }
}

impl Scene {
    pub fn new(seed: u64, trace: Trace) -> Arc<Self> {
        let (chance, brokers) = (Chance::new(seed, 0), MemoryBrokers::new(1));
        let choices = draw(seed, &chance);
        trace.log(format_args!("{choices:?}"));
        brokers.set_generation(0, Generation::Kafka4);
        brokers.set_consumer_session(Duration::from_secs(10), Duration::from_secs(2));
        for (topic, partitions) in [(INPUT, PARTITIONS), (OUTPUT, 1), (RETRIES, 1), (DEAD_LETTERS, 1)] {
            brokers.create_topic(topic, partitions);
        }
        if choices.contains(&CoPartitioned) {
            brokers.create_topic(PARTNER, PARTITIONS);
        }
        brokers.set_max_message_bytes(OUTPUT, MAX_MESSAGE_BYTES);
        let network = Chance::new(seed, 1);
        brokers.set_pace(Arc::new(move || network.millis(0, 4)));
        let mut journal = Journal::default();
        journal.met.extend(choices.iter().filter(|it| !choices::FAULTS.contains(it)));
        let calm_at = Instant::now() + TROUBLED;
        Arc::new(Self {
            seed,
            choices,
            chance,
            trace,
            brokers,
            calm_at,
            journal: journal.into(),
            mirror: OnceLock::new(),
            stall: Mutex::default(),
        })
    }

    pub fn journal(&self) -> MutexGuard<'_, Journal> {
        self.journal.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn has(&self, choice: Choice) -> bool {
        self.choices.contains(&choice)
    }

    /// Whether the run has this fault, which the caller then injects.
    fn meets(&self, fault: Choice) -> bool {
        self.journal().met.extend(self.choices.get(&fault));
        self.has(fault)
    }

    fn is_troubled(&self) -> bool {
        Instant::now() < self.calm_at
    }

    fn violated(&self, what: String) {
        self.trace.log(format_args!("{what}"));
        self.journal().violation.get_or_insert(what);
    }

    /// The committed records of a topic with one partition.
    fn records(&self, topic: &str) -> Vec<StoredRecord> {
        self.brokers.records(&TopicPartition::new(topic, 0)).expect("the members write valid batches")
    }

    fn end(&self, partition: &TopicPartition) -> i64 {
        self.brokers.range(partition).map_or(0, |(_, end)| end)
    }

    /// The group's offset, or the one that the member without a group has in memory.
    fn committed(&self, key: &TopicPartition) -> Option<i64> {
        if !self.has(NoGroup) {
            return self.brokers.stored_offset(GROUP, key);
        }
        let claims = self.brokers.owned(&format!("none_{GROUP}"));
        claims
            .iter()
            .rfind(|it| it.topic_partition == *key)
            .map(|it| it.committed())
            .filter(|offset| *offset >= 0)
    }

    fn inputs(&self) -> impl Iterator<Item = Id> {
        partitions().flat_map(|key| (0..self.end(&key)).map(move |offset| Id(key.partition, offset)))
    }

    /// The input at an offset of the input topic or the retry topic.
    fn id_at(&self, key: &TopicPartition, offset: i64) -> Option<Id> {
        match &*key.topic {
            INPUT => Some(Id(key.partition, offset)),
            topic => Id::parse(&self.records(topic).iter().find(|it| it.offset == offset)?.text()),
        }
    }

    fn produce(&self, key: &TopicPartition, count: usize) {
        let values: Vec<_> =
            (self.end(key)..).take(count).map(|it| Id(key.partition, it).to_string()).collect();
        let keyed = values.iter().map(|it| (self.chance.one_of(&["hot", "hot", "a", "b"]), it.as_str()));
        self.brokers.append_keyed(key, &keyed.collect::<Vec<_>>());
    }

    fn config(&self, name: &str) -> Result<ConsumerConfig, String> {
        let classic = "session.timeout.ms=10000\nheartbeat.interval.ms=2000\npartition.assignment.strategy";
        let protocol = match self.seed % 3 {
            _ if self.has(NoGroup) => format!("troupe.coordination=none\nconsumer.id={GROUP}"),
            0 => format!("{classic}=range"),
            1 if self.has(CoPartitioned) => format!("{classic}=range,cooperative-sticky"),
            1 => format!("{classic}=cooperative-sticky"),
            _ => "group.protocol=consumer".to_owned(),
        };
        let is_transactional = self.has(Transactions);
        // only with transactions does a new group's first offset wait for `start_at`
        let reset =
            if self.has(StartAt) && is_transactional && self.seed % 4 < 2 { "latest" } else { "earliest" };
        let mut properties = format!(
            "bootstrap.servers=broker-0:9092\ngroup.id={GROUP}\nclient.id={name}\n{protocol}\n\
             auto.offset.reset={reset}\nfetch.wait.max.ms=1000\nauto.commit.interval.ms=2000\n\
             troupe.drain.timeout.ms=5000\ntroupe.exactly.once={is_transactional}\n\
             troupe.transaction.interval.ms=400\ntroupe.output.max.bytes={MAX_OUTPUT_BYTES}\n\
             enable.auto.offset.store={}\ntroupe.pull.max.open.records={WIDTH}\n{}",
            !self.has(ExplicitAcks),
            if self.has(Actions) {
                format!("troupe.actions.dead.letter.topic={DEAD_LETTERS}")
            } else {
                String::new()
            }
        );
        if self.has(WaitsForLetters) || self.has(PassesLetters) {
            properties += &format!("\ntroupe.dead.letters.wait={}", self.has(WaitsForLetters));
        }
        ConsumerConfig::from_properties(&properties).map(|it| it.config).map_err(|it| format!("{it:?}"))
    }

    async fn join(self: &Arc<Self>) -> Result<Member, String> {
        let name = format!("m{:.3}", self.trace.seconds());
        self.trace.log(format_args!("{name} starts"));
        let builder = ConsumerSystem::builder(self.config(&name)?).in_memory(self.brokers.for_process(&name));
        let app = Arc::new(Application {
            scene: Arc::clone(self),
            output: builder.output(),
            prices: if self.has(Lookups) { Some(Box::pin(Prices::spawn(self, &name)).await?) } else { None },
            is_killed: false.into(),
            waiting_outputs: 0.into(),
        });
        let spawned = Arc::clone(&app).subscribe(builder).spawn().await;
        let handle = spawned.map_err(|error| format!("{name} did not start: {error}"))?;
        for stream in handle.streams(INPUT) {
            actix::spawn(Arc::clone(&app).pull(stream));
        }
        actix::spawn(operator::watch(Arc::clone(&app), handle.clone()));
        Ok(Member { name, app, handle })
    }

    /// Adds a second member, or shuts the older of two down.
    async fn hand_over(self: &Arc<Self>, members: &mut Vec<Member>) -> Result<(), String> {
        // a hand-over repeats nothing unless a record, its output or a flush is unfinished
        let delays = [
            ByKey,
            StartAt,
            Timers,
            HungCalls,
            FailingCalls,
            PanickingCalls,
            SlowWrites,
            RejectedWrites,
            NarrowLink,
            LetterOutages,
        ];
        if delays.into_iter().any(|it| self.has(it)) {
            self.journal().excuse(Excuse::LostProgress, Instant::now(), REBALANCE);
        }
        if members.len() == 1 {
            members.push(self.join().await?);
        } else {
            let Member { name, handle, .. } = members.remove(0);
            self.trace.log(format_args!("{name} leaves"));
            actix::spawn(async move { handle.shutdown().await });
        }
        Ok(())
    }

    async fn kill(&self, Member { name, app, handle }: Member) {
        self.trace.log(format_args!("{name} is killed"));
        self.journal().excuse(Excuse::LostProgress, Instant::now(), REBALANCE);
        app.is_killed.store(true, SeqCst);
        // the member may end before it responds
        let _ = handle.address().send(Vanish).await;
        self.brokers.vanish(&name);
    }

    /// Deletes old records of a partition that the group reads, most often only committed ones.
    fn expire(&self, key: &TopicPartition) {
        if let Some(committed @ 1..) = self.committed(key)
            && self.meets(Retention)
        {
            // without a group, the next process cannot know of records that were deleted unread
            let may_overtake = !(self.has(NoGroup) && (self.has(Kills) || self.has(Job)));
            let most = if self.chance.once_in(3) && may_overtake { self.end(key) } else { committed };
            let start = self.chance.draw(|rng| rng.i64(1..=most));
            self.trace.log(format_args!("{key} has nothing before {start} any more"));
            self.brokers.delete_before(key, start);
        }
    }

    fn delay_writes(self: &Arc<Self>) {
        let scene = Arc::downgrade(self);
        self.brokers.set_script(move |request| match scene.upgrade() {
            Some(it) if request.api == ApiKey::Produce.code() && it.is_stalled_by(Stall::LateWrites) => {
                if it.has(Transactions) { Fate::RespondLate(Duration::from_secs(12)) } else { Fate::Ignore }
            }
            Some(it) if request.api == ApiKey::Fetch.code() && it.is_stalled_by(Stall::LostFetches) => {
                Fate::Ignore
            }
            Some(it) if request.api == ApiKey::Produce.code() && it.is_troubled() && it.meets(SlowWrites) => {
                Fate::ApplyLate(it.chance.millis(100, 1_500))
            }
            // the output of deferred records commits together, and may not fit on that link
            Some(it)
                if request.api == ApiKey::Produce.code()
                    && (it.is_troubled() || !it.has(Deferral))
                    && it.meets(NarrowLink) =>
            {
                let padding = request.body.iter().filter(|byte| **byte == b'.').count();
                Fate::ApplyLate(Duration::from_micros(1_500) * padding as u32)
            }
            _ => Fate::Respond,
        });
    }

    fn refuse_letters(&self, are_refused: bool) {
        for topic in [DEAD_LETTERS, RETRIES] {
            self.brokers.refuse_produce(topic, are_refused.then_some(ErrorCode::NotEnoughReplicas));
        }
    }

    /// The partitions that have uncommitted records.
    fn unfinished(&self) -> Vec<String> {
        let retried = self.records(RETRIES).last().map_or(0, |it| it.offset + 1);
        let ends =
            partitions().map(|key| (self.end(&key), key)).chain([(retried, TopicPartition::new(RETRIES, 0))]);
        ends.filter_map(|(end, key)| {
            let committed = self.committed(&key).unwrap_or(0);
            (committed < end).then(|| format!("{key} is at {committed} of {end}"))
        })
        .collect()
    }

    /// Waits until everything is committed.
    async fn finish(&self) -> Result<(), String> {
        let began = Instant::now();
        while !self.unfinished().is_empty() {
            if began.elapsed() >= RECOVERY_TIMEOUT {
                return Err(format!("stalled: {}", self.unfinished().join("; ")));
            }
            sleep(Duration::from_secs(1)).await;
        }
        Ok(())
    }

    /// Injects faults, waits until everything is committed, and checks the results.
    pub async fn run(self: &Arc<Self>) -> Result<(), String> {
        let keys: Vec<_> = partitions().collect();
        if self.meets(Backlog) {
            keys.iter().cycle().take(4 * PARTITIONS).for_each(|key| self.produce(key, 10));
        }
        self.delay_writes();
        if self.has(SecondCluster) {
            let mirror = Mirror::start(Chance::new(self.seed, 3)).await?;
            self.mirror.get_or_init(|| mirror);
        }
        if self.has(Lookups) {
            Prices::recreate(self);
        }
        let mut members = vec![self.join().await?];
        while self.is_troubled() {
            sleep(self.chance.millis(20, 1_000)).await;
            let key = &keys[self.chance.draw(|rng| rng.usize(..PARTITIONS))];
            self.produce(key, self.chance.draw(|rng| rng.usize(1..=6)));
            if self.has(Lookups) && self.chance.once_in(8) {
                Prices::recreate(self);
            }
            match self.chance.draw(|rng| rng.u32(..20)) {
                0..3 if self.meets(HandOvers) => self.hand_over(&mut members).await?,
                3 if self.meets(Kills) => {
                    self.kill(members.remove(0)).await;
                    members.push(self.join().await?);
                }
                4..8 => self.expire(key),
                8..14 if self.has(Aborts) && self.brokers.abort_transactions() > 0 => {
                    self.meets(Aborts);
                    self.journal().excuse(Excuse::LostProgress, Instant::now(), Duration::from_secs(5));
                }
                draw @ 14.. if self.meets(LetterOutages) => self.refuse_letters(draw < 19),
                _ => {}
            }
        }
        self.refuse_letters(false);
        if self.has(Standstill) {
            // the records that always fail must come before the calm
            keys.iter().for_each(|key| self.produce(key, (20 - self.end(key)).max(1) as usize));
            self.finish().await?;
            standstill::be_calm(self, &members).await?;
            standstill::stall(self, &members).await?;
        }
        if self.has(Job) {
            job::run(self, members).await?;
        } else {
            self.finish().await?;
            for member in members {
                member.handle.shutdown().await;
            }
        }
        self.mirror.get().map_or(Ok(()), Mirror::check)?;
        journal::check(self)
    }
}

fn partitions() -> impl Iterator<Item = TopicPartition> {
    (0..PARTITIONS as i32).map(|partition| TopicPartition::new(INPUT, partition))
}
