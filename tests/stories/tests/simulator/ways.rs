//! Runs one async function as the handler, in each way to consume.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use kafka_troupe::error::StartError;
use kafka_troupe::pull::KafkaStream;
use kafka_troupe::{
    Attach, Builder, ConsumerHandle, Flush, Gather, Gathered, HandlerResult, InFlight, Record, RecordBatch,
    Subscribed, Subscription, on_runtime,
};
use tokio::runtime::Handle;
use troupe_stories::{Group, number};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Way {
    Closure,
    ByKey,
    ByPartition,
    WithTimeout,
    OnRuntime,
    OnRuntimeByKey,
    Batches,
    GatheredClosure,
    Actor,
    BatchActor,
    GatheredActor,
    PartitionActor,
    Attached,
    Mailbox,
    BatchMailbox,
    Pull,
    PullWithAcks,
    Replies,
}

impl Way {
    pub const ALL: [Self; 18] = [
        Self::Closure,
        Self::ByKey,
        Self::ByPartition,
        Self::WithTimeout,
        Self::OnRuntime,
        Self::OnRuntimeByKey,
        Self::Batches,
        Self::GatheredClosure,
        Self::Actor,
        Self::BatchActor,
        Self::GatheredActor,
        Self::PartitionActor,
        Self::Attached,
        Self::Mailbox,
        Self::BatchMailbox,
        Self::Pull,
        Self::PullWithAcks,
        Self::Replies,
    ];

    pub fn works_in(self, group: Group) -> bool {
        use Way::*;

        let takes_single_records =
            matches!(self, Closure | ByKey | WithTimeout | OnRuntime | Actor | Attached | Mailbox | Replies);
        group != Group::Share || (takes_single_records && self != ByKey)
    }

    /// Whether the calls run in an actor or a loop that the application has started itself.
    pub fn runs_in_own_tasks(self) -> bool {
        matches!(self, Self::Mailbox | Self::BatchMailbox | Self::Pull | Self::PullWithAcks | Self::Replies)
    }
}

/// Handles the orders with these numbers.
pub type Work = Arc<dyn Fn(Vec<u64>) -> BoxFuture<'static, HandlerResult> + Send + Sync>;

fn numbers<R: std::borrow::Borrow<Record>>(records: impl IntoIterator<Item = R>) -> Vec<u64> {
    records.into_iter().map(|record| number(&record.borrow().text())).collect()
}

/// Starts a member that passes the topic `orders` to `work`.
pub async fn start(way: Way, builder: Builder, work: Work) -> Result<ConsumerHandle, StartError> {
    let member = builder.subscription(subscribe(way, Arc::clone(&work))).spawn().await?;

    if matches!(way, Way::Pull | Way::PullWithAcks) {
        actix::spawn(pull(member.streams("orders").remove(0), work));
    }
    Ok(member)
}

fn subscribe(way: Way, work: Work) -> Subscribed {
    let orders = Subscription::topic("orders");
    let gather = Gather::records(4);

    let shared = Arc::clone(&work);
    let worker = move || Worker(Arc::clone(&shared));

    match way {
        Way::Closure => orders.handle_async(async move |order| work(numbers([order])).await),
        Way::ByKey => orders
            .in_flight(InFlight::by_key(4))
            .handle_async(async move |order| work(numbers([order])).await),
        Way::ByPartition => orders
            .in_flight(InFlight::by_partition(4))
            .handle_async(async move |order| work(numbers([order])).await),
        Way::WithTimeout => orders
            .timeout(Duration::from_secs(5))
            .handle_async(async move |order| work(numbers([order])).await),
        Way::OnRuntime => {
            orders.handle_async(on_runtime(Handle::current(), move |order: Record| work(numbers([order]))))
        }
        Way::OnRuntimeByKey => orders
            .in_flight(InFlight::by_key(4))
            .handle_async(on_runtime(Handle::current(), move |order: Record| work(numbers([order])))),
        Way::Batches => {
            orders.handle_batches_async(4, async move |batch| work(numbers(batch.records())).await)
        }
        Way::GatheredClosure => {
            orders.handle_gathered_async(gather, async move |batch| work(numbers(batch.iter())).await)
        }
        Way::Actor => orders.handle(worker),
        Way::BatchActor => orders.handle_batches(4, worker),
        Way::GatheredActor => orders.handle_gathered(gather, worker),
        Way::PartitionActor => orders.handle_partitions(async move |_| anyhow::Ok(worker())),
        Way::Attached => orders.attach_to(worker().start()),
        Way::Mailbox => orders.send_to(worker().start().recipient()),
        Way::BatchMailbox => orders.send_batches_to(4, worker().start().recipient()),
        Way::Pull => orders.pull(),
        Way::PullWithAcks => orders.pull_with_acks(),
        Way::Replies => {
            let (subscribed, mut replies) = orders.pull_with_replies();
            actix::spawn(async move {
                while let Some((order, reply)) = replies.next().await {
                    reply.send(work(numbers([order])).await);
                }
            });
            subscribed
        }
    }
}

async fn pull(mut orders: KafkaStream, work: Work) {
    while let Some(order) = orders.next().await {
        let order = order.unwrap();
        while work(numbers([&order])).await.is_err() {}
        orders.ack();
    }
}

struct Worker(Work);

impl Actor for Worker {
    type Context = Context<Self>;
}

impl Handler<Record> for Worker {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, order: Record, _: &mut Context<Self>) -> Self::Result {
        (self.0)(numbers([order]))
    }
}

impl Handler<RecordBatch> for Worker {
    type Result = ResponseActFuture<Self, HandlerResult>;

    fn handle(&mut self, batch: RecordBatch, _: &mut Context<Self>) -> Self::Result {
        Box::pin((self.0)(numbers(batch.records())).into_actor(self))
    }
}

impl Handler<Gathered> for Worker {
    type Result = AtomicResponse<Self, HandlerResult>;

    fn handle(&mut self, batch: Gathered, _: &mut Context<Self>) -> Self::Result {
        AtomicResponse::new(Box::pin((self.0)(numbers(batch.iter())).into_actor(self)))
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
