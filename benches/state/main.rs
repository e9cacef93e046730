//! Durable state beside Kafka Streams and goka: runs a job, checks its changelog, and restores that.
//!
//! `cargo bench --bench state` builds the contenders in `benches/peers`, runs each as a process against a real broker, and prints
//! Markdown tables. Results are kept in `benches/RESULTS.md`.
//!
//! A contender prints `restored SECONDS` when all its partitions are ready, and `warm` after a fifth of the records. It shuts
//! down when its standard input ends. The rate and the CPU time count from `warm` until the last offset is committed.

mod disk;
mod kills;

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

use clap::{Parser, ValueEnum};
use troupe_cluster::{Cluster, KafkaVersion, debian_program};

use disk::Disk;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const PEERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/peers");
const PARTITIONS: i32 = 8;
/// How long a step of a contender may take.
const PATIENCE: Duration = Duration::from_secs(600);
/// goka's time grows with the square of the keys.
const GOKA_MAX_KEYS: u64 = 100_000;
/// The unit of the CPU times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

#[derive(Parser)]
struct Arguments {
    /// Print only these tables
    #[arg(long, value_delimiter = ',', default_values = ["counts", "restores", "jobs", "bound", "disk", "large", "kills", "joins", "delay"])]
    tables: Vec<Table>,
    /// The records of each job in the table of jobs
    #[arg(long, value_delimiter = ',', default_values_t = [500_000, 5_000_000])]
    sizes: Vec<u64>,
    /// The records of each input; a multiple of each number of keys
    #[arg(long, default_value_t = 10_000_000)]
    records: u64,
    /// The numbers of keys with which the contenders are compared
    #[arg(long, value_delimiter = ',', default_values_t = [10_000, 5_000_000])]
    keys: Vec<u64>,
    /// The numbers of keys, each with one record, that only Troupe restores
    #[arg(long, value_delimiter = ',', num_args = 0.., default_values_t = [500_000, 1_500_000, 5_000_000])]
    restore: Vec<u64>,
    /// The keys of the deduplicator that is killed
    #[arg(long, default_value_t = 20_000_000)]
    killed_keys: u64,
    /// Compare only these contenders
    #[arg(long, value_delimiter = ',', default_values = ["troupe", "streams", "goka"])]
    only: Vec<Contender>,
    /// The number of rounds
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Run the programs of benches/peers as they were last built
    #[arg(long)]
    no_build: bool,
    /// What `cargo bench` adds
    #[arg(long, hide = true)]
    bench: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Table {
    /// Counting, beside the other contenders
    Counts,
    /// How a restore grows with the keys
    Restores,
    /// Lifetimes, timers and a queue, beside a count and Kafka Streams' window store
    Jobs,
    /// The memory of a member whose partitions each nearly fill its default limit
    Bound,
    /// State on disk, beside Kafka Streams with RocksDB
    Disk,
    /// The memory and the files of 20 million lifetimes on disk
    Large,
    /// A deduplicator on disk whose members are killed, and whose copies are spoilt
    Kills,
    /// An actor behind a handler that forwards, beside the same actor on one topic
    Joins,
    /// The punctuality, the memory and the traffic of a delayed topic
    Delay,
}

/// What a contender does with each record. `benches/peers/state/src/jobs.rs` describes each.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Job {
    Count,
    Lifetimes,
    Timers,
    Queue,
    Orders,
    Keep,
    Deduplicate,
}

impl Job {
    /// The first argument of a contender.
    fn task(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Contender {
    Troupe,
    Streams,
    Goka,
}

impl Contender {
    fn title(self) -> &'static str {
        match self {
            Self::Troupe => "Troupe",
            Self::Streams => "Kafka Streams",
            Self::Goka => "goka, at least once",
        }
    }

    fn changelog(self, group: &str) -> String {
        match self {
            Self::Troupe => format!("{group}-changelog"),
            Self::Streams => format!("{group}-counts-changelog"),
            Self::Goka => format!("{group}-table"),
        }
    }

    /// Builds the program. As root, this first installs missing tools.
    fn build(self) -> Result {
        let build = |tool: &str, arguments: &str| {
            succeed(Command::new(tool).current_dir(PEERS).args(arguments.split(' ')))
        };

        match self {
            Self::Troupe => build(env!("CARGO"), "build --release --target-dir target -p bench-state"),
            Self::Streams => {
                debian_program("mvn", "maven")?;
                debian_program("javac", "default-jdk-headless")?;

                build("mvn", "-B -q -f streams dependency:copy-dependencies")?;
                build(
                    "javac",
                    "-proc:none -d target/streams -cp target/streams/dependency/* streams/StreamsCount.java",
                )
            }
            Self::Goka => {
                debian_program("go", "golang-go")?;
                build("go", "build -C goka -buildvcs=false -o ../target/goka")
            }
        }
    }

    fn command(self) -> Command {
        match self {
            Self::Troupe => Command::new(format!("{PEERS}/target/release/bench-state")),
            Self::Goka => Command::new(format!("{PEERS}/target/goka")),
            Self::Streams => {
                let class_path = format!("{PEERS}/target/streams:{PEERS}/target/streams/dependency/*");
                let mut java = Command::new("java");
                java.args(["-Xmx3g", "-XX:+UseG1GC", "-cp", &class_path, "StreamsCount"]);
                java
            }
        }
    }
}

fn succeed(command: &mut Command) -> Result {
    let status = command.stdout(std::io::stderr()).status()?;
    if status.success() { Ok(()) } else { Err(format!("{command:?} has failed: {status}").into()) }
}

/// A contender's process, which is killed when this is dropped.
struct Running {
    child: Child,
    lines: Receiver<String>,
}

impl Running {
    fn start(command: &mut Command) -> Result<Self> {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(child.stdout.take().ok_or("the contender has no output")?);

        let (sender, lines) = mpsc::channel();
        std::thread::spawn(move || {
            output.lines().map_while(std::io::Result::ok).try_for_each(|line| sender.send(line))
        });
        Ok(Self { child, lines })
    }

    /// Waits for a line that begins with `word`, and returns its rest.
    fn line(&self, word: &str) -> Result<String> {
        loop {
            let line = self.lines.recv_timeout(PATIENCE).map_err(|why| format!("no line {word:?}: {why}"))?;
            if let Some(rest) = line.strip_prefix(word) {
                return Ok(rest.trim().to_owned());
            }
        }
    }

    fn cpu_time(&self) -> Result<Duration> {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.child.id()))?;
        let fields = Vec::from_iter(stat.rsplit(')').next().unwrap_or_default().split_whitespace());

        let [user, system] = [11, 12].map(|index| fields[index].parse::<u32>());
        Ok(TICK * (user? + system?))
    }

    fn peak_megabytes(&self) -> Result<f64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id()))?;
        let peak =
            status.lines().find_map(|line| line.strip_prefix("VmHWM:")).ok_or("the contender has exited")?;

        Ok(peak.trim().trim_end_matches(" kB").parse::<f64>()? * 1024.0 / 1e6)
    }

    fn kill(mut self) -> Result {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// `wait` closes the standard input.
    fn shut_down(mut self) -> Result {
        let status = self.child.wait()?;
        if status.success() { Ok(()) } else { Err(format!("the contender has failed: {status}").into()) }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
    }
}

/// What one run has measured.
#[derive(Debug)]
struct Figures {
    cpu_micros: f64,
    thousands_per_second: f64,
    megabytes: f64,
    changelog_megabytes: f64,
    restore_seconds: f64,
    restore_megabytes: f64,
    /// With a disk: the size of the files at the end.
    file_megabytes: Option<f64>,
    /// For Troupe with a disk: the time of a restore that has the copy.
    restart_seconds: Option<f64>,
}

/// How fast a contender has handled the input.
struct Pace {
    cpu_micros: f64,
    thousands_per_second: f64,
}

/// A filled topic.
struct Input<'a> {
    cluster: &'a Cluster,
    topic: String,
    keys: u64,
    records: u64,
    /// The records before those, which the group has handled already.
    earlier_records: u64,
    /// The figures include the first fifth of the records.
    counts_start: bool,
}

impl<'a> Input<'a> {
    fn fill(cluster: &'a Cluster, keys: u64, records: u64) -> Result<Self> {
        let topic = format!("input-{keys}-{records}");
        cluster.create_topic(&topic, PARTITIONS, 1)?;

        Self { cluster, topic, keys, records: 0, earlier_records: 0, counts_start: false }
            .append(keys, records)
    }

    /// Adds further records to the topic, which are the input from then on.
    fn append(self, keys: u64, records: u64) -> Result<Self> {
        let input = Self { keys, records, earlier_records: self.earlier_records + self.records, ..self };
        input.run_task("fill", &input.topic)?;

        // Or the kernel would write the records to disk during a measurement.
        succeed(Command::new("sync").arg("--file-system").arg(input.cluster.folder()))?;
        Ok(input)
    }

    fn run_task(&self, task: &str, topic: &str) -> Result {
        let sizes = [self.keys, self.records].map(|size| size.to_string());
        succeed(Contender::Troupe.command().args([task, &self.cluster.bootstrap(), topic]).args(sizes))
    }

    /// Returns the name of a new group, whose changelog exists unless the contender creates it.
    fn new_group(&self, contender: Contender) -> Result<String> {
        let group = format!("state-{:08x}", fastrand::u32(..));

        if contender == Contender::Troupe {
            let changelog = contender.changelog(&group);
            self.cluster.create_topic_with(&changelog, PARTITIONS, 1, &[("cleanup.policy", "compact")])?;
        }
        Ok(group)
    }

    fn start(
        &self,
        contender: Contender,
        task: &str,
        group: &str,
        disk: Option<Disk<'_>>,
    ) -> Result<Running> {
        let mut command = contender.command();
        command.args([task, &self.cluster.bootstrap(), &self.topic, group, &self.records.to_string()]);

        if let Some(disk) = disk {
            disk.add_arguments(&mut command);
        }
        Running::start(&mut command)
    }

    /// Waits until a contender has committed the input.
    fn run_to_end(&self, running: &Running, group: &str, is_joined: bool) -> Result<Pace> {
        // A handler that forwards runs ahead of the actor, so a join and its control count from the start.
        let has_warm_up = !self.counts_start;
        if has_warm_up {
            running.line("warm")?;
        }

        let began = Instant::now();
        let cpu_when_warm = running.cpu_time()?;
        if is_joined {
            running.line("handled")?;
        }
        self.wait_for_commits(group, self.earlier_records + self.records)?;
        let took = began.elapsed();

        let cpu_time = running.cpu_time()? - cpu_when_warm;
        let measured_records = (self.records - if has_warm_up { self.records / 5 } else { 0 }) as f64;
        Ok(Pace {
            cpu_micros: cpu_time.as_secs_f64() * 1e6 / measured_records,
            thousands_per_second: measured_records / took.as_secs_f64() / 1e3,
        })
    }

    fn measure(&self, Row { contender, job, is_joined, disk }: Row<'_>) -> Result<Figures> {
        let group = self.new_group(contender)?;
        let changelog = contender.changelog(&group);

        let task = if is_joined { format!("joined-{}", job.task()) } else { job.task() };
        if is_joined {
            self.cluster.create_topic(&format!("{group}-fed"), PARTITIONS, 1)?;
        }

        let running = self.start(contender, &task, &group, disk)?;
        let Pace { cpu_micros, thousands_per_second } = self.run_to_end(&running, &group, is_joined)?;
        let megabytes = running.peak_megabytes()?;
        running.shut_down()?;

        let file_megabytes = disk.map(Disk::megabytes);
        self.run_task(&format!("verify-{}", job.task()), &changelog)?;

        // Returns the seconds and the megabytes.
        let restore = || -> Result<(f64, f64)> {
            let restoring = self.start(contender, &task, &group, disk)?;
            let figures = (restoring.line("restored")?.parse()?, restoring.peak_megabytes()?);

            restoring.shut_down()?;
            Ok(figures)
        };
        let delete_copy = || disk.map_or(Ok(()), |disk| std::fs::remove_dir_all(disk.folder));

        let has_restart = disk.is_some() && contender == Contender::Troupe;
        let restart_seconds = has_restart.then(restore).transpose()?.map(|(seconds, _)| seconds);
        delete_copy()?;
        let (restore_seconds, restore_megabytes) = restore()?;
        delete_copy()?;

        let figures = Figures {
            cpu_micros,
            thousands_per_second,
            megabytes,
            restore_seconds,
            restore_megabytes,
            changelog_megabytes: bytes_of_topic(self.cluster.folder(), &changelog)? as f64 / 1e6,
            file_megabytes,
            restart_seconds,
        };

        self.cluster.delete_topic(&changelog)?;
        eprintln!("{} keys, {job:?}, {contender:?}: {figures:.2?}", self.keys);
        Ok(figures)
    }

    /// Waits until the group has committed so many records.
    fn wait_for_commits(&self, group: &str, records: u64) -> Result {
        let began = Instant::now();

        while began.elapsed() < PATIENCE {
            let offsets = self.cluster.client().committed_offsets(group, &self.topic)?;
            if offsets.values().sum::<i64>() >= records as i64 {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Err(format!("group {group} has not committed {records} records").into())
    }
}

/// The size of a topic's segments below `folder`.
fn bytes_of_topic(folder: &Path, topic: &str) -> Result<u64> {
    let mut find = Command::new("find");
    find.arg(folder).args(["-path", &format!("*/{topic}-[0-9]*/*.log"), "-printf", "%s\n"]);

    let sizes = String::from_utf8(find.output()?.stdout)?;
    Ok(sizes.lines().map(str::parse::<u64>).sum::<std::result::Result<_, _>>()?)
}

/// The median of one figure, and with several runs its range.
fn cell(runs: &[Figures], decimals: usize, figure: impl Fn(&Figures) -> f64) -> String {
    let mut values = Vec::from_iter(runs.iter().map(figure));
    values.sort_by(f64::total_cmp);

    let median = format!("{:.decimals$}", values[values.len() / 2]);
    match values[..] {
        [least, .., most] => format!("{median} ({least:.decimals$}-{most:.decimals$})"),
        _ => median,
    }
}

/// One line of a table.
#[derive(Clone, Copy)]
struct Row<'a> {
    contender: Contender,
    job: Job,
    /// A handler forwards the records to the actor's topic.
    is_joined: bool,
    disk: Option<Disk<'a>>,
}

impl Row<'_> {
    fn of(contender: Contender, job: Job) -> Self {
        Self { contender, job, is_joined: false, disk: None }
    }
}

/// Runs the rows in turn, for several rounds. Returns the runs of each.
fn rounds(input: &Input<'_>, rows: &[Row<'_>], count: u32) -> Result<Vec<Vec<Figures>>> {
    let mut all = Vec::from_iter(rows.iter().map(|_| Vec::new()));

    for _ in 0..count {
        for (row, runs) in rows.iter().zip(&mut all) {
            runs.push(input.measure(*row)?);
        }
    }

    input.cluster.delete_topic(&input.topic)?;
    Ok(all)
}

fn print_comparison(cluster: &Cluster, arguments: &Arguments) -> Result {
    println!(
        "| Keys | Contender | CPU, µs/record | 1,000 records/s | Peak MB | Changelog MB | Restore, s | Peak MB of the restore |"
    );
    println!("|---|---|---|---|---|---|---|---|");

    for &keys in &arguments.keys {
        let input = Input::fill(cluster, keys, arguments.records)?;

        let mut contenders = arguments.only.clone();
        if keys > GOKA_MAX_KEYS && contenders.contains(&Contender::Goka) {
            eprintln!(
                "goka is left out above {GOKA_MAX_KEYS} keys: its store in memory sorts all keys for each new one"
            );
            contenders.retain(|contender| *contender != Contender::Goka);
        }

        let rows = Vec::from_iter(contenders.iter().map(|&contender| Row::of(contender, Job::Count)));
        for (contender, runs) in contenders.iter().zip(rounds(&input, &rows, arguments.rounds)?) {
            let cells = [
                cell(&runs, 2, |run| run.cpu_micros),
                cell(&runs, 0, |run| run.thousands_per_second),
                cell(&runs, 0, |run| run.megabytes),
                cell(&runs, 0, |run| run.changelog_megabytes),
                cell(&runs, 1, |run| run.restore_seconds),
                cell(&runs, 0, |run| run.restore_megabytes),
            ];
            println!("| {keys} | {} | {} |", contender.title(), cells.join(" | "));
        }
    }
    Ok(())
}

fn print_restores(cluster: &Cluster, arguments: &Arguments) -> Result {
    println!("\n| Keys | Restore, s | µs/key | Peak MB | Bytes/key |\n|---|---|---|---|---|");

    for &keys in &arguments.restore {
        let input = Input::fill(cluster, keys, keys)?;
        let runs = rounds(&input, &[Row::of(Contender::Troupe, Job::Count)], arguments.rounds)?.remove(0);

        let millions = keys as f64 / 1e6;
        let cells = [
            cell(&runs, 2, |run| run.restore_seconds),
            cell(&runs, 2, |run| run.restore_seconds / millions),
            cell(&runs, 0, |run| run.restore_megabytes),
            cell(&runs, 0, |run| run.restore_megabytes / millions),
        ];
        println!("| {keys} | {} |", cells.join(" | "));
    }
    Ok(())
}

fn print_jobs(cluster: &Cluster, arguments: &Arguments) -> Result {
    const COUNTED_KEYS: u64 = 10_000;
    let of_troupe = |job| Row::of(Contender::Troupe, job);

    let mut with_new_keys = vec![of_troupe(Job::Lifetimes), of_troupe(Job::Timers)];
    if arguments.only.contains(&Contender::Streams) {
        with_new_keys.push(Row::of(Contender::Streams, Job::Lifetimes));
    }

    println!(
        "\n| Records | Job | Contender | CPU, µs/record | Peak MB | Restore, s |\n|---|---|---|---|---|---|"
    );
    for &records in &arguments.sizes {
        let with_few_keys = [Job::Count, Job::Queue].map(of_troupe);

        for (keys, rows) in [(COUNTED_KEYS, &with_few_keys[..]), (records, &with_new_keys)] {
            let input = Input::fill(cluster, keys, records)?;

            for (row, runs) in rows.iter().zip(rounds(&input, rows, arguments.rounds)?) {
                let cells = [
                    cell(&runs, 2, |run| run.cpu_micros),
                    cell(&runs, 0, |run| run.megabytes),
                    cell(&runs, 1, |run| run.restore_seconds),
                ];
                println!("| {records} | {:?} | {} | {} |", row.job, row.contender.title(), cells.join(" | "));
            }
        }
    }
    Ok(())
}

fn print_bound(cluster: &Cluster, arguments: &Arguments) -> Result {
    /// A key counts with 107 bytes, so each partition takes 80% of the default limit.
    const KEYS: u64 = 16_000_000;
    const LIMIT_MEGABYTES: f64 = (256 << 20) as f64 / 1e6;

    let input = Input::fill(cluster, KEYS, KEYS)?;
    let group = input.new_group(Contender::Troupe)?;
    let writer = input.start(Contender::Troupe, "count", &group, None)?;
    writer.line("warm")?;
    input.wait_for_commits(&group, KEYS)?;
    writer.shut_down()?;

    let nothing = Input::fill(cluster, 1, 0)?;
    let empty = nothing.start(Contender::Troupe, "restore", &nothing.new_group(Contender::Troupe)?, None)?;
    empty.line("settled")?;
    let empty_megabytes = empty.peak_megabytes()?;
    empty.shut_down()?;

    println!(
        "\n| Stopped partitions | Seconds | Peak MB | Of an empty member | The difference in limits |\n|---|---|---|---|---|"
    );
    for _ in 0..arguments.rounds {
        let began = Instant::now();
        let restoring = input.start(Contender::Troupe, "restore", &group, None)?;
        let stopped = restoring.line("settled")?;

        let seconds = began.elapsed().as_secs_f64();
        let megabytes = restoring.peak_megabytes()?;
        let limits = (megabytes - empty_megabytes) / LIMIT_MEGABYTES;
        println!("| {stopped} | {seconds:.0} | {megabytes:.0} | {empty_megabytes:.0} | {limits:.2} |");
        restoring.shut_down()?;
    }
    Ok(())
}

fn print_joins(cluster: &Cluster, arguments: &Arguments) -> Result {
    const RECORDS: u64 = 2_000_000;
    println!("\n| Actor | CPU on one topic, µs/record | CPU of the join |\n|---|---|---|");

    for (job, keys) in [(Job::Orders, RECORDS), (Job::Count, 10_000)] {
        let input = Input { counts_start: true, ..Input::fill(cluster, keys, RECORDS)? };
        let alone = Row::of(Contender::Troupe, job);

        let runs = rounds(&input, &[alone, Row { is_joined: true, ..alone }], arguments.rounds)?;
        let cells = Vec::from_iter(runs.iter().map(|runs| cell(runs, 2, |run| run.cpu_micros)));
        println!("| {job:?} | {} |", cells.join(" | "));
    }
    Ok(())
}

fn print_delay(cluster: &Cluster) -> Result {
    const TOPIC: &str = "delayed";
    const RECORDS: &str = "90000";
    cluster.create_topic(TOPIC, 64, 1)?;

    let arguments = ["delay", &cluster.bootstrap(), TOPIC, TOPIC, RECORDS];
    let running = Running::start(Contender::Troupe.command().args(arguments))?;
    let figures = running.line("delayed")?;
    let [least, usual, most, fetched, shutdown] = Vec::from_iter(figures.split(' '))[..] else {
        return Err(format!("{figures:?} are not five figures").into());
    };

    let traffic = fetched.parse::<f64>()? / bytes_of_topic(cluster.folder(), TOPIC)? as f64;
    let megabytes = running.peak_megabytes()?;
    println!(
        "\n| Least late, ms | 99% | Most | Fetched / stored | Peak MB | Shutdown, ms |\n|---|---|---|---|---|---|"
    );
    println!("| {least} | {usual} | {most} | {traffic:.2} | {megabytes:.0} | {shutdown} |");
    running.shut_down()
}

fn main() -> Result {
    if !std::env::args().any(|argument| argument == "--bench") {
        println!("nothing to test: this is run by `cargo bench --bench state`");
        return Ok(());
    }

    let arguments = Arguments::parse();
    if let Some(keys) = arguments.keys.iter().find(|keys| !arguments.records.is_multiple_of(**keys)) {
        return Err(format!("--records must be a multiple of {keys}").into());
    }
    if !arguments.no_build {
        Contender::Troupe.build()?;
        arguments.only.iter().try_for_each(|contender| contender.build())?;
    }

    // Tests turn the broker's optimizing compiler off.
    let broker = Cluster::builder().kafka(KafkaVersion::V4_4_0).broker_property("-XX:TieredStopAtLevel", "4");
    let cluster = broker.broker_property("broker.session.timeout.ms", "40000").start()?;

    arguments.tables.iter().try_for_each(|table| match table {
        Table::Counts => print_comparison(&cluster, &arguments),
        Table::Restores => print_restores(&cluster, &arguments),
        Table::Jobs => print_jobs(&cluster, &arguments),
        Table::Bound => print_bound(&cluster, &arguments),
        Table::Disk => disk::print_comparison(&cluster, &arguments),
        Table::Large => disk::print_large(&cluster),
        Table::Kills => kills::print(&cluster, arguments.killed_keys),
        Table::Joins => print_joins(&cluster, &arguments),
        Table::Delay => print_delay(&cluster),
    })
}
