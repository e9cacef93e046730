//! The topics, and the records of the input topic.

use std::fmt;

use kafka_troupe::testkit::internals::{chooses, picks};
use kafka_troupe_actors::Record;

use super::plan::{Feature, Plan};

pub const INPUT: &str = "orders";
pub const OUTPUT: &str = "totals";
pub const RETRIES: &str = "retries";
pub const DEAD_LETTERS: &str = "dead";
/// The partitions of the input topic. The other topics have one.
pub const PARTITIONS: i32 = 3;
/// The output topic's `max.message.bytes`.
pub const MAX_MESSAGE_BYTES: usize = 4_000;
/// The key whose total exceeds [`MAX_MESSAGE_BYTES`].
pub const OVERSIZED_KEY: &str = "oversized";

/// A record of the input topic. Its value names its place, as in `2@17`, so that a letter or a retry identifies it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Input {
    pub partition: i32,
    pub offset: i64,
}

/// What happens when the application handles an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Good,
    /// It always fails, with a permanent error.
    Bad,
    /// It fails until it comes from the retry topic.
    NeedsRetry,
    /// It succeeds, but the output topic rejects the total of its key.
    Oversized,
}

impl Input {
    pub fn parse(text: &str) -> Option<Self> {
        let (partition, offset) = text.split_once('@')?;
        Some(Self { partition: partition.parse().ok()?, offset: offset.parse().ok()? })
    }

    /// The input that a record of the input topic or of the retry topic carries.
    pub fn of(record: &Record) -> Self {
        Self::parse(&record.text()).expect("the value of an input names its place")
    }

    pub fn kind(self, plan: &Plan) -> Kind {
        let is_one_in = |count, kind| chooses(plan.seed, &format!("{self} is {kind}"), count);

        if !plan.has(Feature::PullsWithAcks) && is_one_in(14, "bad") {
            Kind::Bad
        } else if plan.has(Feature::RetryTopic) && is_one_in(10, "retried") {
            Kind::NeedsRetry
        } else if plan.has(Feature::RejectedTotals) && is_one_in(25, "oversized") {
            Kind::Oversized
        } else {
            Kind::Good
        }
    }

    pub fn key(self, plan: &Plan) -> &'static str {
        if self.kind(plan) == Kind::Oversized {
            return OVERSIZED_KEY;
        }

        picks(plan.seed, &format!("key of {self}"), &["a", "b", "c"])
    }
}

impl fmt::Display for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.partition, self.offset)
    }
}
