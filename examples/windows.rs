//! Counts the records of `clicks` for each key, in windows of two seconds, and writes the counts to `click-counts`.
//! Both topics must exist.
//!
//! A transaction commits a window's counts together with the offsets of its records. After `kill -9`, the records of the
//! open window are read again, so readers with `read_committed` find each record in exactly one count.
//!
//! Run: `BROKERS=host:9092 cargo run --example windows`; give each further process its own `INSTANCE`.
//! Dependencies: kafka-troupe, actix, anyhow, tracing, tracing-subscriber (feature `env-filter`).

use std::collections::BTreeMap;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::producer::{Outgoing, Output};
use kafka_troupe::{
    ConsumerConfig, ConsumerSystem, Flush, HandlerResult, PartitionClaim, Receipt, Record, Subscription,
};

const WINDOW_LENGTH: Duration = Duration::from_secs(2);

/// The open window of one partition.
struct Window {
    claim: PartitionClaim,
    output: Output,
    counts: BTreeMap<Option<Vec<u8>>, u64>,
    /// The receipt of the window's last record, which also acknowledges the records before it.
    last_receipt: Option<Receipt>,
}

impl Window {
    /// Emits the counts, and then acknowledges their records.
    fn close(&mut self) -> HandlerResult {
        for (key, count) in &self.counts {
            let total = Outgoing::to("click-counts").key(key.as_deref()).value(count.to_string());
            self.claim.emit(&self.output, total)?;
        }
        self.counts.clear();

        if let Some(receipt) = self.last_receipt.take() {
            receipt.acknowledge();
        }
        Ok(())
    }
}

impl Actor for Window {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.run_interval(WINDOW_LENGTH, |window, ctx| {
            if let Err(error) = window.close() {
                tracing::error!(%error, "cannot close the window; the next actor receives its records again");
                ctx.stop();
            }
        });
    }
}

impl Handler<Record> for Window {
    type Result = HandlerResult;

    fn handle(&mut self, click: Record, _: &mut Context<Self>) -> HandlerResult {
        let key = click.key().map(Vec::from);
        *self.counts.entry(key).or_default() += 1;

        self.last_receipt = Some(self.claim.defer(&click));
        Ok(())
    }
}

impl Handler<Flush> for Window {
    type Result = HandlerResult;

    fn handle(&mut self, flush: Flush, _: &mut Context<Self>) -> HandlerResult {
        if flush.is_final || flush.is_forced {
            return self.close();
        }

        // a routine flush must not cut the window short
        flush.keep_open();
        Ok(())
    }
}

#[actix::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").init();

    let brokers = std::env::var("BROKERS").unwrap_or_else(|_| "localhost:9092".to_owned());
    let instance = std::env::var("INSTANCE").unwrap_or_else(|_| "first".to_owned());
    let config = ConsumerConfig::builder()
        .bootstrap_servers(brokers)
        .group_id("windows")
        // a restarted process takes over its partitions and aborts its open transaction at once
        .property("group.instance.id", &instance)
        .exactly_once(true)
        .build()?;

    let builder = ConsumerSystem::builder(config);
    let output = builder.output();

    let clicks = Subscription::topic("clicks").handle_partitions(async move |claim| {
        anyhow::Ok(Window { claim, output: output.clone(), counts: BTreeMap::new(), last_receipt: None })
    });

    let member = builder.subscription(clicks).spawn().await?;
    member.run_until_terminated().await?;
    Ok(())
}
