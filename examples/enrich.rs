//! Joins the topic `purchases` with a table of the compacted topic `prices`, and writes the totals to `receipts`. A price
//! has an article as its key and cents as its value. A purchase has an article as its key and a quantity as its value.
//!
//! The example runs until Ctrl-C or, with `JOB=1`, until it has handled the purchases that exist at its start.
//!
//! Run: `BROKERS=host:9092 cargo run --example enrich`
//! Dependencies: kafka-troupe, anyhow, tokio, tracing-subscriber (feature `env-filter`).

use kafka_troupe::decoder::{Json, Utf8};
use kafka_troupe::producer::Outgoing;
use kafka_troupe::{ConsumerConfig, ConsumerSystem, Subscription, Table};

/// Returns an article's price in cents. If the table cannot answer, its error makes the purchase wait and be retried.
async fn price_of(prices: &Table<String, u32>, article: &str) -> anyhow::Result<Option<u32>> {
    if let Some(cents) = prices.get(article)? {
        return Ok(Some(cents));
    }

    // the price may have been written just before the purchase
    prices.caught_up().await?;
    Ok(prices.get(article)?)
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").with_writer(std::io::stderr).init();

    let brokers = std::env::var("BROKERS").unwrap_or_else(|_| "localhost:9092".to_owned());
    let config = ConsumerConfig::builder().bootstrap_servers(brokers).group_id("enrich").build()?;

    // every process has all prices, while the group shares the purchases
    let prices = Table::<String, u32>::follow(config.clone(), "prices", (Utf8, Json::new())).await?;

    let builder = ConsumerSystem::builder(config);
    let output = builder.output();

    let purchases = Subscription::topic("purchases").streams(2).decoder(Json::<u32>::new());
    let purchases = purchases.handle_async(async move |purchase| {
        let article = String::from_utf8_lossy(purchase.key().unwrap_or_default());
        let quantity = *purchase.decoded();

        let receipt = match price_of(&prices, &article).await? {
            Some(cents) => format!("{} cents", u64::from(cents) * u64::from(quantity)),
            None => "not for sale".to_owned(),
        };
        println!("{quantity} x {article}: {receipt}");

        output.emit(&purchase, Outgoing::to("receipts").key(purchase.key()).value(receipt))?;
        anyhow::Ok(())
    });
    let member = builder.subscription(purchases).spawn().await?;

    let is_job = std::env::var("JOB").is_ok_and(|value| value == "1");
    if is_job {
        member.run_to_end().await?;
    } else {
        member.run_until_terminated().await?;
    }
    Ok(())
}
