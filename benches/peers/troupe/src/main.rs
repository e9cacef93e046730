//! Troupe with its default settings, in a group that commits.

mod emit;
mod jobs;
mod produce;

use std::cell::RefCell;
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use actix::prelude::*;
use futures_util::StreamExt;
use kafka_troupe::pull::{KafkaStream, ReplyStream};
use kafka_troupe::{
    Attach, ConsumerConfig, ConsumerSystem, Flush, Gather, Gathered, HandlerError, HandlerResult, InFlight,
    PartitionClaim, Record, RecordBatch, SharedActor, StreamRuntime, Subscription, on_runtime,
};
use tally::{Counter, Course, Job, Task};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The most records in a batch; the Java consumer's `max.poll.records`.
const BATCH: usize = 500;
/// The most concurrent calls by key or by partition.
const CALLS: usize = 256;
/// How long a sink takes to store a batch.
const INSERT: Duration = Duration::from_millis(50);

fn main() -> Result {
    let course = Course::from_arguments().map_err(|error| error.to_string())?;
    match course.job.task {
        Task::Copy => System::new().block_on(emit::copy(course)),
        Task::Jobs => System::new().block_on(jobs::run(course)),
        Task::Produce => {
            tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(produce::run(course))
        }
        _ => System::new().block_on(consume(course)),
    }
}

async fn consume(course: &'static Course) -> Result {
    let job = &course.job;
    let make = move || Reader(course.counter());
    let pending = move |record: Record| async move {
        // a counter expects a partition's last record last, and calls begin in that order
        count(course, [&record])?;
        pending_once().await;
        HandlerResult::Ok(())
    };
    let waiting = async move |record: Record| {
        count(course, [&record])?;
        tokio::task::yield_now().await;
        HandlerResult::Ok(())
    };
    let gather = Gather::records(BATCH);
    let elsewhere = move || Reader::start_in_arbiter(&Arbiter::new().handle(), move |_| make());
    let supervised = move || SharedActor::start(async move |_| Ok::<_, HandlerError>(make()));

    let subscription = Subscription::topic(&job.topic).streams(job.streams).in_flight(in_flight(&job.mode));
    let subscription = match job.mode.as_str() {
        "batches" => subscription.handle_batches(BATCH, make),
        "handler" | "classic" | "kip848" => subscription.handle(make),
        "async" | "share" | "share-tuned" => {
            subscription.handle_async(async move |record| count(course, [&record]))
        }
        "async-pending" | "by-key" | "stream-runtime-by-key" => subscription.handle_async(pending),
        "async-waiting" | "by-key-waiting" | "by-partition-waiting" => subscription.handle_async(waiting),
        "on-runtime" | "on-runtime-by-key" | "on-runtime-by-partition" => {
            // One worker, because a counter on each of several threads would not see its partitions' last records.
            let runtime =
                tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
            let runtime = Box::leak(Box::new(runtime));
            let counting = move |record: Record| async move { count(course, [&record]) };
            subscription.handle_async(on_runtime(runtime.handle().clone(), counting))
        }
        "gathered-reordered" => {
            let gather = gather.in_flight(4).allow_reordering();
            subscription.handle_gathered_async(gather, async move |batch| count(course, batch.iter()))
        }
        "gathered" => {
            subscription.handle_gathered_async(gather, async move |batch| count(course, batch.iter()))
        }
        "one-insert" | "four-inserts" => {
            let gather = if job.mode == "four-inserts" { gather.in_flight(4) } else { gather };
            subscription.handle_gathered_async(gather, async move |batch| {
                actix::clock::sleep(INSERT).await;
                count(course, batch.iter())
            })
        }
        "partition-actors" => subscription.handle_partitions(async move |claim| {
            Ok::<_, HandlerError>(Deferring { claim, counter: course.counter() })
        }),
        "pull" => subscription.pull(),
        "pull-acks" => subscription.pull_with_acks(),
        "pull-replies" => {
            let (subscribed, records) = subscription.pull_with_replies();
            actix::spawn(reply(records, course.counter()));
            subscribed
        }
        "attach-to" => subscription.attach_to(elsewhere()),
        "handle-shared" => subscription.handle_shared(&supervised()),
        "gathered-shared" => subscription.handle_gathered_shared(gather, &supervised()),
        "send_to" | "send-to-by-key" => subscription.send_to(elsewhere().recipient()),
        "send-batches-to" => subscription.send_batches_to(BATCH, elsewhere().recipient()),
        other => return Err(format!("unknown mode {other}").into()),
    };

    let mut builder = ConsumerSystem::builder(config(job)?);
    if job.mode == "stream-runtime-by-key" {
        builder = builder.stream_runtime(&StreamRuntime::new());
    }
    let system = builder.subscription(subscription).start().await?;

    if job.mode == "pull" || job.mode == "pull-acks" {
        for stream in system.streams(&job.topic) {
            actix::spawn(pull(stream, course.counter(), job.mode == "pull-acks"));
        }
    }

    let figures = tokio::task::spawn_blocking(|| course.wait()).await?;
    // the last commit and leaving the group are part of the cost of reading
    if job.task == Task::Read {
        system.shutdown().await;
    }
    course.finish(figures)
}

fn in_flight(mode: &str) -> InFlight {
    if mode.contains("by-key") {
        InFlight::by_key(CALLS)
    } else if mode.contains("by-partition") {
        InFlight::by_partition(CALLS)
    } else {
        InFlight::one()
    }
}

fn config(job: &Job) -> Result<ConsumerConfig> {
    let mut config = ConsumerConfig::builder()
        .property("group.id", &job.fresh_group())
        .property("auto.offset.reset", if job.latest { "largest" } else { "smallest" });
    if job.mode == "share-tuned" {
        config = config.property("troupe.share.max.records", "100000");
    }
    config = match job.mode.as_str() {
        "classic" => config.property("group.protocol", "classic"),
        "kip848" => config.property("group.protocol", "consumer"),
        "share" | "share-tuned" => config.property("troupe.coordination", "share"),
        "exactly-once" => {
            config.property("group.protocol", "classic").property("troupe.exactly.once", "true")
        }
        _ if job.zookeeper.is_empty() => config,
        _ => config.property("zookeeper.connect", &job.zookeeper),
    };
    if !job.bootstrap.is_empty() {
        config = config.property("bootstrap.servers", &job.bootstrap);
    }
    for (key, value) in &job.properties {
        config = config.property(key, value);
    }
    Ok(config.build()?)
}

/// Counts records for a closure. All streams share the closure, so each thread has a counter.
#[inline]
fn count<'a>(course: &'static Course, records: impl IntoIterator<Item = &'a Record>) -> HandlerResult {
    thread_local!(static COUNTER: RefCell<Option<Counter>> = const { RefCell::new(None) });
    COUNTER.with_borrow_mut(|counter| {
        let counter = counter.get_or_insert_with(|| course.counter());
        records.into_iter().for_each(|record| counter.add(record.offset(), record.value()));
    });
    Ok(())
}

/// The cheapest wait: the future wakes itself, so the runtime need not poll its sockets and timers as for `yield_now`.
async fn pending_once() {
    let mut was_polled = false;
    poll_fn(|task| {
        if std::mem::replace(&mut was_polled, true) {
            return Poll::Ready(());
        }
        task.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// A partition's actor that defers each record until the next flush.
struct Deferring {
    claim: PartitionClaim,
    counter: Counter,
}

impl Actor for Deferring {
    type Context = Context<Self>;
}

impl Handler<Record> for Deferring {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        self.counter.add(record.offset(), record.value());
        self.claim.defer(&record);
        Ok(())
    }
}

impl Handler<Flush> for Deferring {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

struct Reader(Counter);

impl Actor for Reader {
    type Context = Context<Self>;
}

impl Handler<Record> for Reader {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        self.0.add(record.offset(), record.value());
        Ok(())
    }
}

impl Handler<RecordBatch> for Reader {
    type Result = HandlerResult;

    fn handle(&mut self, batch: RecordBatch, _: &mut Context<Self>) -> HandlerResult {
        batch.try_for_each(|record| {
            self.0.add(record.offset(), record.value());
            Ok(())
        })
    }
}

impl Handler<Gathered> for Reader {
    type Result = HandlerResult;

    fn handle(&mut self, batch: Gathered, _: &mut Context<Self>) -> HandlerResult {
        batch.iter().for_each(|record| self.0.add(record.offset(), record.value()));
        Ok(())
    }
}

impl Handler<Attach<Self>> for Reader {
    type Result = ();

    fn handle(&mut self, attach: Attach<Self>, ctx: &mut Context<Self>) {
        attach.to(ctx);
    }
}

async fn pull(mut stream: KafkaStream, mut counter: Counter, uses_tokens: bool) {
    while let Some(pulled) = stream.next().await {
        let record = match pulled {
            Ok(record) => record,
            Err(error) => {
                eprintln!("{error}");
                continue;
            }
        };

        counter.add(record.offset(), record.value());
        if uses_tokens {
            record.ack_token().expect("the stream has explicit acknowledgements").ack();
        }
    }
}

async fn reply(mut records: ReplyStream, mut counter: Counter) {
    while let Some((record, reply)) = records.next().await {
        counter.add(record.offset(), record.value());
        reply.send(HandlerResult::Ok(()));
    }
}
