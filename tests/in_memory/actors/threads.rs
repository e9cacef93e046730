//! An actor of the application on a thread of its own. Such a thread cannot follow the paused clock, so these tests run
//! on the real one, and count calls instead of time.

use std::sync::atomic::AtomicUsize;
use std::thread;

use super::existing::{Existing, Receiver};
use crate::harness::*;

pub(super) fn run_on_real_clock(kind: Group, test: impl AsyncFnOnce(&TestCluster)) {
    System::new().block_on(async {
        test(&cluster_in(kind, 1).topic("orders", 1).topic(DEAD, 1)).await;
        System::current().stop();
    });
}

/// Blocks its thread for 5 ms in each call. After a panic it takes 100 ms to close its mailbox.
#[derive(Clone, Default)]
struct Blocking {
    calls: Arc<AtomicUsize>,
}

impl Blocking {
    fn work(&self, record: &Record) -> HandlerResult {
        assert_ne!(record.text(), "panic");

        thread::sleep(millis(5));
        self.calls.fetch_add(1, SeqCst);
        Ok(())
    }

    fn start_on(&self, arbiter: &Arbiter) -> Addr<Self> {
        let actor = self.clone();
        Self::start_in_arbiter(&arbiter.handle(), |_| actor)
    }
}

impl Actor for Blocking {
    type Context = Context<Self>;

    fn stopped(&mut self, _: &mut Context<Self>) {
        thread::sleep(millis(100));
    }
}

impl Receiver for Blocking {}

impl Handler<Attach<Self>> for Blocking {
    type Result = ();

    fn handle(&mut self, attach: Attach<Self>, ctx: &mut Context<Self>) {
        attach.to(ctx);
    }
}

impl Handler<Record> for Blocking {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        self.work(&record)
    }
}

impl Handler<RecordBatch> for Blocking {
    type Result = HandlerResult;

    fn handle(&mut self, batch: RecordBatch, _: &mut Context<Self>) -> HandlerResult {
        batch.records().try_for_each(|record| self.work(&record))
    }
}

/// Like [`Blocking`], but the call of the record `awaits` waits for five timers in turn.
struct Awaiting {
    blocking: Blocking,
    /// How many other calls were made during each of those waits.
    gaps: Recorder<usize>,
}

impl Actor for Awaiting {
    type Context = Context<Self>;
}

impl Handler<Attach<Self>> for Awaiting {
    type Result = ();

    fn handle(&mut self, attach: Attach<Self>, ctx: &mut Context<Self>) {
        attach.to(ctx);
    }
}

impl Handler<Record> for Awaiting {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        if record.text() != "awaits" {
            return Box::pin(std::future::ready(self.blocking.work(&record)));
        }

        let (calls, gaps) = (Arc::clone(&self.blocking.calls), self.gaps.clone());
        Box::pin(async move {
            for _ in 0..5 {
                let before = calls.load(SeqCst);
                sleep(millis(2)).await;
                gaps.push(calls.load(SeqCst) - before);
            }
            Ok(())
        })
    }
}

/// Runs a timer on `arbiter`, and records how many calls the actor has made between each two of its ticks.
fn calls_between_ticks(arbiter: &Arbiter, actor: &Blocking) -> Recorder<usize> {
    let (gaps, sink) = Recorder::pair();
    let calls = Arc::clone(&actor.calls);

    arbiter.spawn(async move {
        loop {
            let before = calls.load(SeqCst);
            sleep(millis(1)).await;
            sink.push(calls.load(SeqCst) - before);
        }
    });
    gaps
}

#[test]
fn a_busy_actor_leaves_time_for_the_timers_of_its_thread() {
    const RECORDS: usize = 240;
    /// Half a second of calls.
    const MOST_CALLS: usize = 100;

    for existing in Existing::all() {
        for kind in [group_for(existing.way), Group::Share] {
            if !existing.way.works_in(kind) {
                continue;
            }

            run_on_real_clock(kind, async |cluster| {
                cluster.create_topic("orders", 4);
                for partition in 0..4 {
                    cluster.brokers().append(&orders(partition), &["x"; RECORDS / 4]);
                }

                let arbiter = Arbiter::new();
                let actor = Blocking::default();
                let gaps = calls_between_ticks(&arbiter, &actor);
                let subscribed = existing.subscribe(topic().streams(4), &actor.start_on(&arbiter));
                let member = start(cluster, &[], subscribed).await;

                until_promptly("a tick follows the last call", || {
                    gaps.all().iter().sum::<usize>() >= RECORDS
                })
                .await;
                let longest = gaps.all().into_iter().max().unwrap();
                assert!(longest <= MOST_CALLS, "{longest} calls in a row, in {kind:?}");
                member.shutdown().await;
            });
        }
    }
}

#[test]
fn all_streams_of_all_actors_on_a_thread_get_turns() {
    run_on_real_clock(group_for(Way::Attached), async |cluster| {
        let arbiter = Arbiter::new();
        let actor = Blocking::default();
        let gaps = calls_between_ticks(&arbiter, &actor);

        let topics = ["a", "b", "c", "d", "e", "f"];
        let mut builder = builder(cluster, "a", &[QUICK_COMMIT]);
        for name in topics {
            cluster.create_topic(name, 2);
            for partition in 0..2 {
                cluster.brokers().append(&TopicPartition::new(name, partition), &["x"; 1_000]);
            }
            builder = builder
                .subscription(Subscription::topic(name).streams(2).attach_to(actor.start_on(&arbiter)));
        }
        let member = builder.start().await.unwrap();

        let has_progress =
            |name, partition| group(cluster).committed(name, partition).is_some_and(|next| next > 0);
        until_promptly("each partition has had a turn", || {
            topics.into_iter().all(|name| has_progress(name, 0) && has_progress(name, 1))
        })
        .await;

        assert!(actor.calls.load(SeqCst) < 1_000, "one partition has had most turns");
        assert!(gaps.all().into_iter().max().unwrap() <= 100);
        member.shutdown().await;
    });
}

#[test]
fn a_call_that_awaits_does_not_wait_for_the_turns_of_all_other_streams() {
    /// Three turns.
    const MOST_CALLS: usize = 60;

    for kind in [group_for(Way::Attached), Group::Share] {
        run_on_real_clock(kind, async |cluster| {
            cluster.create_topic("backlog", 8);
            for partition in 0..8 {
                cluster.brokers().append(&TopicPartition::new("backlog", partition), &["x"; 1_000]);
            }

            let (blocking, gaps) = (Blocking::default(), Recorder::default());
            let actor = Awaiting { blocking: blocking.clone(), gaps: gaps.clone() };
            let actor = Awaiting::start_in_arbiter(&Arbiter::new().handle(), |_| actor);
            let builder = builder(cluster, "a", &[])
                .subscription(Subscription::topic("backlog").streams(8).attach_to(actor.clone()))
                .subscription(topic().attach_to(actor));
            let member = builder.start().await.unwrap();

            until_promptly("all streams are busy", || blocking.calls.load(SeqCst) > 200).await;
            produce(cluster, &["awaits"]);
            gaps.reaches(5).await;

            assert!(gaps.all().iter().all(|calls| *calls <= MOST_CALLS), "{:?} in {kind:?}", gaps.all());
            member.shutdown().await;
        });
    }
}

#[test]
fn a_record_that_is_sent_while_a_mailbox_closes_is_not_blamed() {
    run_on_real_clock(group_for(Way::Mailbox), async |cluster| {
        produce_batch(cluster, &["panic", "a", "b", "c"]);
        let arbiter = Arbiter::new();
        let actor = Blocking::default();

        let mut address = actor.start_on(&arbiter);
        let topic = topic().on_failure(retry(0).then(Then::DeadLetter(DEAD.into())));
        let member = start(cluster, &[QUICK_COMMIT], Existing::WINDOW.subscribe(topic, &address)).await;

        until_async_promptly("all records are finished", async || {
            if !address.connected() {
                address = actor.start_on(&arbiter);
                Existing::WINDOW.replace(&member, &address).await.unwrap();
            }
            committed(cluster, 0) == Some(4)
        })
        .await;

        assert_eq!(letters(cluster), [0]);
        member.shutdown().await;
    });
}

#[test]
fn a_stream_keeps_a_supervised_actor_for_only_a_few_calls_in_a_row() {
    run_on_real_clock(group_for(Way::Supervised), async |cluster| {
        cluster.create_topic("orders", 2);
        for partition in 0..2 {
            cluster.brokers().append(&orders(partition), &["x"; 200]);
        }

        let (partitions, sink) = Recorder::pair();
        let actor = troupe_ways::supervised(SyncWorker(Arc::new(move |record| {
            sink.push(record.partition());
            Blocking::default().work(record)
        })));
        let member = start(cluster, &[], topic().streams(2).handle_shared(&actor)).await;
        partitions.reaches(400).await;
        member.shutdown().await;

        // A partition's whole turn would have 20 calls. A stream that waits for its next turn lengthens some.
        let rows = partitions.all().chunk_by(PartialEq::eq).count();
        assert!(rows > 40, "the partitions alternated {rows} times");
    });
}
