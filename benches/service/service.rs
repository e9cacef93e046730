//! The service that is measured. It is like the program of `docs/actors.md`, but also keeps its totals in
//! memory, reads a second topic, and has a route for its figures.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use actix::prelude::*;
use actix_web::error::ErrorServiceUnavailable;
use actix_web::{App, HttpServer, web};
use kafka_troupe::decoder::Protobuf;
use kafka_troupe::web::Dashboard;
use kafka_troupe::{
    ConsumerConfig, ConsumerHandle, ConsumerSystem, FailurePolicy, SharedActor, Subscription, Then,
};
use serde::{Deserialize, Serialize};

use crate::Result;
use crate::database::Database;
use crate::ledger::{Ledger, Total, Usage, Work};
use crate::orders::{Backlog, DEAD_LETTERS, Order, PARTITIONS, TOPICS};
use crate::timer::Timer;

/// Without a token, `/readyz` hides the cause of a fault.
pub const TOKEN: &str = "benchmark";
/// How long a request waits for the ledger.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Serialize, Deserialize)]
pub struct Settings {
    pub zookeeper: String,
    pub group: String,
    pub database: PathBuf,
    pub retries: u32,
    pub work: Work,
    /// How long a query blocks the ledger.
    pub query_time: Duration,
}

impl Settings {
    /// The settings of a new group, with three retries and quick queries.
    pub fn new(backlog: &Backlog, database: &Database, work: Work) -> Self {
        Self {
            zookeeper: backlog.cluster.zookeeper_connect(),
            group: format!("ledger-{:x}", fastrand::u64(..)),
            database: database.path().to_owned(),
            retries: 3,
            work,
            query_time: Duration::ZERO,
        }
    }
}

/// What the service has measured since its start.
#[derive(Serialize, Deserialize)]
pub struct Figures {
    pub uptime: Duration,
    pub usage: Usage,
    pub restarts: u64,
    /// The greatest lateness of a timer on the main thread.
    pub lateness: Duration,
}

/// The sources of the [`Figures`]. None needs the ledger to run.
struct Meters {
    started: Instant,
    usage: Arc<Mutex<Usage>>,
    member: ConsumerHandle,
    timer: Timer,
}

async fn figures(meters: web::Data<Meters>) -> web::Json<Figures> {
    let shared = meters.member.actor_metrics().into_iter().find_map(|actor| actor.shared);

    web::Json(Figures {
        uptime: meters.started.elapsed(),
        usage: *meters.usage.lock().unwrap(),
        restarts: shared.map_or(0, |ledger| ledger.restarts),
        lateness: meters.timer.greatest_lateness(),
    })
}

async fn total(ledger: web::Data<Addr<Ledger>>, customer: web::Path<String>) -> actix_web::Result<String> {
    let cents = ledger.send(Total(customer.into_inner())).timeout(QUERY_TIMEOUT).await;
    Ok(cents.map_err(ErrorServiceUnavailable)?.to_string())
}

/// Runs the service until SIGTERM. It prints its address, and a line at the ledger's first record.
pub async fn serve(settings: Settings) -> Result {
    let filter = std::env::var("RUST_LOG").unwrap_or_else(|_| "warn".to_owned());
    tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).with_writer(std::io::stderr).init();

    let (started, timer) = (Instant::now(), Timer::start());

    let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
    println!("{}", listener.local_addr()?);

    let usage = Arc::<Mutex<Usage>>::default();
    let ledger = SharedActor::start({
        let (settings, usage) = (settings.clone(), Arc::clone(&usage));
        async move |_| Ledger::load(&settings, Arc::clone(&usage))
    });

    let config = ConsumerConfig::builder().zookeeper_connect(&settings.zookeeper).group_id(&settings.group);
    let mut builder = ConsumerSystem::builder(config.build()?);
    for topic in TOPICS {
        let orders = Subscription::topic(topic)
            .streams(PARTITIONS)
            .decoder(Protobuf::<Order>::new())
            .on_failure(FailurePolicy::retry(settings.retries).then(Then::DeadLetter(DEAD_LETTERS.into())))
            .handle_shared(&ledger);
        builder = builder.subscription(orders);
    }
    let member = builder.spawn().await?;

    let address = web::Data::new(ledger.address());
    let meters = web::Data::new(Meters { started, usage, member: member.clone(), timer });
    let dashboard = Dashboard::new([member.clone()]).with_token(TOKEN)?;
    let app = move || {
        App::new()
            .app_data(address.clone())
            .app_data(meters.clone())
            .route("/totals/{customer}", web::get().to(total))
            .route("/figures", web::get().to(figures))
            .service(kafka_troupe::web::scope("/troupe", &dashboard))
    };
    let server = actix::spawn(HttpServer::new(app).workers(1).listen(listener)?.run());

    member.run_until_terminated().await?;
    Ok(server.await??)
}
