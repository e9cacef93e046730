//! A producer that is neither flushed nor closed.

use std::sync::OnceLock;

use kafka_troupe::producer::{Outgoing, Producer};

use super::Told;

const RECORDS: usize = 1_234;

/// Drops the producer as soon as its records are enqueued.
pub async fn dropped(told: Told) {
    enqueue(&told).await;
}

/// Leaves the producer in a static, which is never dropped.
pub async fn kept(told: Told) {
    static PRODUCER: OnceLock<Producer> = OnceLock::new();
    let producer = enqueue(&told).await;
    PRODUCER.get_or_init(|| producer);
}

async fn enqueue(told: &Told) -> Producer {
    let producer = Producer::spawn(told.settings()).await.expect("it starts");
    for number in 0..RECORDS {
        let record = Outgoing::to(told.topic.as_str()).value(number.to_string());
        producer.enqueue(record).await.expect("the buffer has room");
    }
    producer
}
