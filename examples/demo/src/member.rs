//! A member of the group, with four handler actors. A member runs in the demo's process or in a child process.

use std::error::Error;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::status::StatusSnapshot;
use kafka_troupe::{
    Builder, ConsumerConfig, ConsumerHandle, ConsumerSystem, HandlerResult, Record, Subscription,
};
use kafka_troupe_actors::zookeeper::ZOOKEEPER_LOG_FILTER;
use prost::Message as _;
use tokio::time::{sleep, timeout};
use tracing_subscriber::EnvFilter;
use troupe_cluster::{ClusterError, Process};

use crate::board::{Board, State};
use crate::dashboard::DashboardServer;
use crate::handled_log::{Entry, HandledLog, now_micros};

pub const GROUP: &str = "demo";
pub const TOPIC: &str = "demo";
pub const STREAMS: u32 = 4;
/// A short interval, so that few records are redelivered after a kill.
pub const COMMIT_INTERVAL: Duration = Duration::from_millis(500);
/// How often a member reports its status.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// The shutdown timeout of a child process.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// A member's name, servers and log folder.
#[derive(clap::Args, Clone)]
pub struct MemberArgs {
    /// Name of the member, used as its consumer.id and client.id
    #[arg(long)]
    pub name: String,
    /// Consumer properties that select the servers and the coordination, one per line
    #[arg(long)]
    pub properties: String,
    /// Folder for the logs
    #[arg(long)]
    pub folder: PathBuf,
    /// Port of a child process's dashboard, which that of the demo asks
    #[arg(long)]
    pub dashboard_port: u16,
}

/// The handler, which appends each record to the log. If the write fails, the record is retried.
struct Recorder(Arc<HandledLog>);

impl Actor for Recorder {
    type Context = Context<Self>;
}

impl Handler<Record> for Recorder {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        let sequence = record.text().parse()?;
        let entry =
            Entry { partition: record.partition(), offset: record.offset(), sequence, micros: now_micros() };

        self.0.append(entry)?;
        Ok(())
    }
}

/// Joins the group in this process. `builder` selects real or in-memory servers.
pub async fn join(
    args: &MemberArgs,
    builder: impl FnOnce(ConsumerConfig) -> Builder,
) -> Result<ConsumerHandle, Box<dyn Error>> {
    let config = ConsumerConfig::builder()
        .properties(&args.properties)
        .group_id(GROUP)
        .property("consumer.id", &args.name)
        .property("client.id", &args.name)
        .property("auto.commit.interval.ms", &COMMIT_INTERVAL.as_millis().to_string())
        .build()?;

    let log = Arc::new(HandledLog::create(&args.folder, &args.name)?);
    let new_handler = move || Recorder(Arc::clone(&log));

    let subscription = Subscription::topic(TOPIC).streams(STREAMS).handle(new_handler);
    let member = builder(config).subscription(subscription).start().await?;
    Ok(member)
}

/// Sends this process's tracing output to a file.
pub fn log_to(path: &Path) -> Result<(), Box<dyn Error>> {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info"));
    let filter = filter.add_directive(ZOOKEEPER_LOG_FILTER.parse()?);

    let file = File::create(path)?;
    tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).with_writer(Arc::new(file)).init();
    Ok(())
}

/// Copies the status of a member in this process to the board until the member stops.
pub async fn watch(consumer: ConsumerHandle, name: String, board: Arc<Board>) {
    while let Ok(status) = consumer.status().await {
        board.update(&name, status.snapshot);
        sleep(REPORT_INTERVAL).await;
    }
}

/// Runs a child process's member, which writes its status to standard output. The member leaves when standard input
/// closes.
pub async fn serve(args: MemberArgs) -> Result<(), Box<dyn Error>> {
    log_to(&args.folder.join(format!("{}.log", args.name)))?;
    let consumer = join(&args, ConsumerSystem::builder).await?;
    let _dashboard = DashboardServer::of_child(consumer.clone(), args.dashboard_port)?;

    let mut input_closed = tokio::task::spawn_blocking(|| io::stdin().read(&mut [0]));
    loop {
        tokio::select! {
            _ = &mut input_closed => break,
            () = sleep(REPORT_INTERVAL) => {}
        }

        let status = consumer.status().await?;
        if send_status(&status.snapshot).is_err() {
            break;
        }
    }

    // if the demo was killed, the servers are gone too, and the shutdown cannot complete
    let _ = timeout(LEAVE_TIMEOUT, consumer.shutdown()).await;
    Ok(())
}

/// Writes a snapshot to standard output, after its length.
fn send_status(snapshot: &StatusSnapshot) -> io::Result<()> {
    let bytes = snapshot.encode_to_vec();
    let length = u32::try_from(bytes.len()).unwrap_or_default();

    let mut out = io::stdout().lock();
    out.write_all(&length.to_le_bytes())?;
    out.write_all(&bytes)?;
    out.flush()
}

/// A member that runs in a child process.
pub struct MemberProcess {
    name: String,
    child: Process,
    reader: Option<JoinHandle<io::Result<()>>>,
    board: Arc<Board>,
}

impl MemberProcess {
    /// Runs this program again as a member.
    pub fn start(args: &MemberArgs, board: &Arc<Board>) -> Result<Self, Box<dyn Error>> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("member").args(["--name", &args.name, "--properties", &args.properties]);
        command.arg("--folder").arg(&args.folder);
        command.args(["--dashboard-port", &args.dashboard_port.to_string()]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());

        let errors = args.folder.join(format!("{}.stderr", args.name));
        let mut child = Process::with_log(&mut command, &errors)?;
        board.add(&args.name, child.pid());

        let mut reader = None;
        if let Some(output) = child.stdout.take() {
            let name = args.name.clone();
            let board = Arc::clone(board);
            reader = Some(std::thread::spawn(move || copy_statuses(output, &name, &board)));
        }

        Ok(Self { name: args.name.clone(), child, reader, board: Arc::clone(board) })
    }

    /// Kills the process with SIGKILL.
    pub fn kill(mut self) -> Result<(), ClusterError> {
        self.child.kill()?;
        self.ended(State::Killed)
    }

    /// Asks the member to leave the group, and waits for the process to exit.
    pub fn leave(mut self) -> Result<(), ClusterError> {
        drop(self.child.stdin.take());
        self.ended(State::Left)
    }

    /// Returns the member's name if the process has exited unexpectedly.
    pub fn died(&mut self) -> Option<String> {
        let Ok(Some(_)) = self.child.ended() else { return None };

        self.board.set_state(&self.name, State::Killed);
        Some(self.name.clone())
    }

    /// Waits for the process to exit and for its last status report.
    fn ended(&mut self, state: State) -> Result<(), ClusterError> {
        self.child.wait()?;
        if let Some(reader) = self.reader.take() {
            // the reader always ends with an end-of-file error
            let _ = reader.join();
        }
        self.board.set_state(&self.name, state);
        Ok(())
    }
}

/// Copies each status that a child process writes to the board, until its output ends.
fn copy_statuses(mut output: impl Read, name: &str, board: &Board) -> io::Result<()> {
    loop {
        let snapshot = receive_status(&mut output)?;
        board.update(name, snapshot);
    }
}

fn receive_status(output: &mut impl Read) -> io::Result<StatusSnapshot> {
    let mut length = [0; 4];
    output.read_exact(&mut length)?;

    let mut bytes = vec![0; u32::from_le_bytes(length) as usize];
    output.read_exact(&mut bytes)?;

    StatusSnapshot::decode(bytes.as_slice()).map_err(io::Error::other)
}
