//! `troupe dead-letters redrive`: reads the letters once to plan, and again to write them.

use std::cell::Cell;
use std::collections::BTreeMap;

use clap::builder::NonEmptyStringValueParser;
use futures_util::future::join_all;
use kafka_troupe::Record;
use kafka_troupe::admin::KafkaAdmin;
use kafka_troupe::producer::Partitioner;
use kafka_troupe_proto::letters::{self, StoredLetter};

use super::checkpoints::Checkpoints;
use super::plan::Plan;
use super::{belongs_to, letter_in, of_brokers, partition_of, partitions, place, placement};
use crate::exit::{Failure, Outcome, finish, outcome};
use crate::output::{Output, diagnostics};
use crate::reading::{Isolation, Purpose, Reading};
use crate::servers::Servers;
use crate::shutdown_signals::ShutdownSignals;

/// The most records in a window: the records between two commits, which a killed run may repeat.
const WINDOW_RECORDS: usize = 1_000;
/// The size at which a window is full, even if it has fewer than [`WINDOW_RECORDS`] records.
const WINDOW_BYTES: usize = 4 << 20;

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    servers: Servers,
    /// The dead-letter topic
    #[arg(long, value_name = "TOPIC")]
    pub topic: String,
    /// Redrive the letters of this group, and those that name no group
    #[arg(long, value_name = "GROUP", value_parser = NonEmptyStringValueParser::new())]
    pub group: String,
    /// Where to write (default: the group's first retry topic). Writing to the source topic repeats the
    /// records for every group that consumes it
    #[arg(long, value_name = "TOPIC", value_parser = NonEmptyStringValueParser::new())]
    pub to: Option<String>,
    /// Return each letter to the topic that it came from, where every group receives it again
    #[arg(long, conflicts_with = "to")]
    to_source: bool,
    /// In a source topic, choose the partition by the key: murmur2_random (as in Java and Troupe) or
    /// consistent_random (as in librdkafka). Default: the original partition
    #[arg(long, value_name = "NAME", value_parser = placement::partitioner)]
    pub partitioner: Option<Partitioner>,
    /// Write even to a compacted topic, or to a --to that mixes the records of several topics or is another
    /// group's retry topic
    #[arg(long)]
    pub force: bool,
    /// Write the letters
    #[arg(long, conflicts_with = "dry_run")]
    execute: bool,
    /// Only show the plan (the default)
    #[arg(long)]
    dry_run: bool,
}

impl Args {
    /// Where a letter goes, or `None` if it belongs to another group or has no record.
    pub fn target<'a>(
        &'a self,
        record: &Record,
        stored: &'a StoredLetter,
    ) -> Result<Option<&'a str>, Failure> {
        if !belongs_to(stored, &self.group) || of_brokers::lacks_record(record) {
            return Ok(None);
        }

        let source = self.to_source.then_some(stored.letter.topic.as_str());
        let Some(to) = self.to.as_deref().or(source).or(stored.retry_topic.as_deref()) else {
            return Err(Failure::usage(format!(
                "the letter at {} names no retry topic: add `--to-source` to return each letter to its own \
                 topic (this one to {}), where every group receives it again, or name another topic with \
                 --to",
                place(record),
                stored.letter.topic
            )));
        };
        if to == self.topic {
            return Err(Failure::usage(format!("{to} is the dead-letter topic itself: use another --to")));
        }

        Ok(Some(to))
    }
}

/// Prints the plan, and with `--execute` writes the letters.
pub async fn run(args: Args, output: Output) -> Outcome {
    let admin = args.servers.kafka().await?;
    if let Some(to) = &args.to {
        partitions(&admin, "--to", to).await?;
    }

    let checkpoints = Checkpoints::load(&args.servers, &admin, &args.topic, &args.group).await?;
    let mut reading =
        Reading::start(&admin, checkpoints.starts(), Purpose::Process, Isolation::ReadCommitted).await;
    let plan = checked_plan(&args, &admin, &checkpoints, &mut reading).await?;

    // The warnings must not mix with the table or the progress bar.
    diagnostics::flush();
    let printed = output.print(&plan.rows());
    let since = if checkpoints.is_first_run { "from the start of the topic" } else { "after the last run" };
    if !args.execute {
        say!(
            "letters to redrive: {}, {since}. Nothing was changed; add --execute to write them",
            plan.letters()
        );
        return finish(printed, outcome(reading.failure(), true));
    }

    let mut signals = ShutdownSignals::new()?;
    let is_stopped = Cell::new(false);
    let second_signal = async {
        signals.next().await;
        is_stopped.set(true);
        say!("waiting for the writes in flight; interrupt again to exit at once");
        signals.next().await;
    };

    let mut redrive = Redrive { args: &args, admin: &admin, plan: &plan, checkpoints, written: 0 };
    let result = tokio::select! {
        result = redrive.write(reading, &is_stopped) => result,
        () = second_signal => Err(Failure::work("interrupted: the next run may repeat the last writes")),
    };

    say!("letters redriven: {} of {}, {since}", redrive.written, plan.letters());
    finish(printed, outcome(result.err(), true))
}

/// Reads the letters for the first time, and checks that they can be redriven.
async fn checked_plan(
    args: &Args,
    admin: &KafkaAdmin,
    checkpoints: &Checkpoints,
    reading: &mut Reading,
) -> Result<Plan, Failure> {
    let mut plan = Plan::new(admin).await?;
    while let Some(record) = reading.next().await {
        let is_finished = checkpoints.is_finished(&record)?;
        plan.add(args, &record, is_finished)?;
    }

    let covers_whole_topic = checkpoints.is_first_run && reading.failure().is_none();
    if covers_whole_topic {
        plan.check_names(admin, args).await?;
    }
    plan.check_routes(admin, args).await?;

    Ok(plan)
}

/// Writes the letters of a plan in windows, and commits the progress after each window.
struct Redrive<'a> {
    args: &'a Args,
    admin: &'a KafkaAdmin,
    plan: &'a Plan,
    checkpoints: Checkpoints,
    /// How many letters the brokers have acknowledged.
    written: u64,
}

impl Redrive<'_> {
    /// Reads the letters again and writes them. Starts no further window once `is_stopped` is set.
    async fn write(&mut self, mut reading: Reading, is_stopped: &Cell<bool>) -> Result<(), Failure> {
        // This commit reveals a missing ACL on the group before anything is written.
        self.checkpoints.commit(self.admin).await?;

        let out = self.admin.output();
        reading.rewind("redriving");
        while !is_stopped.get() {
            let window = self.next_window(&mut reading).await?;
            if window.is_empty() {
                return reading.failure().map_or(Ok(()), Err);
            }
            self.store(&out, &window).await?;
        }

        Err(Failure::work("interrupted: run the command again to continue"))
    }

    /// Reads unfinished records until a window is full. The window is empty if no such record is left.
    async fn next_window(&self, reading: &mut Reading) -> Result<Vec<Record>, Failure> {
        let mut window = Vec::new();
        let mut bytes = 0;
        while window.len() < WINDOW_RECORDS && bytes < WINDOW_BYTES {
            let Some(record) = reading.next().await else { break };
            if !self.checkpoints.is_finished(&record)? {
                bytes += payload_bytes(&record);
                window.push(record);
            }
        }

        Ok(window)
    }

    /// Writes a window, and commits which of its letters were stored.
    async fn store(&mut self, out: &kafka_troupe::Output, window: &[Record]) -> Result<(), Failure> {
        let results = join_all(window.iter().map(|record| self.send(out, record))).await;

        let mut failed_by_partition = BTreeMap::<i32, Vec<i64>>::new();
        let mut first_failure = None;
        for (record, result) in window.iter().zip(results) {
            let failed_offsets = failed_by_partition.entry(record.partition()).or_default();
            match result {
                Ok(was_written) => {
                    self.written += u64::from(was_written);

                    // The checkpoint passes the partition's earlier failures, but keeps them as unfinished.
                    self.checkpoints.finish(record, failed_offsets);
                }
                Err(why) => {
                    failed_offsets.push(record.offset());
                    first_failure.get_or_insert((record, why));
                }
            }
        }

        let committed = self.checkpoints.commit(self.admin).await;
        let Some((record, why)) = first_failure else { return committed };

        let failed = format!("cannot redrive the letter at {}: {why}", place(record));
        if let Err(not_committed) = committed {
            return Err(not_committed.map_message(|why| format!("{failed}; {why}")));
        }

        let next = record.offset() + 1;
        let skip_command =
            self.checkpoints.reset_command(&partition_of(record), format!("--to-offset {next}"));
        Err(Failure::work(format!("{failed}. The next run tries it again; to skip it, run {skip_command}")))
    }

    /// Writes a letter to its target. Returns `false` if the record is not a letter that has a target.
    async fn send(&self, out: &kafka_troupe::Output, record: &Record) -> Result<bool, Failure> {
        let Some(stored) = letter_in(record) else { return Ok(false) };
        let Some(to) = self.args.target(record, &stored)? else { return Ok(false) };

        let letter = &stored.letter;
        let outgoing = if to == letter.topic {
            letters::original(letter, to).partition(self.plan.partition_of(letter))
        } else {
            letters::with_origin(letter, to)
        };
        out.send(outgoing).await?;

        Ok(true)
    }
}

/// The combined size of a record's headers, key and value.
fn payload_bytes(record: &Record) -> usize {
    let header_parts = record.headers().flat_map(|header| [Some(header.key), header.value]);
    let parts = header_parts.chain([record.key(), record.value()]);

    parts.flatten().map(<[u8]>::len).sum()
}
