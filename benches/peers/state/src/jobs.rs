//! The jobs in durable state, with default settings.

use std::error::Error;
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use actix::prelude::*;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::state::{Changelog, Codec, Map, State, StateError, Timer};
use kafka_troupe::status::FaultKind;
use kafka_troupe::{ConsumerConfig, ConsumerHandle, ConsumerSystem, HandlerResult, Record, Subscription};

use crate::{PARTITIONS, Result};

/// The heap of Kafka Streams has the same limit.
const MAX_BYTES: usize = 3 << 30;
/// The entries that the queue of each partition keeps.
pub const QUEUE_LENGTH: i64 = 100;
const WEEK: Duration = Duration::from_secs(7 * 86_400);
const GRACE: Duration = Duration::from_secs(1);

static RESTORED: AtomicI32 = AtomicI32::new(0);
static HANDLED: AtomicU64 = AtomicU64::new(0);

/// What a contender does with each record. The records are dated a millisecond apart, and a *lifetime* is half their span.
#[derive(Clone, Copy, PartialEq)]
pub enum Job {
    /// Counts the records of its key.
    Count,
    /// Stores its key for a lifetime, unless that is there.
    Lifetimes,
    /// Sets a timer for its key after a lifetime.
    Timers,
    /// Appends to a queue, and removes the oldest entry of a full one.
    Queue,
    /// Stores its key, and sets a timer for it that never fires, as a join does for an order.
    Orders,
    /// Stores its key for a week, unless that is there.
    Keep,
    /// Does the same, and emits each key that it stores to the topic `GROUP-unique`.
    Deduplicate,
}

struct BigEndian;

impl Codec<u64> for BigEndian {
    fn encode(
        &self,
        count: &u64,
        out: &mut Vec<u8>,
    ) -> std::result::Result<(), Box<dyn Error + Send + Sync>> {
        out.extend(count.to_be_bytes());
        Ok(())
    }

    fn decode(&self, bytes: &[u8]) -> Result<u64> {
        Ok(u64::from_be_bytes(bytes.try_into()?))
    }
}

struct Worker {
    job: Job,
    state: State,
    by_key: Map<Vec<u8>, u64>,
    seen: Map<Vec<u8>, u64>,
    queue: Map<i64, u64>,
    output: String,
    lifetime: Duration,
    records: u64,
}

impl Worker {
    fn enqueue(&self, offset: i64) -> std::result::Result<(), StateError> {
        self.queue.put(&offset, &1)?;

        match self.queue.scan("").next().transpose()? {
            Some((oldest, _)) if offset - oldest >= QUEUE_LENGTH => self.queue.delete(&oldest),
            _ => Ok(()),
        }
    }
}

impl Actor for Worker {
    type Context = Context<Self>;
}

impl Handler<Record> for Worker {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        let key = record.key().unwrap_or_default();

        match self.job {
            Job::Count => self.by_key.put(key, &(self.by_key.get(key)?.unwrap_or(0) + 1))?,
            Job::Lifetimes if self.by_key.get(key)?.is_some() => {}
            Job::Lifetimes => self.by_key.put_for(key, &1, self.lifetime)?,
            Job::Timers => self.state.wake_after("t", key, self.lifetime)?,
            Job::Queue => self.enqueue(record.offset())?,
            Job::Keep | Job::Deduplicate if self.seen.get(key)?.is_some() => {}
            Job::Keep => self.seen.put_for(key, &1, WEEK)?,
            Job::Deduplicate => {
                self.seen.put_for(key, &1, WEEK)?;
                self.state.emit(Outgoing::to(&self.output).key(key).value(""))?;
            }
            Job::Orders => {
                self.by_key.put(key, &1)?;
                self.state.wake_after("t", key, Duration::from_secs(3_600))?;
            }
        }

        let handled = HANDLED.fetch_add(1, Relaxed) + 1;
        if handled == self.records / 5 {
            println!("warm");
        } else if handled == self.records {
            println!("handled");
        }
        Ok(())
    }
}

impl Handler<Timer> for Worker {
    type Result = HandlerResult;

    fn handle(&mut self, _: Timer, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

/// The topics and the group of one process.
pub struct Place<'a> {
    pub bootstrap: &'a str,
    pub topic: &'a str,
    pub group: &'a str,
    /// The records are forwarded to the topic `GROUP-fed`, which the actor reads.
    pub is_joined: bool,
    pub disk: Option<Disk<'a>>,
}

#[derive(Clone, Copy)]
pub struct Disk<'a> {
    pub folder: &'a str,
    pub cache_bytes: usize,
}

impl Place<'_> {
    fn changelog(&self) -> Changelog {
        Changelog::topic(format!("{}-changelog", self.group)).wall_clock()
    }

    /// The time of the restore includes the start and the join.
    async fn spawn(
        &self,
        job: Job,
        records: u64,
        changelog: Changelog,
        streams: u32,
    ) -> Result<ConsumerHandle> {
        let config = ConsumerConfig::builder().bootstrap_servers(self.bootstrap).group_id(self.group);
        let mut config = config.exactly_once(true).property("auto.offset.reset", "earliest");
        if job == Job::Deduplicate {
            // Its members are killed, and the group should not wait long for them.
            config = config.property("session.timeout.ms", "6000").property("heartbeat.interval.ms", "1000");
        }
        let config = config.build()?;

        let output = format!("{}-unique", self.group);
        let began = Instant::now();
        let load = async move |state: State| {
            if RESTORED.fetch_add(1, Relaxed) + 1 == PARTITIONS {
                println!("restored {}", began.elapsed().as_secs_f64());
            }

            Ok::<_, StateError>(Worker {
                job,
                by_key: state.map("c", BigEndian)?,
                seen: state.map("s", BigEndian)?,
                queue: state.map("q", BigEndian)?,
                output: output.clone(),
                state,
                lifetime: Duration::from_millis(records / 2),
                records,
            })
        };

        let mut builder = ConsumerSystem::builder(config);
        let mut input = Subscription::topic(self.topic);

        if self.is_joined {
            let fed_topic = format!("{}-fed", self.group);
            let fed = Subscription::topic(&fed_topic).fed_by([self.topic]);

            let output = builder.output();
            builder =
                builder.subscription(std::mem::replace(&mut input, fed).handle_async(async move |record| {
                    output.emit(&record, Outgoing::to(&fed_topic).key(record.key()).value(record.value()))
                }));
        }
        Ok(builder.subscription(input.streams(streams).handle_state(changelog, load)).spawn().await?)
    }

    /// Runs a job until the standard input ends.
    pub async fn run(&self, job: Job, records: u64) -> Result {
        let mut changelog = match self.disk {
            Some(Disk { folder, cache_bytes }) => self.changelog().on_disk(folder).max_bytes(cache_bytes),
            None => self.changelog().max_bytes(MAX_BYTES),
        };
        if matches!(job, Job::Lifetimes | Job::Timers | Job::Keep | Job::Deduplicate) {
            changelog = changelog.record_time(GRACE);
        }

        end_with_input(self.spawn(job, records, changelog, 1).await?).await
    }

    /// Restores counts in four streams with the default limit. Prints `settled STOPPED` when no partition is restoring any more.
    pub async fn restore(&self, records: u64) -> Result {
        let member = self.spawn(Job::Count, records, self.changelog(), 4).await?;

        loop {
            let status = member.status().await?;
            let stopped = status.faults.iter().filter(|fault| fault.kind == FaultKind::StateUnusable).count();
            let running = status.states.values().filter(|state| !state.is_restoring).count();

            if stopped + running == PARTITIONS as usize {
                println!("settled {stopped}");
                return end_with_input(member).await;
            }
            actix::clock::sleep(Duration::from_millis(100)).await;
        }
    }
}

async fn end_with_input(member: ConsumerHandle) -> Result {
    tokio::task::spawn_blocking(|| std::io::stdin().lines().count()).await?;
    member.shutdown().await.into_result()?;
    std::process::exit(0)
}
