//! Serves the running totals of the topic `transfers` (key: customer, value: cents) over HTTP, from any number of
//! processes. Each partition's actor keeps its totals in memory, and stores them with their offset in one snapshot file,
//! so every transfer counts exactly once, even after `kill -9`.
//!
//! `GET /totals/alice` returns a number, or 421 with the owner's name if another process holds the key. `?after=OFFSET`
//! waits for that record. The dashboard is at `/troupe/`.
//!
//! Run: `BROKERS=host:9092 PORT=8081 cargo run --example totals`, and again with another port. Set `ZOOKEEPER=host:2181`
//! instead for a ZooKeeper group. All processes share the folder `STATE`; `TOPIC` selects another topic.
//! Dependencies: kafka-troupe (feature `axum`), actix, anyhow, axum, serde, serde_json, tokio, tracing-subscriber.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Write as _};
use std::path::PathBuf;
use std::time::Duration;
use std::{env, fs};

use actix::prelude::*;
use anyhow::Context as _;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::{Router, routing};
use kafka_troupe::error::AskError;
use kafka_troupe::web::{self, Dashboard};
use kafka_troupe::{
    ConsumerConfig, ConsumerHandle, ConsumerSystem, Flush, HandlerError, HandlerResult, PartitionClaim,
    Record, Subscription,
};
use serde::{Deserialize, Serialize};

/// The totals of all records before the offset `next`.
#[derive(Default, Serialize, Deserialize)]
struct Snapshot {
    next: i64,
    totals: BTreeMap<String, i64>,
}

struct Totals {
    claim: PartitionClaim,
    file: PathBuf,
    state: Snapshot,
}

impl Totals {
    fn load(claim: PartitionClaim, folder: &std::path::Path) -> anyhow::Result<Self> {
        // a recreated topic has another id, and so starts without totals
        let id = claim.topic_id().map_or(0, |id| u128::from_be_bytes(id.0));
        let file = folder.join(format!("{}-{id:x}-{}.json", claim.topic(), claim.partition()));

        let state = match fs::read(&file) {
            Ok(bytes) => serde_json::from_slice(&bytes).with_context(|| file.display().to_string())?,
            Err(error) if error.kind() == ErrorKind::NotFound => Snapshot::default(),
            Err(error) => return Err(error.into()),
        };

        claim.start_at(state.next);
        Ok(Self { claim, file, state })
    }
}

impl Actor for Totals {
    type Context = Context<Self>;
}

impl Handler<Record> for Totals {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        let cents: i64 = record.text().parse().map_err(HandlerError::permanent)?;
        let customer = String::from_utf8_lossy(record.key().unwrap_or_default());

        *self.state.totals.entry(customer.into_owned()).or_default() += cents;
        self.state.next = record.offset() + 1;

        // the record is only in memory, so its offset must not be committed before the next flush
        self.claim.defer(&record);
        Ok(())
    }
}

impl Handler<Flush> for Totals {
    type Result = HandlerResult;

    /// A suspended former owner may still replace the file with its older snapshot. That costs only a longer replay.
    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        // write another file first, so that a crash leaves a whole snapshot
        let temporary = self.file.with_extension(std::process::id().to_string());
        let mut file = fs::File::create(&temporary)?;
        file.write_all(&serde_json::to_vec(&self.state)?)?;
        file.sync_all()?;

        fs::rename(temporary, &self.file)?;
        Ok(())
    }
}

#[derive(Message)]
#[rtype(result = "i64")]
struct TotalOf(String);

impl Handler<TotalOf> for Totals {
    type Result = i64;

    fn handle(&mut self, TotalOf(customer): TotalOf, _: &mut Context<Self>) -> i64 {
        self.state.totals.get(&customer).copied().unwrap_or(0)
    }
}

/// What the route needs to find a customer's actor.
#[derive(Clone)]
struct Service {
    member: ConsumerHandle,
    topic: String,
}

/// The query of a request that waits for the record at an offset.
#[derive(Deserialize)]
struct Wait {
    after: Option<i64>,
}

async fn total(
    State(service): State<Service>,
    Path(customer): Path<String>,
    Query(wait): Query<Wait>,
) -> (StatusCode, String) {
    let mut ask = service.member.ask_key::<Totals>(&service.topic, &customer).caught_up();
    if let Some(offset) = wait.after {
        ask = ask.after(offset);
    }

    match ask.send(TotalOf(customer)).await {
        Ok(total) => (StatusCode::OK, format!("{total}\n")),
        Err(error @ AskError::NotOwner { .. }) => (StatusCode::MISDIRECTED_REQUEST, format!("{error}\n")),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").with_writer(std::io::stderr).init();

    let port: u16 = match env::var("PORT") {
        Ok(port) => port.parse().context("invalid PORT")?,
        Err(_) => 8080,
    };
    let listener = tokio::net::TcpListener::bind(("127.0.0.1", port)).await?;

    let topic = env::var("TOPIC").unwrap_or_else(|_| "transfers".to_owned());
    let folder = match env::var_os("STATE") {
        Some(folder) => PathBuf::from(folder),
        None => env::temp_dir().join("troupe-totals"),
    };
    fs::create_dir_all(&folder)?;

    // the error of a former owner names the new one, so the name says where to ask
    let name = format!("port-{}", listener.local_addr()?.port());
    let config = ConsumerConfig::builder().group_id(format!("totals-{topic}"));
    let config = match env::var("BROKERS") {
        Ok(brokers) => config
            .bootstrap_servers(brokers)
            .property("client.id", &name)
            .property("session.timeout.ms", "10000"),
        Err(_) => {
            let address = env::var("ZOOKEEPER").context("set BROKERS or ZOOKEEPER")?;
            config.zookeeper_connect(address).property("consumer.id", &name)
        }
    };
    let config = config.build()?;

    let totals = Subscription::topic(&topic)
        .flush_after(Duration::from_secs(5))
        .handle_partitions(async move |claim| Totals::load(claim, &folder));
    let member = ConsumerSystem::builder(config).stores_offsets().subscription(totals).spawn().await?;

    let dashboard = Dashboard::new([member.clone()]).with_allowed_hosts(["127.0.0.1", "localhost"])?;
    let app = Router::new()
        .route("/totals/{customer}", routing::get(total))
        .with_state(Service { member: member.clone(), topic })
        .merge(web::router("/troupe", &dashboard));

    println!("http://{}/totals/alice", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, app).into_future());

    member.run_until_terminated().await?;
    Ok(())
}
