//! The inputs of a story: when each is written, and who receives it.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use kafka_troupe_actors::testkit::{Delivery, records_of_call};
use kafka_troupe_proto::TopicPartition;
use tokio::task;

use super::chance::{Chance, hash_of};
use super::stage::Stage;
use super::story::InputNumber;
use crate::RecordId;
use crate::testkit::TestRecord;

/// The most characters of a key or a value in a sentence.
const MOST_CHARACTERS: usize = 40;
/// The most inputs that a sentence names one by one.
const MOST_NAMED: usize = 4;

pub(super) struct Input {
    pub(super) number: InputNumber,
    pub(super) topic: String,
    /// Its partition is set.
    pub(super) record: TestRecord,
    /// When it is written, since the first members started.
    pub(super) at: Duration,
}

/// Draws when each of `count` inputs is written: some as a backlog, and the others in bursts within
/// `duration`.
pub(super) fn draw_arrivals(
    seed: u64,
    first: InputNumber,
    count: usize,
    duration: Duration,
) -> Vec<Duration> {
    let chance = Chance::new(seed, hash_of(first as u64, "arrivals"));
    let backlog = chance.draw(|rng| rng.usize(..=count / 2));

    let mut arrivals = vec![Duration::ZERO; backlog];
    while arrivals.len() < count {
        let at = chance.millis(1, duration.as_millis() as u64);
        let burst = chance.draw(|rng| rng.usize(1..=4));
        arrivals.resize(count.min(arrivals.len() + burst), at);
    }

    arrivals.sort();
    arrivals
}

/// Follows the inputs from the brokers to the application.
pub(super) struct Inputs {
    stage: Rc<Stage>,
    written: RefCell<BTreeMap<RecordId, InputNumber>>,
    /// The inputs that each group has received.
    received: RefCell<BTreeMap<String, BTreeSet<InputNumber>>>,
    /// The inputs that each task has pulled last.
    pulled: RefCell<HashMap<task::Id, Vec<InputNumber>>>,
}

/// A process that receives records.
pub(super) struct Receiver<'a> {
    pub(super) name: &'a str,
    pub(super) group: &'a str,
}

impl Inputs {
    pub(super) fn new(stage: &Rc<Stage>) -> Rc<Self> {
        Rc::new(Self {
            stage: Rc::clone(stage),
            written: RefCell::default(),
            received: RefCell::default(),
            pulled: RefCell::default(),
        })
    }

    pub(super) fn write(&self, input: &Input) {
        let (partition, offset) = self.stage.cluster().produce(&input.topic, input.record.clone());
        let id = RecordId::new(&input.topic, partition, offset);
        let partition = TopicPartition::new(input.topic.as_str(), partition);

        let key = input.record.key_text().map(|key| format!("key {}, ", quoted(&key))).unwrap_or_default();
        let value = quoted(&input.record.text());
        self.stage.tell(format!("Input {} ({key}value {value}) is written to {partition}.", input.number));

        self.written.borrow_mut().insert(id, input.number);
    }

    /// Names a record as an input if it is one, and otherwise by its id.
    pub(super) fn name_of(&self, id: &RecordId) -> String {
        match self.written.borrow().get(id) {
            Some(number) => named(&[*number]),
            None => format!("the record {id}"),
        }
    }

    /// The inputs at these offsets, from the last one back to just after the first for which `is_wanted`
    /// fails.
    pub(super) fn last_in(
        &self,
        partition: &TopicPartition,
        offsets: &Range<i64>,
        is_wanted: impl Fn(&InputNumber) -> bool,
    ) -> Vec<InputNumber> {
        let written = self.written.borrow();
        written
            .range(ids_in(partition, offsets))
            .rev()
            .map(|(_, number)| *number)
            .take_while(is_wanted)
            .collect()
    }

    /// Whether a group has received an input.
    pub(super) fn is_received(&self, group: &str, number: InputNumber) -> bool {
        self.received.borrow().get(group).is_some_and(|received| received.contains(&number))
    }

    fn numbers(&self, ids: &[RecordId]) -> Vec<InputNumber> {
        let written = self.written.borrow();
        ids.iter().filter_map(|id| written.get(id).copied()).collect()
    }

    pub(super) fn note_delivery(&self, receiver: &Receiver<'_>, delivery: Delivery, ids: &[RecordId]) {
        let numbers = self.numbers(ids);

        if delivery != Delivery::Call
            && let Some(task) = task::try_id()
        {
            self.pulled.borrow_mut().insert(task, numbers.clone());
        }
        if delivery == Delivery::Forward || numbers.is_empty() {
            return;
        }

        let mut received = self.received.borrow_mut();
        let received = received.entry(receiver.group.to_owned()).or_default();
        let (repeated, new): (Vec<_>, Vec<_>) = numbers.iter().partition(|number| received.contains(number));
        received.extend(&new);
        self.stage.report().redeliveries += repeated.len();

        let what = match (new.is_empty(), repeated.is_empty()) {
            (_, true) => named(&new),
            (true, false) => format!("{} again", named(&repeated)),
            (false, false) => format!("{} again, and {}", named(&repeated), named(&new)),
        };
        self.stage.tell(format!("{} receives {what}.", receiver.name));
    }

    /// The inputs for which the running code works: those of its handler's call, or those that its task has
    /// pulled last.
    pub(super) fn current(&self) -> Vec<InputNumber> {
        if let Some(ids) = records_of_call() {
            return self.numbers(&ids);
        }

        let pulled = task::try_id().and_then(|task| self.pulled.borrow().get(&task).cloned());
        pulled.unwrap_or_default()
    }
}

/// The ids of the records at these offsets. A range that ends before its start is empty.
pub(super) fn ids_in(partition: &TopicPartition, offsets: &Range<i64>) -> Range<RecordId> {
    let id_at = |offset| RecordId::new(&partition.topic, partition.partition, offset);
    id_at(offsets.start)..id_at(offsets.end.max(offsets.start))
}

/// Writes `input 3`, `inputs 3 and 7` or `inputs 3, 7, 8 and 5 more`.
pub(super) fn named(numbers: &[InputNumber]) -> String {
    let mut words: Vec<_> = numbers.iter().map(InputNumber::to_string).collect();
    if words.len() > MOST_NAMED {
        let others = words.split_off(MOST_NAMED - 1);
        words.push(format!("{} more", others.len()));
    }

    match words.split_last() {
        Some((only, [])) => format!("input {only}"),
        Some((last, others)) => format!("inputs {} and {last}", others.join(", ")),
        None => "no input".to_owned(),
    }
}

fn quoted(text: &str) -> String {
    quoted_up_to(MOST_CHARACTERS, text)
}

/// Quotes the beginning of a text, and escapes its control characters.
pub(super) fn quoted_up_to(characters: usize, text: &str) -> String {
    match text.char_indices().nth(characters) {
        Some((end, _)) => format!("{:?}...", &text[..end]),
        None => format!("{text:?}"),
    }
}
