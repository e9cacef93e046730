//! A `SyncArbiter` that loses threads, and the manual's task that replaces it. These tests run on the real clock.

use std::thread;

use kafka_troupe::error::ReplaceError;

use super::threads::run_on_real_clock;
use crate::harness::*;

async fn keep_pool_whole(
    member: ConsumerHandle,
    topics: &[&str],
    mut pool: Recipient<Record>,
    start_pool: impl Fn() -> Recipient<Record>,
) {
    let name = format!("actor/{}", topics[0]);
    let mut known = 0;

    loop {
        sleep(Duration::from_secs(1)).await;

        let mut actors = member.actor_metrics().into_iter().filter_map(|row| row.shared);
        let unanswered = actors.find(|actor| actor.name == name).map_or(known, |actor| actor.unanswered);
        if unanswered == known && pool.connected() {
            continue;
        }

        let new_pool = start_pool();
        for topic in topics {
            match member.replace_recipient(topic, new_pool.clone()).await {
                Ok(()) => (pool, known) = (new_pool.clone(), unanswered),
                // The current pool is whole, because the thread belonged to an earlier one.
                Err(ReplaceError::StillRunning(_)) => known = unanswered,
                Err(error) => eprintln!("the pool of {topic} was not replaced: {error}"),
            }
        }
    }
}

#[test]
fn the_task_of_these_tests_is_that_of_the_manual() {
    let page = include_str!("../../../docs/actors.md");
    let from_task = &page[page.find("async fn keep_pool_whole").unwrap()..];
    let (task, _rest) = from_task.split_once("```").unwrap();

    assert!(include_str!("pools.rs").contains(task), "{task}");
}

/// One thread of a pool. A record's value may end it.
#[derive(Clone, Default)]
struct Worker {
    seen: Recorder,
    /// The first call of `held` waits for this, and then panics.
    is_released: Arc<AtomicBool>,
}

impl Worker {
    fn calls_of(&self, value: &str) -> usize {
        self.seen.all().iter().filter(|seen| *seen == value).count()
    }

    fn start_pool(&self, threads: usize) -> Recipient<Record> {
        let worker = self.clone();
        SyncArbiter::start(threads, move || worker.clone()).recipient()
    }
}

impl Actor for Worker {
    type Context = SyncContext<Self>;
}

/// The pool's queue outlives the thread's last message for as long as this takes.
impl Drop for Worker {
    fn drop(&mut self) {
        if thread::panicking() {
            thread::sleep(millis(300));
        }
    }
}

impl Handler<Record> for Worker {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut SyncContext<Self>) -> HandlerResult {
        let value = record.text().into_owned();
        self.seen.push(value.clone());

        if value == "late panic" {
            thread::sleep(millis(2_500));
        }
        if value == "held" && self.calls_of("held") == 1 {
            while !self.is_released.load(SeqCst) {
                thread::sleep(millis(10));
            }
            panic!("as planned");
        }

        assert!(!value.contains("panic"));
        Ok(())
    }
}

/// The address of a pool whose mailbox has closed.
fn ended_pool() -> Recipient<Record> {
    let (sender, _) = dev::channel::channel::<Worker>(1);
    Addr::new(sender).recipient()
}

fn dead_letter_at_once(topic: &str) -> Subscription {
    Subscription::topic(topic).on_failure(retry(0).then(Then::DeadLetter(DEAD.into())))
}

/// Runs the manual's task, and fails the test if that ends before `topics` are committed.
async fn finish_with_recipe(cluster: &TestCluster, topics: &[&str], threads: usize, window: usize) {
    let worker = Worker::default();
    let pool = worker.start_pool(threads);

    let mut builder = builder(cluster, "a", &[QUICK_COMMIT]);
    for topic in topics {
        let subscription = dead_letter_at_once(topic).in_flight(InFlight::window(window));
        builder = builder.subscription(subscription.send_to(pool.clone()));
    }
    let member = builder.start().await.unwrap();

    let is_committed =
        |topic: &&str| group(cluster).committed(topic, 0) == Some(cluster.records(topic).len() as i64);
    tokio::select! {
        () = keep_pool_whole(member.clone(), topics, pool, || worker.start_pool(threads)) => panic!("the task has ended"),
        () = until_promptly("all records are finished", || topics.iter().all(is_committed)) => {}
    }
    member.shutdown().await;
}

#[test]
fn a_record_that_is_sent_to_a_pool_without_threads_is_not_blamed() {
    for threads in [1, 2] {
        run_on_real_clock(group_for(Way::Mailbox), async |cluster| {
            produce_batch(cluster, &["panic", "a", "panic", "b"]);

            finish_with_recipe(cluster, &["orders"], threads, 4).await;
            let mut given_up = letters(cluster);
            given_up.sort();
            assert_eq!(given_up, [0, 2], "with {threads} threads");
        });
    }
}

#[test]
fn the_manuals_task_outlasts_a_panic_in_a_pool_that_it_has_replaced() {
    run_on_real_clock(group_for(Way::Mailbox), async |cluster| {
        produce_batch(cluster, &["late panic", "panic", "a"]);

        finish_with_recipe(cluster, &["orders"], 4, 4).await;
        assert_eq!(letters(cluster).len(), 2);
    });
}

#[test]
fn the_manuals_task_keeps_the_pool_of_two_subscriptions_whole() {
    run_on_real_clock(group_for(Way::Mailbox), async |cluster| {
        produce(cluster, &["a"]);
        cluster.create_topic("refunds", 1);
        for value in ["panic", "b", "panic", "c"] {
            cluster.produce("refunds", value);
        }

        finish_with_recipe(cluster, &["orders", "refunds"], 2, 1).await;
        assert_eq!(letters(cluster), [0, 2]);
    });
}

#[test]
fn the_manuals_task_outlasts_successors_that_end_as_they_start() {
    run_on_real_clock(group_for(Way::Mailbox), async |cluster| {
        produce_batch(cluster, &["panic", "a"]);
        let worker = Worker::default();
        let pool = worker.start_pool(1);
        let member =
            start(cluster, &[QUICK_COMMIT], dead_letter_at_once("orders").send_to(pool.clone())).await;

        let starts = std::cell::Cell::new(0);
        let start_pool = || match starts.replace(starts.get() + 1) {
            0 | 1 => ended_pool(),
            _ => worker.start_pool(1),
        };

        let is_committed = || group(cluster).committed("orders", 0) == Some(2);
        tokio::select! {
            () = keep_pool_whole(member.clone(), &["orders"], pool, start_pool) => panic!("the task has ended"),
            () = until_promptly("both records are finished", is_committed) => {}
        }
        assert_eq!(letters(cluster), [0]);
        member.shutdown().await;
    });
}

#[test]
fn a_pool_can_be_replaced_only_for_a_thread_of_its_own() {
    run_on_real_clock(group_for(Way::Mailbox), async |cluster| {
        produce_batch(cluster, &["held", "panic"]);
        let worker = Worker::default();
        let subscription = dead_letter_at_once("orders").in_flight(InFlight::window(4));
        let stuck_soon = ("troupe.handler.stuck.ms", "1000");
        let member = start(cluster, &[stuck_soon], subscription.send_to(worker.start_pool(4))).await;
        let replace = async || member.replace_recipient("orders", worker.start_pool(4)).await;

        until_promptly("the first pool has lost threads", || letters(cluster) == [1]).await;
        assert_eq!(replace().await, Ok(()));
        assert_eq!(replace().await, Err(ReplaceError::StillRunning("orders".to_owned())));

        produce(cluster, &["panic"]);
        until_promptly("the second pool has lost threads", || letters(cluster) == [1, 2]).await;

        worker.is_released.store(true, SeqCst);
        until_promptly("the first pool has lost another", || worker.calls_of("held") == 2).await;
        assert_eq!(replace().await, Ok(()));
        member.shutdown().await;
    });
}
