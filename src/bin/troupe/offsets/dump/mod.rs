//! `troupe offsets dump`: prints the records of `__consumer_offsets`.

mod row;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};
use std::num::NonZeroU32;
use std::str::FromStr;

use kafka_troupe::TopicPartition;
use kafka_troupe::admin::StartAt;
use kafka_troupe::proto::kafka::offsets_topic::{
    OFFSETS_TOPIC, OffsetsFormatter, OffsetsRecord, decode, partition_for_group,
};

use crate::exit::{Answer, Failure, Outcome};
use crate::output::Output;
use crate::output::shown::shown;
use crate::reading::{Purpose, Reading};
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
        Ok(Self { marks_unknown: formatters.len() == 2, formatters })
    }
}

impl Kinds {
    /// Formats a record, or returns `None` if its kind is not selected.
    fn line(&self, record: &OffsetsRecord) -> Option<String> {
        let line = self.formatters.iter().find_map(|formatter| formatter.line(record));
        line.or_else(|| match record {
            OffsetsRecord::Unknown { version, key, .. } if self.marks_unknown => {
                Some(format!("UNKNOWN[key of version {version}, {} bytes]", key.len()))
            }
            OffsetsRecord::Damaged { key: None, .. } if self.marks_unknown => {
                Some("DAMAGED[no key]".to_owned())
            }
            _ => None,
        })
    }
}

/// Prints the records. Unreadable ones are reported and skipped.
pub async fn run(args: Args, output: Output) -> Outcome {
    let admin = args.servers.kafka().await?;
    let topics = admin.topics_including([OFFSETS_TOPIC]).await?;
    let partitions = topics.get(OFFSETS_TOPIC).map_or(&[][..], |topic| &topic.partitions);
    let Some(count) = u32::try_from(partitions.len()).ok().and_then(NonZeroU32::new) else {
        say!("there is no __consumer_offsets: no group has stored anything in Kafka yet");
        if output == Output::Json && !args.follow {
            writeln!(io::stdout(), "[]")?;
        }
        return Ok(if args.group.is_some() { Answer::No } else { Answer::Yes });
    };
    let only = args.group.as_deref().map(|group| partition_for_group(group, count));
    let wanted = partitions.iter().filter(|it| only.is_none_or(|only| only == **it));
    let wanted = wanted.map(|it| (TopicPartition::new(OFFSETS_TOPIC, *it), StartAt::Earliest));
    let purpose = if args.follow { Purpose::Follow } else { Purpose::Print };
    let mut reading = Reading::start(&admin, wanted.collect(), purpose, args.latest).await;
    let mut dump = Dump { kinds: &args.formatter, output, follow: args.follow, printed: 0 };
    // copy the bytes, because a record keeps its whole fetch response in memory
    let mut last = BTreeMap::<Vec<u8>, (Place, Vec<u8>)>::new();
    let mut skipped = 0;
    while let Some(record) = reading.next().await {
        let decoded = decode(record.key(), record.value_bytes());
        if !is_wanted(&decoded, args.group.as_deref())
            || is_unidentified(&decoded) && args.formatter.line(&decoded).is_none()
        {
            skipped += u64::from(is_unidentified(&decoded));
            continue;
        }
        let (place, key) = (Place::of(&record), record.key().unwrap_or_default());
        match (args.latest, record.value()) {
            (false, value) => dump.print(place, value.is_none(), &decoded)?,
            (true, None) => drop(last.remove(key)),
            (true, Some(value)) => {
                last.insert(key.to_vec(), (place, value.to_vec()));
            }
        }
    }
    let mut last: Vec<_> = last.into_iter().collect();
    last.sort_by_key(|(_, (place, _))| place.order());
    for (key, (place, value)) in last {
        dump.print(place, false, &decode(Some(&key), Some(value.into())))?;
    }
    dump.end()?;
    if skipped > 0 {
        say!(
            "{skipped} records with unknown or damaged keys are left out; omit --group and --formatter to list them"
        );
    }
    match (reading.unread(), args.group.as_ref().zip(only)) {
        (Some(failure), _) => Err(failure),
        (None, Some((group, partition))) if dump.printed == 0 => {
            say!("{OFFSETS_TOPIC}-{partition} has no records for group {group}");
            Ok(Answer::No)
        }
        _ => Ok(Answer::Yes),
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
    fn print(&mut self, place: Place, deleted: bool, decoded: &OffsetsRecord) -> Result<(), Failure> {
        let Some(line) = self.kinds.line(decoded) else { return Ok(()) };
        let mut out = io::stdout().lock();
        match self.output {
            // names are untrusted input
            Output::Table if out.is_terminal() => writeln!(out, "{}", shown(&line))?,
            Output::Table | Output::Old(_) => writeln!(out, "{line}")?,
            Output::Json => {
                let row = serde_json::to_string(&DumpedRow::new(place, deleted, decoded))?;
                let before = match (self.follow, self.printed) {
                    (true, _) => "",
                    (false, 0) => "[\n  ",
                    (false, _) => ",\n  ",
                };
                write!(out, "{before}{row}{}", if self.follow { "\n" } else { "" })?;
            }
        }
        self.printed += 1;
        Ok(())
    }

    fn end(&self) -> Result<(), Failure> {
        if self.output == Output::Json && !self.follow {
            writeln!(io::stdout().lock(), "{}", if self.printed == 0 { "[]" } else { "\n]" })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
