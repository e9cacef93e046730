//! A `SharedActor` on its real thread: how it ends with the application, and how it shares its time.

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;

use actix::prelude::*;
use kafka_troupe::{Builder, HandlerResult, SharedActor, Subscription};
use tokio::runtime::Runtime;
use tokio::time::sleep;

use crate::support::*;

const STREAMS: u32 = 4;
/// Long enough that the application has ended while the calls still run.
const SLOW_CALL: Duration = Duration::from_secs(2);
const QUERY: Duration = Duration::from_millis(50);
const RECORD: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    Began,
    /// The call of a record in this partition has finished.
    Finished(i32),
    Answered,
    Stopped,
}

/// What all instances of the actor have done, oldest first.
#[derive(Clone, Default)]
struct Events(Arc<Mutex<Vec<Event>>>);

impl Events {
    fn push(&self, event: Event) {
        self.0.lock().unwrap().push(event);
    }

    fn all(&self) -> Vec<Event> {
        self.0.lock().unwrap().clone()
    }

    fn count(&self, event: Event) -> usize {
        self.all().into_iter().filter(|it| *it == event).count()
    }
}

/// Awaits in each record's call, so that the calls of all streams run at once.
struct Awaiting(Events);

impl Actor for Awaiting {
    type Context = Context<Self>;

    fn stopped(&mut self, _: &mut Context<Self>) {
        self.0.push(Event::Stopped);
    }
}

impl Handler<Record> for Awaiting {
    type Result = ResponseActFuture<Self, HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        self.0.push(Event::Began);

        Box::pin(sleep(SLOW_CALL).into_actor(self).map(move |(), actor, _| {
            actor.0.push(Event::Finished(record.partition()));
            Ok(())
        }))
    }
}

/// An application whose `main` returns while each stream is in a call.
struct Application {
    builder: Builder,
    topic: String,
    events: Events,
}

impl Application {
    async fn main(self) {
        let events = self.events.clone();
        let actor = SharedActor::start(async move |_| Ok::<_, Infallible>(Awaiting(events.clone())));
        let subscription = Subscription::topic(&*self.topic).streams(STREAMS).handle_shared(&actor);
        self.builder.subscription(subscription).start().await.unwrap();

        while self.events.count(Event::Began) < STREAMS as usize {
            sleep(Duration::from_millis(5)).await;
        }
    }
}

/// Lets `run` start and end an application on a thread without a system, and checks what is done by then.
fn assert_drains(name: &str, run: fn(Application)) {
    let group = Group::shared(V3_9_1, name, STREAMS as i32).with_records(400);
    let events = Events::default();
    let builder = group.builder("m", &[FINAL_COMMIT_ONLY]);
    let application = Application { builder, topic: group.topic.clone(), events: events.clone() };

    let main = thread::spawn(move || run(application));
    until("the application has ended", || main.is_finished());
    main.join().unwrap();

    let all = events.all();
    assert_eq!((all.last(), events.count(Event::Stopped)), (Some(&Event::Stopped), 1), "{all:?}");

    let finished =
        (0..STREAMS as i32).map(|partition| (partition, events.count(Event::Finished(partition)) as i64));
    let finished = Offsets::from_iter(finished);
    assert_eq!(finished.values().sum::<i64>(), events.count(Event::Began) as i64, "{all:?}");
    until_value("the finished calls are committed", || group.in_zookeeper(), |it| *it == finished);
}

#[test]
fn system_stop_lets_running_calls_finish_and_commit_before_the_actor_stops() {
    assert_drains("supervised-system-stop", |application| {
        let system = System::new();
        system.block_on(application.main());

        System::current().stop();
        system.run().unwrap();
    });
}

#[test]
fn the_end_of_a_tokio_runtime_lets_running_calls_finish_and_commit_before_the_actor_stops() {
    assert_drains("supervised-tokio-end", |application| Runtime::new().unwrap().block_on(application.main()));
}

/// Blocks its thread for each record and each query.
struct Blocking(Events);

impl Actor for Blocking {
    type Context = Context<Self>;
}

impl Handler<Record> for Blocking {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        thread::sleep(RECORD);
        self.0.push(Event::Finished(record.partition()));
        Ok(())
    }
}

#[derive(Message)]
#[rtype(result = "()")]
struct Query;

impl Handler<Query> for Blocking {
    type Result = ();

    fn handle(&mut self, _: Query, _: &mut Context<Self>) {
        thread::sleep(QUERY);
        self.0.push(Event::Answered);
    }
}

/// The member has no subscription of the actor, and its last call sends it a message late in the drain.
#[test]
fn the_actor_outlasts_a_member_that_only_sends_it_messages() {
    let group = Group::shared(V3_9_1, "supervised-helper", 1).with_records(1);
    let events = Events::default();
    let (builder, topic, of_main) = (group.builder("m", &[]), group.topic.clone(), events.clone());

    let main = async move {
        let (of_actor, of_handler) = (of_main.clone(), of_main.clone());
        let address =
            SharedActor::start(async move |_| Ok::<_, Infallible>(Blocking(of_actor.clone()))).address();
        let subscription = Subscription::topic(&*topic).handle_async(async move |record| {
            of_handler.push(Event::Began);
            record.released().await;
            sleep(SLOW_CALL).await;

            address.do_send(Query);
            HandlerResult::Ok(())
        });
        builder.subscription(subscription).start().await.unwrap();

        while of_main.count(Event::Began) == 0 {
            sleep(Duration::from_millis(5)).await;
        }
        System::current().stop();
    };
    let main = thread::spawn(move || System::new().block_on(main));
    until("the application has ended", || main.is_finished());
    main.join().unwrap();

    assert_eq!(events.all(), [Event::Began, Event::Answered]);
}

#[test]
fn a_backlog_and_blocking_queries_each_get_a_part_of_the_actors_time() {
    const CLIENTS: usize = 6;
    const MEASURED: Duration = Duration::from_secs(5);

    let group = Group::shared(V3_9_1, "supervised-busy", STREAMS as i32).with_records(20_000);
    let events = Events::default();
    let of_actor = events.clone();
    let actor =
        async { SharedActor::start(async move |_| Ok::<_, Infallible>(Blocking(of_actor.clone()))) }.wait();

    // The mailbox is never empty from before the member's start.
    let is_over = Arc::new(AtomicBool::new(false));
    let clients = [(); CLIENTS].map(|()| {
        let (address, is_over) = (actor.address(), Arc::clone(&is_over));
        thread::spawn(move || {
            while !is_over.load(SeqCst) {
                futures_executor::block_on(address.send(Query)).unwrap();
            }
        })
    });

    let subscription = Subscription::topic(&*group.topic).streams(STREAMS).handle_shared(&actor);
    let member = group.builder("m", &[]).subscription(subscription).started();
    until("each partition has begun", || (0..STREAMS as i32).all(|it| events.count(Event::Finished(it)) > 0));

    let before = events.all().len();
    thread::sleep(MEASURED);
    let measured = events.all().split_off(before);

    is_over.store(true, SeqCst);
    for client in clients {
        client.join().unwrap();
    }
    assert!(member.leave().is_complete());
    actor.stop().wait();

    // Each side should get half. A loaded machine lengthens the short sleeps most.
    let queries = measured.iter().filter(|event| **event == Event::Answered).count() as u32;
    let records = measured.len() as u32 - queries;
    let times = [QUERY * queries, RECORD * records];
    let least = times.iter().sum::<Duration>() / 5;
    assert!(times.iter().all(|time| *time > least), "{queries} queries and {records} records");
}
