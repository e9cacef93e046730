//! The ways to consume with an actor that the application has started.

use kafka_troupe::error::ReplaceError;

use crate::harness::*;

/// An actor that takes records in each of these ways.
pub trait Receiver:
    Actor<Context = Context<Self>> + Handler<Record> + Handler<RecordBatch> + Handler<Attach<Self>>
{
}

impl Receiver for Script {}
impl Receiver for SyncWorker {}

/// A way that [uses an existing actor](Way::uses_existing_actor). Its batches have one record.
#[derive(Clone, Copy, Debug)]
pub struct Existing {
    pub way: Way,
    concurrency: Concurrency,
}

impl Existing {
    pub const WINDOW: Self = Self { way: Way::Mailbox, concurrency: Concurrency::Window };

    pub fn new(way: Way) -> Self {
        Self { way, concurrency: way.concurrency() }
    }

    /// Each such way, and a mailbox with a window.
    pub fn all() -> impl Iterator<Item = Self> {
        let ways = Way::ALL.into_iter().filter(|way| way.uses_existing_actor());
        ways.map(Self::new).chain([Self::WINDOW])
    }

    pub fn is_sequential(&self) -> bool {
        self.concurrency == Concurrency::One
    }

    pub fn subscribe(self, topic: Subscription, actor: &Addr<impl Receiver>) -> Subscribed {
        // shown if the test fails
        eprintln!("{self:?}");

        let topic = match self.concurrency {
            Concurrency::One | Concurrency::Reordering => topic,
            Concurrency::ByPartition => topic.in_flight(InFlight::by_partition(4)),
            Concurrency::ByKey => topic.in_flight(InFlight::by_key(4)),
            Concurrency::Window => topic.in_flight(InFlight::window(4)),
        };
        match self.way.method() {
            Method::AttachTo => topic.attach_to(actor.clone()),
            Method::SendTo => topic.send_to(actor.clone().recipient()),
            Method::SendBatchesTo => topic.send_batches_to(1, actor.clone().recipient()),
            other => panic!("add {other:?} here"),
        }
    }

    pub async fn replace(
        self,
        member: &ConsumerHandle,
        actor: &Addr<impl Receiver>,
    ) -> Result<(), ReplaceError> {
        let actor = actor.clone();

        if self.way.method() == Method::AttachTo {
            member.replace_actor("orders", actor).await
        } else if self.way.takes_batches() {
            member.replace_recipient("orders", actor.recipient::<RecordBatch>()).await
        } else {
            member.replace_recipient("orders", actor.recipient::<Record>()).await
        }
    }
}

impl Handler<RecordBatch> for Script {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, batch: RecordBatch, ctx: &mut Context<Self>) -> Self::Result {
        let [record] = Vec::from_iter(batch.records()).try_into().expect("a batch of one record");
        Handler::<Record>::handle(self, record, ctx)
    }
}
