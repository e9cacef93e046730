//! Joins the topic `purchases` with a table of the compacted topic `prices`, and writes the totals to `receipts`. A price
//! has an article as its key and cents as its value. A purchase has an article as its key and a quantity as its value.
//!
//! The example runs until Ctrl-C or, with `JOB=1`, until it has handled the purchases that exist at its start.
//!
//! Run: `BROKERS=host:9092 cargo run --example enrich`
//! Dependencies: kafka-troupe, anyhow, tokio, tracing-subscriber (feature `env-filter`).

use kafka_troupe::{ConsumerConfig, ConsumerSystem, Json, Outgoing, Subscription, Table, Utf8};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").with_writer(std::io::stderr).init();
    let config = ConsumerConfig::builder()
        .bootstrap_servers(std::env::var("BROKERS").as_deref().unwrap_or("localhost:9092"))
        .group_id("enrich")
        .property("auto.offset.reset", "earliest")
        .build()?;
    // every process has all prices, while the group shares the purchases
    let prices = Table::<String, u32>::follow(config.clone(), "prices", (Utf8, Json::new())).await?;
    let builder = ConsumerSystem::builder(config);
    let output = builder.output();
    let purchases = Subscription::topic("purchases").streams(2).decoder(Json::<u32>::new());
    let purchases = purchases.handle_async(async move |purchase| {
        let article = String::from_utf8_lossy(purchase.key().unwrap_or_default());
        let mut price = prices.get(&*article)?; // on Err the purchase waits for the table
        if price.is_none() {
            prices.caught_up().await?; // the price may have been written just before the purchase
            price = prices.get(&*article)?;
        }
        let total = price.map(|cents| u64::from(cents) * u64::from(*purchase.decoded()));
        let receipt = total.map_or("not for sale".to_owned(), |cents| format!("{cents} cents"));
        println!("{} x {article}: {receipt}", purchase.decoded());
        output.emit(&purchase, Outgoing::to("receipts").key(purchase.key()).value(receipt))?;
        anyhow::Ok(())
    });
    let member = builder.subscription(purchases).spawn().await?;
    if std::env::var("JOB").is_ok_and(|it| it == "1") {
        member.run_to_end().await?;
    } else {
        member.run_until_terminated().await?.into_result()?;
    }
    Ok(())
}
