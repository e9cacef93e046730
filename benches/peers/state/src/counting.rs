//! Counts the records of each key in durable state, with default settings.

use std::error::Error;
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use actix::prelude::*;
use kafka_troupe::state::{Changelog, Codec, Map, State, StateError, Timer};
use kafka_troupe::{ConsumerConfig, ConsumerSystem, HandlerResult, Record, Subscription};

use crate::{PARTITIONS, Result};

/// The heap of Kafka Streams has the same limit.
const MAX_BYTES: usize = 3 << 30;

static RESTORED: AtomicI32 = AtomicI32::new(0);
static HANDLED: AtomicU64 = AtomicU64::new(0);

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

struct Counter {
    counts: Map<Vec<u8>, u64>,
    warm_up: u64,
}

impl Actor for Counter {
    type Context = Context<Self>;
}

impl Handler<Record> for Counter {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        let key = record.key().unwrap_or_default();
        let count = self.counts.get(key)?.unwrap_or(0);
        self.counts.put(key, &(count + 1))?;

        if HANDLED.fetch_add(1, Relaxed) + 1 == self.warm_up {
            println!("warm");
        }
        Ok(())
    }
}

impl Handler<Timer> for Counter {
    type Result = HandlerResult;

    fn handle(&mut self, _: Timer, _: &mut Context<Self>) -> HandlerResult {
        unreachable!("nothing sets a timer")
    }
}

/// Runs until the standard input ends. The time of the restore includes the start and the join.
pub async fn run(bootstrap: &str, topic: &str, group: &str, records: u64) -> Result {
    let config = ConsumerConfig::builder().bootstrap_servers(bootstrap).group_id(group).exactly_once(true);
    let config = config.property("auto.offset.reset", "earliest").build()?;

    let began = Instant::now();
    let load = async move |state: State| {
        if RESTORED.fetch_add(1, Relaxed) + 1 == PARTITIONS {
            println!("restored {}", began.elapsed().as_secs_f64());
        }
        Ok::<_, StateError>(Counter { counts: state.map("c", BigEndian)?, warm_up: records / 5 })
    };

    let changelog = Changelog::topic(format!("{group}-changelog")).max_bytes(MAX_BYTES);
    let member = ConsumerSystem::builder(config)
        .subscription(Subscription::topic(topic).handle_state(changelog, load));
    let member = member.spawn().await?;

    tokio::task::spawn_blocking(|| std::io::stdin().lines().count()).await?;
    member.shutdown().await.into_result()?;
    std::process::exit(0)
}
