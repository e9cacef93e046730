//! The two features that make work wait: a delay for records, and a source for timers.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use kafka_troupe::producer::Outgoing;
use kafka_troupe::state::Timer;
use kafka_troupe::{Builder, HandlerError, Record, Subscription, TopicPartition};
use tokio::time::sleep;

use super::Choice::{Delay, FedBy};
use super::application::Application;
use super::{INPUT, PARTITIONS, Scene};

/// The topic that feeds the input. The id of an input is its offset, so the handler forwards to [`FORWARDED`] instead.
pub const SOURCE: &str = "requests";
pub const FORWARDED: &str = "forwarded";
const DELAY: Duration = Duration::from_millis(1_500);

/// Adds the delay or the source to the subscription of the input.
pub fn declare(scene: &Scene, topic: Subscription) -> Subscription {
    if scene.has(Delay) {
        topic.delay(DELAY)
    } else if scene.has(FedBy) {
        topic.fed_by([SOURCE])
    } else {
        topic
    }
}

/// Adds the subscription of the source, if there is one. Its calls often outlast a timer.
pub fn subscribe_to_source(app: &Arc<Application>, builder: Builder) -> Builder {
    if !app.scene.has(FedBy) {
        return builder;
    }

    let app = Arc::clone(app);
    builder.subscription(Subscription::topic(SOURCE).handle_async(async move |record| {
        sleep(app.scene.chance.millis(0, 2_000)).await;
        Ok::<_, HandlerError>(app.output.emit(&record, Outgoing::to(FORWARDED).value(record.value()))?)
    }))
}

pub fn append_to_source(scene: &Scene, partition: i32) {
    if scene.is_troubled() {
        scene.append_dated(&TopicPartition::new(SOURCE, partition), None, "request");
    }
}

/// Checks that no record of the input is delivered before its delay has passed.
pub fn check_records(scene: &Scene, records: &[Record]) {
    let latest_due = scene.now() - DELAY.as_millis() as i64;
    let is_early = |record: &&Record| record.topic() == INPUT && record.timestamp() > Some(latest_due);

    if let Some(record) = records.iter().find(is_early).filter(|_| scene.has(Delay)) {
        scene.violated(format!("early record: {record:?} is younger than its delay"));
    }
}

/// Checks that the group has committed each record that the source held at the timer's time.
pub fn check_timer(scene: &Scene, timer: &Timer) {
    if !scene.has(FedBy) {
        return;
    }
    let time = timer.time().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64;

    for key in (0..PARTITIONS as i32).map(|partition| TopicPartition::new(SOURCE, partition)) {
        let records = scene.brokers().records(&key).expect("the source has valid batches");
        let needed = records.iter().filter(|record| record.timestamp < time).count() as i64;

        if scene.committed(&key).unwrap_or(0) < needed {
            scene.violated(format!(
                "early timer: {timer} has fired before {key} was committed up to {needed}"
            ));
        }
    }
}
