//! The tables of database.md, "Offsets in the transaction".

use std::collections::BTreeMap;

use kafka_troupe::{AssignedPartitions, HandlerError, HandlerResult, Record, TopicPartition};

/// A fake database that stores rows together with the next offset of their partition. A row is the text of
/// its record, and has no key, so a repeat that is not ignored counts twice.
///
/// The caller makes a transaction of one or more calls, as an effect of a simulation or under a lock.
#[derive(Debug, Default)]
pub struct Ledger {
    /// The oldest row is first.
    pub rows: Vec<String>,
    /// A partition without an entry starts at 0.
    pub next_offsets: BTreeMap<TopicPartition, i64>,
    owners: BTreeMap<TopicPartition, String>,
}

impl Ledger {
    /// The offsets at which the partitions of `on_assigned` or of a listener start.
    pub fn start_offsets(
        &self,
        partitions: &BTreeMap<TopicPartition, Option<i64>>,
    ) -> BTreeMap<TopicPartition, i64> {
        partitions.keys().map(|partition| (partition.clone(), self.next_offset(partition))).collect()
    }

    /// Makes `owner` the only process that passes [`check_owner`](Self::check_owner) for these partitions,
    /// and returns their start offsets.
    ///
    /// # Errors
    /// Fails if the member's lease has ended, because a late claim would fence the partitions' new owner.
    pub fn claim(
        &mut self,
        owner: &str,
        assigned: &AssignedPartitions,
    ) -> Result<BTreeMap<TopicPartition, i64>, HandlerError> {
        if assigned.is_fenced() {
            return Err("the partitions may have a new owner".into());
        }

        self.owners.extend(assigned.partitions.keys().map(|partition| (partition.clone(), owner.to_owned())));
        Ok(self.start_offsets(&assigned.partitions))
    }

    /// Checks that `owner` has the last claim on the partition of each record.
    ///
    /// # Errors
    /// Fails with a transient error otherwise, because no record is to blame.
    pub fn check_owner(&self, owner: &str, records: &[Record]) -> HandlerResult {
        let is_owned = |record| self.owners.get(&partition_of(record)).is_some_and(|name| name == owner);

        if !records.iter().all(is_owned) {
            return Err(HandlerError::transient("the database names another owner"));
        }
        Ok(())
    }

    /// Stores the records that are no repeats, with their offsets.
    ///
    /// For example, if offset 10 is bad and 11 is stored, the next offset is 12. Offset 10 counts as a repeat
    /// from then on, so its dead letter must be stored before 11 is delivered.
    ///
    /// # Errors
    /// Fails, and stores nothing, if `validate` rejects a record that is no repeat.
    pub fn store(
        &mut self,
        records: &[Record],
        validate: &dyn Fn(&Record) -> HandlerResult,
    ) -> HandlerResult {
        let new_records = self.without_repeats(records);
        new_records.iter().try_for_each(validate)?;

        self.insert(&new_records);
        self.advance(&new_records);
        Ok(())
    }

    /// The records from the next offset of their partition on.
    pub fn without_repeats(&self, records: &[Record]) -> Vec<Record> {
        let is_new = |record: &&Record| record.offset() >= self.next_offset(&partition_of(record));
        records.iter().filter(is_new).cloned().collect()
    }

    /// Adds a row for each record, even for a repeat.
    pub fn insert(&mut self, records: &[Record]) {
        self.rows.extend(records.iter().map(|record| record.text().into_owned()));
    }

    /// Sets the next offset of each partition to the one after its last record.
    pub fn advance(&mut self, records: &[Record]) {
        self.next_offsets.extend(next_offsets(records));
    }

    /// Whether any delivery of the record has stored its row.
    pub fn has_row(&self, record: &Record) -> bool {
        self.rows.contains(&record.text().into_owned())
    }

    fn next_offset(&self, partition: &TopicPartition) -> i64 {
        self.next_offsets.get(partition).copied().unwrap_or(0)
    }
}

/// The offset after the last of these records in each partition.
pub fn next_offsets(records: &[Record]) -> BTreeMap<TopicPartition, i64> {
    records.iter().map(|record| (partition_of(record), record.offset() + 1)).collect()
}

fn partition_of(record: &Record) -> TopicPartition {
    TopicPartition::new(record.topic(), record.partition())
}
