//! `troupe dead-letters list`: prints letters while it reads them.

use std::io::{self, Write};

use kafka_troupe::admin::StartAt;
use kafka_troupe::proto::letters::StoredLetter;
use kafka_troupe::{LetterFormat, Record};
use serde_json::{Value, json};

use super::{belongs_to, letter_in, of_brokers, partitions, place};
use crate::exit::{Outcome, outcome};
use crate::output::bytes::{json, text};
use crate::output::shown::shown;
use crate::output::{Output, or_dash};
use crate::reading::{Purpose, Reading};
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

pub async fn run(args: Args, output: Output) -> Outcome {
    let admin = args.servers.kafka().await?;
    let starts =
        partitions(&admin, "--topic", &args.topic).await?.into_iter().map(|key| (key, StartAt::Earliest));
    let mut reading = Reading::start(&admin, starts.collect(), Purpose::Print, true).await;
    let (mut printed, mut strays, mut others) = (0_u64, 0, 0_u64);
    while let Some(record) = reading.next().await {
        let stored = letter_in(&record);
        if stored.as_ref().zip(args.group.as_ref()).is_some_and(|(it, group)| !belongs_to(it, group)) {
            others += 1;
            continue;
        }
        let entry = Entry::new(&record, stored.as_ref());
        match output {
            Output::Json => {
                write!(io::stdout(), "{}\n  {}", if printed == 0 { '[' } else { ',' }, entry.json())?;
            }
            Output::Table | Output::Old(_) => writeln!(io::stdout(), "{}", entry.text())?,
        }
        printed += 1;
        strays += u64::from(stored.is_none());
    }
    if output == Output::Json {
        writeln!(io::stdout(), "{}", if printed == 0 { "[]" } else { "\n]" })?;
    }
    let others = args.group.map_or(String::new(), |_| format!(", letters of other groups: {others}"));
    say!("letters: {}, other records: {strays}{others}", printed - strays);
    outcome(reading.unread(), true)
}

/// A record of the topic. For a letter, the key, value and headers are those of the original record.
struct Entry<'a> {
    record: &'a Record,
    stored: Option<&'a StoredLetter>,
    time: Option<i64>,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    headers: Vec<(&'a [u8], Option<&'a [u8]>)>,
}

impl<'a> Entry<'a> {
    fn new(record: &'a Record, stored: Option<&'a StoredLetter>) -> Self {
        let Some(StoredLetter { letter, .. }) = stored else {
            let headers = record.headers().map(|it| (it.key, it.value)).collect();
            return Self {
                record,
                stored,
                time: record.timestamp(),
                key: record.key(),
                value: record.value(),
                headers,
            };
        };
        let headers = letter.headers.iter().map(|it| {
            (if it.raw_key.is_empty() { it.key.as_bytes() } else { &it.raw_key[..] }, it.value.as_deref())
        });
        let (key, value) = (letter.key.as_deref(), letter.value.as_deref());
        Self { record, stored, time: Some(letter.given_up_ms), key, value, headers: headers.collect() }
    }

    fn format(&self) -> Option<&'static str> {
        self.stored.map(|stored| match stored.format {
            _ if of_brokers::is_letter(self.record) => "broker",
            LetterFormat::Spring => "spring",
            _ => "envelope",
        })
    }

    fn text(&self) -> String {
        let mut fields = vec![("Time:", or_dash(self.time.and_then(time::text)))];
        if let Some(StoredLetter { letter, .. }) = self.stored {
            fields.extend([
                ("Origin:", format!("{}-{} offset {}", letter.topic, letter.partition, letter.offset)),
                ("Group:", or_dash(Some(&letter.group).filter(|it| !it.is_empty()))),
                ("Attempts:", or_dash(Some(letter.attempts).filter(|it| *it > 0))),
                ("Reason:", letter.reason.clone()),
            ]);
        }
        fields.extend([("Key:", text(self.key)), ("Value:", text(self.value))]);
        fields.extend(
            self.headers.iter().map(|it| ("Header:", format!("{}={}", text(Some(it.0)), text(it.1)))),
        );
        let lines: Vec<_> = fields.iter().map(|(name, it)| format!("  {name:<9} {}\n", shown(it))).collect();
        format!(
            "{} ({})\n{}",
            place(self.record),
            self.format().unwrap_or("not a dead letter"),
            lines.concat()
        )
    }

    fn json(&self) -> Value {
        let letter = self.stored.map(|it| &it.letter);
        let headers = self.headers.iter().map(|it| json!({ "key": json(Some(it.0)), "value": json(it.1) }));
        json!({
            "partition": self.record.partition(), "offset": self.record.offset(),
            "timestamp": self.time, "format": self.format(),
            "origin": letter.map(|it| json!({
                "topic": it.topic, "partition": it.partition, "offset": it.offset, "timestamp": it.timestamp,
            })),
            "group": letter.map(|it| &it.group).filter(|it| !it.is_empty()),
            "attempts": letter.map(|it| it.attempts).filter(|it| *it > 0),
            "reason": letter.map(|it| &it.reason),
            "retry_topic": self.stored.and_then(|it| it.retry_topic.as_ref()),
            "key": json(self.key), "value": json(self.value), "headers": Vec::from_iter(headers),
        })
    }
}
