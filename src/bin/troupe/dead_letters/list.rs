//! `troupe dead-letters list`: prints letters while it reads them.

use std::io::Write;

use kafka_troupe::admin::StartAt;
use kafka_troupe::{LetterFormat, Record};
use kafka_troupe_proto::letters::StoredLetter;
use serde_json::{Value, json};

use super::{belongs_to, letter_in, of_brokers, partitions, place};
use crate::exit::{Outcome, outcome};
use crate::output::bytes::{json, text};
use crate::output::shown::shown;
use crate::output::{Output, or_dash, stdout};
use crate::reading::{Isolation, Purpose, Reading};
use crate::servers::Servers;
use crate::time;

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    servers: Servers,
    /// The dead-letter topic
    #[arg(long, value_name = "TOPIC")]
    topic: String,
    /// Leave out the letters that name another group
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
}

/// Prints the topic's records up to its current end, and then their counts.
pub async fn run(args: Args, output: Output) -> Outcome {
    let admin = args.servers.kafka().await?;
    let keys = partitions(&admin, "--topic", &args.topic).await?;
    let starts = keys.into_iter().map(|key| (key, StartAt::Earliest)).collect();
    let mut reading = Reading::start(&admin, starts, Purpose::Print, Isolation::ReadCommitted).await;

    let mut printed = 0_u64;
    let mut non_letters = 0_u64;
    let mut of_other_groups = 0_u64;
    while let Some(record) = reading.next().await {
        let stored = letter_in(&record);
        if let Some(stored) = &stored
            && let Some(group) = &args.group
            && !belongs_to(stored, group)
        {
            of_other_groups += 1;
            continue;
        }

        let entry = Entry::new(&record, stored.as_ref());
        match output {
            Output::Json => {
                let separator = if printed == 0 { '[' } else { ',' };
                write!(stdout(), "{separator}\n  {}", entry.json())?;
            }
            Output::Table | Output::Old(_) => writeln!(stdout(), "{}", entry.text())?,
        }
        printed += 1;
        non_letters += u64::from(stored.is_none());
    }

    if output == Output::Json {
        let end_of_array = if printed == 0 { "[]" } else { "\n]" };
        writeln!(stdout(), "{end_of_array}")?;
    }

    let left_out = match args.group {
        Some(_) => format!(", letters of other groups: {of_other_groups}"),
        None => String::new(),
    };
    say!("letters: {}, other records: {non_letters}{left_out}", printed - non_letters);
    outcome(reading.failure(), true)
}

/// A record of the topic. For a letter, the key, value and headers are those of the original record.
struct Entry<'a> {
    record: &'a Record,
    /// `None` if the record is not a dead letter.
    stored: Option<&'a StoredLetter>,
    /// When the group gave up the original record. For any other record, its timestamp.
    time: Option<i64>,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    headers: Vec<EntryHeader<'a>>,
}

struct EntryHeader<'a> {
    key: &'a [u8],
    value: Option<&'a [u8]>,
}

impl<'a> Entry<'a> {
    fn new(record: &'a Record, stored: Option<&'a StoredLetter>) -> Self {
        let Some(StoredLetter { letter, .. }) = stored else {
            let headers = record.headers().map(|header| EntryHeader { key: header.key, value: header.value });
            return Self {
                record,
                stored,
                time: record.timestamp(),
                key: record.key(),
                value: record.value(),
                headers: headers.collect(),
            };
        };

        let headers = letter.headers.iter().map(|header| {
            let key = if header.raw_key.is_empty() { header.key.as_bytes() } else { &header.raw_key[..] };
            EntryHeader { key, value: header.value.as_deref() }
        });
        Self {
            record,
            stored,
            time: Some(letter.given_up_ms),
            key: letter.key.as_deref(),
            value: letter.value.as_deref(),
            headers: headers.collect(),
        }
    }

    /// The name of the letter's format, or `None` if the record is not a dead letter.
    fn format(&self) -> Option<&'static str> {
        let stored = self.stored?;
        if of_brokers::is_letter(self.record) {
            return Some("broker");
        }

        match stored.format {
            LetterFormat::Spring => Some("spring"),
            _ => Some("envelope"),
        }
    }

    /// The group that gave up the record, if the letter names it.
    fn group(&self) -> Option<&'a str> {
        let group = self.stored?.letter.group.as_str();
        (!group.is_empty()).then_some(group)
    }

    /// How often the group tried the record, if the letter says so.
    fn attempts(&self) -> Option<u32> {
        let attempts = self.stored?.letter.attempts;
        (attempts > 0).then_some(attempts)
    }

    /// A heading, and one indented line for each field.
    fn text(&self) -> String {
        let format = self.format().unwrap_or("not a dead letter");
        let mut lines = format!("{} ({format})\n", place(self.record));
        let mut add_field = |name: &str, value: &str| lines += &format!("  {name:<9} {}\n", shown(value));

        add_field("Time:", &or_dash(self.time.and_then(time::text)));
        if let Some(StoredLetter { letter, .. }) = self.stored {
            add_field("Origin:", &format!("{}-{} offset {}", letter.topic, letter.partition, letter.offset));
            add_field("Group:", &or_dash(self.group()));
            add_field("Attempts:", &or_dash(self.attempts()));
            add_field("Reason:", &letter.reason);
        }

        add_field("Key:", &text(self.key));
        add_field("Value:", &text(self.value));
        for header in &self.headers {
            add_field("Header:", &format!("{}={}", text(Some(header.key)), text(header.value)));
        }

        lines
    }

    fn json(&self) -> Value {
        let letter = self.stored.map(|stored| &stored.letter);
        let origin = letter.map(|letter| {
            json!({
                "topic": letter.topic,
                "partition": letter.partition,
                "offset": letter.offset,
                "timestamp": letter.timestamp,
            })
        });
        let headers: Vec<_> = self
            .headers
            .iter()
            .map(|header| json!({ "key": json(Some(header.key)), "value": json(header.value) }))
            .collect();

        json!({
            "partition": self.record.partition(),
            "offset": self.record.offset(),
            "timestamp": self.time,
            "format": self.format(),
            "origin": origin,
            "group": self.group(),
            "attempts": self.attempts(),
            "reason": letter.map(|letter| &letter.reason),
            "retry_topic": self.stored.and_then(|stored| stored.retry_topic.as_ref()),
            "key": json(self.key),
            "value": json(self.value),
            "headers": headers,
        })
    }
}
