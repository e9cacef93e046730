//! One replica of the service that the dashboard's tests put behind nginx.
//!
//! Its handler fails for a value that begins with `bad`, until the file `REPAIRED` contains that value. The value `total` emits
//! a total that its topic rejects.

use std::env::var;

use kafka_troupe::config::{Store, TlsConfig};
use kafka_troupe::producer::Outgoing;
use kafka_troupe::web::{Dashboard, Peers, router};
use kafka_troupe::{
    ConsumerConfig, ConsumerSystem, FailurePolicy, HandlerResult, Record, Subscription, Then,
};

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let topic = var("TOPIC")?;
    let builder = ConsumerSystem::builder(ConsumerConfig::builder().env("KAFKA").build()?);

    let output = builder.output();
    let totals = format!("{topic}.totals");
    let repaired = var("REPAIRED")?;
    let handle = async move |record: Record| -> HandlerResult {
        let value = record.text();
        if value == "total" {
            output.emit_total(&record, Outgoing::to(totals.as_str()).value(vec![b'x'; 2_000]))?;
        }
        if value.starts_with("bad") && std::fs::read_to_string(&repaired)? != value {
            return Err(format!("no customer in {value}").into());
        }
        Ok(())
    };

    let orders = Subscription::topic(&topic)
        .on_failure(FailurePolicy::retry(0).then(Then::StopPartition))
        .handle_async(handle);
    let member = builder.subscription(orders).spawn().await?;

    let mut dashboard = Dashboard::new([member.clone()]).with_token("reader")?.with_actions("s3cret")?;
    if let Ok(url) = var("PEERS_DNS") {
        dashboard = dashboard.with_peers(Peers::dns(url))?;
    }
    if let Ok(urls) = var("PEERS") {
        let tls = TlsConfig::default().truststore(Store::file(var("PEERS_CA")?));
        dashboard = dashboard.with_peers(Peers::list(urls.split(',')).with_tls(tls))?;
    }

    let routes: axum::Router = router("/troupe", &dashboard);
    let listener = tokio::net::TcpListener::bind(var("LISTEN")?).await?;
    tokio::spawn(axum::serve(listener, routes).into_future());

    member.run_until_terminated().await?.into_result()?;
    Ok(())
}
