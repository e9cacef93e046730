//! Checks a group's output against its commits. The brokers and ZooKeeper stamp both with this machine's clock.

use std::collections::BTreeMap;

use troupe_cluster::JavaRecord;

use crate::storage::Commit;

/// The value of the output that a handler emits before it panics.
pub const OF_FAILED_ATTEMPT: &str = "failed";

/// The values of handled records, by partition and offset.
pub type Inputs = BTreeMap<(i32, i64), String>;

/// The key of a record's output, which identifies the record.
pub fn key(partition: i32, value: &str) -> String {
    format!("{partition}@{value}")
}

/// What one group's output topic holds.
pub struct Outputs {
    /// When each key was first appended, in milliseconds since the Unix epoch.
    appended: BTreeMap<Vec<u8>, i64>,
    pub repeated: usize,
}

impl Outputs {
    /// Takes the records of a topic with `LogAppendTime`, in log order. Fails for the output of a failed attempt.
    pub fn new(records: Vec<JavaRecord>) -> Result<Self, String> {
        let (count, mut appended) = (records.len(), BTreeMap::new());
        for JavaRecord { key, value, timestamp, .. } in records {
            let (key, at) = key.zip(timestamp).ok_or("an output has no key or no timestamp")?;
            if value.as_deref() == Some(OF_FAILED_ATTEMPT.as_bytes()) {
                return Err(format!("a failed attempt emitted {}", String::from_utf8_lossy(&key)));
            }
            appended.entry(key).or_insert(at);
        }
        Ok(Self { repeated: count - appended.len(), appended })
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
                let when = match self.appended.get(key(partition, value).as_bytes()) {
                    Some(&appended) if appended <= at => continue,
                    Some(appended) => format!("stored {} ms later", appended - at),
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
