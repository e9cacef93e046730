//! Which record is blamed when an actor ends while it has calls of several.

use std::rc::Rc;

use kafka_troupe::{Gather, Gathered};
use tokio::sync::watch;

use super::existing::{Existing, Receiver};
use super::mailboxes::End;
use super::*;

/// The actor answers with a `ResponseActFuture`, which Troupe polls unless it sends messages.
const POLLED: u8 = 0;
/// The actor answers with an `ActorResponse`, which actix polls.
const SPAWNED: u8 = 1;
/// The actor answers with an `AtomicResponse`, which actix polls before anything else.
const ATOMIC: u8 = 2;

/// An actor whose calls take a second. Halfway through, a record's value may end the actor or make the call hang.
#[derive(Clone, Default)]
struct Ledger<const RESPONSE: u8> {
    seen: Recorder,
    done: Recorder,
    refuses_to_stop: bool,
}

impl<const RESPONSE: u8> Actor for Ledger<RESPONSE> {
    type Context = Context<Self>;

    fn stopping(&mut self, _: &mut Context<Self>) -> Running {
        if self.refuses_to_stop { Running::Continue } else { Running::Stop }
    }
}

impl<const RESPONSE: u8> Supervised for Ledger<RESPONSE> {}

impl<const RESPONSE: u8> Handler<Attach<Self>> for Ledger<RESPONSE> {
    type Result = ();

    fn handle(&mut self, attach: Attach<Self>, ctx: &mut Context<Self>) {
        attach.to(ctx);
    }
}

impl<const RESPONSE: u8> Handler<End> for Ledger<RESPONSE> {
    type Result = ();

    fn handle(&mut self, _: End, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

impl<const RESPONSE: u8> Ledger<RESPONSE> {
    fn call(&self, record: &Record) -> ResponseActFuture<Self, HandlerResult> {
        let value = record.text().into_owned();
        self.seen.push(value.clone());

        Box::pin(sleep(millis(500)).into_actor(self).then(move |(), ledger, ctx| {
            match &*value {
                "panic" => panic!("the order is invalid"),
                "stop" | "stop and fail" => ctx.stop(),
                "stop later" => ctx.notify(End),
                _ => {}
            }

            let done = ledger.done.clone();
            fut::wrap_future(async move {
                match &*value {
                    "stop and fail" => return Err("the order is invalid".into()),
                    "hang" => std::future::pending().await,
                    _ => sleep(millis(500)).await,
                }
                done.push(value);
                Ok(())
            })
        }))
    }

    fn calls_of(&self, value: &str) -> usize {
        self.seen.all().iter().filter(|seen| *seen == value).count()
    }
}

/// Lets a [`Ledger`] handle records, and batches of one record, with this type of response.
macro_rules! responds {
    ($kind:ident, $response:ident, $wrap:path) => {
        impl Receiver for Ledger<$kind> {}

        impl Handler<Record> for Ledger<$kind> {
            type Result = $response<Self, HandlerResult>;

            fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
                $wrap(self.call(&record))
            }
        }

        impl Handler<RecordBatch> for Ledger<$kind> {
            type Result = $response<Self, HandlerResult>;

            fn handle(&mut self, batch: RecordBatch, _: &mut Context<Self>) -> Self::Result {
                $wrap(self.call(&batch.records().next().unwrap()))
            }
        }

        impl Handler<Gathered> for Ledger<$kind> {
            type Result = $response<Self, HandlerResult>;

            fn handle(&mut self, batch: Gathered, _: &mut Context<Self>) -> Self::Result {
                $wrap(self.call(batch.iter().next().unwrap()))
            }
        }
    };
}

responds!(POLLED, ResponseActFuture, std::convert::identity);
responds!(SPAWNED, ActorResponse, ActorResponse::r#async);
responds!(ATOMIC, AtomicResponse, AtomicResponse::new);

/// Answers each call with an error, and stops.
struct FailsAndStops;

impl Actor for FailsAndStops {
    type Context = Context<Self>;
}

impl Receiver for FailsAndStops {}

impl Handler<Attach<Self>> for FailsAndStops {
    type Result = ();

    fn handle(&mut self, attach: Attach<Self>, ctx: &mut Context<Self>) {
        attach.to(ctx);
    }
}

impl Handler<Record> for FailsAndStops {
    type Result = HandlerResult;

    fn handle(&mut self, _: Record, ctx: &mut Context<Self>) -> HandlerResult {
        ctx.stop();
        Err("the order is invalid".into())
    }
}

impl Handler<RecordBatch> for FailsAndStops {
    type Result = HandlerResult;

    fn handle(&mut self, _: RecordBatch, ctx: &mut Context<Self>) -> HandlerResult {
        ctx.stop();
        Err("the order is invalid".into())
    }
}

/// A member whose four streams share a supervised actor, which is replaced soon after a panic.
struct Service<A: Actor> {
    member: ConsumerHandle,
    actor: Rc<watch::Sender<Addr<A>>>,
}

impl<A: Receiver + Supervised + Clone> Service<A> {
    async fn start(cluster: &TestCluster, existing: Existing, retries: u32, ledger: &A) -> Self {
        let ledger = ledger.clone();
        let supervise = move || {
            let ledger = ledger.clone();
            Supervisor::start(move |_| ledger)
        };

        cluster.create_topic(DEAD, 1);
        let actor = Rc::new(watch::Sender::new(supervise()));
        let topic = topic().streams(4).on_failure(dead_letter_after(retries));
        let subscribed = existing.subscribe(topic, &actor.borrow());
        let member = start(cluster, &[], subscribed).await;

        let service = Self { member: member.clone(), actor: Rc::clone(&actor) };
        actix::spawn(async move {
            loop {
                sleep(millis(50)).await;
                if !actor.borrow().connected() {
                    let successor = supervise();
                    actor.send_replace(successor.clone());
                    existing.replace(&member, &successor).await.unwrap();
                }
            }
        });
        service
    }
}

fn dead_letter_after(retries: u32) -> FailurePolicy {
    retry(retries).then(Then::DeadLetter(DEAD.into()))
}

/// Gives each of four partitions one record.
fn produce_each(cluster: &TestCluster, values: [&str; 4]) {
    cluster.create_topic("orders", 4);
    for (partition, value) in (0..).zip(values) {
        produce_to(cluster, partition, &[value]);
    }
}

/// The partitions of the records that have a dead letter.
fn given_up(cluster: &TestCluster) -> Vec<i32> {
    cluster.records(DEAD).iter().map(|letter| letter.dead_letter().unwrap().partition).collect()
}

fn assert_only_the_cause_is_given_up<const RESPONSE: u8>()
where
    Ledger<RESPONSE>: Receiver,
{
    for existing in Existing::all() {
        for bad in ["panic", "stop", "stop and fail"] {
            let kinds = [group_for(existing.way), Group::Share];

            in_each(kinds.into_iter().filter(|kind| existing.way.works_in(*kind)), async |cluster| {
                produce_each(cluster, ["a", "b", bad, "c"]);
                let _service = Service::start(cluster, existing, 0, &Ledger::<RESPONSE>::default()).await;

                group(cluster).until_handled("orders").await;
                sleep(secs(1)).await;
                assert_eq!(given_up(cluster), [2], "{bad}");
            });
        }
    }
}

#[test]
fn only_the_record_that_ends_a_shared_actor_is_given_up() {
    assert_only_the_cause_is_given_up::<POLLED>();
}

#[test]
fn only_the_record_whose_spawned_response_ends_a_shared_actor_is_given_up() {
    assert_only_the_cause_is_given_up::<SPAWNED>();
}

#[test]
fn only_the_record_whose_atomic_response_ends_a_shared_actor_is_given_up() {
    assert_only_the_cause_is_given_up::<ATOMIC>();
}

/// After a panic, actix polls such an actor's futures once more.
#[test]
fn a_panic_of_an_attached_actor_that_refuses_to_stop_counts_once() {
    run(async |cluster| {
        produce_each(cluster, ["a", "b", "panic", "c"]);
        let ledger = Ledger::<POLLED> { refuses_to_stop: true, ..Ledger::default() };
        let _service = Service::start(cluster, Existing::new(Way::Attached), 1, &ledger).await;

        group(cluster).until_committed("orders").await;
        assert_eq!(given_up(cluster), [2]);
        assert_eq!(ledger.calls_of("panic"), 2);
    });
}

#[test]
fn an_attached_actor_that_keeps_stopping_outside_its_calls_blames_no_record() {
    in_each([group_for(Way::Attached), Group::Share], async |cluster| {
        produce(cluster, &["a"]);
        let ledger = Ledger::<POLLED>::default();
        let service = Service::start(cluster, Existing::new(Way::Attached), 0, &ledger).await;

        for _ in 0..3 {
            ledger.seen.next().await;
            service.actor.borrow().do_send(End);
        }

        assert_eq!(ledger.done.next().await, "a");
        assert_eq!(given_up(cluster), [0; 0]);
    });
}

#[test]
fn an_attached_actor_that_stops_every_few_seconds_keeps_its_pace() {
    in_each([group_for(Way::Attached), Group::Share], async |cluster| {
        produce_batch(cluster, &["a"; 40]);
        let ledger = Ledger::<POLLED>::default();
        let service = Service::start(cluster, Existing::new(Way::Attached), 0, &ledger).await;
        ledger.done.next().await;

        // Each of its lives has time for three calls.
        for _ in 0..12 {
            sleep(millis(3_700)).await;
            service.actor.borrow().do_send(End);
        }

        assert!(ledger.done.count() >= 34, "{} records", ledger.done.count());
        assert_eq!(given_up(cluster), [0; 0]);
    });
}

#[test]
fn a_record_that_ends_an_attached_actor_outside_its_call_is_reported_and_holds_up_no_other() {
    for streams in [1, 4] {
        in_each([group_for(Way::Attached), Group::Share], async |cluster| {
            produce_each(cluster, ["stop later", "a", "b", "c"]);
            cluster.create_topic(DEAD, 1);

            let ledger = Ledger::<POLLED>::default();
            let done = ledger.done.clone();
            let topic = topic().streams(streams).on_failure(dead_letter_after(0));
            let member = start(cluster, &[], topic.attach_to(Supervisor::start(|_| ledger))).await;

            sleep(secs(15)).await;
            assert_eq!(done.count(), 3, "with {streams} streams");

            sleep(secs(55)).await;
            assert_eq!(given_up(cluster), [0; 0]);

            let health = format!("{:?}", member.health().await);
            assert_mentions(&health, &["orders-0 is still retrying offset 0", "outside that call"]);

            // An idle stream knows of no record, and so reports the restarts themselves.
            assert!(streams > 1 || !health.contains("failed to start"), "{health}");

            member.skip("orders", 0, 0).await.unwrap();
            group(cluster).until_handled("orders").await;
        });
    }
}

#[test]
fn one_retry_outlasts_a_cancellation_and_one_unrelated_stop() {
    run(async |cluster| {
        produce(cluster, &["a"]);
        let ledger = Ledger::<POLLED>::default();
        let service = Service::start(cluster, Existing::new(Way::Mailbox), 1, &ledger).await;

        for _ in 0..2 {
            ledger.seen.next().await;
            service.actor.borrow().do_send(End);
        }

        assert_eq!(ledger.done.next().await, "a");
    });
}

/// Each way in which an actor has many calls that Troupe cannot see.
fn wide_windows(ledger: &Ledger<SPAWNED>) -> [Subscribed; 2] {
    let topic = || topic().on_failure(dead_letter_after(0)).in_flight(InFlight::window(100));
    let ledger = ledger.clone();
    let make = move || ledger.clone();
    let supervised = Supervisor::start({
        let ledger = make();
        |_| ledger
    });

    [topic().send_to(supervised.recipient()), topic().handle(make)]
}

#[test]
fn one_restart_does_not_make_a_wide_window_run_one_by_one() {
    run_timed(async |cluster| {
        produce_batch(cluster, &["a"; 100]);
        let ledger = Ledger::<POLLED>::default();
        let (seen, done) = (ledger.seen.clone(), ledger.done.clone());
        let actor = Supervisor::start(|_| ledger);
        let subscribed = topic().in_flight(InFlight::window(100)).send_to(actor.clone().recipient());
        let _member = start(cluster, &[], subscribed).await;

        seen.reaches(100).await;
        actor.do_send(End);
        sleep(secs(2)).await;
        assert_eq!(done.count(), 100);
    });
}

#[test]
fn a_supervised_actor_that_stops_every_few_seconds_stays_concurrent_and_loses_no_record() {
    run_timed(async |cluster| {
        cluster.create_topic("orders", 4);
        for partition in 0..4 {
            cluster.brokers().append(&orders(partition), &["a"; 50]);
        }
        let ledger = Ledger::<POLLED>::default();
        let service = Service::start(cluster, Existing::new(Way::Mailbox), 0, &ledger).await;
        ledger.done.next().await;

        // Each of its lives has time for two calls of each stream.
        for _ in 0..10 {
            sleep(millis(2_700)).await;
            service.actor.borrow().do_send(End);
        }

        assert_eq!(given_up(cluster), [0; 0]);
        assert!(ledger.done.count() >= 80, "{} records", ledger.done.count());
    });
}

#[test]
fn a_record_that_fails_and_stops_its_actor_uses_up_its_retries_although_each_replacement_is_late() {
    for existing in Existing::all() {
        let kinds = [group_for(existing.way), Group::Share];

        in_each(kinds.into_iter().filter(|kind| existing.way.works_in(*kind)), async |cluster| {
            produce(cluster, &["bad"]);
            cluster.create_topic(DEAD, 1);

            let mut actor = FailsAndStops.start();
            let topic = topic().on_failure(dead_letter_after(2));
            let member = start(cluster, &[], existing.subscribe(topic, &actor)).await;

            for _ in 0..4 {
                sleep(secs(10)).await;
                if !actor.connected() {
                    actor = FailsAndStops.start();
                    existing.replace(&member, &actor).await.unwrap();
                }
            }
            assert_eq!(given_up(cluster), [0]);
        });
    }
}

#[test]
fn the_cause_among_a_hundred_suspects_is_found_in_a_third_of_their_time() {
    for index in 0..2 {
        run_timed(async |cluster| {
            let mut values = ["a"; 100];
            values[60] = "stop";
            produce_batch(cluster, &values);
            cluster.create_topic(DEAD, 1);

            let ledger = Ledger::<SPAWNED>::default();
            let subscribed = wide_windows(&ledger).into_iter().nth(index).unwrap();
            let _member = start(cluster, &[QUICK_COMMIT], subscribed).await;

            sleep(secs(33)).await;
            assert_eq!((committed(cluster, 0), letters(cluster)), (Some(100), vec![60]), "way {index}");
        });
    }
}

#[test]
fn a_record_runs_alone_among_all_subscriptions_of_its_actor() {
    run(async |cluster| {
        cluster.create_topic(DEAD, 1);
        cluster.create_topic("refunds", 1);
        cluster.produce("refunds", "good");
        produce(cluster, &["stop"]);

        let ledger = Ledger::<POLLED>::default();
        let done = ledger.done.clone();
        let actor = Supervisor::start(|_| ledger);
        let subscribe = |topic| {
            Subscription::topic(topic).on_failure(dead_letter_after(0)).send_to(actor.clone().recipient())
        };
        let builder = builder(cluster, "a", &[]).subscription(subscribe("orders"));
        let _member = builder.subscription(subscribe("refunds")).start().await.unwrap();

        assert_eq!(done.settled().await, ["good"]);
        assert_eq!(cluster.records(DEAD).len(), 1);
    });
}

#[test]
fn a_hung_call_neither_stops_its_neighbours_nor_protects_the_cause() {
    for way in [Way::Attached, Way::Mailbox] {
        run(async |cluster| {
            produce_each(cluster, ["hang", "a", "panic", "b"]);
            let ledger = Ledger::<SPAWNED>::default();
            let _service = Service::start(cluster, Existing::new(way), 1, &ledger).await;

            sleep(secs(80)).await;
            assert_eq!(ledger.done.count(), 2);
            assert_eq!(given_up(cluster), [2]);
        });
    }
}

#[test]
fn running_alone_ends_at_a_skip_or_a_revocation() {
    for is_skipped in [true, false] {
        run_timed(async |cluster| {
            cluster.create_topic("orders", 8);
            produce_to(cluster, 7, &["hang"]);
            let ledger = Ledger::<POLLED>::default();
            let service = Service::start(cluster, Existing::new(Way::Mailbox), 0, &ledger).await;

            ledger.seen.next().await;
            service.actor.borrow().do_send(End);
            ledger.seen.next().await;
            produce(cluster, &["a"]);
            sleep(secs(3)).await;
            assert_eq!(ledger.calls_of("a"), 0);

            let member = service.member.clone();
            let newcomer = builder(cluster, "z", &[]).subscription(topic().streams(4).pull());
            let _running = actix::spawn(async move {
                if is_skipped {
                    member.skip("orders", 7, 0).await.unwrap();
                    return member;
                }
                newcomer.start().await.unwrap()
            });

            let began = Instant::now();
            assert_eq!(ledger.done.next().await, "a");
            assert!(began.elapsed() < secs(20), "{:?}", began.elapsed());
        });
    }
}

/// Each way in which an actor that Troupe creates has several calls at once.
fn concurrent_ways<A>(ledger: &A) -> [Subscribed; 3]
where
    A: Receiver + Handler<Gathered> + Clone + Send + Sync,
{
    let topic = || topic().on_failure(dead_letter_after(0));
    let ledger = ledger.clone();
    let make = move || ledger.clone();

    [
        topic().in_flight(InFlight::window(4)).handle(make.clone()),
        topic().in_flight(InFlight::by_partition(4)).handle(make.clone()),
        topic().handle_gathered(Gather::records(1).in_flight(4), make),
    ]
}

#[test]
fn only_the_record_that_ends_an_actor_with_concurrent_calls_is_given_up() {
    for bad in ["panic", "stop", "stop and fail", "stop later"] {
        let polled = concurrent_ways(&Ledger::<POLLED>::default());
        let spawned = concurrent_ways(&Ledger::<SPAWNED>::default());

        for (index, subscribed) in polled.into_iter().chain(spawned).enumerate() {
            eprintln!("{bad}, way {index}");

            run(async |cluster| {
                cluster.create_topic(DEAD, 1);
                cluster.create_topic("orders", 2);
                produce_to(cluster, 0, &[bad]);
                produce_to(cluster, 1, &["good"]);
                let _member = start(cluster, &[], subscribed).await;

                group(cluster).until_committed("orders").await;
                assert_eq!(given_up(cluster), [0]);
            });
        }
    }
}

#[test]
fn each_panic_of_an_attached_actor_is_one_error() {
    run(async |cluster| {
        produce_each(cluster, ["a", "b", "panic", "c"]);
        let ledger = Ledger::<POLLED>::default();
        let service = Service::start(cluster, Existing::new(Way::Attached), 2, &ledger).await;
        group(cluster).until_committed("orders").await;

        let status = service.member.status().await.unwrap();
        assert_eq!(status.handlers.iter().map(|handler| handler.errors).sum::<u64>(), 3);
        assert_eq!(status.actor_metrics.iter().map(|actor| actor.panics).sum::<u64>(), 3);
    });
}

#[test]
fn each_end_behind_a_window_is_one_error() {
    run(async |cluster| {
        produce_batch(cluster, &["panic", "a", "b", "c"]);
        let service = Service::start(cluster, Existing::WINDOW, 2, &Ledger::<POLLED>::default()).await;
        group(cluster).until_committed("orders").await;

        let status = service.member.status().await.unwrap();
        assert_eq!(letters(cluster), [0]);
        assert_eq!(figures(&service.member, HANDLER).restarts, 4);
        assert_eq!(status.handlers.iter().map(|handler| handler.errors).sum::<u64>(), 4);
    });
}

#[test]
fn each_panic_in_a_window_is_one_error_and_shortens_no_backoff() {
    run(async |cluster| {
        produce_batch(cluster, &["panic"; 4]);
        let policy = FailurePolicy::retry(1).backoff(secs(60), secs(60));
        let subscription = topic().in_flight(InFlight::window(4)).on_failure(policy);
        let member = start(cluster, &[], subscription.handle(Ledger::<POLLED>::default)).await;
        sleep(secs(10)).await;

        assert_eq!(figures(&member, HANDLER).panics, 4);
        assert_eq!(member.status().await.unwrap().handlers[0].errors, 4);
    });
}

#[test]
fn the_streams_of_one_actor_report_its_figures_under_one_name() {
    run(async |cluster| {
        produce_each(cluster, ["a", "b", "c", "d"]);
        cluster.create_topic("refunds", 1);
        cluster.create_topic("returns", 1);

        let actor = Ledger::<POLLED>::default().start();
        let other_actor = Ledger::<POLLED>::default().start();
        let builder = builder(cluster, "a", &[])
            .subscription(topic().streams(4).attach_to(actor.clone()))
            .subscription(Subscription::topic("refunds").send_to(actor.recipient()))
            .subscription(Subscription::topic("returns").attach_to(other_actor));
        let member = builder.start().await.unwrap();
        group(cluster).until_committed("orders").await;

        let shared = |handler| figures(&member, handler).shared.unwrap();
        assert_eq!(shared(HANDLER).name, "actor/orders");
        assert_eq!(shared("handler/orders-3"), shared(HANDLER));
        assert_eq!(shared("handler/refunds-0"), shared(HANDLER));
        assert_eq!(shared("handler/returns-0").name, "actor/returns");

        // The four calls of a second have overlapped.
        assert!((secs(1)..secs(2)).contains(&shared(HANDLER).busy_time), "{:?}", shared(HANDLER));
        assert_eq!(shared("handler/returns-0").busy_time, Duration::ZERO);
    });
}

#[test]
fn each_replacement_is_one_restart() {
    for existing in Existing::all() {
        let kinds = [group_for(existing.way), Group::Share];

        in_each(kinds.into_iter().filter(|kind| existing.way.works_in(*kind)), async |cluster| {
            let actor = Script::default().start();
            let member = start(cluster, &[], existing.subscribe(topic(), &actor)).await;
            sleep(secs(1)).await;

            actor.send(End).await.unwrap();
            sleep(secs(3)).await;
            existing.replace(&member, &Script::default().start()).await.unwrap();
            sleep(secs(1)).await;
            assert_eq!(figures(&member, HANDLER).restarts, 1);
        });
    }
}
