//! Writes random records by all clients in turn, one at a time, so that each record's offset is known.

mod by_java;
mod by_raw;

use std::collections::BTreeSet;

use fastrand::Rng;
use troupe_cluster::{Cluster, JavaRecord, KafkaVersion};

use crate::differential::batches::{CODECS, Producer, encode};
use crate::differential::journal::{Fate, How, Journal};
use crate::differential::raw::{Batch, Raw};
use crate::differential::records;
use crate::differential::topics::{PARTITIONS, Topic, taken_by};
use crate::support::until_value;

/// Transactions were introduced with magic 2.
pub fn has_transactions(version: KafkaVersion) -> bool {
    taken_by(version).contains(&2)
}

/// The producers and their journal.
pub struct Writing<'a> {
    version: KafkaVersion,
    rng: &'a mut Rng,
    topics: Vec<Topic>,
    java: Vec<by_java::Java>,
    raw: Raw,
    /// Their transactions are open at the same time.
    transactional: Vec<by_raw::Transactions>,
    journal: Journal,
}

impl<'a> Writing<'a> {
    pub fn new(cluster: &Cluster, topics: Vec<Topic>, rng: &'a mut Rng) -> Self {
        let version = cluster.broker(0).version();
        let mut raw = Raw::connect(cluster.broker(0));
        let count = if has_transactions(version) { 3 } else { 0 };
        let transactional = (0..count).map(|number| by_raw::Transactions::new(&mut raw, number)).collect();
        Self {
            version,
            java: by_java::producers(cluster),
            rng,
            topics,
            raw,
            transactional,
            journal: Journal::default(),
        }
    }

    /// Writes `count` records. Each codec has rounds with and without Java transactions, while the second client's
    /// transactions span rounds. From 0.11 on, two transactions stay open.
    pub fn write(mut self, count: usize) -> Journal {
        let codecs: Vec<&str> = CODECS.iter().map(|codec| codec.0).filter(|name| self.knows(name)).collect();
        let rounds = 2 * codecs.len().max(count / 5_000);
        for round in 0..rounds {
            self.change_formats(round, rounds);
            self.configure_java(codecs[round / 2 % codecs.len()], round % 2 == 1);
            while self.journal.count() < count * (round + 1) / rounds {
                self.step();
            }
            if round + 2 == rounds {
                self.leave_raw_open();
            }
            if round + 1 < rounds {
                self.end_java(0);
            }
        }
        self.end_all_raw();
        self.leave_java_open();
        for topic in self.topics.clone() {
            self.settle(topic.name);
        }
        self.journal
    }

    /// Brokers before 2.1 have no zstd.
    fn knows(&self, codec: &str) -> bool {
        codec != "zstd" || self.version > KafkaVersion::V1_1_1
    }

    fn step(&mut self) {
        match self.rng.u32(..8) {
            0..4 => self.send_by_java(),
            7 if !self.transactional.is_empty() => {
                let at = self.rng.usize(..self.transactional.len());
                self.end_raw(at);
            }
            _ => self.send_raw(),
        }
    }

    /// A topic that goes through formats has each for a third of the time.
    fn change_formats(&mut self, round: usize, rounds: usize) {
        for at in 0..self.topics.len() {
            let topic = &self.topics[at];
            let format = topic.formats[round * topic.formats.len() / rounds];
            if format != topic.format {
                self.raw.alter(topic, format);
                self.topics[at].format = format;
                self.wait_for_format(at);
            }
        }
    }

    /// Waits until the broker has applied a change to magic 2, because it refuses headers until then.
    fn wait_for_format(&mut self, at: usize) {
        let topic = self.topics[at].clone();
        if topic.format < 2 {
            return;
        }
        let headers = vec![("header".to_owned(), None)];
        let record = JavaRecord { timestamp: Some(0), headers, ..records::plain(self.rng) };
        let batch = Batch {
            topic: topic.name,
            partition: record.partition,
            magic: 2,
            codec: "none",
            records: encode(std::slice::from_ref(&record), 2, CODECS[0].1, Producer::NONE),
            transactional_id: None,
        };
        until_value("magic 2", || self.raw.produce(&batch).0, |code| *code == 0);
        let how = How { writer: by_raw::NAME, magic: 2, codec: "none", transaction: None };
        self.journal.note(topic.name, record, how);
    }

    /// Adds a record to the journal, with its timestamp only if consumers will see that timestamp.
    fn note(&mut self, topic: &Topic, mut record: JavaRecord, how: How) {
        if topic.format == 0 || topic.append_time || how.magic == 0 {
            record.timestamp = None;
        }
        self.journal.note(topic.name, record, how);
    }

    fn draw_fate(&mut self) -> Fate {
        if self.rng.u32(..5) < 3 { Fate::Committed } else { Fate::Aborted }
    }

    /// The markers come a moment after the answer.
    fn ended(&mut self, transaction: usize, fate: Fate) {
        let places = self.journal.end(transaction, fate);
        let topics: BTreeSet<&str> = places.into_iter().map(|(topic, _)| topic).collect();
        topics.into_iter().for_each(|topic| self.settle(topic));
    }

    /// Waits until a topic is as long as the journal says.
    fn settle(&mut self, topic: &'static str) {
        let expected: Vec<i64> = (0..PARTITIONS).map(|at| self.journal.end_of((topic, at))).collect();
        until_value(&format!("ends {expected:?}"), || self.raw.ends(topic), |ends| *ends == expected);
    }
}
