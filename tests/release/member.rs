//! A program for the API of 0.1.0. `.ci/release` builds it against that release and against the current tree.
//!
//! `member ZOOKEEPER GROUP STORAGE TOPIC` prints each record until it is terminated. It dead-letters the records whose
//! value ends in 7 to the topic `letters`, and decodes the records of that topic.

use actix::prelude::*;
use kafka_troupe::{
    ConsumerConfig, ConsumerSystem, DeadLetter, FailurePolicy, HandlerResult, Protobuf, Record, Subscription,
    Then,
};

struct Printer;

impl Actor for Printer {
    type Context = Context<Self>;
}

impl Handler<Record> for Printer {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        std::thread::sleep(std::time::Duration::from_millis(20));
        if record.text().ends_with('7') {
            return Err("rejected".into());
        }
        println!("{}", record.text());
        Ok(())
    }
}

impl Handler<Record<DeadLetter>> for Printer {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record<DeadLetter>, _: &mut Context<Self>) -> HandlerResult {
        println!("{:?}", record.into_decoded());
        Ok(())
    }
}

#[actix::main]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [zookeeper, group, storage, topic] = arguments.as_slice() else {
        anyhow::bail!("usage: member ZOOKEEPER GROUP STORAGE TOPIC");
    };
    let config = ConsumerConfig::builder()
        .zookeeper_connect(zookeeper.as_str())
        .group_id(group)
        .property("auto.offset.reset", "smallest")
        .property("offsets.storage", storage)
        .property("dual.commit.enabled", "false")
        .build()?;
    let subscription = if topic == "letters" {
        Subscription::topic(topic).decoder(Protobuf::<DeadLetter>::new()).handle(|| Printer)
    } else {
        let policy = FailurePolicy::retry(1).then(Then::DeadLetter("letters".into()));
        Subscription::topic(topic).on_failure(policy).handle(|| Printer)
    };
    ConsumerSystem::builder(config).subscription(subscription).start().await?.run_until_terminated().await?;
    Ok(())
}
