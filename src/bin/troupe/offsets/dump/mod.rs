//! `troupe offsets dump`: prints the records of `__consumer_offsets`.

mod row;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};
use std::num::NonZeroU32;
use std::str::FromStr;

use kafka_troupe::admin::StartAt;
use kafka_troupe::{Record, TopicPartition};
use kafka_troupe_proto::kafka::offsets_topic::{
    OFFSETS_TOPIC, OffsetsFormatter, OffsetsRecord, decode, partition_for_group,
};

use crate::exit::{Answer, Failure, Outcome};
use crate::output::shown::shown;
use crate::output::{Output, stdout};
use crate::reading::{Isolation, Purpose, Reading};
use crate::servers::Servers;
use row::{DumpedRow, Place};

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    pub servers: Servers,
    /// Print only this group's records; only its partition is read
    #[arg(long, value_name = "GROUP")]
    pub group: Option<String>,
    /// The records to print: offsets, groups, both, or the name of a Kafka formatter class
    #[arg(long, value_name = "NAME", default_value = "both")]
    pub formatter: Kinds,
    /// Print only the current state: the last record of each key, unless it is a tombstone. Aborted and
    /// open transactions are left out
    #[arg(long, conflicts_with = "follow")]
    pub latest: bool,
    /// Keep printing new records; JSON output is then one object per line instead of an array
    #[arg(long)]
    pub follow: bool,
    // This flag is accepted, but has no effect: a dump always starts at the oldest record.
    #[arg(long, hide = true)]
    pub from_beginning: bool,
}

/// `--formatter`: which records are printed, and in which format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kinds {
    formatters: Vec<OffsetsFormatter>,
    /// Whether a placeholder is printed for records that no formatter handles.
    marks_unknown: bool,
}

impl FromStr for Kinds {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        use OffsetsFormatter::{Groups, Offsets};
        let formatters = match name {
            "both" => vec![Offsets, Groups],
            "offsets" => vec![Offsets],
            "groups" => vec![Groups],
            class => OffsetsFormatter::of_class(class).into_iter().collect(),
        };
        if formatters.is_empty() {
            return Err("must be offsets, groups, both, or one of Kafka's classes whose name ends in \
                        $OffsetsMessageFormatter or $GroupMetadataMessageFormatter"
                .to_owned());
        }

        let selects_both = formatters.len() == 2;
        Ok(Self { formatters, marks_unknown: selects_both })
    }
}

impl Kinds {
    /// Formats a record, or returns `None` if its kind is not selected.
    fn line(&self, record: &OffsetsRecord) -> Option<String> {
        let line = self.formatters.iter().find_map(|formatter| formatter.line(record));
        if line.is_some() || !self.marks_unknown {
            return line;
        }

        match record {
            OffsetsRecord::Unknown { version, key, .. } => {
                Some(format!("UNKNOWN[key of version {version}, {} bytes]", key.len()))
            }
            OffsetsRecord::Damaged { key: None, .. } => Some("DAMAGED[no key]".to_owned()),
            _ => None,
        }
    }
}

/// Prints the records. Unreadable ones are reported and skipped.
pub async fn run(args: Args, output: Output) -> Outcome {
    let admin = args.servers.kafka().await?;
    let topics = admin.topics_including([OFFSETS_TOPIC]).await?;
    let partitions = topics.get(OFFSETS_TOPIC).map_or(&[][..], |topic| &topic.partitions);
    let Some(count) = u32::try_from(partitions.len()).ok().and_then(NonZeroU32::new) else {
        return report_missing_topic(&args, output);
    };

    let group_partition = args.group.as_deref().map(|group| partition_for_group(group, count));
    let starts = partitions
        .iter()
        .filter(|partition| group_partition.is_none_or(|only| only == **partition))
        .map(|partition| (TopicPartition::new(OFFSETS_TOPIC, *partition), StartAt::Earliest));
    let purpose = if args.follow { Purpose::Follow } else { Purpose::Print };
    let isolation = if args.latest { Isolation::ReadCommitted } else { Isolation::ReadUncommitted };
    let mut reading = Reading::start(&admin, starts.collect(), purpose, isolation).await;

    let mut dump = Dump { kinds: &args.formatter, output, follow: args.follow, printed: 0 };
    let skipped = print_records(&args, &mut reading, &mut dump).await?;
    dump.end()?;
    if skipped > 0 {
        say!(
            "{skipped} records with unknown or damaged keys are left out; omit --group and --formatter to \
             list them"
        );
    }

    if let Some(failure) = reading.failure() {
        return Err(failure);
    }
    if let Some(group) = &args.group
        && let Some(partition) = group_partition
        && dump.printed == 0
    {
        say!("{OFFSETS_TOPIC}-{partition} has no records for group {group}");
        return Ok(Answer::No);
    }
    Ok(Answer::Yes)
}

/// Ends the command on a cluster that has no `__consumer_offsets`.
fn report_missing_topic(args: &Args, output: Output) -> Outcome {
    say!("there is no __consumer_offsets: no group has stored anything in Kafka yet");
    if output == Output::Json && !args.follow {
        writeln!(stdout(), "[]")?;
    }

    Ok(if args.group.is_some() { Answer::No } else { Answer::Yes })
}

/// Prints the selected records. Returns how many records with unknown or damaged keys were left out.
async fn print_records(args: &Args, reading: &mut Reading, dump: &mut Dump<'_>) -> Result<u64, Failure> {
    let mut latest = LatestRecords::default();
    let mut skipped = 0;
    while let Some(record) = reading.next().await {
        let decoded = decode(record.key(), record.value_bytes());
        let is_unidentified = is_unidentified(&decoded);

        // `--group` leaves out all unidentified records, and so does a `--formatter` without placeholders.
        let is_left_out = !is_wanted(&decoded, args.group.as_deref())
            || (is_unidentified && args.formatter.line(&decoded).is_none());

        if is_left_out {
            skipped += u64::from(is_unidentified);
        } else if args.latest {
            latest.update(&record);
        } else {
            let is_tombstone = record.value().is_none();
            dump.print(Place::of(&record), is_tombstone, &decoded)?;
        }
    }

    latest.print(dump)?;
    Ok(skipped)
}

/// The state that `--latest` prints: the last record of each key, unless it is a tombstone.
#[derive(Default)]
struct LatestRecords {
    by_key: BTreeMap<Vec<u8>, LatestRecord>,
}

struct LatestRecord {
    place: Place,
    /// A copy of the bytes, because a record keeps its whole fetch response in memory.
    value: Vec<u8>,
}

impl LatestRecords {
    fn update(&mut self, record: &Record) {
        let key = record.key().unwrap_or_default();
        if let Some(value) = record.value() {
            self.by_key
                .insert(key.to_vec(), LatestRecord { place: Place::of(record), value: value.to_vec() });
        } else {
            self.by_key.remove(key);
        }
    }

    /// Prints the records in the order of their partitions and offsets. None of them is a tombstone.
    fn print(self, dump: &mut Dump<'_>) -> Result<(), Failure> {
        let mut records: Vec<_> = self.by_key.into_iter().collect();
        records.sort_by_key(|(_, record)| record.place.order());

        for (key, LatestRecord { place, value }) in records {
            let decoded = decode(Some(&key), Some(value.into()));
            dump.print(place, false, &decoded)?;
        }
        Ok(())
    }
}

/// Whether the key of a record reveals neither its group nor its kind.
fn is_unidentified(record: &OffsetsRecord) -> bool {
    matches!(record, OffsetsRecord::Unknown { .. } | OffsetsRecord::Damaged { .. })
}

/// Whether a record passes the `--group` filter.
fn is_wanted(record: &OffsetsRecord, wanted: Option<&str>) -> bool {
    let Some(wanted) = wanted else { return true };
    match record {
        OffsetsRecord::Offset { group, .. } | OffsetsRecord::Group { group, .. } => **group == *wanted,
        _ => false,
    }
}

/// Prints records one by one.
struct Dump<'a> {
    kinds: &'a Kinds,
    output: Output,
    follow: bool,
    printed: u64,
}

impl Dump<'_> {
    /// Prints a record, if its kind is selected.
    fn print(&mut self, place: Place, is_tombstone: bool, decoded: &OffsetsRecord) -> Result<(), Failure> {
        let Some(line) = self.kinds.line(decoded) else { return Ok(()) };

        let mut out = stdout();
        match self.output {
            // Names are untrusted input, which must not control a terminal.
            Output::Table if io::stdout().is_terminal() => writeln!(out, "{}", shown(&line))?,
            Output::Table | Output::Old(_) => writeln!(out, "{line}")?,
            Output::Json => {
                let row = serde_json::to_string(&DumpedRow::new(place, is_tombstone, decoded))?;
                if self.follow {
                    writeln!(out, "{row}")?;
                } else {
                    let separator = if self.printed == 0 { "[\n  " } else { ",\n  " };
                    write!(out, "{separator}{row}")?;
                }
            }
        }

        self.printed += 1;
        Ok(())
    }

    /// Closes the JSON array, if the output is one.
    fn end(&self) -> Result<(), Failure> {
        if self.output == Output::Json && !self.follow {
            let end_of_array = if self.printed == 0 { "[]" } else { "\n]" };
            writeln!(stdout(), "{end_of_array}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
