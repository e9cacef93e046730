//! Checks a group's output against its commits. The brokers and ZooKeeper stamp both with this machine's clock.

use std::collections::BTreeMap;

use troupe_cluster::JavaRecord;

use crate::storage::Commit;

/// The value of the output that a handler emits before it panics.
pub const OF_FAILED_ATTEMPT: &str = "failed";

/// The values of handled records, by partition and offset.
pub type Inputs = BTreeMap<(i32, i64), String>;

/// The key of a record's output. Every fourth record of a partition has the same one.
pub fn key(partition: i32, offset: i64) -> String {
    format!("{partition}-{}", offset % 4)
}

/// The value of a record's output, which identifies the record.
pub fn value(partition: i32, value: &str) -> String {
    format!("{partition}@{value}")
}

/// Orders the [values](value) of a partition's outputs: by the number of cuts before the input, then by its offset.
fn rank(value: &str) -> Option<(u32, i64)> {
    let (offset, cuts) = value.split_once('@')?.1.split_once('/')?;
    cuts.parse().ok().zip(offset.parse().ok())
}

/// What one group's output topic holds.
pub struct Outputs {
    /// When each value was first appended, in milliseconds since the Unix epoch. A transaction's output has no such
    /// time, because it becomes visible together with its commit.
    appended: BTreeMap<String, Option<i64>>,
    pub repeated: usize,
}

impl Outputs {
    /// Takes the records of a topic with `LogAppendTime`, in log order. Fails for the output of a failed attempt,
    /// and with `exactly_once` for an output that is repeated or follows a later one of its key.
    pub fn new(records: Vec<JavaRecord>, exactly_once: bool) -> Result<Self, String> {
        let (count, mut appended, mut latest) = (records.len(), BTreeMap::new(), BTreeMap::new());
        for JavaRecord { partition, offset, key, value, timestamp, .. } in records {
            let at = timestamp.ok_or("an output has no timestamp")?;
            let value = String::from_utf8_lossy(&value.unwrap_or_default()).into_owned();
            let fail = |why| Err(format!("{why}: {value}, appended to {partition}@{offset} at {at} ms"));
            let Some(rank) = rank(&value) else { return fail("a failed attempt emitted output") };
            if exactly_once && appended.contains_key(&value) {
                return fail("repeated output");
            } else if exactly_once && latest.insert(key, rank) > Some(rank) {
                return fail("output out of key order");
            }
            appended.entry(value).or_insert((!exactly_once).then_some(at));
        }
        Ok(Self { repeated: count - appended.len(), appended })
    }

    pub fn contains(&self, value: &str) -> bool {
        self.appended.contains_key(value)
    }

    pub fn distinct(&self) -> usize {
        self.appended.len()
    }

    /// Checks that each input's output was appended before the first of a partition's commits that passed the input.
    pub fn check<'a>(
        &self,
        inputs: &Inputs,
        partition: i32,
        commits: impl IntoIterator<Item = &'a Commit>,
    ) -> Result<(), String> {
        let mut inputs = inputs.range((partition, 0)..(partition + 1, 0)).peekable();
        for &Commit { offset, at } in commits {
            while let Some(((_, input), value)) = inputs.next_if(|((_, input), _)| *input < offset) {
                let when = match self.appended.get(&self::value(partition, value)) {
                    Some(&Some(appended)) if appended > at => format!("stored {} ms later", appended - at),
                    Some(_) => continue,
                    None => "never stored".to_owned(),
                };
                return Err(format!(
                    "missing output: {offset} was committed at {at} ms, but the output of {input} was {when}"
                ));
            }
        }
        Ok(())
    }
}
