//! A program for the API of the sixth release. `.ci/release` builds it against that and each later release, and the
//! current tree.
//!
//! `emitter BROKERS TOPIC STORED END` prints each record from the stored offset `STORED` on, until it is terminated.
//! Its group has the topic's name. It copies each record below the offset `END` to `TOPIC.events`, exactly once.

use kafka_troupe::producer::Outgoing;
use kafka_troupe::{ConsumerConfig, ConsumerSystem, Subscription, TopicPartition};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [brokers, topic, stored, end] = arguments.as_slice() else {
        anyhow::bail!("usage: emitter BROKERS TOPIC STORED END");
    };
    let start = (TopicPartition::new(topic.as_str(), 0), stored.parse::<i64>()?);
    let end: i64 = end.parse()?;
    let events = format!("{topic}.events");

    let config = ConsumerConfig::builder()
        .bootstrap_servers(brokers.as_str())
        .group_id(topic.as_str())
        .property("auto.offset.reset", "earliest")
        .exactly_once(true)
        .build()?;
    let builder = ConsumerSystem::builder(config);

    let output = builder.output();
    let subscription = Subscription::topic(topic).handle_async(async move |record| {
        if record.offset() < end {
            output.emit(&record, Outgoing::to(events.clone()).value(record.text().into_owned()))?;
        }
        println!("{}", record.text());
        anyhow::Ok(())
    });

    let member = builder
        .emits_for_repeats()
        .on_assigned(async move |_| anyhow::Ok(vec![start.clone()]))
        .subscription(subscription)
        .spawn()
        .await?;
    member.run_until_terminated().await?;
    Ok(())
}
