//! A program for the API of the third release. `.ci/release` builds it against that and each later release, and the
//! current tree.
//!
//! `retrier BROKERS TOPIC failing|mended` prints the origin and the value of each record that it handles, until it is
//! terminated. Its group has the topic's name. While it is failing, a value that ends in 7 waits for an hour in
//! `TOPIC.retries`, and one that ends in 3 goes to `TOPIC.letters` in Spring's format.

use std::time::Duration;

use kafka_troupe::{
    ConsumerConfig, ConsumerSystem, FailurePolicy, HandlerError, LetterFormat, Subscription, Then,
};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [brokers, topic, state] = arguments.as_slice() else {
        anyhow::bail!("usage: retrier BROKERS TOPIC failing|mended");
    };
    let is_failing = state == "failing";
    let config = ConsumerConfig::builder()
        .bootstrap_servers(brokers.as_str())
        .group_id(topic.as_str())
        .property("auto.offset.reset", "earliest")
        .build()?;
    let delay = Duration::from_secs(if is_failing { 3600 } else { 1 });
    let policy = FailurePolicy::retry(0)
        .retry_topics([(format!("{topic}.retries"), delay)])
        .then(Then::DeadLetter(format!("{topic}.letters").into()))
        .letters(LetterFormat::Spring);
    let subscription = Subscription::topic(topic).on_failure(policy).handle_async(async move |record| {
        let (origin, value) = (record.origin(), record.text());
        match value.chars().last() {
            Some('3') if is_failing => return Err(HandlerError::permanent("rejected")),
            Some('7') if is_failing => return Err("postponed".into()),
            _ => println!("{} {} {} {value}", origin.topic, origin.partition, origin.offset),
        }
        Ok(())
    });
    ConsumerSystem::builder(config).subscription(subscription).spawn().await?.run_until_terminated().await?;
    Ok(())
}
