//! The order of deliveries, checked against the history of ownership.

use std::fs::File;
use std::io::{Seek, SeekFrom, read_to_string};
use std::path::Path;

use troupe_cluster::audit::{Audit, Readers};

use super::*;

#[derive(Debug)]
pub struct Delivery {
    /// The `consumer.id` of the member.
    pub member: String,
    /// Epoch milliseconds. For a member process, only the order is known.
    pub at: Option<i64>,
    pub record: JavaRecord,
}

impl std::ops::Deref for Delivery {
    type Target = JavaRecord;

    fn deref(&self) -> &JavaRecord {
        &self.record
    }
}

/// A group's deliveries by topic, each with the number of bytes read from the topic's output file.
#[derive(Default)]
pub struct Journal(BTreeMap<String, (Vec<Arc<Delivery>>, u64)>);

impl Journal {
    pub fn add(&mut self, topic: &str, member: &str, record: JavaRecord, at: Option<i64>) {
        let delivery = Delivery { member: member.to_owned(), at, record };
        self.0.entry(topic.to_owned()).or_default().0.push(Arc::new(delivery));
    }

    /// Reads the lines that processes have appended to `output`, and returns all deliveries of the topic.
    pub fn history(&mut self, topic: &str, output: &Path) -> History {
        let (_, read) = self.0.entry(topic.to_owned()).or_default();
        if let Ok(mut file) = File::open(output) {
            file.seek(SeekFrom::Start(*read)).unwrap();
            let text = read_to_string(file).unwrap();
            let complete = text.trim_end_matches(|it| it != '\n');
            *read += complete.len() as u64;
            for line in complete.lines() {
                let fields: Vec<&str> = line.split('\t').collect();
                let record = JavaRecord {
                    partition: fields[0].trim_start_matches("Partition:").parse().expect(line),
                    offset: fields[1].trim_start_matches("Offset:").parse().expect(line),
                    value: Some(fields[2].into()),
                    ..JavaRecord::default()
                };
                self.add(topic, fields[3], record, None);
            }
        }
        History { topic: topic.to_owned(), deliveries: self.0[topic].0.clone() }
    }
}

/// All deliveries of one topic to one group, in order.
#[derive(Clone, Debug)]
pub struct History {
    pub topic: String,
    pub deliveries: Vec<Arc<Delivery>>,
}

impl History {
    /// An audit that has seen every delivery, in any order.
    fn audit(&self) -> Audit {
        let mut audit = Audit::default();
        for delivery in &self.deliveries {
            audit.handled(&delivery.partition, delivery.offset);
        }
        audit
    }

    /// Fails with the first record below `ends` that was not delivered.
    pub fn covers(&self, ends: &Offsets) -> Result<(), String> {
        self.audit().check_reached(ends.clone()).map_err(|why| format!("{}: {why}", self.topic))
    }

    /// Deliveries beyond the first of each record.
    pub fn duplicates(&self) -> usize {
        self.audit().repeated() as usize
    }

    pub fn of(&self, partition: i32) -> impl DoubleEndedIterator<Item = &Delivery> {
        self.deliveries.iter().map(Arc::as_ref).filter(move |delivery| delivery.partition == partition)
    }

    pub fn offsets(&self, partition: i32) -> Vec<i64> {
        self.of(partition).map(|delivery| delivery.offset).collect()
    }

    pub fn values(&self) -> Vec<Vec<u8>> {
        self.deliveries.iter().map(|delivery| delivery.value.clone().unwrap()).collect()
    }

    /// The times at which a member in this process received records of a partition.
    pub fn times(&self, partition: i32, member: &str) -> Vec<i64> {
        self.of(partition).filter(|it| it.member == member).map(|it| it.at.unwrap()).collect()
    }

    pub fn partitions(&self) -> BTreeSet<i32> {
        self.deliveries.iter().map(|delivery| delivery.partition).collect()
    }

    /// Removes and counts the records that a member printed after the next owner had started, and that directly follow
    /// its previous one. No lease can recall a record that the application already has.
    pub fn remove_in_flight(&mut self, member: &str) -> usize {
        let (mut readers, before) = (Readers::default(), self.deliveries.len());
        self.deliveries.retain(|it| {
            if it.member != member {
                readers.claimed(&it.member, it.partition);
            }
            readers.delivered(&it.member, it.partition, it.offset) == Ok(false)
        });
        before - self.deliveries.len()
    }

    /// The invariants of every run: no record is skipped, a member delivers only while it owns the partition and
    /// starts at the committed offset, and offsets never decrease.
    #[track_caller]
    pub fn check(&self, zookeeper: &GroupHistory) {
        self.check_nothing_is_skipped();
        for partition in self.partitions() {
            for (first, tenure) in self.turns(partition, zookeeper, |_| true) {
                let committed = zookeeper.committed_before(tenure.from.1, &self.topic, partition);
                assert_eq!(first.offset, committed, "{first:?} is not at the committed offset");
            }
        }
        for delivery in &self.deliveries {
            let Some(at) = delivery.at else { continue };
            let covers = |it: &Tenure| {
                it.member() == delivery.member && it.from.0 <= at && it.to.is_none_or(|to| at <= to)
            };
            let owned = zookeeper.tenures_of(&self.topic, delivery.partition).any(covers);
            assert!(owned, "{delivery:?} was not owned then: {:?}", zookeeper.tenures);
        }
        zookeeper.check_commits_only_grow();
    }

    /// Asserts that each delivery to `member` is followed by the partition's next offset, whoever receives it. A second
    /// reader or an incomplete final commit would repeat a record.
    #[track_caller]
    pub fn check_hand_overs_from(&self, member: &str) {
        for partition in self.partitions() {
            let pairs = self.of(partition).zip(self.of(partition).skip(1));
            for (last, next) in pairs.filter(|(last, _)| last.member == member) {
                assert_eq!(
                    next.offset,
                    last.offset + 1,
                    "{}-{partition} from {member} to {}",
                    self.topic,
                    next.member
                );
            }
        }
    }

    /// Asserts that no partition has a gap after its first delivery.
    #[track_caller]
    pub fn check_nothing_is_skipped(&self) {
        let mut audit = Audit::default();
        for partition in self.partitions() {
            audit.start_at(&partition, self.of(partition).next().unwrap().offset);
        }
        for it in &self.deliveries {
            audit.handled_in_order(&it.partition, it.offset).unwrap_or_else(|why| panic!("{why}: {it:?}"));
        }
    }

    /// Pairs the first delivery of each member's turn with its tenure. The members for which `owns` holds must deliver
    /// in the order in which they owned the partition.
    #[track_caller]
    pub fn turns<'a>(
        &'a self,
        partition: i32,
        zookeeper: &'a GroupHistory,
        owns: impl Fn(&str) -> bool,
    ) -> Vec<(&'a Delivery, &'a Tenure)> {
        let mut firsts: Vec<&Delivery> = self.of(partition).collect();
        firsts.dedup_by(|next, last| next.member == last.member);
        let mut tenures = zookeeper.tenures_of(&self.topic, partition);
        // a member can release a partition before its first record arrives
        let may_hold = |first: &Delivery, it: &Tenure| {
            it.member() == first.member && first.at.zip(it.to).is_none_or(|(at, to)| at <= to)
        };
        let turn = |first: &'a Delivery| match tenures.find(|it| may_hold(first, it)) {
            Some(tenure) => (first, tenure),
            None => panic!("{first:?} is out of turn: {firsts:?}; owners: {:?}", zookeeper.tenures),
        };
        firsts.iter().copied().filter(|first| owns(&first.member)).map(turn).collect()
    }
}
