//! The check that a client reads correctly.

use crate::{Job, Result};

/// The next offset of each partition, in a topic that begins at 0 and has no gaps.
pub struct Sequence(Vec<i64>);

impl Sequence {
    pub fn new(job: &Job) -> Self {
        Self((0..job.partitions).map(|_| 0).collect())
    }

    /// Fails if a record was skipped or repeated before this one.
    #[inline]
    pub fn check(&mut self, partition: i32, offset: i64) -> Result {
        let expected = &mut self.0[partition as usize];
        if offset != *expected {
            return Err(format!("partition {partition} has delivered offset {offset}, not {expected}").into());
        }

        *expected += 1;
        Ok(())
    }
}
