//! What a redrive would write, and the checks before its first write.

use std::collections::{BTreeMap, BTreeSet};

use kafka_troupe::Record;
use kafka_troupe::admin::KafkaAdmin;
use kafka_troupe_proto::letters::StoredLetter;
use kafka_troupe_proto::schemas::dead_letter::v1::DeadLetter;
use serde::Serialize;

use super::mix::Mix;
use super::placement::Placement;
use super::redrive::Args;
use super::{belongs_to, letter_in, of_brokers, partitions, place};
use crate::exit::Failure;
use crate::output::shown::shown;
use crate::output::{Column, Row, joined, or_dash};

/// What the records in one row of the plan have in common. Records that are not letters have the default
/// route.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Route {
    group: Option<String>,
    source: Option<String>,
    /// The topic to which the letters are written, or `None` if they are left out.
    to: Option<String>,
    /// Whether a broker wrote the letters without a copy of their records.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    lacks_record: bool,
}

#[derive(Serialize)]
pub struct PlanRow {
    #[serde(flatten)]
    route: Route,
    records: u64,
}

impl Row for PlanRow {
    const COLUMNS: &[Column<Self>] = &[
        ("GROUP", |row| or_dash(row.route.group.as_ref())),
        ("SOURCE", |row| or_dash(row.route.source.as_ref())),
        ("RECORDS", |row| row.records.to_string()),
        ("ACTION", |row| match &row.route {
            Route { to: Some(to), .. } => format!("write to {to}"),
            Route { lacks_record: true, .. } => "leave: the brokers kept no copy".to_owned(),
            Route { source: Some(_), .. } => "leave: another group".to_owned(),
            _ => "leave: not a dead letter".to_owned(),
        }),
    ];
}

/// A summary of the records that earlier runs have not finished.
#[derive(Default)]
pub struct Plan {
    /// How many records take each route.
    counts: BTreeMap<Route, u64>,
    /// The partition count of each topic in the cluster.
    partition_counts: BTreeMap<String, usize>,
    /// The topics to which letters return because they came from there.
    sources: BTreeMap<String, Placement>,
    mix: Mix,
    /// The position of the first record that is not a letter.
    first_non_letter: Option<String>,
    /// The position of the first original record of which the brokers have kept no copy.
    first_uncopied: Option<String>,
    /// Whether a broker wrote any of the letters that are to be redriven.
    has_broker_letters: bool,
}

impl Plan {
    pub async fn new(admin: &KafkaAdmin) -> Result<Self, Failure> {
        let topics = admin.topics().await?;
        let counts = topics.into_iter().map(|(name, topic)| (name.to_string(), topic.partitions.len()));

        Ok(Self { partition_counts: counts.collect(), ..Self::default() })
    }

    /// Counts a record of the dead-letter topic. A finished one only serves the check of `--to`.
    pub fn add(&mut self, args: &Args, record: &Record, is_finished: bool) -> Result<(), Failure> {
        let stored = letter_in(record);
        if let Some(stored) = &stored {
            self.mix.add(args, stored, is_finished);
        }
        if is_finished {
            return Ok(());
        }

        let route = match stored {
            Some(stored) => self.add_letter(args, record, stored)?,
            None => {
                self.first_non_letter.get_or_insert_with(|| place(record));
                Route::default()
            }
        };
        *self.counts.entry(route).or_default() += 1;

        Ok(())
    }

    /// Notes what the checks need to know about an unfinished letter, and returns its route.
    fn add_letter(&mut self, args: &Args, record: &Record, stored: StoredLetter) -> Result<Route, Failure> {
        let to = args.target(record, &stored)?.map(str::to_owned);
        let lacks_record = of_brokers::lacks_record(record) && belongs_to(&stored, &args.group);
        let letter = stored.letter;

        self.has_broker_letters |= to.is_some() && of_brokers::is_letter(record);
        if lacks_record && self.first_uncopied.is_none() {
            let origin = format!("{}-{} offset {}", letter.topic, letter.partition, letter.offset);
            self.first_uncopied = Some(origin);
        }

        let returns_to_source = to.as_ref() == Some(&letter.topic);
        if returns_to_source {
            let partition_count = self.partition_counts.get(&letter.topic).copied().unwrap_or(0);
            let placement = Placement::new(partition_count, args.partitioner);
            self.sources.entry(letter.topic.clone()).or_insert(placement).add(&letter);
        }

        let group = Some(letter.group).filter(|group| !group.is_empty());
        Ok(Route { group, source: Some(letter.topic), to, lacks_record })
    }

    pub fn rows(&self) -> Vec<PlanRow> {
        self.counts.iter().map(|(route, &records)| PlanRow { route: route.clone(), records }).collect()
    }

    /// How many letters are to be written.
    pub fn letters(&self) -> u64 {
        self.counts.iter().filter(|(route, _)| route.to.is_some()).map(|(_, count)| count).sum()
    }

    /// Looks for a mistyped `--topic` or `--group`. The plan must cover the whole topic.
    pub async fn check_names(&self, admin: &KafkaAdmin, args: &Args) -> Result<(), Failure> {
        let Args { topic, group, .. } = args;

        // All records that are not letters share one route.
        let has_only_non_letters = self.first_non_letter.is_some() && self.counts.len() == 1;
        if has_only_non_letters {
            return Err(Failure::No(format!("no record of {topic} is a dead letter: check --topic")));
        }

        let named_groups: BTreeSet<_> = self.counts.keys().filter_map(|route| route.group.as_ref()).collect();
        if named_groups.contains(group) {
            return Ok(());
        }
        let committed = admin.committed(group, None).await;
        if committed.is_ok_and(|offsets| !offsets.is_empty()) {
            return Ok(());
        }

        let why = format!(
            "no letter names group {group:?}, and no offsets of it were found in Kafka: check --group"
        );
        if !named_groups.is_empty() {
            return Err(Failure::No(format!("{why}. The letters name {}", joined(named_groups, ", "))));
        }
        say!("warning: {why}");

        Ok(())
    }

    /// Checks that the targets exist and suit their letters, and warns of what the user may not expect.
    pub async fn check_routes(&self, admin: &KafkaAdmin, args: &Args) -> Result<(), Failure> {
        self.warn_of_omissions();
        self.mix.check(args)?;

        let targets: BTreeSet<_> = self.counts.keys().filter_map(|route| route.to.as_ref()).collect();
        for to in targets {
            partitions(admin, "the target", to).await?;

            // Old brokers and ACLs can hide the setting, which must not prevent a redrive.
            if !args.force && admin.is_compacted(to).await.unwrap_or(false) {
                return Err(Failure::usage(format!(
                    "{} is compacted, so each redriven record replaces any newer value of its key, for all \
                     its readers. Redrive --to a topic that is not compacted, or add `--force` if those \
                     values may be lost",
                    shown(to)
                )));
            }
        }

        for (topic, placement) in &self.sources {
            placement.check(topic)?;
        }
        Ok(())
    }

    /// Warns of the records and headers that a redrive cannot write.
    fn warn_of_omissions(&self) {
        if let Some(first) = &self.first_non_letter {
            say!("warning: records that are not dead letters are left out; the first is {first}");
        }
        if let Some(first) = &self.first_uncopied {
            say!(
                "warning: letters without a copy of their record are left out; the first is about {}, which \
                 `troupe consume` can print. For later letters, set \
                 errors.deadletterqueue.copy.record.enable=true on the group",
                shown(first)
            );
        }
        if self.has_broker_letters {
            say!(
                "warning: the brokers keep no headers in their letters, so those records return without \
                 headers"
            );
        }
    }

    /// The partition in which a letter returns to its source.
    pub fn partition_of(&self, letter: &DeadLetter) -> i32 {
        self.sources.get(&letter.topic).map_or(letter.partition, |placement| placement.partition_of(letter))
    }
}
