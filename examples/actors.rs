//! An actix-web application whose actor adds up the Protobuf orders of the topic `sales`. It serves each customer's total
//! at <http://127.0.0.1:8080/totals/NAME>, and the diagram of its actors at <http://127.0.0.1:8080/troupe/>. Set `PORT` to
//! use another port. `docs/actors.md` explains each part.
//!
//! Eight streams share the actor. An order of 0 cents makes it panic. The application replaces it, and only that
//! order goes to `sales.dead`.
//!
//! Run: `ZOOKEEPER=host:2181 cargo run --features web --example actors`, or set `BROKERS=host:9092` for a broker group.
//! Dependencies: kafka-troupe (feature `web`), actix, actix-web, anyhow, prost, tokio, tracing-subscriber.

use std::collections::BTreeMap;
use std::time::Duration;

use actix::prelude::*;
use actix_web::error::ErrorServiceUnavailable;
use actix_web::{App, HttpServer, web};
use anyhow::Context as _;
use kafka_troupe::decoder::Protobuf;
use kafka_troupe::web::Dashboard;
use kafka_troupe::{
    Attach, ConsumerConfig, ConsumerHandle, ConsumerSystem, FailurePolicy, HandlerResult, Record,
    Subscription, Then,
};
use tokio::sync::watch;

const TOPIC: &str = "sales";

/// An application would generate this type from its schema with `prost-build`.
#[derive(Clone, PartialEq, prost::Message)]
struct Order {
    #[prost(string, tag = "1")]
    customer: String,
    #[prost(uint64, tag = "2")]
    cents: u64,
}

/// The total of each customer, since this actor started.
#[derive(Default)]
struct Ledger(BTreeMap<String, u64>);

impl Actor for Ledger {
    type Context = Context<Self>;
}

impl Handler<Attach<Self>> for Ledger {
    type Result = ();

    fn handle(&mut self, attach: Attach<Self>, ctx: &mut Context<Self>) {
        attach.to(ctx);
    }
}

impl Handler<Record<Order>> for Ledger {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record<Order>, _: &mut Context<Self>) -> HandlerResult {
        let order = record.into_decoded();
        assert!(order.cents > 0, "an order of {} is free", order.customer);

        println!("{} has paid {} cents", order.customer, order.cents);
        *self.0.entry(order.customer).or_default() += order.cents;
        Ok(())
    }
}

/// Asks for the total of a customer, in cents.
#[derive(Message)]
#[rtype(result = "u64")]
struct Total(String);

impl Handler<Total> for Ledger {
    type Result = u64;

    fn handle(&mut self, Total(customer): Total, _: &mut Context<Self>) -> u64 {
        self.0.get(&customer).copied().unwrap_or(0)
    }
}

/// The address of the current ledger.
type CurrentLedger = watch::Sender<Addr<Ledger>>;

async fn total(current: web::Data<CurrentLedger>, customer: web::Path<String>) -> actix_web::Result<String> {
    let ledger = current.borrow().clone();
    let cents = ledger.send(Total(customer.into_inner())).await.map_err(ErrorServiceUnavailable)?;

    Ok(cents.to_string())
}

/// Starts a new ledger whenever the current one has ended.
async fn supervise(member: ConsumerHandle, current: CurrentLedger) {
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        if current.borrow().connected() {
            continue;
        }

        let ledger = Ledger::default().start();
        current.send_replace(ledger.clone());
        if let Err(error) = member.replace_actor(TOPIC, ledger).await {
            eprintln!("the ledger was not replaced: {error}");
            return;
        }
    }
}

#[actix::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").with_writer(std::io::stderr).init();

    let (address_property, address) = match std::env::var("BROKERS") {
        Ok(brokers) => ("bootstrap.servers", brokers),
        Err(_) => ("zookeeper.connect", std::env::var("ZOOKEEPER").context("set BROKERS or ZOOKEEPER")?),
    };
    let config = ConsumerConfig::builder().property(address_property, &address).group_id("ledger").build()?;

    let ledger = Ledger::default().start();
    let orders = Subscription::topic(TOPIC)
        .streams(8)
        .decoder(Protobuf::<Order>::new())
        .on_failure(FailurePolicy::retry(1).then(Then::DeadLetter("sales.dead".into())))
        .attach_to(ledger.clone());
    let member = ConsumerSystem::builder(config).subscription(orders).spawn().await?;

    let current = CurrentLedger::new(ledger);
    actix::spawn(supervise(member.clone(), current.clone()));

    let dashboard = Dashboard::new([member.clone()]).with_allowed_hosts(["127.0.0.1", "localhost"])?;
    let app = move || {
        App::new()
            .app_data(web::Data::new(current.clone()))
            .route("/totals/{customer}", web::get().to(total))
            .service(kafka_troupe::web::scope("/troupe", &dashboard))
    };

    let port: u16 = match std::env::var("PORT") {
        Ok(port) => port.parse().context("invalid PORT")?,
        Err(_) => 8080,
    };
    let server = HttpServer::new(app).workers(1).bind(("127.0.0.1", port))?;
    println!("http://{}/troupe/", server.addrs()[0]);

    // Ctrl-C or SIGTERM stops both
    let server = actix::spawn(server.run());
    member.run_until_terminated().await?;
    server.await??;
    Ok(())
}
