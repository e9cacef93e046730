//! An actor that counts its partition's records in memory, and stores the count with its offset on a flush.

use std::collections::BTreeMap;
use std::sync::Mutex;

use kafka_troupe::{Flush, PartitionClaim, Receipt};
use tokio::sync::watch;

use crate::harness::*;

/// The storage that all members share, with a journal. Clones share their state.
#[derive(Clone)]
pub struct Store {
    pub defers: bool,
    /// Loads, flushes and stops, each with its partition.
    pub events: Recorder,
    /// Partitions and offsets.
    pub handled: Recorder<(i32, i64)>,
    pub receipts: Recorder<Receipt>,
    pub unblocked: watch::Sender<bool>,
    /// The count and the next offset of each partition.
    pub saved: Arc<Mutex<BTreeMap<i32, (u64, i64)>>>,
    pub actions: Arc<Mutex<BTreeMap<&'static str, Action>>>,
}

impl Default for Store {
    fn default() -> Self {
        let (events, handled, receipts, unblocked, saved) = Default::default();
        let actions = Arc::new(Mutex::new([("slow", Action::Sleep(millis(100)))].into()));
        Self { defers: true, events, handled, receipts, unblocked, saved, actions }
    }
}

impl Store {
    /// Sets what happens in `load`, `load N`, `flush`, `ask`, or for a record with this value. `Stop` is a transient error.
    pub fn set(&self, step: &'static str, action: Action) {
        self.actions.lock().unwrap().insert(step, action);
    }

    pub fn saved(&self, partition: i32) -> Option<(u64, i64)> {
        self.saved.lock().unwrap().get(&partition).copied()
    }

    pub fn save(&self, partition: i32, state: (u64, i64)) {
        self.saved.lock().unwrap().insert(partition, state);
    }

    pub fn count(&self, event: &str) -> usize {
        self.events.all().iter().filter(|it| *it == event).count()
    }

    fn act(&self, step: String) -> impl Future<Output = HandlerResult> + use<> {
        let action = self.actions.lock().unwrap().get(&*step).copied().unwrap_or_default();
        let mut unblocked = self.unblocked.subscribe();
        async move {
            match action {
                Action::Sleep(time) => sleep(time).await,
                Action::Block => drop(unblocked.wait_for(|it| *it).await?),
                Action::Fail => return Err(format!("{step} is bad").into()),
                Action::Stop => return Err(HandlerError::transient("an outage")),
                Action::Panic => panic!("{step}"),
                _ => {}
            }
            Ok(())
        }
    }

    /// Notes a load of this partition, and does what is [set](Self::set) for it.
    pub async fn loaded(&self, partition: i32) -> HandlerResult {
        let event = format!("load {partition}");
        self.events.push(event.clone());

        self.act("load".to_owned()).await?;
        self.act(event).await
    }

    /// An actor that has loaded nothing.
    pub fn counter(&self, claim: PartitionClaim) -> Counter {
        Counter { store: self.clone(), claim, state: (0, 0) }
    }

    pub fn subscribe(&self, subscription: Subscription) -> Subscribed {
        let store = self.clone();
        subscription.handle_partitions(async move |claim| {
            store.loaded(claim.partition()).await?;
            let saved = store.saved(claim.partition()).inspect(|(_, next)| claim.start_at(*next));
            Ok::<_, HandlerError>(Counter { store: store.clone(), claim, state: saved.unwrap_or_default() })
        })
    }
}

pub struct Counter {
    store: Store,
    claim: PartitionClaim,
    state: (u64, i64),
}

impl Actor for Counter {
    type Context = Context<Self>;

    fn stopped(&mut self, _: &mut Context<Self>) {
        self.store.events.push(format!("stop {}", self.claim.partition()));
    }
}

impl Handler<Record> for Counter {
    type Result = ResponseActFuture<Self, HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        Box::pin(self.store.act(record.text().into_owned()).into_actor(self).map(move |result, this, _| {
            result?;
            this.state = (this.state.0 + 1, record.offset() + 1);
            if this.store.defers {
                this.store.receipts.push(this.claim.defer(&record));
            }
            this.store.handled.push((record.partition(), record.offset()));
            Ok(())
        }))
    }
}

impl Handler<Flush> for Counter {
    type Result = ResponseActFuture<Self, HandlerResult>;

    fn handle(&mut self, flush: Flush, _: &mut Context<Self>) -> Self::Result {
        let partition = self.claim.partition();
        self.store.events.push(format!("{}flush {partition}", if flush.is_final { "final " } else { "" }));
        let stored = self.store.act("flush".to_owned()).into_actor(self);
        Box::pin(stored.map(move |result, this, _| result.map(|()| this.store.save(partition, this.state))))
    }
}

/// Asks for the partition and its count.
#[derive(Message)]
#[rtype(result = "(i32, u64)")]
pub struct Count;

impl Handler<Count> for Counter {
    type Result = ResponseFuture<(i32, u64)>;

    fn handle(&mut self, _: Count, _: &mut Context<Self>) -> Self::Result {
        let action = self.store.actions.lock().unwrap().get("ask").copied();
        assert!(!matches!(action, Some(Action::Panic)), "as planned");
        let (answer, delay) = ((self.claim.partition(), self.state.0), self.store.act("ask".to_owned()));
        Box::pin(async move { delay.await.map(|()| answer).unwrap() })
    }
}
