//! Tests of listener calls when starts and losses overlap with a release.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::Generation;

use super::{
    BeforeReleasingPartitions, BeforeStartingPartitions, CallContext, ListenerMailboxes, ListeningMember,
    OwnershipLost, RebalanceListener, ReleaseCall, ReleaseReason,
};

/// Records the partition numbers of each message.
struct Notes(Noted);

type Noted = Arc<Mutex<Vec<(&'static str, Vec<i32>)>>>;

impl Notes {
    fn note<'a>(&self, what: &'static str, partitions: impl Iterator<Item = &'a TopicPartition>) {
        self.0.lock().unwrap().push((what, partitions.map(|tp| tp.partition).collect()));
    }
}

impl Actor for Notes {
    type Context = Context<Self>;
}

impl Handler<BeforeStartingPartitions> for Notes {
    type Result = ();

    fn handle(&mut self, it: BeforeStartingPartitions, _: &mut Context<Self>) {
        self.note("start", it.partitions.keys());
    }
}

impl Handler<BeforeReleasingPartitions> for Notes {
    type Result = ();

    fn handle(&mut self, it: BeforeReleasingPartitions, _: &mut Context<Self>) {
        self.note("release", it.partitions.keys());
    }
}

impl Handler<OwnershipLost> for Notes {
    type Result = ();

    fn handle(&mut self, it: OwnershipLost, _: &mut Context<Self>) {
        self.note("lost", it.partitions.iter());
    }
}

const LIMIT: Duration = Duration::from_secs(30);

fn tp(partition: i32) -> TopicPartition {
    TopicPartition::new("t", partition)
}

fn in_rebalance(number: u64) -> CallContext {
    CallContext { consumer_id: "g_a".to_owned(), generation: Generation(number) }
}

fn start(listener: &RebalanceListener, number: u64, partitions: &[i32]) {
    let partitions = Vec::from_iter(partitions.iter().map(|partition| tp(*partition)));
    listener.begin_start(Generation(number), partitions.iter());
}

fn call(listener: &Arc<RebalanceListener>, number: u64, partitions: &[i32]) -> ReleaseCall {
    let partitions = partitions.iter().map(|partition| tp(*partition)).collect();
    ReleaseCall::about(Some(Arc::clone(listener)), in_rebalance(number), &partitions)
}

fn listener() -> (Arc<RebalanceListener>, Noted) {
    let notes = Noted::default();
    let addr = Notes(Arc::clone(&notes)).start();
    let member = ListeningMember { refusal: None, chosen: Arc::new(drop), ended: Arc::new(drop) };
    (Arc::new(RebalanceListener::of_actor(ListenerMailboxes::of_actor(&addr), member)), notes)
}

#[actix::test]
async fn only_started_partitions_are_released_and_only_once() {
    let (listener, notes) = listener();
    start(&listener, 1, &[0, 1, 2]);
    call(&listener, 2, &[1, 2, 3]).ask(&[], ReleaseReason::Rebalance, LIMIT).await;
    call(&listener, 3, &[1]).ask(&[], ReleaseReason::Shutdown, LIMIT).await;
    listener.lost(in_rebalance(3), &[tp(2)].into(), "test");
    let rest = ReleaseCall::about_all(Some(Arc::clone(&listener)), in_rebalance(4));
    rest.ask(&[], ReleaseReason::Restarted, LIMIT).await;
    assert_eq!(*notes.lock().unwrap(), [("release", vec![1, 2]), ("release", vec![0])]);
}

/// While a release waits for its handlers, the session may expire, and the partition start again.
#[actix::test]
async fn a_pending_release_omits_a_partition_that_was_lost_and_restarted() {
    let (listener, notes) = listener();
    start(&listener, 1, &[0, 1]);
    let earlier = call(&listener, 2, &[0, 1]);
    listener.lost(in_rebalance(2), &[tp(0)].into(), "test");
    start(&listener, 3, &[0]);
    earlier.ask(&[], ReleaseReason::Rebalance, LIMIT).await;
    let expected = [("lost", vec![0]), ("release", vec![1])];
    assert_eq!(*notes.lock().unwrap(), expected);
    call(&listener, 4, &[0]).ask(&[], ReleaseReason::Rebalance, LIMIT).await;
    assert_eq!(notes.lock().unwrap().last(), Some(&("release", vec![0])));
}

#[actix::test]
async fn handlers_leave_a_quarter_of_the_time_to_a_listener_that_is_asked() {
    let (listener, _) = listener();
    start(&listener, 1, &[0]);
    assert_eq!(call(&listener, 2, &[0]).time_for_handlers(Duration::from_secs(4)), Duration::from_secs(3));
    let unasked = [call(&listener, 2, &[1]), ReleaseCall::about(None, in_rebalance(2), &[tp(0)].into())];
    for call in unasked {
        assert_eq!(call.time_for_handlers(Duration::from_secs(4)), Duration::from_secs(4));
    }
}
