//! A `Producer`, which writes to the topic `orders` unless a test says otherwise.

mod buffer;
mod closing;
mod config;
mod failures;
mod rejections;
mod sending;
mod storms;

use futures_util::FutureExt as _;
use kafka_troupe::config::ProducerConfigBuilder;
use kafka_troupe::error::OutputProblem;
use kafka_troupe::producer::{Delivery, Outgoing, Producer};
use kafka_troupe::testkit::StoredRecord;

use crate::harness::*;

const SHORT_TIMEOUT: Property = ("delivery.timeout.ms", "5000");

/// Starts a producer with the address and security of a production configuration.
async fn producer(cluster: &TestCluster, properties: &[Property<'_>]) -> Producer {
    let config = ProducerConfigBuilder::new()
        .bootstrap_servers("kafka.invalid:9093")
        .property("security.protocol", "SSL");
    let config = properties.iter().fold(config, |config, (key, value)| config.property(key, value));
    cluster.producer_with(config.strict().build().unwrap()).await.unwrap()
}

fn order(value: &str) -> Outgoing<'static> {
    Outgoing::to("orders").value(value.to_owned())
}

async fn enqueue(producer: &Producer, value: &str) -> Delivery {
    producer.enqueue(order(value)).await.unwrap()
}

fn stored(cluster: &TestCluster) -> Vec<String> {
    cluster.records("orders").iter().map(StoredRecord::text).collect()
}

/// Sets the fate of all Produce requests.
fn on_produce(cluster: &TestCluster, fate: Fate) {
    cluster
        .brokers()
        .set_script(move |it| if it.api == ApiKey::Produce.code() { fate } else { Fate::Respond });
}
