//! The state that a run's threads share. Every wait audits the journals, so a violation ends the run at once.

use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant, SystemTime};

use troupe_cluster::{Client, PATIENCE, ProduceRecord};
use troupe_killed::audit::Audit;
use troupe_killed::journal::Reader;

use crate::process::Slot;
use crate::servers::Servers;
use crate::verdict::Tally;
use crate::{Args, MEMBERS, OTHER_TOPIC, RECOVERY, Result, TOPIC, lock};

/// Records per partition and second.
pub const RATE: i64 = 20;
const POLL: Duration = Duration::from_millis(200);

pub struct World<'a> {
    pub args: &'a Args,
    pub folder: &'a Path,
    /// A fault holds its victim's lock while a restart would undo the fault.
    pub members: [Mutex<Slot>; MEMBERS],
    pub servers: Servers,
    /// Held while records are produced, and by a fault that changes the logs.
    pub producer: Mutex<()>,
    /// The acknowledged end of each partition.
    pub ends: Mutex<Vec<i64>>,
    /// In the order of the groups.
    pub audits: Mutex<Vec<(Reader, Audit)>>,
    pub tally: Mutex<Tally>,
    is_over: AtomicBool,
    failure: OnceLock<String>,
}

impl<'a> World<'a> {
    pub fn start(args: &'a Args, folder: &'a Path) -> Result<Self> {
        let servers = if args.only_kills() { Servers::start_for_kills(args)? } else { Servers::start(args)? };
        let journals = servers.groups.iter().map(|group| folder.join(format!("{}.journal", group.name)));
        let audits = journals.map(|path| Ok((Reader::create(&path)?, Audit::default())));
        Ok(Self {
            args,
            folder,
            members: std::array::from_fn(|index| Mutex::new(Slot::new(index, args.coordination))),
            audits: Mutex::new(audits.collect::<Result<_>>()?),
            servers,
            producer: Mutex::default(),
            ends: Mutex::new(vec![0; args.coordination.partitions()]),
            tally: Mutex::default(),
            is_over: AtomicBool::new(false),
            failure: OnceLock::new(),
        })
    }

    /// Runs one thread's part. When it returns, the other parts end too.
    pub fn run_part(&self, part: impl FnOnce() -> Result) {
        if let Err(error) =
            catch_unwind(AssertUnwindSafe(part)).unwrap_or_else(|_| Err("a thread panicked".into()))
        {
            self.failure.get_or_init(|| error.to_string());
        }
        self.is_over.store(true, Ordering::Relaxed);
    }

    pub fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// Audits the new lines of the journals, and returns the run's first failure.
    pub fn outcome(&self) -> Result {
        for (group, (reader, audit)) in self.servers.groups.iter().zip(&mut *lock(&self.audits)) {
            if let Err(why) = reader.more()?.iter().try_for_each(|(member, entry)| audit.add(member, entry)) {
                self.failure.get_or_init(|| format!("{why} ({}.journal, entry {})", group.name, audit.lines));
            }
        }
        self.failure.get().map_or(Ok(()), |why| Err(why.as_str().into()))
    }

    /// Prints a line of the fault log, with the time in UTC as in the members' logs.
    pub fn log(&self, what: impl Display) {
        let seconds = now() / 1000;
        println!("{:02}:{:02}:{:02} {what}", seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
    }

    /// Polls until `poll` succeeds, for at most [`RECOVERY`].
    pub fn wait<T>(&self, what: &str, poll: impl FnMut() -> Result<T>) -> Result<T> {
        self.poll(what, POLL, RECOVERY, poll)
    }

    /// Polls so often that a kill can land inside a commit, for at most [`PATIENCE`].
    pub fn wait_promptly(&self, what: &str, poll: impl FnMut() -> Result) -> Result {
        self.poll(what, Duration::from_millis(1), PATIENCE, poll)
    }

    fn poll<T>(
        &self,
        what: &str,
        pause: Duration,
        limit: Duration,
        mut poll: impl FnMut() -> Result<T>,
    ) -> Result<T> {
        let end = Instant::now() + limit;
        loop {
            self.outcome()?;
            match poll() {
                Ok(value) => return Ok(value),
                Err(why) if Instant::now() > end => {
                    return Err(format!("waited {limit:?} for {what}: {why}").into());
                }
                Err(_) => std::thread::sleep(pause),
            }
        }
    }

    pub fn sleep(&self, duration: Duration) -> Result {
        let end = Instant::now() + duration;
        while Instant::now() < end {
            std::thread::sleep(POLL);
            self.outcome()?;
        }
        Ok(())
    }

    /// Applies a check to each group's index and audit.
    pub fn check(&self, check: impl Fn(usize, &Audit) -> std::result::Result<(), String>) -> Result {
        for (index, (_, audit)) in lock(&self.audits).iter().enumerate() {
            check(index, audit).map_err(|why| format!("group {}: {why}", self.servers.groups[index].name))?;
        }
        Ok(())
    }

    /// Waits until each partition has handled a record that is not produced yet, and each of `members` reads.
    pub fn wait_for_flow(&self, what: &str, members: impl Iterator<Item = usize> + Clone) -> Result {
        self.outcome()?;
        let began = Instant::now();
        // one batch may be in flight
        let ends: Vec<_> = lock(&self.ends).iter().map(|end| end + RATE + 1).collect();
        let lines: Vec<_> = lock(&self.audits).iter().map(|(_, audit)| audit.lines).collect();
        self.wait(what, || {
            self.check(|group, audit| {
                audit.check_reached(&ends)?;
                members.clone().try_for_each(|member| audit.check_reads(&format!("m{member}"), lines[group]))
            })
        })?;
        self.log(format_args!("  {what} took {:.1?}", began.elapsed()));
        lock(&self.tally).recoveries.push(began.elapsed());
        Ok(())
    }

    /// Waits until the groups and the cluster have recovered, and checks the members' processes.
    pub fn recover(&self) -> Result {
        self.wait_for_flow("recovery", 0..MEMBERS)?;
        // a member whose transactions all abort also handles records
        if self.args.exactly_once {
            let ends = lock(&self.ends).clone();
            self.wait("committed transactions", || self.servers.check_committed(&ends))?;
        }
        self.wait("the brokers to recover", || self.servers.check_replicas())?;
        for member in &self.members {
            let growth = lock(member).check()?;
            let mut tally = lock(&self.tally);
            tally.memory_growth = tally.memory_growth.max(growth);
        }
        Ok(())
    }

    /// Appends a batch to each partition every second, until the run is over.
    pub fn produce(&self) -> Result {
        let client = self.servers.cluster.client();
        while !self.is_over() {
            let producer = lock(&self.producer);
            if let Err(error) = self.append(&client) {
                self.log(format_args!("  the producer failed: {error}"));
                self.wait("the brokers to recover", || self.servers.check_replicas())?;
                *lock(&self.ends) = client.log_end_offsets(TOPIC)?;
            }
            drop(producer);
            // for members that have only partitions of that topic; a failed write is repeated a second later
            let count = client.partitions(OTHER_TOPIC).map_or(0, |all| all.len());
            let _ = client.produce(OTHER_TOPIC, vec!["x".into(); count]);
            self.sleep(Duration::from_secs(1))?;
        }
        Ok(())
    }

    /// Appends a batch of records whose values identify them to each partition. The caller holds [`Self::producer`].
    pub fn append(&self, client: &Client) -> Result {
        let ends = lock(&self.ends).clone();
        let records = (0..).zip(ends).flat_map(|(partition, end)| {
            let cuts = lock(&self.audits)[0].1.records.cuts(&partition);
            (end..end + RATE)
                .map(move |it| ProduceRecord { partition: Some(partition), ..format!("{it}/{cuts}").into() })
        });
        client.produce(TOPIC, records)?;
        lock(&self.ends).iter_mut().for_each(|end| *end += RATE);
        Ok(())
    }
}

/// Milliseconds since the Unix epoch.
pub fn now() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64
}
