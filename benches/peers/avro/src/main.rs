//! Decodes Avro orders. The property `bench.decoding` selects what they become.

use std::hint::black_box;
use std::time::Duration;

use kafka_troupe::avro::apache_avro::reader::datum::GenericDatumReader;
use kafka_troupe::avro::apache_avro::{Schema, from_value};
use kafka_troupe::avro::{Avro, Registry};
use kafka_troupe::decoder::Decoder;
use kafka_troupe::{ConsumerConfig, ConsumerSystem, Subscription};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};
use schema_registry_converter::blocking::{avro::AvroDecoder, schema_registry::SrSettings};
use serde::Deserialize;
use tally::{Course, Result};

const WRITER: &str = include_str!("../order.avsc");

#[derive(Deserialize)]
#[expect(dead_code, reason = "the fields are decoded for their cost")]
struct Order {
    id: i64,
    customer: String,
    state: State,
    at: i64,
    coupon: Option<String>,
    lines: Vec<Line>,
    note: String,
}

#[derive(Deserialize)]
enum State {
    Open,
    Paid,
}

#[derive(Deserialize)]
#[expect(dead_code, reason = "the fields are decoded for their cost")]
struct Line {
    article: String,
    count: i32,
    price: f64,
}

fn main() -> Result {
    let course = Course::from_arguments()?;
    let property =
        |key| course.job.properties.iter().find(|it| it.0 == key).map(|it| it.1.as_str()).ok_or(key);
    let (url, decoding) = (property("schema.registry.url")?, property("bench.decoding")?);
    // the reader has a new field in place of the optional one
    let reader = WRITER.replace("\"coupon\"", "\"voucher\"");
    let reader = (decoding == "resolved").then_some(reader.as_str());
    match course.job.mode.as_str() {
        // the allocator has shortcuts for a process's only thread, which no service's consumer is
        "avro-library" => std::thread::scope(|scope| {
            scope.spawn(|| library(course, decoding, reader)).join().map_err(|_| "the library panicked")?
        }),
        "converter" => converter(course, url, decoding, reader),
        _ => troupe(course, url, decoding, reader),
    }
}

/// The library's fastest way for each case, on the floor.
fn library(course: &'static Course, decoding: &str, reader: Option<&str>) -> Result {
    let (writer, reader) = (Schema::parse_str(WRITER)?, reader.map(Schema::parse_str).transpose()?);
    let avro = GenericDatumReader::builder(&writer).maybe_reader_schema(reader.as_ref()).build()?;
    bench_floor::consume(course, |value| {
        let data = &mut &value[5..];
        match decoding {
            "typed" => drop(black_box(avro.read_deser::<Order>(data)?)),
            "generic" => drop(black_box(avro.read_value(data)?)),
            _ => drop(black_box(from_value::<Order>(&avro.read_value(data)?)?)),
        }
        Ok(())
    })
}

#[tokio::main(flavor = "current_thread")]
async fn troupe(course: &'static Course, url: &str, decoding: &str, reader: Option<&str>) -> Result {
    let job = &course.job;
    let config = ConsumerConfig::builder().zookeeper_connect(&*job.zookeeper).group_id(job.fresh_group());
    let config =
        config.property("auto.offset.reset", "smallest").property("schema.registry.url", url).build()?;
    let registry = Registry::from_config(&config)?;
    let subscription = match reader {
        Some(reader) => subscribe(course, Avro::<Order>::new(&registry).reader_schema(reader)?),
        None if decoding == "generic" => subscribe(course, Avro::generic(&registry)),
        None => subscribe(course, Avro::<Order>::new(&registry)),
    };
    let member = ConsumerSystem::builder(config).subscription(subscription).start().await?;
    let figures = tokio::task::spawn_blocking(|| course.wait()).await?;
    member.shutdown().await;
    course.finish(figures)
}

fn subscribe(course: &'static Course, decoder: impl Decoder) -> kafka_troupe::Subscribed {
    Subscription::topic(&course.job.topic).decoder(decoder).handle(move || Reader(course.counter()))
}

struct Reader(tally::Counter);

impl actix::Actor for Reader {
    type Context = actix::Context<Self>;
}

impl<T: 'static> actix::Handler<kafka_troupe::Record<T>> for Reader {
    type Result = kafka_troupe::HandlerResult;

    fn handle(&mut self, record: kafka_troupe::Record<T>, _: &mut Self::Context) -> Self::Result {
        black_box(record.decoded());
        self.0.add(record.offset(), record.value());
        Ok(())
    }
}

/// The decoder is the slower side, so the queue keeps its default size. The converter gives generic values, which its users convert or resolve.
fn converter(course: &'static Course, url: &str, decoding: &str, reader: Option<&str>) -> Result {
    let (job, mut config) = (&course.job, ClientConfig::new());
    config.set("bootstrap.servers", &job.bootstrap).set("group.id", job.fresh_group());
    config.set("fetch.queue.backoff.ms", "10").set("check.crcs", "true").set("enable.auto.commit", "false");
    let (consumer, mut assignment) = (config.create::<BaseConsumer>()?, TopicPartitionList::new());
    (0..job.partitions)
        .try_for_each(|it| assignment.add_partition_offset(&job.topic, it, Offset::Offset(0)))?;
    consumer.assign(&assignment)?;
    let (decoder, mut counter) = (AvroDecoder::new(SrSettings::new(url.to_owned())), course.counter());
    let reader = reader.map(converter_avro::Schema::parse_str).transpose()?;
    let reader = reader
        .as_ref()
        .map(|it| converter_avro::schema::ResolvedSchema::new(it).map(|names| (it, names)))
        .transpose()?;
    course.finish_when_done();
    loop {
        let Some(record) = consumer.poll(Duration::from_secs(1)).transpose()? else { continue };
        let mut value = decoder.decode(record.payload())?.value;
        if let Some((schema, names)) = &reader {
            value = value.resolve_with_names(schema, names.get_names())?;
        }
        if decoding != "generic" {
            black_box(converter_avro::from_value::<Order>(&value)?);
        }
        black_box(value);
        counter.add(record.offset(), record.payload());
    }
}
