//! An actix-web application whose actor stores the Protobuf orders of the topic `sales` in SQLite. It serves
//! each customer's total at <http://127.0.0.1:8080/totals/NAME>, and the diagram of its actors at
//! <http://127.0.0.1:8080/troupe/>. Set `PORT` to use another port, and `DATABASE` to use another file than
//! `/tmp/ledger.sqlite`. `docs/actors.md` explains each part.
//!
//! Eight streams and the route share the actor. An order of 0 cents makes it panic. Troupe restarts it behind
//! the same address, only that order goes to `sales.dead`, and the totals stay right.
//!
//! Run: `ZOOKEEPER=host:2181 cargo run --features web --example actors`, or set `BROKERS=host:9092` for a broker group.
//! Dependencies: kafka-troupe (feature `web`), actix, actix-web, anyhow, prost, rusqlite, tracing-subscriber.

use std::time::Duration;

use actix::prelude::*;
use actix_web::error::ErrorServiceUnavailable;
use actix_web::{App, HttpServer, web};
use anyhow::Context as _;
use kafka_troupe::decoder::Protobuf;
use kafka_troupe::web::Dashboard;
use kafka_troupe::{
    ConsumerConfig, ConsumerSystem, FailurePolicy, HandlerResult, MarkError as _, Record, SharedActor,
    Subscription, Then,
};
use rusqlite::Connection;

/// An application would generate this type from its schema with `prost-build`.
#[derive(Clone, PartialEq, prost::Message)]
struct Order {
    #[prost(string, tag = "1")]
    customer: String,
    #[prost(uint64, tag = "2")]
    cents: u64,
}

/// Keeps nothing in memory, because a panic would lose it. It has a thread of its own, so it may block.
struct Ledger(Connection);

impl Ledger {
    fn open(path: &str) -> rusqlite::Result<Self> {
        let database = Connection::open(path)?;
        database.execute_batch(
            "pragma journal_mode = wal;
             create table if not exists orders (id text primary key, customer text, cents integer);
             create index if not exists by_customer on orders (customer)",
        )?;
        Ok(Self(database))
    }
}

impl Actor for Ledger {
    type Context = Context<Self>;
}

impl Handler<Record<Order>> for Ledger {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record<Order>, _: &mut Context<Self>) -> HandlerResult {
        let order = record.decoded();
        assert!(order.cents > 0, "an order of {} is free", order.customer);

        // A record that is delivered again has the same id, and so counts once.
        let row = (record.id().to_string(), &order.customer, i64::try_from(order.cents).permanent()?);
        self.0.execute("insert or ignore into orders values (?, ?, ?)", row).transient()?;
        Ok(())
    }
}

#[derive(Message)]
#[rtype(result = "rusqlite::Result<i64>")]
struct Total(String);

impl Handler<Total> for Ledger {
    type Result = rusqlite::Result<i64>;

    fn handle(&mut self, Total(customer): Total, _: &mut Context<Self>) -> Self::Result {
        let select = "select coalesce(sum(cents), 0) from orders where customer = ?";
        self.0.query_row(select, [customer], |row| row.get(0))
    }
}

async fn total(ledger: web::Data<Addr<Ledger>>, customer: web::Path<String>) -> actix_web::Result<String> {
    let reply = ledger.send(Total(customer.into_inner())).timeout(Duration::from_secs(2)).await;
    let cents = reply.map_err(ErrorServiceUnavailable)?.map_err(ErrorServiceUnavailable)?;
    Ok(cents.to_string())
}

#[actix::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").with_writer(std::io::stderr).init();

    let (address_property, address) = match std::env::var("BROKERS") {
        Ok(brokers) => ("bootstrap.servers", brokers),
        Err(_) => ("zookeeper.connect", std::env::var("ZOOKEEPER").context("set BROKERS or ZOOKEEPER")?),
    };
    let config = ConsumerConfig::builder().property(address_property, &address).group_id("ledger").build()?;

    let default_path = format!("{}/ledger.sqlite", std::env::temp_dir().display());
    let path = std::env::var("DATABASE").unwrap_or(default_path);
    let ledger = SharedActor::start(async move |_| Ledger::open(&path));

    let orders = Subscription::topic("sales")
        .streams(8)
        .decoder(Protobuf::<Order>::new())
        .on_failure(FailurePolicy::retry(1).then(Then::DeadLetter("sales.dead".into())))
        .handle_shared(&ledger);
    let member = ConsumerSystem::builder(config).subscription(orders).spawn().await?;

    let dashboard = Dashboard::new([member.clone()]).with_allowed_hosts(["127.0.0.1", "localhost"])?;
    let app = move || {
        App::new()
            .app_data(web::Data::new(ledger.address()))
            .route("/totals/{customer}", web::get().to(total))
            .service(kafka_troupe::web::scope("/troupe", &dashboard))
    };

    let port: u16 = match std::env::var("PORT") {
        Ok(port) => port.parse().context("invalid PORT")?,
        Err(_) => 8080,
    };
    let server = HttpServer::new(app).workers(1).bind(("127.0.0.1", port))?;
    println!("http://{}/troupe/", server.addrs()[0]);

    // Ctrl-C or SIGTERM stops both. The ledger ends only after the member has drained.
    let server = actix::spawn(server.run());
    member.run_until_terminated().await?;
    server.await??;
    Ok(())
}
