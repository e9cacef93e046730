//! Runs a test, and its handler, in any way to consume.

use kafka_troupe::{Flush, Gather, Gathered};

use super::*;

/// A handler of one record that returns without a future.
pub type Work = Arc<dyn Fn(&Record) -> HandlerResult + Send + Sync>;

/// The ways in which a call can fail, which are all but the plain loops.
pub fn handler_ways() -> impl Iterator<Item = Way> + Clone {
    Way::ALL.into_iter().filter(|way| way.has_failure_policy())
}

/// Whether a call can have the records of several partitions.
pub fn gathers(way: Way) -> bool {
    matches!(
        way.method(),
        Method::HandleGathered | Method::HandleGatheredAsync | Method::HandleGatheredShared
    )
}

/// Whether the records of one key are handled in the order of their offsets.
pub fn keeps_order(way: Way) -> bool {
    match way.concurrency() {
        Concurrency::One | Concurrency::ByPartition | Concurrency::ByKey => true,
        Concurrency::Window | Concurrency::Reordering => false,
    }
}

/// Whether the start accepts a way with this value of `troupe.exactly.once`.
pub fn allows_exactly_once(way: Way, is_on: bool) -> bool {
    if is_on { way.supports_exactly_once() } else { !way.has_durable_state() }
}

/// A ZooKeeper group as in [`run`], or else a broker group if the way needs one.
pub fn group_for(way: Way) -> Group {
    if way.works_in(Group::ZooKeeper) { Group::ZooKeeper } else { Group::Cooperative }
}

/// Adds `orders` and all that the way needs, and names the way in the output of a test that fails.
pub fn prepared_for(way: Way, cluster: TestCluster, partitions: usize) -> TestCluster {
    eprintln!("way: {way:?}");
    way.prepare(cluster, partitions).topic("orders", partitions)
}

/// Like [`run_way_in`], in the kind of group that [`group_for`] chooses.
pub fn run_way(way: Way, test: impl AsyncFnOnce(&TestCluster)) {
    run_way_in(group_for(way), way, test);
}

/// Runs a test of one way to consume, with one partition each of [`DEAD`] and [`OUT`].
pub fn run_way_in(kind: Group, way: Way, test: impl AsyncFnOnce(&TestCluster)) {
    run_on(|| prepared_for(way, usual_cluster(kind), 1).topic(DEAD, 1).topic(OUT, 1), test);
}

/// Creates a consumer whose calls pass each record to `work`, and end at its first error.
pub fn consumer_of(way: Way, work: Work) -> Consumer {
    let call: troupe_ways::Work = Arc::new(move |records| {
        let work = Arc::clone(&work);
        Box::pin(async move { records.iter().try_for_each(&*work) })
    });
    Consumer::new(way, call)
}

/// A way to consume for a [`Work`]. Unlike those of a [`Consumer`], its actors reply without a future, which
/// streams drive differently.
#[derive(Clone, Copy, Debug)]
pub struct SyncWay {
    pub way: Way,
    /// The most records in a batch of one partition.
    pub batch_size: usize,
    pub gather: Gather,
    pub in_flight: usize,
    /// Whether [`Way::Batches`] avoids `RecordBatch::try_for_each`, so that its errors name no record.
    pub fails_whole_batch: bool,
}

impl SyncWay {
    pub fn new(way: Way) -> Self {
        let gather = Gather::records(4).wait(millis(10));
        Self { way, batch_size: 4, gather, in_flight: 4, fails_whole_batch: false }
    }

    pub fn whole_batches() -> Self {
        Self { fails_whole_batch: true, ..Self::new(Way::Batches) }
    }

    /// Each of the [`handler_ways`], and batches that fail as a whole.
    pub fn handlers() -> impl Iterator<Item = Self> + Clone {
        handler_ways().map(Self::new).chain([Self::whole_batches()])
    }

    /// Ends a subscription. A plain loop also needs [`pull_from`](Self::pull_from).
    pub fn subscribe(self, topic: Subscription, work: Work) -> Subscribed {
        use Way::*;

        let actor = SyncWorker(Arc::clone(&work));
        match self.way {
            Batches => topic.handle_batches_async(self.batch_size, async move |batch| {
                if self.fails_whole_batch {
                    batch.records().try_for_each(|record| work(&record))
                } else {
                    batch.try_for_each(&*work)
                }
            }),
            Actor => topic.handle(move || actor.clone()),
            WindowActor => topic.in_flight(InFlight::window(self.in_flight)).handle(move || actor.clone()),
            BatchActor => topic.handle_batches(self.batch_size, move || actor.clone()),
            GatheredActor => topic.handle_gathered(self.gather, move || actor.clone()),
            PartitionActor => topic.handle_partitions(async move |_| anyhow::Ok(actor.clone())),
            Supervised => topic.handle_shared(&troupe_ways::supervised(actor)),
            SupervisedWindow => topic
                .in_flight(InFlight::window(self.in_flight))
                .handle_shared(&troupe_ways::supervised(actor)),
            SupervisedGathered => topic.handle_gathered_shared(self.gather, &troupe_ways::supervised(actor)),
            Attached => topic.attach_to(actor.start()),
            Mailbox => topic.send_to(actor.start().recipient()),
            MailboxByKey => {
                topic.in_flight(InFlight::by_key(self.in_flight)).send_to(actor.start().recipient())
            }
            BatchMailbox => topic.send_batches_to(self.batch_size, actor.start().recipient()),
            Closure | ByKey | ByPartition | Window | WithTimeout | OnRuntime | OnRuntimeByKey
            | GatheredClosure | GatheredReordering | AtomicActor | State | Pull | PullBatches
            | PullWithAcks | Replies => self.consumer(work).subscribe(topic),
        }
    }

    /// Starts the loop of a way that pulls from `orders`.
    pub fn pull_from(self, member: &ConsumerHandle, work: Work) {
        self.consumer(work).pull_from(member, "orders");
    }

    fn consumer(self, work: Work) -> Consumer {
        let mut consumer = consumer_of(self.way, work);
        consumer.batch_size = self.batch_size;
        consumer.gather = self.gather;
        consumer.in_flight = self.in_flight;
        consumer
    }
}

/// Ends a subscription with an async closure that calls `work`.
pub fn with_closure(topic: Subscription, work: Work) -> Subscribed {
    SyncWay::new(Way::Closure).subscribe(topic, work)
}

/// An actor that passes each record of any message to its [`Work`].
#[derive(Clone)]
pub struct SyncWorker(pub Work);

impl Actor for SyncWorker {
    type Context = Context<Self>;
}

impl Handler<Record> for SyncWorker {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        self.0(&record)
    }
}

impl Handler<RecordBatch> for SyncWorker {
    type Result = HandlerResult;

    fn handle(&mut self, batch: RecordBatch, _: &mut Context<Self>) -> HandlerResult {
        batch.try_for_each(&*self.0)
    }
}

impl Handler<Gathered> for SyncWorker {
    type Result = HandlerResult;

    fn handle(&mut self, batch: Gathered, _: &mut Context<Self>) -> HandlerResult {
        batch.iter().try_for_each(&*self.0)
    }
}

impl Handler<Flush> for SyncWorker {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

impl Handler<Attach<Self>> for SyncWorker {
    type Result = ();

    fn handle(&mut self, attach: Attach<Self>, ctx: &mut Context<Self>) {
        attach.to(ctx);
    }
}
