//! Decodes Protobuf orders.

mod order;

use std::hint::black_box;

use kafka_troupe::decoder::Protobuf;
use kafka_troupe::schema_registry::Registry;
use kafka_troupe::{ConsumerConfig, ConsumerSystem, HandlerResult, Record, Subscription};
use order::Order;
use prost::Message;
use tally::{Course, Result};

/// A zero byte, the schema id, and the indexes of the file's first message.
const PREFIX_BYTES: usize = 6;

fn main() -> Result {
    let course = Course::from_arguments()?;
    if course.job.mode != "prost" {
        return troupe(course);
    }

    // the allocator has shortcuts for a process's only thread, which no service's consumer is
    std::thread::spawn(|| prost_alone(course)).join().map_err(|_| "prost panicked")?
}

fn prost_alone(course: &'static Course) -> Result {
    bench_floor::consume(course, |value| {
        let order = Order::decode(&value[PREFIX_BYTES..])?;
        black_box(&order);
        Ok(())
    })
}

#[tokio::main(flavor = "current_thread")]
async fn troupe(course: &'static Course) -> Result {
    let job = &course.job;
    let url = job.properties.iter().find(|(key, _)| key == "schema.registry.url");
    let (_, url) = url.ok_or("schema.registry.url is missing")?;

    let config = ConsumerConfig::builder()
        .zookeeper_connect(&*job.zookeeper)
        .group_id(job.fresh_group())
        .property("auto.offset.reset", "smallest")
        .property("schema.registry.url", url)
        .build()?;
    let registry = Registry::from_config(&config)?;

    let decoder = Protobuf::<Order>::new().checked(&registry);
    let orders = Subscription::topic(&job.topic).decoder(decoder).handle(move || Reader(course.counter()));
    let member = ConsumerSystem::builder(config).subscription(orders).start().await?;

    let figures = tokio::task::spawn_blocking(|| course.wait()).await?;
    member.shutdown().await;
    course.finish(figures)
}

struct Reader(tally::Counter);

impl actix::Actor for Reader {
    type Context = actix::Context<Self>;
}

impl actix::Handler<Record<Order>> for Reader {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record<Order>, _: &mut Self::Context) -> HandlerResult {
        black_box(record.decoded());
        self.0.add(record.offset(), record.value());
        Ok(())
    }
}
