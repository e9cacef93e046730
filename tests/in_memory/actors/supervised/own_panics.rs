//! Panics and stops in the application's own messages, while the calls of records await.

use kafka_troupe::Gather;

use super::*;

/// Awaits for 300 ms in each call. For the value `bad` it then sends itself a fatal message.
#[derive(Clone, Default)]
struct Relay {
    stored: Recorder,
}

impl Actor for Relay {
    type Context = Context<Self>;
}

impl Handler<Record> for Relay {
    type Result = ActorResponse<Self, HandlerResult>;

    fn handle(&mut self, record: Record, ctx: &mut Context<Self>) -> Self::Result {
        let (address, stored) = (ctx.address(), self.stored.clone());

        let call = async move {
            let value = record.text().into_owned();
            if value == "bad" {
                sleep(millis(100)).await;
                address.send(Panic).await?;
            }

            sleep(millis(300)).await;
            assert_ne!(value, "fatal");
            stored.push(value);
            Ok(())
        };
        ActorResponse::r#async(call.into_actor(self))
    }
}

impl Handler<Gathered> for Relay {
    type Result = ActorResponse<Self, HandlerResult>;

    fn handle(&mut self, batch: Gathered, ctx: &mut Context<Self>) -> Self::Result {
        Handler::<Record>::handle(self, batch[0].clone(), ctx)
    }
}

#[derive(Message)]
#[rtype(result = "()")]
struct Panic;

impl Handler<Panic> for Relay {
    type Result = ();

    fn handle(&mut self, _: Panic, _: &mut Context<Self>) {
        panic!("the books do not balance");
    }
}

/// A request whose future ends the actor.
#[derive(Clone, Copy, Message)]
#[rtype(result = "()")]
enum EndInFuture {
    Panic,
    Stop,
}

impl Handler<EndInFuture> for Relay {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, end: EndInFuture, _: &mut Context<Self>) -> Self::Result {
        Box::pin(sleep(millis(10)).into_actor(self).map(move |(), _, ctx| match end {
            EndInFuture::Panic => panic!("no such customer"),
            EndInFuture::Stop => ctx.stop(),
        }))
    }
}

/// Repeats a request for a minute, with `pause` between.
async fn keep_asking(relay: &SharedActor<Relay>, request: EndInFuture, pause: Duration) {
    let began = Instant::now();

    while began.elapsed() < secs(60) {
        // A stop lets the request answer, and a panic does not.
        let _ = relay.address().send(request).await;
        sleep(pause).await;
    }
}

#[test]
fn a_record_that_sends_a_fatal_message_is_named_and_lets_other_partitions_continue() {
    for in_flight in [InFlight::one(), InFlight::by_key(8)] {
        run_with(Group::ZooKeeper, 2, async |cluster| {
            produce_to(cluster, 0, &["bad"]);
            produce_to(cluster, 1, &["good"; 20]);

            let relay = Relay::default();
            let orders = topic().streams(2).in_flight(in_flight).on_failure(dead_letters(1));
            let subscribed = orders.handle_shared(&troupe_ways::supervised(relay.clone()));
            let member = start(cluster, &[], subscribed).await;

            assert_eq!(relay.stored.take(20).await, ["good"; 20]);
            assert_mentions(&fault_with(&member, "inside the response").await, &["orders-0"]);

            member.skip("orders", 0, 0).await.unwrap();
            recovers(&member).await;
        });
    }
}

#[test]
fn health_names_a_gathered_batch_that_keeps_sending_a_fatal_message() {
    run_with(Group::ZooKeeper, 1, async |cluster| {
        produce(cluster, &["bad"]);
        let actor = troupe_ways::supervised(Relay::default());
        let member = start(cluster, &[], topic().handle_gathered_shared(Gather::records(4), &actor)).await;

        let why = fault_with(&member, "offset 0").await;
        assert!(!why.contains("the broker"), "{why}");
    });
}

#[test]
fn a_request_that_keeps_ending_the_actor_in_its_future_costs_no_record() {
    let requests = [EndInFuture::Panic, EndInFuture::Stop];

    for (kind, request) in
        [Group::ZooKeeper, Group::Share].into_iter().flat_map(|kind| requests.map(|it| (kind, it)))
    {
        run_with(kind, 1, async |cluster| {
            produce(cluster, &["0", "fatal", "2"]);
            let relay = Relay::default();
            let actor = troupe_ways::supervised(relay.clone());
            let _member =
                start(cluster, &[], topic().on_failure(dead_letters(1)).handle_shared(&actor)).await;

            keep_asking(&actor, request, millis(200)).await;
            assert_eq!(letters(cluster), [0; 0]);

            relay.stored.reaches(2).await;
            until("the bad record has its letter", || letters(cluster) == [1]).await;
        });
    }
}

#[test]
fn such_a_request_leaves_the_member_healthy_while_records_succeed() {
    run_with(Group::ZooKeeper, 1, async |cluster| {
        produce_batch(cluster, &["good"; 500]);
        let actor = troupe_ways::supervised(Relay::default());
        let member = start(cluster, &[], topic().handle_shared(&actor)).await;

        keep_asking(&actor, EndInFuture::Panic, millis(900)).await;
        assert_eq!(member.health().await, Health::Healthy);
    });
}

/// Stops in the future of each call, which then fails or never answers.
#[derive(Clone)]
struct Stopping {
    returns_error: bool,
}

impl Actor for Stopping {
    type Context = Context<Self>;
}

impl Handler<Record> for Stopping {
    type Result = ActorResponse<Self, HandlerResult>;

    fn handle(&mut self, _: Record, _: &mut Context<Self>) -> Self::Result {
        let returns_error = self.returns_error;
        let answer = async move {
            if returns_error { Err("the order is invalid".into()) } else { std::future::pending().await }
        };

        let stop = sleep(millis(10)).into_actor(self).map(|(), _, ctx| ctx.stop());
        ActorResponse::r#async(stop.then(|(), actor, _| answer.into_actor(actor)))
    }
}

#[test]
fn a_stop_in_an_actor_response_reaches_the_policy_only_with_an_error() {
    for kind in [Group::ZooKeeper, Group::Share] {
        for returns_error in [false, true] {
            run_with(kind, 1, async |cluster| {
                produce(cluster, &["order"]);
                let actor = troupe_ways::supervised(Stopping { returns_error });
                let orders = topic().on_failure(dead_letters(1));
                let member = start(cluster, &[], orders.handle_shared(&actor)).await;

                if returns_error {
                    until("the record has its letter", || letters(cluster) == [0]).await;
                } else {
                    assert_mentions(&fault_with(&member, "inside the response").await, &["orders-0"]);
                    assert_eq!(letters(cluster), [0; 0]);
                }
            });
        }
    }
}
