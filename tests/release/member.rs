//! A program for the API of the first release. `.ci/release` builds it against each release and the current tree.
//!
//! `member TOPIC KEY=VALUE...` prints each record until it is terminated. It dead-letters the records whose value ends
//! in 7 to the topic `TOPIC.letters`, and decodes the records of such a topic.

use actix::prelude::*;
use kafka_troupe::decoder::Protobuf;
use kafka_troupe::{
    ConsumerConfig, ConsumerSystem, DeadLetter, FailurePolicy, HandlerResult, Record, Subscription, Then,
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
    let filter = tracing_subscriber::EnvFilter::from_default_env();
    tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).with_writer(std::io::stderr).init();

    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [topic, properties @ ..] = arguments.as_slice() else {
        anyhow::bail!("usage: member TOPIC KEY=VALUE...");
    };
    let config = ConsumerConfig::from_properties(&properties.join("\n"))?.config;
    let subscription = if topic.ends_with(".letters") {
        Subscription::topic(topic).decoder(Protobuf::<DeadLetter>::new()).handle(|| Printer)
    } else {
        let policy = FailurePolicy::retry(1).then(Then::DeadLetter(format!("{topic}.letters").into()));
        Subscription::topic(topic).on_failure(policy).handle(|| Printer)
    };
    ConsumerSystem::builder(config).subscription(subscription).start().await?.run_until_terminated().await?;
    Ok(())
}
