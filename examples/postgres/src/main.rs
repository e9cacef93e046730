//! A whole service: it takes invoices over HTTP, writes them to Kafka, and stores each exactly once in PostgreSQL. Its routes
//! and its sink share one pool. Troupe's `docs/database.md` explains it.
//!
//! With `cargo cluster up` and `cargo cluster samples` in the repository's root, run this in the example's folder:
//!
//! ```sh
//! export DATABASE=postgres://user@host/name
//! psql "$DATABASE" -f schema.sql
//! cargo run
//! curl -d 250 localhost:8080/invoices/alice; curl localhost:8080/invoices/alice
//! ```
//!
//! `BROKERS` or `ZOOKEEPER` names other servers than `localhost:9092`, and `LISTEN` another address than `127.0.0.1:8080`.

mod routes;

use std::time::Duration;

use kafka_troupe::producer::Producer;
use kafka_troupe::web::{self, Dashboard};
use kafka_troupe::{ConsumerSystem, Gather};
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use troupe_postgres_example::sink::Sink;
use troupe_postgres_example::{CALL_TIMEOUT, invoices, kafka_config, pool};

/// How long a load balancer needs to notice that the process is not ready.
const DEREGISTRATION: Duration = Duration::from_secs(2);
const PRODUCER_CLOSE: Duration = Duration::from_secs(2);

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_env_filter("warn").init();

    let pool = pool()?;
    let producer = Producer::spawn(kafka_config("postgres").build_producer()?).await?;

    let claiming = Sink::new(pool.clone());
    let storing = claiming.clone();
    let gather = Gather::records(500).wait(Duration::from_millis(200));
    let member = ConsumerSystem::builder(kafka_config("postgres").build()?)
        .stores_offsets()
        .on_assigned(async move |assigned| timeout(CALL_TIMEOUT, claiming.claim(assigned)).await?)
        .subscription(invoices().handle_gathered_async(gather, async move |batch| storing.store(batch).await))
        .spawn()
        .await?;

    let dashboard = Dashboard::new([member.clone()]).with_producers([producer.clone()]);
    let routes = routes::router(pool.clone(), producer.clone()).merge(web::probe_router("", &dashboard));

    let address = std::env::var("LISTEN").unwrap_or_else(|_| "127.0.0.1:8080".to_owned());
    let listener = TcpListener::bind(address).await?;
    println!("http://{}", listener.local_addr()?);

    let (stop_server, stopped) = oneshot::channel::<()>();
    let server = axum::serve(listener, routes).with_graceful_shutdown(async { stopped.await.unwrap_or(()) });
    let server = tokio::spawn(server.into_future());

    // 1. At SIGTERM, the member stores its last batch and leaves the group. From then on, `/readyz` fails.
    let outcome = member.run_until_terminated().await;

    // 2. The server takes requests until the load balancer sends none, and finishes them.
    sleep(DEREGISTRATION).await;
    drop(stop_server);
    server.await??;

    // 3. Nothing uses the producer or the pool any more.
    producer.close(PRODUCER_CLOSE).await?;
    pool.close().await;

    // 4. If the member has not ended cleanly, the process exits with an error.
    outcome?;
    Ok(())
}
