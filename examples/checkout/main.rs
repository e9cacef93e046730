//! Joins orders and payments, and cancels each order that is not paid within `LIMIT` seconds (default 900). The results are the
//! same through `kill -9`, rebalances and downtime, if each record reaches its broker within `MARGIN` seconds. The default of 120 is
//! the Java producer's `delivery.timeout.ms`.
//!
//! The topic `orders` has the order's id as its key, and `payments` has values such as `{"order":"17"}`. `checkout-results` gets
//! `paid` or `cancelled` for each order, and `refunded` for a payment that is late or has no order. The dashboard is at `/troupe/`.
//!
//! Create those topics, `checkout`, and `checkout-state` with `cleanup.policy=compact` and the partitions of `checkout`.
//! Run: `BROKERS=host:9092 PORT=8081 cargo run --example checkout`, and again with another port. `PREFIX` begins all names.
//! Dependencies: kafka-troupe (features `axum` and `state`), actix, anyhow, axum, serde, tokio, tracing-subscriber.

mod joining;

use std::env;
use std::time::Duration;

use anyhow::Context as _;
use kafka_troupe::web::{self, Dashboard};
use kafka_troupe::{ConsumerConfig, ConsumerSystem};

use joining::Shop;

fn number_from_env(name: &str, default: u16) -> anyhow::Result<u16> {
    match env::var(name) {
        Ok(text) => text.parse().with_context(|| format!("{name} must be a number up to 65535")),
        Err(_) => Ok(default),
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").with_writer(std::io::stderr).init();

    let listener = tokio::net::TcpListener::bind(("127.0.0.1", number_from_env("PORT", 8080)?)).await?;
    let limit = Duration::from_secs(number_from_env("LIMIT", 900)?.into());
    let margin = Duration::from_secs(number_from_env("MARGIN", 120)?.into());
    let shop = Shop::new(&env::var("PREFIX").unwrap_or_default(), limit, margin);

    let config = ConsumerConfig::builder()
        .bootstrap_servers(env::var("BROKERS").context("set BROKERS")?)
        .group_id(&shop.checkout)
        .exactly_once(true)
        // The report of a stalled source names its owner by this id.
        .property("client.id", &format!("port-{}", listener.local_addr()?.port()))
        .property("session.timeout.ms", "10000")
        .build()?;
    let member = shop.subscribe(ConsumerSystem::builder(config)).spawn().await?;

    let dashboard = Dashboard::new([member.clone()]).with_allowed_hosts(["127.0.0.1", "localhost"])?;
    println!("http://{}/troupe/", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, web::router("/troupe", &dashboard)).into_future());

    member.run_until_terminated().await?;
    Ok(())
}
