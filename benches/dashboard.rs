//! What it costs to watch a group of 50 members whose dashboards are peers.
//!
//! `cargo bench --bench dashboard` runs against a real broker for about three minutes, and prints a Markdown table. Results are
//! kept in `benches/RESULTS.md`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use axum::body::HttpBody as _;
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use futures_util::future::{join_all, try_join_all};
use kafka_troupe::web::{Dashboard, Peers, router};
use kafka_troupe::{ConsumerConfig, ConsumerHandle, ConsumerSystem, Subscription};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::sleep;
use troupe_cluster::{Cluster, KafkaVersion, until_async};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const MEMBERS: usize = 50;
const PARTITIONS: usize = 500;
const MEASURED: Duration = Duration::from_secs(20);
/// Long enough for the dashboards to notice that their pages are closed.
const REST: Duration = Duration::from_secs(7);

struct Case {
    name: &'static str,
    pages: usize,
    /// The pages are spread over this many members.
    serving_members: usize,
    hung_peers: usize,
}

const CASES: [Case; 5] = [
    Case { name: "No page", pages: 0, serving_members: 1, hung_peers: 0 },
    Case { name: "1 page", pages: 1, serving_members: 1, hung_peers: 0 },
    Case { name: "20 pages of one member", pages: 20, serving_members: 1, hung_peers: 0 },
    Case { name: "20 pages of 5 members", pages: 20, serving_members: 5, hung_peers: 0 },
    Case { name: "1 page, 10 peers hang", pages: 1, serving_members: 1, hung_peers: 10 },
];

/// The reports that all dashboards have been asked for.
#[derive(Default)]
struct Traffic {
    requests: AtomicU64,
    bytes: AtomicU64,
}

struct Replica {
    member: ConsumerHandle,
    address: SocketAddr,
    is_hung: Arc<AtomicBool>,
}

fn main() -> Result {
    if !std::env::args().any(|argument| argument == "--bench") {
        println!("nothing to test: this is run by `cargo bench --bench dashboard`");
        return Ok(());
    }

    tokio::runtime::Runtime::new()?.block_on(compare())
}

async fn compare() -> Result {
    let cluster = Cluster::start(KafkaVersion::V4_4_0, 1)?;
    cluster.create_topic("orders", PARTITIONS as i32, 1)?;
    let traffic = Arc::default();
    let replicas = start_replicas(&cluster, &traffic).await?;

    println!("| Case | Requests to peers/s | kB/s from peers | CPU | First event, ms | `/readyz`, ms |");
    println!("|---|---|---|---|---|---|");

    let mut unwatched_cpu = None;
    for case in &CASES {
        for (number, replica) in replicas.iter().rev().enumerate() {
            replica.is_hung.store(number < case.hung_peers, Relaxed);
        }
        sleep(REST).await;
        measure(case, &replicas, &traffic, &mut unwatched_cpu).await?;
    }

    join_all(replicas.iter().map(|replica| replica.member.shutdown())).await;
    Ok(())
}

async fn start_replicas(cluster: &Cluster, traffic: &Arc<Traffic>) -> Result<Vec<Replica>> {
    let listeners = try_join_all((0..MEMBERS).map(|_| TcpListener::bind("127.0.0.1:0"))).await?;
    let addresses = listeners.iter().map(TcpListener::local_addr).collect::<std::io::Result<Vec<_>>>()?;
    let peers = Peers::list(addresses.iter().map(|address| format!("http://{address}")));

    let mut replicas = Vec::new();
    for (listener, address) in listeners.into_iter().zip(addresses) {
        let config =
            ConsumerConfig::builder().bootstrap_servers(cluster.bootstrap()).group_id("billing").build()?;
        let orders = Subscription::topic("orders").streams(2).handle_async(async |_| anyhow::Ok(()));
        let member = ConsumerSystem::builder(config).subscription(orders).spawn().await?;

        let dashboard = Dashboard::new([member.clone()]).with_peers(peers.clone())?;
        let is_hung = Arc::default();
        tokio::spawn(axum::serve(listener, counting_routes(&dashboard, traffic, &is_hung)).into_future());
        replicas.push(Replica { member, address, is_hung });
    }

    for replica in &replicas {
        let has_share = async || {
            replica.member.status().await.is_ok_and(|status| status.partitions.len() == PARTITIONS / MEMBERS)
        };
        until_async("the group has settled", has_share).await;
    }
    Ok(replicas)
}

/// The dashboard's routes, which count the peers' requests and hang on demand.
fn counting_routes(dashboard: &Dashboard, traffic: &Arc<Traffic>, is_hung: &Arc<AtomicBool>) -> axum::Router {
    let traffic = Arc::clone(traffic);
    let is_hung = Arc::clone(is_hung);

    router("", dashboard).layer(from_fn(move |request: Request, next: Next| {
        let traffic = Arc::clone(&traffic);
        let is_hung = is_hung.load(Relaxed);

        async move {
            if request.uri().path() != "/troupe-peer" {
                return next.run(request).await;
            }

            traffic.requests.fetch_add(1, Relaxed);
            if is_hung {
                std::future::pending::<()>().await;
            }

            let response = next.run(request).await;
            traffic.bytes.fetch_add(response.body().size_hint().lower(), Relaxed);
            response
        }
    }))
}

async fn measure(
    case: &Case,
    replicas: &[Replica],
    traffic: &Traffic,
    unwatched_cpu: &mut Option<f64>,
) -> Result {
    let mut pages = JoinSet::new();
    let mut first_events = Vec::new();
    for page in 0..case.pages {
        first_events.push(open_page(replicas[page % case.serving_members].address, &mut pages).await?);
    }
    sleep(Duration::from_secs(3)).await;

    traffic.requests.store(0, Relaxed);
    traffic.bytes.store(0, Relaxed);
    let began = Instant::now();
    let cpu_before = cpu_seconds()?;

    let mut probes = Vec::new();
    while began.elapsed() < MEASURED {
        probes.push(probe(replicas[0].address).await?);
        sleep(Duration::from_millis(230)).await;
    }

    let seconds = began.elapsed().as_secs_f64();
    let cpu = (cpu_seconds()? - cpu_before) / seconds;
    let requests = traffic.requests.load(Relaxed) as f64 / seconds;
    let kilobytes = traffic.bytes.load(Relaxed) as f64 / 1e3 / seconds;
    let cpu_ratio = cpu / *unwatched_cpu.get_or_insert(cpu);

    let first_event =
        first_events.first().map(|time| format!("{:.0}", time.as_secs_f64() * 1e3)).unwrap_or_default();
    probes.sort();
    let probe = probes[probes.len() / 2].as_secs_f64() * 1e3;

    println!(
        "| {} | {requests:.1} | {kilobytes:.0} | {cpu_ratio:.2} | {first_event} | {probe:.1} |",
        case.name
    );
    Ok(())
}

async fn request(address: SocketAddr, path: &str) -> Result<TcpStream> {
    let mut socket = TcpStream::connect(address).await?;
    let request = troupe_http::Request::new("GET", &address.to_string(), path);
    socket.write_all(request.to_string().as_bytes()).await?;
    Ok(socket)
}

/// Reads a page's events until `pages` is dropped. Returns the time until the first.
async fn open_page(address: SocketAddr, pages: &mut JoinSet<()>) -> Result<Duration> {
    let began = Instant::now();
    let mut lines = BufReader::new(request(address, "/events").await?).lines();
    while !lines.next_line().await?.ok_or("the events have ended")?.starts_with("data:") {}

    pages.spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
    Ok(began.elapsed())
}

async fn probe(address: SocketAddr) -> Result<Duration> {
    let began = Instant::now();
    let mut response = String::new();
    request(address, "/readyz").await?.read_to_string(&mut response).await?;

    let status = troupe_http::Response::parse(response.as_bytes()).status;
    if status == 200 { Ok(began.elapsed()) } else { Err(response.into()) }
}

/// The CPU time of all members, dashboards and pages.
fn cpu_seconds() -> Result<f64> {
    let usage = getrusage(UsageWho::RUSAGE_SELF)?;
    Ok((usage.user_time() + usage.system_time()).num_microseconds() as f64 / 1e6)
}
