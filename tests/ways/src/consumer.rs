//! Runs one function as the handler, in any way to consume.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use futures_util::StreamExt as _;
use kafka_troupe::decoder::Decoder;
use kafka_troupe::error::StartError;
use kafka_troupe::pull::{DecodedStream, KafkaStream};
use kafka_troupe::state::{Changelog, State};
use kafka_troupe::{
    Builder, ConsumerHandle, Gather, HandlerError, InFlight, Record, SharedActor, Subscribed, Subscription,
    on_runtime,
};
use tokio::runtime::Handle;
use tokio::time::sleep;

use crate::worker::{AtomicWorker, GatheringWorker, StatefulWorker, Worker, call_with_batch};
use crate::{CHANGELOG, Concurrency, Way, Work};

/// How long a pulling loop waits before it repeats a failed call.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// The application's side of one subscription. Its cluster needs [`Way::prepare`].
pub struct Consumer {
    /// The most records in a batch of one partition. The default is 4.
    pub batch_size: usize,
    /// Where a gathered batch ends. The default is 4 records.
    pub gather: Gather,
    /// The most calls at once, in a way whose calls overlap. The default is 4.
    pub in_flight: usize,
    /// The timeout of [`Way::WithTimeout`]. The default is 5 s.
    pub timeout: Duration,
    /// The changelog topic of [`Way::State`]. The default is [`CHANGELOG`].
    pub changelog: String,
    way: Way,
    work: Work,
    has_decoder: bool,
}

impl Consumer {
    /// Creates a consumer that passes the records of each call to `work`.
    pub fn new(way: Way, work: Work) -> Self {
        Self {
            batch_size: 4,
            gather: Gather::records(4),
            in_flight: 4,
            timeout: Duration::from_secs(5),
            changelog: CHANGELOG.to_owned(),
            way,
            work,
            has_decoder: false,
        }
    }

    /// Starts a member that consumes `topic`, with a subscription's default options.
    ///
    /// # Errors
    /// Fails if the member does not start.
    pub async fn spawn(mut self, builder: Builder, topic: &str) -> Result<ConsumerHandle, StartError> {
        let subscribed = self.subscribe(Subscription::topic(topic));
        let member = builder.subscription(subscribed).spawn().await?;

        self.pull_from(&member, topic);
        Ok(member)
    }

    /// Ends a subscription. Call [`pull_from`](Self::pull_from) when its member has started.
    pub fn subscribe(&mut self, subscription: Subscription) -> Subscribed {
        self.has_decoder = false;
        self.end(subscription)
    }

    /// Like [`subscribe`](Self::subscribe), with a decoder that accepts, rejects or delays each record.
    /// [`Way::PullBatches`] ignores the decoder. All ways are compiled again for each type `D`.
    pub fn subscribe_decoded<D: Decoder<Output = ()>>(
        &mut self,
        subscription: Subscription<D>,
    ) -> Subscribed {
        self.has_decoder = true;
        self.end(subscription)
    }

    /// Starts a loop for each pulled stream of `topic`, if this way has any. A loop repeats a failed call
    /// until it succeeds.
    ///
    /// # Panics
    /// A loop without a decoder panics if its stream returns an error.
    pub fn pull_from(&self, member: &ConsumerHandle, topic: &str) {
        if self.way.has_failure_policy() {
            return;
        }

        if self.way.takes_batches() {
            for stream in member.streams(topic) {
                actix::spawn(pull_batches(stream, self.batch_size, Arc::clone(&self.work)));
            }
        } else if self.has_decoder {
            for stream in member.decoded_streams(topic).expect("the topic is pulled") {
                actix::spawn(pull_decoded(stream, Arc::clone(&self.work)));
            }
        } else {
            for stream in member.streams(topic) {
                actix::spawn(pull_records(stream, Arc::clone(&self.work)));
            }
        }
    }

    fn end<D: Decoder<Output = ()>>(&self, mut topic: Subscription<D>) -> Subscribed {
        let mut gather = self.gather;
        match self.way.concurrency() {
            Concurrency::One => {}
            Concurrency::ByPartition => topic = topic.in_flight(InFlight::by_partition(self.in_flight)),
            Concurrency::ByKey => topic = topic.in_flight(InFlight::by_key(self.in_flight)),
            Concurrency::Window => topic = topic.in_flight(InFlight::window(self.in_flight)),
            Concurrency::Reordering => gather = gather.in_flight(self.in_flight).allow_reordering(),
        }
        if self.way == Way::WithTimeout {
            topic = topic.timeout(self.timeout);
        }

        let work = Arc::clone(&self.work);
        let worker = Worker(Arc::clone(&work));

        match self.way {
            Way::Closure | Way::ByKey | Way::ByPartition | Way::Window | Way::WithTimeout => {
                topic.handle_async(async move |record| work(vec![record]).await)
            }
            Way::OnRuntime | Way::OnRuntimeByKey => {
                topic.handle_async(on_runtime(Handle::current(), move |record: Record| work(vec![record])))
            }
            Way::Batches => topic.handle_batches_async(self.batch_size, async move |batch| {
                call_with_batch(&work, &batch).await
            }),
            Way::GatheredClosure | Way::GatheredReordering => {
                topic.handle_gathered_async(gather, async move |batch| work(batch.to_vec()).await)
            }
            Way::Actor | Way::WindowActor => topic.handle(move || worker.clone()),
            Way::AtomicActor => topic.handle(move || AtomicWorker(Arc::clone(&work))),
            Way::BatchActor => topic.handle_batches(self.batch_size, move || worker.clone()),
            Way::GatheredActor => topic.handle_gathered(gather, move || worker.clone()),
            Way::PartitionActor => {
                topic.handle_partitions(async move |_| Ok::<_, HandlerError>(worker.clone()))
            }
            Way::State => {
                let load = async move |state: State| StatefulWorker::new(Arc::clone(&work), &state);
                topic.handle_state(Changelog::topic(self.changelog.clone()), load)
            }
            Way::Supervised | Way::SupervisedWindow => topic.handle_shared(&supervised(worker)),
            Way::SupervisedGathered => {
                topic.handle_gathered_shared(gather, &supervised(GatheringWorker(work)))
            }
            Way::Attached => topic.attach_to(worker.start()),
            Way::Mailbox | Way::MailboxByKey => topic.send_to(worker.start().recipient()),
            Way::BatchMailbox => topic.send_batches_to(self.batch_size, worker.start().recipient()),
            Way::Pull | Way::PullBatches => topic.pull(),
            Way::PullWithAcks => topic.pull_with_acks(),
            Way::Replies => {
                let (subscribed, mut replies) = topic.pull_with_replies();
                actix::spawn(async move {
                    while let Some((record, reply)) = replies.next().await {
                        reply.send(work(vec![record]).await);
                    }
                });
                subscribed
            }
        }
    }
}

/// Starts a supervised actor whose instances are clones of `actor`.
pub fn supervised<A: Actor<Context = Context<A>> + Clone + Send>(actor: A) -> SharedActor<A> {
    SharedActor::start(async move |_| Ok::<_, HandlerError>(actor.clone()))
}

async fn pull_records(mut stream: KafkaStream, work: Work) {
    while let Some(record) = stream.next().await {
        call_until_ok(&work, vec![record.unwrap()]).await;
        stream.ack();
    }
}

async fn pull_decoded(mut stream: DecodedStream<()>, work: Work) {
    while let Some(record) = stream.next().await {
        // An undecodable record stops only its own partition.
        let Ok(record) = record else { continue };

        call_until_ok(&work, vec![record]).await;
        stream.ack();
    }
}

async fn pull_batches(mut stream: KafkaStream, batch_size: usize, work: Work) {
    while let Some(batch) = stream.next_batch(batch_size).await {
        let records = batch.unwrap().records().collect();
        call_until_ok(&work, records).await;
        stream.ack();
    }
}

async fn call_until_ok(work: &Work, records: Vec<Record>) {
    while work(records.clone()).await.is_err() {
        sleep(RETRY_BACKOFF).await;
    }
}
