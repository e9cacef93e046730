//! `troupe changelog`: prints the records of durable state while it reads them.
//!
//! A record is either a write, which sets or deletes a value or a timer, or a mark. A mark ends a numbered
//! set of writes (a seal), and says up to which input offset the changelog holds the state.

use std::io::Write;

use kafka_troupe::Record;
use kafka_troupe::admin::StartAt;
use kafka_troupe_proto::state::format::{Change, EXPIRES, FormatError, Key, Kind};
use kafka_troupe_proto::state::{Entry, Mark};
use serde_json::{Value, json};

use crate::exit::{Answer, Failure, Outcome};
use crate::output::shown::shown;
use crate::output::{Output, bytes, stdout};
use crate::reading::{Isolation, Purpose, Reading, partitions};
use crate::servers::Servers;
use crate::time;

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    servers: Servers,
    /// The changelog
    #[arg(long, value_name = "TOPIC")]
    topic: String,
}

pub async fn run(args: Args, output: Output) -> Outcome {
    let admin = args.servers.kafka().await?;
    let partitions = partitions(&admin, "--topic", &args.topic).await?;

    let starts = partitions.into_iter().map(|partition| (partition, StartAt::Earliest)).collect();
    let mut reading = Reading::start(&admin, starts, Purpose::Print, Isolation::ReadCommitted).await;

    let mut printed = 0_u64;
    let mut foreign = 0_u64;
    while let Some(record) = reading.next().await {
        let line = Line::of(&record);

        if output == Output::Json {
            let separator = if printed == 0 { '[' } else { ',' };
            write!(stdout(), "{separator}\n  {}", line.json())?;
        } else {
            writeln!(stdout(), "{}", shown(&line.text()))?;
        }

        printed += 1;
        foreign += u64::from(line.change.is_err());
    }

    if output == Output::Json {
        writeln!(stdout(), "{}", if printed == 0 { "[]" } else { "\n]" })?;
    }

    if let Some(failure) = reading.failure() {
        return Err(failure);
    }
    if foreign > 0 {
        let topic = &args.topic;
        return Err(Failure::No(format!(
            "{foreign} of {printed} records are none of a changelog: check that {topic:?} is the right topic"
        )));
    }
    Ok(Answer::Yes)
}

/// One record of the topic.
struct Line<'a> {
    record: &'a Record,
    change: Result<Change<'a>, FormatError>,
}

impl<'a> Line<'a> {
    fn of(record: &'a Record) -> Self {
        Self { record, change: Change::parse(record.key(), record.value(), record.header(EXPIRES)) }
    }

    fn text(&self) -> String {
        let content = match &self.change {
            Ok(Change::Mark(Mark { seal, group, topic, next_offset, entries, .. })) => {
                format!(
                    "mark  seal {seal} of group {group}: {entries} entries, {topic} before offset \
                     {next_offset}"
                )
            }
            Ok(Change::Write { key, entry }) => write_as_text(key, entry.as_ref()),
            Err(error) => format!("other {error}"),
        };

        format!("{}@{} {content}", self.record.partition(), self.record.offset())
    }

    fn json(&self) -> Value {
        let mut fields = match &self.change {
            Ok(Change::Mark(mark)) => json!({
                "type": "mark",
                "seal": mark.seal,
                "group": mark.group,
                "topic": mark.topic,
                "partitions": mark.partitions,
                "next_offset": mark.next_offset,
                "entries": mark.entries,
            }),
            Ok(Change::Write { key, entry }) => write_as_json(key, entry.as_ref()),
            Err(error) => json!({ "type": "other", "error": error.to_string() }),
        };

        fields["partition"] = self.record.partition().into();
        fields["offset"] = self.record.offset().into();
        fields
    }
}

fn write_as_text(key: &Key<'_>, entry: Option<&Entry>) -> String {
    let due =
        entry.and_then(Entry::due).map(|millis| time::text(millis).unwrap_or_else(|| millis.to_string()));

    let content = match (key.kind, entry, due) {
        (_, None, _) => "deleted".to_owned(),
        (Kind::Timer, _, due) => format!("at {}", due.unwrap_or_default()),
        (Kind::Value, Some(entry), None) => format!("= {}", bytes::text(Some(&entry.value))),
        (Kind::Value, Some(entry), Some(due)) => format!("until {due} = {}", bytes::text(Some(&entry.value))),
    };

    let name = bytes::text(Some(key.name));
    format!("{} {name}[{}] {content}", type_name(key.kind), bytes::text(Some(key.key)))
}

/// A null `value` or `time` deletes the entry.
fn write_as_json(key: &Key<'_>, entry: Option<&Entry>) -> Value {
    let mut fields = json!({
        "type": type_name(key.kind),
        "name": bytes::json(Some(key.name)),
        "key": bytes::json(Some(key.key)),
    });

    let due = entry.and_then(Entry::due);
    match key.kind {
        Kind::Timer => fields["time"] = due.into(),
        Kind::Value => {
            fields["value"] = bytes::json(entry.map(|entry| &*entry.value)).into();
            fields["expires"] = due.into();
        }
    }
    fields
}

fn type_name(kind: Kind) -> &'static str {
    match kind {
        Kind::Value => "value",
        Kind::Timer => "timer",
    }
}
