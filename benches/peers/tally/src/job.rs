//! A contender's arguments.

use std::str::FromStr;
use std::time::Duration;

use crate::Result;

/// What a contender measures.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub enum Task {
    /// Reads for `millis` after the first record, or to the end of the topic.
    #[default]
    Read,
    /// Copies the keys and values of the whole topic to `output`.
    Copy,
    /// Writes the records of a [`Source`](crate::Source) to `output` for `millis`, and reads nothing.
    Produce,
    /// Waits for `warmup` after the first record, then takes the age of every record for `millis`.
    Latency,
    /// Reads the whole topic, waits for `warmup`, then takes the CPU time of `millis` without records.
    Idle,
    /// Blocks in its first record, and exits after `millis`.
    Stall,
    /// Runs `members` of a share group. Waits for `warmup` after each has finished a job, then takes the rate for `millis`.
    Jobs,
}

/// The `KEY=VALUE` arguments of a contender. A key that contains a dot is a property of its client.
#[derive(Clone, Default)]
pub struct Job {
    pub task: Task,
    pub mode: String,
    pub topic: String,
    pub output: String,
    pub partitions: i32,
    /// The number of records in each partition.
    pub end: i64,
    /// Whether to start at the end of the topic.
    pub latest: bool,
    pub millis: Duration,
    pub warmup: Duration,
    pub streams: u32,
    pub members: usize,
    /// The jobs that each member runs at once.
    pub window: usize,
    /// How long a job takes.
    pub work: Duration,
    /// The bytes of each produced value.
    pub size: usize,
    /// The tasks that each await one produced record at a time. With 0, one task enqueues without waiting.
    pub awaiting: u64,
    /// Whether the brokers apply a produce quota.
    pub throttled: bool,
    /// The bytes that a tuned peer fetches per partition. A peer without them keeps all its defaults.
    pub fetch: Option<i32>,
    pub bootstrap: String,
    pub zookeeper: String,
    /// The URL of a PostgreSQL database.
    pub database: String,
    /// How records are stored there: `gathered` or `by-key`.
    pub recipe: String,
    pub properties: Vec<(String, String)>,
}

impl Job {
    pub fn from_arguments() -> Result<Self> {
        let mut job = Self { streams: 1, ..Self::default() };
        for argument in std::env::args().skip(1) {
            job.set(&argument).map_err(|error| format!("{argument}: {error}"))?;
        }
        Ok(job)
    }

    fn set(&mut self, argument: &str) -> Result {
        let (key, value) = argument.split_once('=').ok_or("expected KEY=VALUE")?;
        match key {
            "task" => self.task = value.parse()?,
            "mode" => self.mode = value.to_owned(),
            "topic" => self.topic = value.to_owned(),
            "output" => self.output = value.to_owned(),
            "partitions" => self.partitions = value.parse()?,
            "end" => self.end = value.parse()?,
            "latest" => self.latest = value.parse()?,
            "millis" => self.millis = Duration::from_millis(value.parse()?),
            "warmup" => self.warmup = Duration::from_millis(value.parse()?),
            "streams" => self.streams = value.parse()?,
            "members" => self.members = value.parse()?,
            "window" => self.window = value.parse()?,
            "work" => self.work = Duration::from_millis(value.parse()?),
            "size" => self.size = value.parse()?,
            "awaiting" => self.awaiting = value.parse()?,
            "throttled" => self.throttled = value.parse()?,
            "fetch" => self.fetch = Some(value.parse()?),
            "bootstrap" => self.bootstrap = value.to_owned(),
            "zookeeper" => self.zookeeper = value.to_owned(),
            "database" => self.database = value.to_owned(),
            "recipe" => self.recipe = value.to_owned(),
            _ if key.contains('.') => self.properties.push((key.to_owned(), value.to_owned())),
            _ => return Err("unknown key".into()),
        }
        Ok(())
    }

    /// Returns the number of records in the topic.
    pub fn total(&self) -> u64 {
        self.end as u64 * self.partitions as u64
    }

    /// Returns a group that no other run has used.
    pub fn fresh_group(&self) -> String {
        format!("bench-{}", crate::now().as_micros())
    }
}

impl FromStr for Task {
    type Err = &'static str;

    fn from_str(text: &str) -> std::result::Result<Self, Self::Err> {
        match text {
            "read" => Ok(Self::Read),
            "copy" => Ok(Self::Copy),
            "produce" => Ok(Self::Produce),
            "latency" => Ok(Self::Latency),
            "idle" => Ok(Self::Idle),
            "stall" => Ok(Self::Stall),
            "jobs" => Ok(Self::Jobs),
            _ => Err("expected read, copy, produce, latency, idle, stall or jobs"),
        }
    }
}
