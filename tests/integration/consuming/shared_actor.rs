//! An actor of the application that several streams share, on real threads.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use actix::prelude::*;
use kafka_troupe::{Attach, ConsumerHandle, FailurePolicy, HandlerResult, Subscription, Then};
use tokio::sync::Barrier;

use crate::support::*;

const STREAMS: u32 = 8;
const RECORDS_PER_PARTITION: u64 = 50;
/// The partition and the offset of the record that panics.
const BAD_RECORD: (i32, i64) = (3, 0);
const RETRIES: u32 = 1;

/// What the calls of all actors have done.
#[derive(Default)]
struct Calls {
    panics: AtomicUsize,
    handled: Mutex<BTreeSet<(i32, i64)>>,
}

/// Makes each attempt at the bad record panic while all other streams await in a call.
struct Ledger {
    calls: Arc<Calls>,
    all_streams_in_a_call: Arc<Barrier>,
}

impl Ledger {
    fn start_on(arbiter: &Arbiter, calls: &Arc<Calls>) -> Addr<Self> {
        let ledger = Self {
            calls: Arc::clone(calls),
            all_streams_in_a_call: Arc::new(Barrier::new(STREAMS as usize)),
        };

        Self::start_in_arbiter(&arbiter.handle(), |_| ledger)
    }
}

impl Actor for Ledger {
    type Context = Context<Self>;
}

impl Handler<Attach<Self>> for Ledger {
    type Result = ();

    fn handle(&mut self, attach: Attach<Self>, ctx: &mut Context<Self>) {
        attach.to(ctx);
    }
}

impl Handler<Record> for Ledger {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        let place = (record.partition(), record.offset());
        let calls = Arc::clone(&self.calls);
        let all_streams_in_a_call = Arc::clone(&self.all_streams_in_a_call);

        Box::pin(async move {
            let has_attempts_left = calls.panics.load(SeqCst) <= RETRIES as usize;
            if has_attempts_left {
                all_streams_in_a_call.wait().await;
            }

            if place == BAD_RECORD {
                calls.panics.fetch_add(1, SeqCst);
                panic!("a bad record");
            }
            if has_attempts_left {
                // the panic cancels this call
                std::future::pending::<()>().await;
            }

            tokio::task::yield_now().await;
            calls.handled.lock().unwrap().insert(place);
            Ok(())
        })
    }
}

/// Replaces an actor as soon as it has ended, before its streams have stopped and so forgotten their cancelled calls.
async fn replace_at_once(
    member: &ConsumerHandle,
    topic: &str,
    actor: &Addr<Ledger>,
    successor: Addr<Ledger>,
) {
    while actor.connected() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }

    member.replace_actor(topic, successor).await.unwrap();
}

#[test]
fn a_panic_uses_up_no_retry_of_the_calls_that_it_cancels() {
    let group = Group::shared(V3_9_1, "shared-actor", STREAMS as i32);
    let letters = group.on("shared-actor.dead").create(1);
    for partition in 0..STREAMS as i32 {
        group.produce_to(partition, RECORDS_PER_PARTITION);
    }

    let calls = Arc::<Calls>::default();
    let arbiter = async { Arbiter::new() }.wait();
    let mut ledger = Ledger::start_on(&arbiter, &calls);

    let subscription = Subscription::topic(&*group.topic)
        .streams(STREAMS)
        .on_failure(FailurePolicy::retry(RETRIES).then(Then::DeadLetter(letters.topic.as_str().into())))
        .attach_to(ledger.clone());
    let member = group.builder("m", &[]).subscription(subscription).started();

    for _ in 0..=RETRIES {
        let successor = Ledger::start_on(&arbiter, &calls);
        replace_at_once(&member, &group.topic, &ledger, successor.clone()).wait();
        ledger = successor;
    }

    group.wait_for_ends(Group::in_zookeeper);
    assert!(member.leave().is_complete());
    arbiter.stop();

    assert_eq!(letters.dead_letters(), [BAD_RECORD]);
    assert_eq!(calls.panics.load(SeqCst), RETRIES as usize + 1);

    let handled = calls.handled.lock().unwrap().len() as u64;
    assert_eq!(handled, u64::from(STREAMS) * RECORDS_PER_PARTITION - 1);
}
