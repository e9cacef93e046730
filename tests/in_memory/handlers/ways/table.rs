//! Tries each cell of the manual's table of ways to consume. The integration tests include this file too.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::error::StartError;
use kafka_troupe::{
    Builder, ConsumerHandle, FailurePolicy, Gather, Gathered, HandlerResult, InFlight, Record, Subscription,
    Then,
};
use troupe_ways::{Concurrency, Consumer, Group, Way, Work};

/// The topic that each cell reads. Its only partition must have [`RECORDS`] records.
pub const INPUT: &str = "modes";
pub const RECORDS: usize = 10;

pub struct Cell {
    way: Way,
    feature: &'static str,
    verdict: &'static str,
    /// The name of the cell's group and of its retry topic.
    pub name: String,
    worker: Worker,
}

pub fn cells() -> Vec<Cell> {
    let page = include_str!("../../../../docs/ways-to-consume.md");
    let rows = page.lines().skip_while(|line| !line.starts_with('|'));
    let rows = rows.take_while(|line| line.starts_with('|'));
    let rows: Vec<Vec<_>> =
        rows.map(|row| row.trim_matches('|').split('|').map(str::trim).collect()).collect();
    let mut cells = Vec::new();
    for row in &rows[2..] {
        for mode in row[1].split(", ") {
            let way = Way::ALL.into_iter().find(|way| name_in_manual(*way) == mode).expect(mode);

            // the features follow the purpose, the modes and the cost
            for (&feature, &verdict) in rows[0].iter().zip(row).skip(3) {
                let worker =
                    Worker { hangs: feature == "`timeout`" && verdict == "Yes", ..Worker::default() };
                cells.push(Cell { way, feature, verdict, name: format!("modes-{}", cells.len()), worker });
            }
        }
    }

    for way in Way::ALL {
        assert_is_described(way, &cells);
    }
    cells
}

/// A way's name in the table. Options that have a column are no part of it.
fn name_in_manual(way: Way) -> String {
    let suffix = if way.concurrency() == Concurrency::Reordering { " with reordering" } else { "" };
    format!("`{}`{suffix}", way.method().name())
}

/// Asserts that the table has a row for a way, which agrees with the properties by which tests select ways.
fn assert_is_described(way: Way, cells: &[Cell]) {
    let name = name_in_manual(way);
    let row = Vec::from_iter(cells.iter().filter(|cell| name_in_manual(cell.way) == name));
    assert!(!row.is_empty(), "the manual's table lacks {name}");

    for cell in row {
        let is_supported = match (cell.feature, way.concurrency()) {
            ("Failure policy", _) => way.has_failure_policy(),
            ("Retry topics", _) => way.supports_retry_topics(),
            ("Exactly once", _) => way.supports_exactly_once(),
            ("Share group", _) => cell.way.works_in(Group::Share),
            ("`by_partition`", Concurrency::ByPartition) => true,
            ("`by_key`, `window`", Concurrency::ByKey | Concurrency::Window) => true,
            _ => continue,
        };
        assert_eq!(cell.verdict == "Yes", is_supported, "{way:?}: {cell}");
    }
}

impl Cell {
    pub fn has_transactions(&self) -> bool {
        self.feature == "Exactly once" || (self.changelog().is_some() && !self.has_share_group())
    }

    /// The compacted topic with one partition that the cell needs.
    pub fn changelog(&self) -> Option<String> {
        self.way.has_durable_state().then(|| format!("{}.state", self.name))
    }

    pub fn has_retry_topic(&self) -> bool {
        self.feature == "Retry topics"
    }

    pub fn has_share_group(&self) -> bool {
        self.feature == "Share group"
    }

    /// Starts a member, unless the table says that the start refuses it.
    pub async fn start(&self, builder: Builder) -> Option<ConsumerHandle> {
        let mut consumer = self.consumer();
        let subscribed = if self.way == Way::GatheredActor {
            // That way's actor returns an `AtomicResponse`, which allows no timeout.
            let worker = self.worker.clone();
            self.subscription().handle_gathered(consumer.gather, move || worker.clone())
        } else {
            consumer.subscribe(self.subscription())
        };

        let member = match (builder.subscription(subscribed).start().await, self.verdict) {
            (Err(StartError::Subscription(_)), "No") => return None,
            (Ok(member), "Yes" | "Ignored") => member,
            (other, _) => panic!("{self}: {other:?}"),
        };
        consumer.pull_from(&member, INPUT);
        Some(member)
    }

    /// Whether each record has succeeded, except the one that a failure policy skips.
    pub fn has_handled_all(&self) -> bool {
        let skipped = usize::from((self.feature, self.verdict) == ("Failure policy", "Yes"));
        self.worker.handled.lock().unwrap().len() == RECORDS - skipped
    }

    fn subscription(&self) -> Subscription {
        let (topic, soon) = (Subscription::topic(INPUT), Duration::from_millis(200));
        match self.feature {
            "`by_key`, `window`" => topic.in_flight(InFlight::by_key(4)),
            "`by_partition`" => topic.in_flight(InFlight::by_partition(4)),
            "`timeout`" => topic.timeout(soon),
            "`flush_after`" => topic.flush_after(soon),
            "Retry topics" => topic.on_failure(FailurePolicy::retry(0).retry_topics([(&*self.name, soon)])),
            "Failure policy" => topic.on_failure(FailurePolicy::retry(0).then(Then::Skip)),
            "Exactly once" | "Share group" => topic,
            other => panic!("the manual has the unknown feature {other}"),
        }
    }

    fn consumer(&self) -> Consumer {
        let worker = self.worker.clone();
        let work: Work = Arc::new(move |records| {
            let worker = worker.clone();
            Box::pin(async move { worker.call(records).await })
        });

        let mut consumer = Consumer::new(self.way, work);
        consumer.batch_size = 2;
        consumer.in_flight = 2;
        consumer.gather = Gather::records(2).in_flight(2);
        consumer.changelog = self.changelog().unwrap_or_default();
        consumer
    }
}

impl std::fmt::Display for Cell {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} with {} ({})", name_in_manual(self.way), self.feature, self.verdict)
    }
}

/// Its first call with offset 3 fails or hangs.
#[derive(Clone, Default)]
struct Worker {
    handled: Arc<Mutex<BTreeSet<i64>>>,
    has_failed: Arc<AtomicBool>,
    hangs: bool,
}

impl Worker {
    async fn call(&self, records: Vec<Record>) -> HandlerResult {
        let offsets: Vec<_> = records.iter().map(|record| record.origin().offset).collect();
        if offsets.contains(&3) && !self.has_failed.swap(true, SeqCst) {
            if self.hangs {
                std::future::pending::<()>().await;
            }
            return Err(kafka_troupe::HandlerError::at(&records[0], "the first attempt fails"));
        }
        self.handled.lock().unwrap().extend(offsets);
        Ok(())
    }
}

impl Actor for Worker {
    type Context = Context<Self>;
}

impl Handler<Gathered> for Worker {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, batch: Gathered, _: &mut Context<Self>) -> Self::Result {
        let worker = self.clone();
        Box::pin(async move { worker.call(batch.to_vec()).await })
    }
}
