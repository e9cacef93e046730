//! What a redrive would write, and the checks before its first write.

use std::collections::{BTreeMap, BTreeSet};

use kafka_troupe::Record;
use kafka_troupe::admin::KafkaAdmin;
use kafka_troupe::proto::schemas::dead_letter::v1::DeadLetter;
use serde::Serialize;

use super::mix::Mix;
use super::placement::Placement;
use super::redrive::Args;
use super::{belongs_to, letter_in, of_brokers, partitions, place};
use crate::exit::Failure;
use crate::output::shown::shown;
use crate::output::{Column, Row, joined, or_dash};

/// Records that are treated alike. Those that are not letters have no source.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Route {
    group: Option<String>,
    source: Option<String>,
    to: Option<String>,
    /// The letters are a broker's, and have no copy of their records.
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
        ("GROUP", |it| or_dash(it.route.group.as_ref())),
        ("SOURCE", |it| or_dash(it.route.source.as_ref())),
        ("RECORDS", |it| it.records.to_string()),
        ("ACTION", |it| match &it.route {
            Route { to: Some(to), .. } => format!("write to {to}"),
            Route { lacks_record: true, .. } => "leave: the brokers kept no copy".to_owned(),
            Route { source: Some(_), .. } => "leave: another group".to_owned(),
            _ => "leave: not a dead letter".to_owned(),
        }),
    ];
}

#[derive(Default)]
pub struct Plan {
    counts: BTreeMap<Route, u64>,
    /// The partition count of each topic in the cluster.
    sizes: BTreeMap<String, usize>,
    /// The topics to which letters return because they came from there.
    sources: BTreeMap<String, Placement>,
    mix: Mix,
    /// Where the first record that is not a letter is.
    stray: Option<String>,
    /// Where the first record is of which the brokers have kept no copy.
    uncopied: Option<String>,
    /// A letter that is to be written is a broker's.
    has_broker_letters: bool,
}

impl Plan {
    pub async fn new(admin: &KafkaAdmin) -> Result<Self, Failure> {
        let sizes =
            admin.topics().await?.into_iter().map(|(name, it)| (name.to_string(), it.partitions.len()));
        Ok(Self { sizes: sizes.collect(), ..Self::default() })
    }

    pub fn add(&mut self, args: &Args, record: &Record, is_finished: bool) -> Result<(), Failure> {
        let stored = letter_in(record).inspect(|it| self.mix.add(args, it, is_finished));
        if is_finished {
            return Ok(());
        }
        let mut route = Route::default();
        if let Some(stored) = stored {
            let to = args.target(record, &stored)?.map(str::to_owned);
            let lacks_record = of_brokers::lacks_record(record) && belongs_to(&stored, &args.group);
            let letter = stored.letter;

            self.has_broker_letters |= to.is_some() && of_brokers::is_letter(record);
            if lacks_record && self.uncopied.is_none() {
                self.uncopied =
                    Some(format!("{}-{} offset {}", letter.topic, letter.partition, letter.offset));
            }
            if to.as_ref() == Some(&letter.topic) {
                let size = self.sizes.get(&letter.topic).copied().unwrap_or(0);
                let placement = Placement::new(size, args.partitioner);
                self.sources.entry(letter.topic.clone()).or_insert(placement).add(&letter);
            }
            route = Route {
                group: Some(letter.group).filter(|it| !it.is_empty()),
                source: Some(letter.topic),
                to,
                lacks_record,
            };
        } else {
            self.stray.get_or_insert_with(|| place(record));
        }
        *self.counts.entry(route).or_default() += 1;
        Ok(())
    }

    pub fn rows(&self) -> Vec<PlanRow> {
        self.counts.iter().map(|(route, &records)| PlanRow { route: route.clone(), records }).collect()
    }

    /// How many letters are to be written.
    pub fn letters(&self) -> u64 {
        self.counts.iter().filter(|(route, _)| route.to.is_some()).map(|(_, count)| count).sum()
    }

    /// Looks for a mistyped `--topic` or `--group`. The plan must cover the whole topic.
    pub async fn check_names(
        &self,
        admin: &KafkaAdmin,
        Args { topic, group, .. }: &Args,
    ) -> Result<(), Failure> {
        if self.stray.is_some() && self.counts.len() == 1 {
            return Err(Failure::No(format!("no record of {topic} is a dead letter: check --topic")));
        }
        let named: BTreeSet<_> = self.counts.keys().filter_map(|it| it.group.as_ref()).collect();
        if named.contains(group) || admin.committed(group, None).await.is_ok_and(|it| !it.is_empty()) {
            return Ok(());
        }
        let why = format!(
            "no letter names group {group:?}, and no offsets of it were found in Kafka: check --group"
        );
        if !named.is_empty() {
            return Err(Failure::No(format!("{why}. The letters name {}", joined(named, ", "))));
        }
        say!("warning: {why}");
        Ok(())
    }

    /// Checks that the targets exist and suit their letters, and warns of what the user may not expect.
    pub async fn check_routes(&self, admin: &KafkaAdmin, args: &Args) -> Result<(), Failure> {
        if let Some(first) = &self.stray {
            say!("warning: records that are not dead letters are left out; the first is {first}");
        }
        if let Some(first) = &self.uncopied {
            say!(
                "warning: letters without a copy of their record are left out; the first is about {}, which `troupe \
                 consume` can print. For later letters, set errors.deadletterqueue.copy.record.enable=true on the group",
                shown(first)
            );
        }
        if self.has_broker_letters {
            say!(
                "warning: the brokers keep no headers in their letters, so those records return without headers"
            );
        }
        self.mix.check(args)?;
        for to in BTreeSet::from_iter(self.counts.keys().filter_map(|it| it.to.as_ref())) {
            partitions(admin, "the target", to).await?;

            // Old brokers and ACLs can hide the setting, which must not prevent a redrive.
            if admin.is_compacted(to).await.unwrap_or(false) {
                say!(
                    "warning: {} is compacted, so each redriven record replaces any newer value of its key, for all its \
                     readers; to keep those values, redrive --to a topic that is not compacted",
                    shown(to)
                );
            }
        }
        self.sources.iter().try_for_each(|(topic, placement)| placement.check(topic))
    }

    /// The partition in which a letter returns to its source.
    pub fn partition_of(&self, letter: &DeadLetter) -> i32 {
        self.sources.get(&letter.topic).map_or(letter.partition, |it| it.partition_of(letter))
    }
}
