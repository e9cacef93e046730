//! Tries each cell of the manual's table of ways to consume. The integration tests include this file too.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use futures_util::StreamExt as _;
use kafka_troupe::state::{Changelog, Timer};
use kafka_troupe::{
    Attach, Builder, ConsumerHandle, FailurePolicy, Flush, Gather, Gathered, HandlerResult, InFlight, Record,
    RecordBatch, StartError, Subscribed, Subscription, Then,
};

/// The topic that each cell reads. Its only partition must have [`RECORDS`] records.
pub const INPUT: &str = "modes";
pub const RECORDS: usize = 10;

pub struct Cell {
    mode: &'static str,
    feature: &'static str,
    verdict: &'static str,
    /// The name of the cell's group and of its retry topic.
    pub name: String,
    worker: Worker,
}

pub fn cells() -> Vec<Cell> {
    let page = include_str!("../../../../docs/handlers.md");
    let rows =
        page.lines().skip_while(|line| !line.starts_with("| Job |")).take_while(|line| line.starts_with('|'));
    let rows: Vec<Vec<_>> =
        rows.map(|row| row.trim_matches('|').split('|').map(str::trim).collect()).collect();
    let mut cells = Vec::new();
    for row in &rows[2..] {
        for mode in row[1].split(", ") {
            // the features follow the job, the modes and the cost
            for (&feature, &verdict) in rows[0].iter().zip(row).skip(3) {
                let worker = Worker { hangs: feature == "`timeout`", ..Worker::default() };
                cells.push(Cell { mode, feature, verdict, name: format!("modes-{}", cells.len()), worker });
            }
        }
    }
    cells
}

impl Cell {
    pub fn has_transactions(&self) -> bool {
        self.feature == "Exactly once" || (self.changelog().is_some() && !self.has_share_group())
    }

    /// The compacted topic with one partition that the cell needs.
    pub fn changelog(&self) -> Option<String> {
        (self.mode == "`handle_state`").then(|| format!("{}.state", self.name))
    }

    pub fn has_retry_topic(&self) -> bool {
        self.feature == "Retry topics"
    }

    pub fn has_share_group(&self) -> bool {
        self.feature == "Share group"
    }

    /// Starts a member, unless the table says that the start refuses it.
    pub async fn start(&self, builder: Builder) -> Option<ConsumerHandle> {
        let member = match (builder.subscription(self.subscribed()).start().await, self.verdict) {
            (Err(StartError::Subscription(_)), "No") => return None,
            (Ok(member), "Yes" | "Ignored") => member,
            (other, _) => panic!("{self}: {other:?}"),
        };
        if ["`pull`", "`pull_with_acks`"].contains(&self.mode) {
            let (handled, stream) = (Arc::clone(&self.worker.handled), member.streams(INPUT).remove(0));
            let handle = move |record: Record| {
                handled.lock().unwrap().insert(record.offset());
                // the next pull acknowledges a record without a token
                record.ack_token().into_iter().for_each(kafka_troupe::AckToken::ack);
            };
            actix::spawn(stream.map(Result::unwrap).map(handle).count());
        }
        Some(member)
    }

    /// Whether each record has succeeded, except the one that a failure policy skips.
    pub fn has_handled_all(&self) -> bool {
        let skipped = usize::from((self.feature, self.verdict) == ("Failure policy", "Yes"));
        self.worker.handled.lock().unwrap().len() == RECORDS - skipped
    }

    fn subscribed(&self) -> Subscribed {
        let (topic, soon) = (Subscription::topic(INPUT), Duration::from_millis(200));
        let topic = match self.feature {
            "`by_key`, `window`" => topic.in_flight(InFlight::by_key(4)),
            "`by_partition`" => topic.in_flight(InFlight::by_partition(4)),
            "`timeout`" => topic.timeout(soon),
            "`flush_after`" => topic.flush_after(soon),
            "Retry topics" => topic.on_failure(FailurePolicy::retry(0).retry_topics([(&*self.name, soon)])),
            "Failure policy" => topic.on_failure(FailurePolicy::retry(0).then(Then::Skip)),
            "Exactly once" | "Share group" => topic,
            other => panic!("the manual has the unknown feature {other}"),
        };
        let (worker, gather) = (self.worker.clone(), Gather::records(2).in_flight(2));
        match self.mode {
            "`handle`" => topic.handle(move || worker.clone()),
            "`handle_async`" => topic.handle_async(async move |record| worker.call(vec![record]).await),
            "`handle_batches`" => topic.handle_batches(2, move || worker.clone()),
            "`handle_batches_async`" => {
                topic.handle_batches_async(2, async move |it| worker.call(it.records().collect()).await)
            }
            "`handle_gathered`" => topic.handle_gathered(gather, move || worker.clone()),
            "`handle_gathered_async`" => {
                topic.handle_gathered_async(gather, async move |it| worker.call(it.to_vec()).await)
            }
            "`handle_gathered_async` with reordering" => topic
                .handle_gathered_async(gather.allow_reordering(), async move |it| {
                    worker.call(it.to_vec()).await
                }),
            "`handle_partitions`" => topic.handle_partitions(async move |_| anyhow::Ok(worker.clone())),
            "`handle_state`" => topic
                .handle_state(Changelog::topic(self.changelog().unwrap()), async move |_| {
                    anyhow::Ok(worker.clone())
                }),
            "`attach_to`" => topic.attach_to(worker.start()),
            "`send_to`" => topic.send_to(worker.start().recipient()),
            "`send_batches_to`" => topic.send_batches_to(2, worker.start().recipient()),
            "`pull`" => topic.pull(),
            "`pull_with_acks`" => topic.pull_with_acks(),
            "`pull_with_replies`" => {
                let (subscribed, stream) = topic.pull_with_replies();
                actix::spawn(stream.for_each(move |(record, reply)| {
                    let worker = worker.clone();
                    async move { reply.send(worker.call(vec![record]).await) }
                }));
                subscribed
            }
            other => panic!("the manual has the unknown mode {other}"),
        }
    }
}

impl std::fmt::Display for Cell {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} with {} ({})", self.mode, self.feature, self.verdict)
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

impl Handler<Record> for Worker {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        let worker = self.clone();
        Box::pin(async move { worker.call(vec![record]).await })
    }
}

impl Handler<RecordBatch> for Worker {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, batch: RecordBatch, _: &mut Context<Self>) -> Self::Result {
        let worker = self.clone();
        Box::pin(async move { worker.call(batch.records().collect()).await })
    }
}

impl Handler<Gathered> for Worker {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, batch: Gathered, _: &mut Context<Self>) -> Self::Result {
        let worker = self.clone();
        Box::pin(async move { worker.call(batch.to_vec()).await })
    }
}

impl Handler<Timer> for Worker {
    type Result = HandlerResult;

    fn handle(&mut self, timer: Timer, _: &mut Context<Self>) -> HandlerResult {
        panic!("nothing has set {timer}")
    }
}

impl Handler<Flush> for Worker {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

impl Handler<Attach<Self>> for Worker {
    type Result = ();

    fn handle(&mut self, attach: Attach<Self>, ctx: &mut Context<Self>) {
        attach.to(ctx);
    }
}
