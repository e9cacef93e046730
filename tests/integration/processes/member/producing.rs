//! A producer that is neither flushed nor closed.

use std::sync::{Arc, OnceLock};

use kafka_troupe::producer::{Outgoing, Producer};
use kafka_troupe::{ConsumerSystem, HandlerResult, Subscription};
use tokio::sync::Notify;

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

/// Like [`kept`], in the call of a handler. The member reads the topic `TOPIC-input`.
pub async fn kept_by_handler(told: Told) {
    let enqueued = Arc::new(Notify::new());
    let config = told.settings().group_id(told.topic.as_str());
    let input = Subscription::topic(format!("{}-input", told.topic));

    let of_handler = Arc::clone(&enqueued);
    let subscription = input.handle_async(async move |_| {
        kept(told.clone()).await;
        of_handler.notify_one();
        HandlerResult::Ok(())
    });

    let builder = ConsumerSystem::builder(config.build().expect("a good configuration"));
    let _member = builder.subscription(subscription).start().await.expect("it starts");
    enqueued.notified().await;
}

async fn enqueue(told: &Told) -> Producer {
    let producer = Producer::spawn(told.settings()).await.expect("it starts");
    for number in 0..RECORDS {
        let record = Outgoing::to(told.topic.as_str()).value(number.to_string());
        producer.enqueue(record).await.expect("the buffer has room");
    }
    producer
}
