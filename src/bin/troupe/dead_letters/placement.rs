//! The partitions in which letters return to their source topic.

use std::num::NonZeroU32;

use kafka_troupe::producer::Partitioner;
use kafka_troupe_proto::schemas::dead_letter::v1::DeadLetter;

use crate::exit::Failure;

/// Parses `--partitioner`, whose values are those of the property `partitioner`.
pub fn partitioner(name: &str) -> Result<Partitioner, &'static str> {
    match name {
        "murmur2_random" => Ok(Partitioner::Murmur2),
        "consistent_random" => Ok(Partitioner::Crc32),
        _ => Err("must be murmur2_random (as in Java and Troupe) or consistent_random (as in librdkafka)"),
    }
}

/// Chooses and checks the partitions of the letters that return to one source topic.
///
/// A letter does not say how its producer chose the partition. So it returns to its original partition,
/// unless `--partitioner` says how to choose one by the key.
#[derive(Default)]
pub struct Placement {
    /// The topic's current partition count, or 0 if it does not exist.
    partitions: u32,
    /// `--partitioner`.
    partitioner: Option<Partitioner>,
    /// A partition that a letter needs, and that the topic lacks.
    missing: Option<i32>,
    /// How many letters came from another partition than `murmur2_random` would choose now.
    moved_by_murmur2: u64,
    /// How many letters came from another partition than `consistent_random` would choose now.
    moved_by_crc32: u64,
}

impl Placement {
    pub fn new(partitions: usize, partitioner: Option<Partitioner>) -> Self {
        Self { partitions: partitions as u32, partitioner, ..Self::default() }
    }

    /// The partition to which a letter returns.
    pub fn partition_of(&self, letter: &DeadLetter) -> i32 {
        match self.partitioner {
            Some(partitioner) => self.by_key(partitioner, letter),
            None => letter.partition,
        }
    }

    /// The partition that the partitioner chooses. A letter without a key keeps its original partition.
    fn by_key(&self, partitioner: Partitioner, letter: &DeadLetter) -> i32 {
        match (&letter.key, NonZeroU32::new(self.partitions)) {
            (Some(key), Some(count)) => partitioner.partition_of(key, count),
            _ => letter.partition,
        }
    }

    /// Notes whether the letter's partition exists, and whether a partitioner would move the letter.
    pub fn add(&mut self, letter: &DeadLetter) {
        if self.partition_of(letter).cast_unsigned() >= self.partitions {
            self.missing = Some(letter.partition);
        }

        self.moved_by_murmur2 += u64::from(self.by_key(Partitioner::Murmur2, letter) != letter.partition);
        self.moved_by_crc32 += u64::from(self.by_key(Partitioner::Crc32, letter) != letter.partition);
    }

    /// Fails if a letter's partition does not exist. Otherwise warns of the effects on the topic's consumers.
    pub fn check(&self, topic: &str) -> Result<(), Failure> {
        if let Some(gone) = self.missing {
            return Err(Failure::No(format!(
                "a letter came from partition {gone} of {topic}, which does not exist: add it, or use \
                 another --to"
            )));
        }

        say!("warning: every group that consumes {topic} receives the redriven records");
        if self.partitioner.is_none() && self.moved_by_murmur2 > 0 {
            say!(
                "warning: letters return to their original partitions, but {topic} may have grown. To follow \
                 the keys, add `--partitioner murmur2_random` for producers on Java or Troupe (moves {} of \
                 the letters), or `--partitioner consistent_random` for librdkafka (moves {})",
                self.moved_by_murmur2,
                self.moved_by_crc32
            );
        }

        Ok(())
    }
}
