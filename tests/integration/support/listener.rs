//! A rebalance listener that records its events, and whose replies a test can hold back.

use actix::prelude::*;
use kafka_troupe::messages::{
    BeforeReleasingPartitions, BeforeStartingPartitions, OwnershipLost, ReleaseReason,
};
use kafka_troupe::{Builder, TopicPartition};
use tokio::sync::watch;

use super::*;

#[derive(Clone, Debug, PartialEq)]
pub enum Kind {
    Starting,
    Releasing(ReleaseReason),
    Lost(String),
}

#[derive(Clone, Debug)]
pub struct Event {
    pub kind: Kind,
    pub positions: BTreeMap<i32, Option<i64>>,
    /// Epoch milliseconds.
    pub at: i64,
}

#[derive(Clone, Copy, Default, PartialEq)]
pub enum Reply {
    #[default]
    Now,
    /// Waits until the test sets another reply.
    Hold,
}

/// Clones share their state, so a test observes the actor through its own clone.
#[derive(Clone, Default)]
pub struct Listener {
    events: Arc<Mutex<Vec<Event>>>,
    reply: watch::Sender<Reply>,
}

impl Listener {
    /// Starts the actor and a member with it.
    pub fn attach(builder: Builder) -> (Local, Self) {
        let listener = Self::default();
        let (actor, system) = (listener.clone(), async { System::current() }.wait());
        (builder.rebalance_listener(Self::start_in_arbiter(system.arbiter(), |_| actor)).started(), listener)
    }

    pub fn reply(&self, reply: Reply) {
        self.reply.send_replace(reply);
    }

    pub fn events(&self) -> Vec<Event> {
        self.events.lock().unwrap().clone()
    }

    #[track_caller]
    pub fn wait_for(&self, kind: &Kind) -> Event {
        let find = |events: &Vec<Event>| events.iter().find(|event| event.kind == *kind).cloned();
        find(&until_value(&format!("{kind:?}"), || self.events(), |all| find(all).is_some())).unwrap()
    }

    /// Waits until the `Starting` events have named exactly these partitions. Returns the latest position of each.
    #[track_caller]
    pub fn wait_for_starts(&self, partitions: &[i32]) -> BTreeMap<i32, Option<i64>> {
        let started = || {
            let events = self.events().into_iter().filter(|event| event.kind == Kind::Starting);
            let mut started: Vec<_> = events.flat_map(|event| event.positions).collect();
            started.sort_by_key(|it| it.0);
            started
        };
        until_value("starts", started, |all| all.iter().map(|it| &it.0).eq(partitions)).into_iter().collect()
    }

    fn record(&self, kind: Kind, positions: BTreeMap<TopicPartition, Option<i64>>) -> ResponseFuture<()> {
        let positions = positions.into_iter().map(|(key, position)| (key.partition, position)).collect();
        self.events.lock().unwrap().push(Event { kind, positions, at: now_ms() });
        let mut reply = self.reply.subscribe();
        Box::pin(async move { drop(reply.wait_for(|reply| *reply != Reply::Hold).await) })
    }
}

impl Actor for Listener {
    type Context = Context<Self>;
}

impl Handler<BeforeStartingPartitions> for Listener {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, it: BeforeStartingPartitions, _: &mut Context<Self>) -> Self::Result {
        self.record(Kind::Starting, it.partitions)
    }
}

impl Handler<BeforeReleasingPartitions> for Listener {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, it: BeforeReleasingPartitions, _: &mut Context<Self>) -> Self::Result {
        self.record(Kind::Releasing(it.why), it.partitions)
    }
}

impl Handler<OwnershipLost> for Listener {
    type Result = ();

    fn handle(&mut self, it: OwnershipLost, _: &mut Context<Self>) {
        let positions = it.partitions.into_iter().map(|key| (key, None)).collect();
        drop(self.record(Kind::Lost(it.why), positions));
    }
}
