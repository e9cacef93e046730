//! An actix-web application that counts the records of the topic `clicks`. Next to its own route, it serves health
//! checks, metrics and the dashboard at <http://127.0.0.1:8080/troupe/>. Set `PORT` to use another port,
//! `DASHBOARD_TOKEN` to require a login and show the handler's errors, and `ACTION_TOKEN` to let an operator
//! pause partitions and clear records.
//!
//! Run: `BROKERS=host:9092 cargo run --example web`, or set `ZOOKEEPER=host:2181` for a ZooKeeper group.
//! Dependencies: kafka-troupe (feature `web`), actix, actix-web, anyhow, tracing-subscriber.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use actix::prelude::*;
use actix_web::{App, HttpServer, web};
use anyhow::Context as _;
use kafka_troupe::web::Dashboard;
use kafka_troupe::{ConsumerConfig, ConsumerSystem, HandlerResult, Record, Subscription};

#[derive(Clone, Default)]
struct Clicks(Arc<AtomicU64>);

impl Actor for Clicks {
    type Context = Context<Self>;
}

impl Handler<Record> for Clicks {
    type Result = HandlerResult;

    fn handle(&mut self, _: Record, _: &mut Context<Self>) -> HandlerResult {
        self.0.fetch_add(1, Relaxed);
        Ok(())
    }
}

async fn count(clicks: web::Data<Clicks>) -> String {
    format!("{} clicks\n", clicks.0.load(Relaxed))
}

#[actix::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").with_writer(std::io::stderr).init();

    let (address_property, address) = match std::env::var("BROKERS") {
        Ok(brokers) => ("bootstrap.servers", brokers),
        Err(_) => ("zookeeper.connect", std::env::var("ZOOKEEPER").context("set BROKERS or ZOOKEEPER")?),
    };
    let config = ConsumerConfig::builder().property(address_property, &address).group_id("web").build()?;

    // the clones share one counter
    let clicks = Clicks::default();
    let handler = clicks.clone();
    let subscription = Subscription::topic("clicks").streams(2).handle(move || handler.clone());
    let member = ConsumerSystem::builder(config).subscription(subscription).spawn().await?;

    let mut dashboard = Dashboard::new([member.clone()]).with_allowed_hosts(["127.0.0.1", "localhost"])?;
    if let Ok(token) = std::env::var("DASHBOARD_TOKEN") {
        dashboard = dashboard.with_token(token)?;
    }
    if let Ok(token) = std::env::var("ACTION_TOKEN") {
        dashboard = dashboard.with_actions(token)?;
    }
    let app = move || {
        App::new()
            .app_data(web::Data::new(clicks.clone()))
            .route("/", web::get().to(count))
            .service(kafka_troupe::web::scope("/troupe", &dashboard))
    };

    let port: u16 = match std::env::var("PORT") {
        Ok(port) => port.parse().context("invalid PORT")?,
        Err(_) => 8080,
    };
    let server = HttpServer::new(app).workers(1).bind(("127.0.0.1", port))?;
    println!("http://{}/troupe/", server.addrs()[0]);

    // the probes are served while the member joins its group; Ctrl-C or SIGTERM stops both
    let server = actix::spawn(server.run());
    member.run_until_terminated().await?;
    server.await??;
    Ok(())
}
