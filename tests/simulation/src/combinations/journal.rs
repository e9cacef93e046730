//! What the application and the members' logs have seen, and the checks that compare it with the topics.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use kafka_troupe_proto::TopicPartition;
use tokio::time::Instant;
use tracing::field::Field;
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer};
use troupe_ways::Way;

use super::Choice::{self, *};
use super::existing::verdict::Evidence;
use super::{DEAD_LETTERS, INPUT, Id, LIMIT, OUTPUT, Scene};
use crate::advice::partition_named;

/// An event after which the manual allows records to repeat.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Excuse {
    /// The member delivers records again, but not those that the policy has settled.
    Redelivery,
    /// The partition restarts at its committed offset.
    LostProgress,
}

#[derive(Default)]
pub struct Journal {
    /// The choices that have taken effect.
    pub met: BTreeSet<Choice>,
    pub ways: BTreeSet<Way>,
    pub violation: Option<String>,
    pub attempts: u64,
    pub failed_attempts: BTreeSet<u64>,
    /// The inputs of the failed attempts.
    pub failed: BTreeSet<Id>,
    /// When each successful call with an input began.
    pub successes: BTreeMap<Id, Vec<Instant>>,
    /// What `State::now` was in the last call with each input.
    pub record_times: BTreeMap<Id, SystemTime>,
    /// The inputs whose results are in the application's database.
    pub stored: BTreeSet<Id>,
    /// The inputs that an offset reset has reported, or that the operator has given up.
    pub given_up: BTreeSet<Id>,
    /// The inputs that the operator has tried to dead-letter.
    pub lettered_by_operator: BTreeSet<Id>,
    /// The first record of the call that has last begun to hang, until an operator sees it.
    pub hanging: Option<(TopicPartition, i64)>,
    /// The inputs that a seek has asked for again, because the record that the operator meant had finished meanwhile.
    rewound: BTreeSet<Id>,
    /// How often the policy has skipped each input.
    pub skipped: BTreeMap<Id, usize>,
    /// The inputs at which the policy has stopped a partition or a stream.
    pub stopped: BTreeSet<Id>,
    /// The retries of the least patient policy. Each process draws its own.
    pub fewest_retries: Option<u32>,
    pub evidence: Evidence,
    pub excuses: Vec<(Excuse, RangeInclusive<Instant>)>,
}

impl Journal {
    /// Notes an event that takes effect between `began` and a time `lasts` from now.
    pub fn excuse(&mut self, excuse: Excuse, began: Instant, lasts: Duration) {
        self.excuses.push((excuse, began..=Instant::now() + lasts));
    }

    pub fn note_retries(&mut self, retries: u32) {
        self.fewest_retries = Some(self.fewest_retries.map_or(retries, |fewest| fewest.min(retries)));
    }

    /// Whether the policy, the operator or an offset reset may have skipped this input.
    pub fn is_skipped(&self, input: Id) -> bool {
        self.skipped.contains_key(&input) || self.given_up.contains(&input)
    }

    fn check_repeats(&self, id: Id) -> Result<(), String> {
        let is_excused = |calls: &[Instant]| {
            self.excuses.iter().any(|(_, time)| calls[0] <= *time.end() && *time.start() <= calls[1])
        };
        match self.successes.get(&id) {
            Some(calls) if !calls.windows(2).all(is_excused) => {
                Err(format!("undocumented repeat: {id} has succeeded {} times", calls.len()))
            }
            _ => Ok(()),
        }
    }
}

/// An input, and the attempt that has derived a result from it.
pub struct Call {
    pub input: Id,
    pub attempt: u64,
}

/// The calls whose output is committed.
pub fn outputs(scene: &Scene) -> Vec<Call> {
    let mut calls = Vec::new();
    for record in scene.records(OUTPUT) {
        let text = record.text();
        let attempt = attempt_of(&text);
        calls.extend(text.split(' ').filter_map(Id::parse).map(|input| Call { input, attempt }));
    }
    calls
}

fn attempt_of(output: &str) -> u64 {
    output.split(' ').next().and_then(|word| word.parse().ok()).unwrap_or_default()
}

/// The input of each committed dead letter.
pub fn dead_letters(scene: &Scene) -> Vec<Id> {
    let letters = scene.records(DEAD_LETTERS).into_iter().filter_map(|record| record.dead_letter());
    letters.filter_map(|letter| Id::parse(&String::from_utf8_lossy(letter.value()))).collect()
}

/// Checks every input, once all of them are committed.
pub fn check(scene: &Scene) -> Result<(), String> {
    let journal = scene.journal();
    for record in scene.records(OUTPUT) {
        let text = record.text();
        if journal.failed_attempts.contains(&attempt_of(&text)) {
            return Err(format!("output of a failed attempt: {text:.30}"));
        }
    }

    let outputs = Vec::from_iter(outputs(scene).iter().map(|call| call.input));
    let letters = dead_letters(scene);
    let has_lost_progress = journal.excuses.iter().any(|(it, _)| *it == Excuse::LostProgress);
    for id in scene.inputs() {
        let [outputs, letters] = [&outputs, &letters].map(|all| all.iter().filter(|it| **it == id).count());
        let settled = letters + journal.skipped.get(&id).unwrap_or(&0);
        let is_handled = if scene.has(Emits) { outputs > 0 } else { journal.stored.contains(&id) };
        if !is_handled && settled == 0 && !journal.given_up.contains(&id) {
            return Err(format!("lost: {id} is neither handled nor reported"));
        }
        if settled > 0 && !journal.failed.contains(&id) && !journal.lettered_by_operator.contains(&id) {
            return Err(format!("innocent: the policy has settled {id}, which has never failed"));
        }
        // an operator can dead-letter a record that fails in a replay, although its output is committed
        let is_lettered_in_replay = scene.has(StartAt) && journal.lettered_by_operator.contains(&id);
        let results = if is_lettered_in_replay { outputs } else { outputs + letters };
        if scene.has(Transactions) && results > 1 && !journal.rewound.contains(&id) {
            return Err(format!("committed twice: {id} has {outputs} outputs and {letters} dead letters"));
        }
        if settled > 1 && !has_lost_progress {
            return Err(format!("settled again: the policy has settled {id} {settled} times"));
        }
        journal.check_repeats(id)?;
    }
    // each member has its own count, which an operator's retry begins again
    let has_one_count = [HandOvers, Kills, Actions, Job].into_iter().all(|it| !scene.has(it));
    let settled = Vec::from_iter(BTreeSet::from_iter(letters.iter().chain(journal.skipped.keys())));
    let is_close = |run: &&[&Id]| matches!(run, [first, .., last] if first.0 == last.0 && last.1 - first.1 < LIMIT.1.into());
    match settled.windows(LIMIT.0 as usize + 1).find(is_close) {
        Some(run) if scene.has(Limit) && has_one_count => Err(format!("over the limit: from {} on", run[0])),
        _ => Ok(()),
    }
}

/// The layer that journals what the members report in their logs.
pub struct Reports(pub Arc<Scene>);

impl Reports {
    /// The input of a failure such as `orders-1@11, tried once: ...`.
    fn input_of(&self, failure: &str) -> Option<Id> {
        let (partition, offset) = failure.split(',').next()?.split_once('@')?;

        self.0.id_at(&partition_named(partition)?, offset.parse().ok()?)
    }
}

impl<S: Subscriber> Layer<S> for Reports {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = BTreeMap::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            fields.insert(field.name(), format!("{value:?}"));
        });
        let text = |name| fields.get(name).map_or("", String::as_str);
        let number = |name| text(name).parse::<i64>().ok();
        match text("message") {
            "position reset" if *event.metadata().level() == tracing::Level::WARN => {
                let partition = partition_named(text("partition")).filter(|it| &*it.topic == INPUT);
                if let (Some(key), Some(new), Some(skipped)) = (partition, number("new"), number("skipped")) {
                    self.0.journal().given_up.extend((new - skipped..new).map(|it| Id(key.partition, it)));
                }
            }
            "position set" if text("why").contains("seek") => {
                if let (Some(key), Some(new), Some(old)) =
                    (partition_named(text("partition")), number("new"), number("old"))
                {
                    let rewound = Vec::from_iter((new..old).filter_map(|it| self.0.id_at(&key, it)));
                    self.0.journal().rewound.extend(rewound);
                }
            }
            "the record is skipped by the failure policy" => {
                if let Some(id) = self.input_of(text("failure")) {
                    *self.0.journal().skipped.entry(id).or_default() += 1;
                }
            }
            "the partition is stopped" | "the stream is stopped" => {
                let id = self.input_of(text("failure"));
                self.0.journal().stopped.extend(id);
            }
            "the transaction was aborted; its inputs are delivered again" => {
                // the member rewinds before the transaction coordinator has confirmed the abort
                let began = Instant::now() - Duration::from_secs(5);
                self.0.journal().excuse(Excuse::LostProgress, began, Duration::ZERO);
            }
            _ => {}
        }
    }
}
