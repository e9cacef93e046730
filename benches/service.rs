//! How an attached actor with a backlog affects the other work of its thread: the timers and the signals of a web service.
//!
//! `cargo bench --bench service` runs against a real broker for about a minute, and prints a Markdown table. Results are
//! kept in `benches/RESULTS.md`.

use std::cell::Cell;
use std::process::Command;
use std::rc::Rc;
use std::time::{Duration, Instant};

use actix::prelude::*;
use actix_web::{App, HttpServer};
use clap::Parser;
use kafka_troupe::web::Dashboard;
use kafka_troupe::{Attach, ConsumerConfig, ConsumerSystem, HandlerResult, Record, Subscription};
use troupe_cluster::{Cluster, KafkaVersion, Process, ProduceRecord};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const TOPIC: &str = "sales";
const STREAMS: u32 = 8;
/// How long each call blocks the thread.
const CALL: Duration = Duration::from_millis(5);
/// Enough for 40 s.
const BACKLOG: usize = 8_000;
const TIMER: Duration = Duration::from_secs(1);
/// The time from the first call to SIGTERM.
const MEASURED: Duration = Duration::from_secs(10);

/// What the service prints at its first call.
const FIRST_CALL: &str = "first call";

#[derive(Parser)]
struct Arguments {
    /// How often the service is started
    #[arg(long, default_value_t = 3)]
    runs: u32,
    /// Runs the service itself, with this ZooKeeper
    #[arg(long, hide = true, requires = "group")]
    zookeeper: Option<String>,
    /// The service's group
    #[arg(long, hide = true)]
    group: Option<String>,
    /// What `cargo bench` adds
    #[arg(long, hide = true)]
    bench: bool,
}

fn main() -> Result {
    if !std::env::args().any(|argument| argument == "--bench") {
        println!("nothing to test: this is run by `cargo bench --bench service`");
        return Ok(());
    }

    match Arguments::parse() {
        Arguments { zookeeper: Some(zookeeper), group: Some(group), .. } => {
            System::new().block_on(serve(&zookeeper, &group))
        }
        Arguments { runs, .. } => measure_runs(runs),
    }
}

fn measure_runs(runs: u32) -> Result {
    let cluster = Cluster::start(KafkaVersion::V3_9_1, 1)?;
    cluster.create_topic(TOPIC, STREAMS as i32, 1)?;
    cluster.produce(TOPIC, (0..BACKLOG).map(|number| ProduceRecord::value(format!("{number:0100}"))))?;

    println!("| Run | A timer of 1 s is late by at most, s | From SIGTERM to the exit, s | Calls |");
    println!("|---|---|---|---|");
    (1..=runs).try_for_each(|run| measure(&cluster, run))
}

/// Runs the service as a process in a new group, and ends it during its backlog.
fn measure(cluster: &Cluster, run: u32) -> Result {
    let mut command = Command::new(std::env::current_exe()?);
    command.args([
        "--bench",
        "--zookeeper",
        &cluster.zookeeper_connect(),
        "--group",
        &format!("ledger-{run}"),
    ]);

    let mut service = Process::with_lines(&mut command)?;
    service.until("the first call", |service| service.lines().iter().any(|line| line == FIRST_CALL));
    std::thread::sleep(MEASURED);

    let terminated_at = Instant::now();
    service.terminate()?;
    let status = loop {
        match service.ended()? {
            Some(status) => break status,
            None => std::thread::sleep(Duration::from_millis(2)),
        }
    };
    let shutdown = terminated_at.elapsed().as_secs_f64();
    if !status.success() {
        return Err(format!("the service has failed: {status}").into());
    }

    let report = service.lines().pop().unwrap_or_default();
    let (lateness, calls) = report.split_once(' ').ok_or("the service has printed no report")?;
    println!("| {run} | {lateness} | {shutdown:.2} | {calls} |");
    Ok(())
}

/// The service, whose last line has the timer's greatest lateness in seconds, and the number of calls.
async fn serve(zookeeper: &str, group: &str) -> Result {
    let config = ConsumerConfig::builder().zookeeper_connect(zookeeper).group_id(group).build()?;

    let timer = Timer::start();
    let calls = Rc::default();
    let ledger = Ledger { calls: Rc::clone(&calls) }.start();
    let orders = Subscription::topic(TOPIC).streams(STREAMS).attach_to(ledger);
    let member = ConsumerSystem::builder(config).subscription(orders).spawn().await?;

    let dashboard = Dashboard::new([member.clone()]);
    let app = move || App::new().service(kafka_troupe::web::scope("/troupe", &dashboard));
    let server = actix::spawn(HttpServer::new(app).workers(1).bind("127.0.0.1:0")?.run());

    member.run_until_terminated().await?;
    server.await??;

    println!("{:.2} {}", timer.greatest_lateness().as_secs_f64(), calls.get());
    Ok(())
}

/// A timer that repeats on the current thread.
struct Timer {
    due: Cell<Instant>,
    earlier_lateness: Cell<Duration>,
}

impl Timer {
    fn start() -> Rc<Self> {
        let timer =
            Rc::new(Self { due: Cell::new(Instant::now() + TIMER), earlier_lateness: Cell::default() });
        actix::spawn(Rc::clone(&timer).repeat());
        timer
    }

    async fn repeat(self: Rc<Self>) {
        loop {
            tokio::time::sleep_until(self.due.get().into()).await;

            self.earlier_lateness.set(self.greatest_lateness());
            self.due.set(Instant::now() + TIMER);
        }
    }

    /// Includes the current wait, which may never end on a starved thread.
    fn greatest_lateness(&self) -> Duration {
        self.earlier_lateness.get().max(self.due.get().elapsed())
    }
}

struct Ledger {
    calls: Rc<Cell<usize>>,
}

impl Actor for Ledger {
    type Context = Context<Self>;
}

impl Handler<Attach<Self>> for Ledger {
    type Result = ();

    fn handle(&mut self, attach: Attach<Self>, ctx: &mut Context<Self>) {
        attach.to(ctx);
    }
}

impl Handler<Record> for Ledger {
    type Result = HandlerResult;

    fn handle(&mut self, _: Record, _: &mut Context<Self>) -> HandlerResult {
        if self.calls.get() == 0 {
            println!("{FIRST_CALL}");
        }
        self.calls.set(self.calls.get() + 1);

        std::thread::sleep(CALL);
        Ok(())
    }
}
