//! The program of a member process. It joins each group, journals what its handlers receive, and emits an output for it.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::config::Coordination;
use kafka_troupe::messages::{BeforeReleasingPartitions, BeforeStartingPartitions, OwnershipLost};
use kafka_troupe::producer::Outgoing;
use kafka_troupe::{
    ConsumerConfig, ConsumerSystem, Flush, Gather, HandlerResult, Output, PartitionClaim, Record, Subscribed,
    Subscription,
};
use kafka_troupe_actors::zk_session::ZOOKEEPER_LOG_FILTER;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::prelude::*;
use troupe_killed::journal::Journal;
use troupe_killed::outputs::{self, OF_FAILED_ATTEMPT};

use crate::reports::Reports;
use crate::{OTHER_TOPIC, Result, TOPIC, kills, output_topic, share, state};

#[derive(clap::Parser)]
pub struct Args {
    folder: PathBuf,
    index: usize,
    name: String,
    /// The properties for each group
    groups: Vec<String>,
    #[arg(long)]
    without_lease: bool,
    #[arg(long)]
    detached_output: bool,
    #[arg(long)]
    plain_commits: bool,
    #[arg(long)]
    counted_commits: bool,
    #[arg(long)]
    state: bool,
    #[arg(long)]
    record_time: Option<u64>,
}

/// How a member's handlers behave. They read it from a file before each call.
#[derive(Clone, Copy)]
pub enum Behaviour {
    /// Every tenth record blocks for 20 ms.
    Normal,
    /// Records arrive faster than they are handled.
    Slow,
    /// Each record takes longer than a revocation waits.
    Stuck,
    /// One delivery in ten panics.
    Panicking,
    /// Each output has a header of 500 bytes.
    Padding,
}

impl Behaviour {
    pub fn set(self, folder: &Path, member: usize) -> Result {
        Ok(std::fs::write(Self::path(folder, member), [self as u8])?)
    }

    /// How long a call takes, if that is longer than usual.
    pub fn delay(self) -> Option<Duration> {
        match self {
            Self::Slow => Some(Duration::from_secs(1)),
            Self::Stuck => Some(Duration::from_secs(10)),
            _ => None,
        }
    }

    pub fn panics_now(self) -> bool {
        matches!(self, Self::Panicking) && fastrand::u8(..10) == 0
    }

    fn read(path: &Path) -> Self {
        let code = std::fs::read(path).unwrap_or_default();
        [Self::Slow, Self::Stuck, Self::Panicking, Self::Padding]
            .into_iter()
            .find(|it| code == [*it as u8])
            .unwrap_or(Self::Normal)
    }

    fn path(folder: &Path, member: usize) -> PathBuf {
        folder.join(format!("m{member}.behaviour"))
    }
}

/// Serves as the handler and as the rebalance listener.
#[derive(Clone)]
pub struct Worker {
    pub journal: Arc<Journal>,
    behaviour: PathBuf,
    output: Output,
    target: String,
    is_detached: bool,
}

impl Worker {
    /// Each member consumes in another way, so that partitions move between all of them.
    fn subscribe(self, member: usize) -> Subscribed {
        let topic = Subscription::topic(TOPIC);
        match member {
            0 => topic.handle(move || self.clone()),
            1 => topic.handle_async(async move |record| self.call(&[record])),
            2 => {
                topic.handle_batches_async(4, async move |batch| self.call(&Vec::from_iter(batch.records())))
            }
            3 => topic.handle_gathered_async(Gather::records(4), async move |batch| self.call(&batch)),
            _ => topic
                .flush_after(Duration::from_secs(1))
                .handle_partitions(async move |claim| Ok::<_, Infallible>(Deferring(self.clone(), claim))),
        }
    }

    /// Handles the records of one call, which counts as one delivery for each of their partitions.
    pub fn call(&self, records: &[Record]) -> HandlerResult {
        let mut partitions = BTreeSet::new();
        for first in records.iter().filter(|it| partitions.insert(it.partition())) {
            self.journal.delivered(first.partition(), first.offset())?;
        }
        let behaviour = self.behaviour();
        if behaviour.panics_now() {
            return self.panic(&records[0]);
        }
        let usual = if records.iter().any(|it| it.offset() % 10 == 0) { 20 } else { 0 };
        std::thread::sleep(behaviour.delay().unwrap_or(Duration::from_millis(usual)));
        for record in records {
            self.emit(record, &outputs::value(record.partition(), &record.text()))?;
            self.journal.handled(record.partition(), record.offset(), &record.text())?;
        }
        Ok(())
    }

    pub fn behaviour(&self) -> Behaviour {
        Behaviour::read(&self.behaviour)
    }

    /// Emits an output that must never be stored, and panics.
    pub fn panic(&self, record: &Record) -> HandlerResult {
        self.emit(record, OF_FAILED_ATTEMPT)?;
        self.journal.panicked()?;
        panic!("an injected panic");
    }

    pub fn emit(&self, record: &Record, value: &str) -> HandlerResult {
        let key = outputs::key(record.partition(), record.offset());
        let mut outgoing = Outgoing::to(self.target.as_str()).key(key).value(value);
        if matches!(self.behaviour(), Behaviour::Padding) {
            outgoing = outgoing.header("padding", [0; 500]);
        }
        if self.is_detached {
            actix::spawn(self.output.send(outgoing));
            return Ok(());
        }
        Ok(self.output.emit(record, outgoing)?)
    }
}

impl Actor for Worker {
    type Context = Context<Self>;
}

impl Handler<Record> for Worker {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        self.call(&[record])
    }
}

/// The actor of one partition, which acknowledges its records in fives.
struct Deferring(Worker, PartitionClaim);

impl Actor for Deferring {
    type Context = Context<Self>;
}

impl Handler<Record> for Deferring {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        let receipt = self.1.defer(&record);
        if record.offset() % 5 == 0 {
            receipt.acknowledge();
        }
        self.0.call(&[record])
    }
}

impl Handler<Flush> for Deferring {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

impl Handler<BeforeStartingPartitions> for Worker {
    type Result = ();

    fn handle(&mut self, starting: BeforeStartingPartitions, _: &mut Context<Self>) {
        for key in starting.partitions.keys().filter(|key| &*key.topic == TOPIC) {
            self.journal.started(key.partition).expect("the journal is writable");
        }
    }
}

impl Handler<BeforeReleasingPartitions> for Worker {
    type Result = ();

    fn handle(&mut self, _: BeforeReleasingPartitions, _: &mut Context<Self>) {}
}

impl Handler<OwnershipLost> for Worker {
    type Result = ();

    fn handle(&mut self, _: OwnershipLost, _: &mut Context<Self>) {}
}

/// Consumes until SIGTERM.
pub fn run(args: Args) -> Result {
    let level = std::env::var("RUST_LOG").unwrap_or_else(|_| "info".to_owned());
    let (filter, reports) =
        (EnvFilter::new(format!("{level},{ZOOKEEPER_LOG_FILTER}")), Reports::open(&args.folder)?);
    let log = tracing_subscriber::fmt::layer().with_ansi(false).with_filter(filter);
    tracing_subscriber::registry().with(log).with(reports.layer()).init();
    if args.without_lease {
        kafka_troupe_actors::chaos::disable_leases();
    }
    if args.plain_commits {
        kafka_troupe_actors::chaos::send_plain_commits();
    }
    let groups = args.groups.iter().map(|properties| consume(&args, properties, reports.clone()));
    System::new().block_on(futures_util::future::try_join_all(groups)).map(drop)
}

async fn consume(args: &Args, properties: &str, reports: Reports) -> Result {
    let config = ConsumerConfig::from_properties(properties)?.config;
    let journal = Journal::open(args.folder.join(format!("{}.journal", config.group_id)), args.name.clone())?;
    let is_share = config.coordination == Coordination::Share;
    let changelog = state::changelog(&config.group_id);
    let (target, builder) = (output_topic(&config.group_id), ConsumerSystem::builder(config));
    if args.counted_commits {
        let subscribed = kills::handler::subscribe(journal, builder.offsets());
        let member = builder.subscription(subscribed).start().await?;
        println!("{:?}", member.run_until_terminated().await);
        return Ok(());
    }
    let worker = Worker {
        journal: Arc::new(journal),
        behaviour: Behaviour::path(&args.folder, args.index),
        output: builder.output(),
        target,
        is_detached: args.detached_output,
    };
    if is_share {
        let member = builder.subscription(share::handlers::subscribe(worker, args.index)).start().await?;
        println!("{:?}", member.run_until_terminated().await);
        return Ok(());
    }
    let (journal, other) = (Arc::clone(&worker.journal), Arc::clone(&worker.journal));
    let builder = if args.state {
        let disk = (args.index > 0).then(|| args.folder.join("state"));
        let grace = args.record_time.map(Duration::from_secs);
        builder.subscription(state::subscribe(worker, &changelog, grace, disk))
    } else {
        builder.rebalance_listener(worker.clone().start()).subscription(worker.subscribe(args.index))
    };
    let other = Subscription::topic(OTHER_TOPIC).handle_async(async move |_| other.handled_other());
    let member = builder.subscription(other).start().await?;
    actix::spawn(reports.journal_skips(member.clone(), journal));
    println!("{:?}", member.run_until_terminated().await);
    Ok(())
}
