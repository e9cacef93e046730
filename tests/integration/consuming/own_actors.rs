//! Actors that the application has started, with several streams on their real threads.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::thread;

use actix::prelude::*;
use kafka_troupe::error::ReplaceError;
use kafka_troupe::{Attach, FailurePolicy, HandlerResult, RecordBatch, Subscription, Then};

use crate::support::*;

/// Blocks its thread for 5 ms in each call, and has a timer.
#[derive(Clone, Default)]
struct Busy {
    calls: usize,
    /// The number of calls at each tick of the timer.
    ticks: Arc<Mutex<Vec<usize>>>,
}

impl Actor for Busy {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.run_interval(Duration::from_millis(50), |busy, _| busy.ticks.lock().unwrap().push(busy.calls));
    }
}

impl Handler<Attach<Self>> for Busy {
    type Result = ();

    fn handle(&mut self, attach: Attach<Self>, ctx: &mut Context<Self>) {
        attach.to(ctx);
    }
}

impl Handler<Record> for Busy {
    type Result = HandlerResult;

    fn handle(&mut self, _: Record, _: &mut Context<Self>) -> HandlerResult {
        thread::sleep(Duration::from_millis(5));
        self.calls += 1;
        Ok(())
    }
}

/// Actix sends such a reply only once the mailbox is empty.
impl Handler<RecordBatch> for Busy {
    type Result = ResponseActFuture<Self, HandlerResult>;

    fn handle(&mut self, batch: RecordBatch, ctx: &mut Context<Self>) -> Self::Result {
        let result = batch.records().try_for_each(|record| Handler::<Record>::handle(self, record, ctx));
        Box::pin(fut::ready(result))
    }
}

#[test]
fn the_timers_of_an_actor_wait_for_one_round_of_its_batches() {
    const BATCH: usize = 30;
    const ROUND: usize = 8 * BATCH;
    const RECORDS: usize = 5 * ROUND;

    let group = Group::shared(V3_9_1, "busy-batches", 8).with_records(RECORDS as u64);
    let busy = Busy::default();
    let ticks = Arc::clone(&busy.ticks);

    let arbiter = async { Arbiter::new() }.wait();
    let actor = Busy::start_in_arbiter(&arbiter.handle(), |_| busy);
    let subscribed = Subscription::topic("busy-batches").streams(8).send_batches_to(BATCH, actor.recipient());
    let member = group.builder("m", &[]).subscription(subscribed).started();

    until("a tick follows the last call", || ticks.lock().unwrap().last() >= Some(&RECORDS));
    let longest = ticks.lock().unwrap().windows(2).map(|pair| pair[1] - pair[0]).max().unwrap();
    assert!(longest <= 2 * ROUND - BATCH, "{longest} calls in a row");

    assert!(member.leave().is_complete());
    arbiter.stop();
}

#[test]
fn a_backlog_in_eight_streams_leaves_time_for_the_timers_of_their_actor() {
    const RECORDS: usize = 640;
    /// Half a second of calls.
    const MOST_CALLS: usize = 100;

    for (name, is_attached) in [("busy-attached", true), ("busy-mailed", false)] {
        let group = Group::shared(V3_9_1, name, 8).with_records(RECORDS as u64);
        let busy = Busy::default();
        let ticks = Arc::clone(&busy.ticks);

        let arbiter = async { Arbiter::new() }.wait();
        let actor = Busy::start_in_arbiter(&arbiter.handle(), |_| busy);
        let topic = Subscription::topic(name).streams(8);
        let subscribed = if is_attached { topic.attach_to(actor) } else { topic.send_to(actor.recipient()) };
        let member = group.builder("m", &[]).subscription(subscribed).started();

        until("a tick follows the last call", || ticks.lock().unwrap().last() >= Some(&RECORDS));
        let longest = ticks.lock().unwrap().windows(2).map(|pair| pair[1] - pair[0]).max().unwrap();
        assert!(longest <= MOST_CALLS, "{name}: {longest} calls in a row");

        assert!(member.leave().is_complete());
        arbiter.stop();
    }
}

/// One thread of a pool, which panics at offset 3 of partition 0.
struct Pooled {
    threads: Arc<AtomicUsize>,
}

impl Pooled {
    /// Starts a pool of four threads, and returns the number of those that run.
    fn start_pool() -> (Recipient<Record>, Arc<AtomicUsize>) {
        let threads = Arc::new(AtomicUsize::new(4));
        let counted = Arc::clone(&threads);

        let create = move || Self { threads: Arc::clone(&counted) };
        (async { SyncArbiter::start(4, create) }.wait().recipient(), threads)
    }
}

impl Actor for Pooled {
    type Context = SyncContext<Self>;
}

impl Drop for Pooled {
    fn drop(&mut self) {
        self.threads.fetch_sub(1, SeqCst);
    }
}

impl Handler<Record> for Pooled {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut SyncContext<Self>) -> HandlerResult {
        assert_ne!((record.partition(), record.offset()), (0, 3));
        Ok(())
    }
}

#[test]
fn a_pool_that_has_lost_threads_is_reported_and_can_be_replaced() {
    let group = Group::shared(V3_9_1, "pool", 4);
    let (pool, threads) = Pooled::start_pool();
    let (new_pool, _) = Pooled::start_pool();

    let policy = FailurePolicy::retry(2).then(Then::Skip);
    let subscribed = Subscription::topic("pool").streams(4).on_failure(policy).send_to(pool);
    let member = group.builder("m", &[]).subscription(subscribed).started();

    let replace = || member.replace_recipient("pool", new_pool.clone()).wait();
    assert_eq!(replace(), Err(ReplaceError::StillRunning("pool".to_owned())));

    group.produce(40);
    group.wait_for_ends(Group::in_zookeeper);
    assert_eq!(member.status().streams.iter().map(|stream| stream.skipped).sum::<u64>(), 1);
    until("each attempt has ended one thread", || threads.load(SeqCst) == 1);

    let shared = member.actor_metrics().into_iter().find_map(|figures| figures.shared).unwrap();
    assert_eq!((shared.name.as_str(), shared.unanswered), ("actor/pool", 3));

    assert_eq!(replace(), Ok(()));
    group.produce(40);
    group.wait_for_ends(Group::in_zookeeper);
    until("the old pool has ended", || threads.load(SeqCst) == 0);
    assert!(member.leave().is_complete());
}
