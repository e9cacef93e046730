//! Tells what becomes of the records, and knows which of those that a process has received are not committed
//! yet.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use kafka_troupe_actors::testkit::{Committed, Judged, Reset, Verdict};
use tokio::sync::Notify;

use super::inputs::{Inputs, Receiver, ids_in, named, quoted_up_to};
use super::report::counted;
use super::stage::Stage;
use super::story::InputNumber;
use crate::RecordId;

/// The most characters of an error in a sentence.
const MOST_CHARACTERS: usize = 200;

pub(super) struct Decisions {
    stage: Rc<Stage>,
    inputs: Rc<Inputs>,
    groups: RefCell<BTreeMap<String, GroupCommits>>,
    /// Notified after each commit.
    committed: Notify,
}

#[derive(Default)]
struct GroupCommits {
    /// The inputs whose commit the story has told.
    told: BTreeSet<InputNumber>,
    /// The records that each process has received since they were last committed. A process has an entry from
    /// its first record on.
    uncommitted: BTreeMap<String, BTreeSet<RecordId>>,
}

impl Decisions {
    pub(super) fn new(stage: &Rc<Stage>, inputs: &Rc<Inputs>) -> Rc<Self> {
        Rc::new(Self {
            stage: Rc::clone(stage),
            inputs: Rc::clone(inputs),
            groups: RefCell::default(),
            committed: Notify::new(),
        })
    }

    pub(super) fn note_delivery(&self, receiver: &Receiver<'_>, ids: &[RecordId]) {
        let mut groups = self.groups.borrow_mut();
        let group = groups.entry(receiver.group.to_owned()).or_default();

        group.uncommitted.entry(receiver.name.to_owned()).or_default().extend(ids.iter().cloned());
    }

    /// Notes one request of a group, and tells the inputs that it commits for the first time.
    pub(super) fn note_commit(&self, commit: &[Committed]) {
        let Some(Committed { group: group_id, .. }) = commit.first() else { return };
        let mut groups = self.groups.borrow_mut();
        let group = groups.entry(group_id.to_string()).or_default();

        let mut numbers = Vec::new();
        for Committed { partition, offsets, .. } in commit {
            numbers.extend(self.inputs.last_in(partition, offsets, |number| !group.told.contains(number)));

            let ids = ids_in(partition, offsets);
            for records in group.uncommitted.values_mut() {
                records.retain(|id| !ids.contains(id));
            }
        }
        numbers.sort_unstable();
        group.told.extend(&numbers);

        self.tell_commit(group_id, numbers);
        self.committed.notify_waiters();
    }

    fn tell_commit(&self, group: &str, numbers: Vec<InputNumber>) {
        let (received, unseen): (Vec<_>, Vec<_>) =
            numbers.into_iter().partition(|number| self.inputs.is_received(group, *number));

        if !received.is_empty() {
            self.stage.tell(format!("The group {group:?} commits {}.", named(&received)));
        }
        if !unseen.is_empty() {
            let unseen = named(&unseen);
            self.stage.tell(format!("The group {group:?} commits {unseen}, which no handler has received."));
        }
    }

    /// Tells an offset reset, if it passes inputs that the group has not received.
    pub(super) fn tell_reset(&self, receiver: &Receiver<'_>, reset: &Reset) {
        let Reset { partition, offset, why } = reset;
        let is_unseen = |number: &InputNumber| !self.inputs.is_received(receiver.group, *number);

        let mut passed = self.inputs.last_in(partition, &(0..*offset), is_unseen);
        if passed.is_empty() {
            return;
        }
        passed.reverse();

        let sentence = format!("{} resets {partition} past {}:", receiver.name, named(&passed));
        self.stage.tell_and_quote(sentence, Some(quoted_up_to(MOST_CHARACTERS, why)));
    }

    /// Tells that `who` has given up on a record.
    pub(super) fn tell_verdict(&self, who: &str, judged: &Judged) {
        let record = self.inputs.name_of(&judged.record);
        let action = match &judged.verdict {
            Verdict::Skip => format!("skips {record}"),
            Verdict::DeadLetter(topic) => format!("sends {record} to the dead-letter topic {topic}"),
            Verdict::Retry(topic) => format!("sends {record} to the retry topic {topic}"),
            Verdict::StopPartition => format!("stops the partition of {record}"),
            Verdict::StopStream => format!("stops the stream of {record}"),
        };

        let attempts = counted(judged.attempts as usize, "attempt", "attempts");
        let error = quoted_up_to(MOST_CHARACTERS, &judged.why);
        self.stage.tell_and_quote(format!("{who} {action} after {attempts}:"), Some(error));
    }

    /// The records that a process has received and its group has not committed. `None` before its first
    /// record.
    pub(super) fn uncommitted(&self, receiver: &Receiver<'_>) -> Option<BTreeSet<RecordId>> {
        self.groups.borrow().get(receiver.group)?.uncommitted.get(receiver.name).cloned()
    }

    /// Waits for the next commit of any group.
    pub(super) async fn next_commit(&self) {
        self.committed.notified().await;
    }
}
