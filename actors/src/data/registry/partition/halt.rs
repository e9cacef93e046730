//! Why delivery of an owned partition is suspended.

use std::time::SystemTime;

use crate::base::clock;

/// Why an owned partition is not delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum HaltReason {
    /// The application paused the partition.
    Paused,
    /// The application paused the topic.
    TopicPaused,
    /// The failure policy stopped the partition at a record that failed.
    Failed,
    /// A record cannot be read.
    Unreadable,
    /// The partition waits until `Builder::on_assigned` has succeeded, or the rebalance listener has replied.
    Starting,
}

impl HaltReason {
    /// The name of the reason in the status and in metric labels.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Paused => "paused",
            Self::TopicPaused => "topic_paused",
            Self::Failed => "failed",
            Self::Unreadable => "unreadable",
            Self::Starting => "starting",
        }
    }
}

/// The details of a [`HaltReason`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Halt {
    /// The offset of the failed or unreadable record; `None` for a pause.
    pub(crate) offset: Option<i64>,
    /// When the partition was halted.
    pub(crate) since: SystemTime,
    /// The cause, as text.
    pub why: String,
    /// The number of attempts at the record; 0 for a pause.
    pub(crate) attempts: u32,
    pub(crate) cause: HaltCause,
}

/// Tells apart the halts that share a [`HaltReason`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HaltCause {
    /// The application's actor has ended. The partition waits for a new one, and not for a resume.
    ActorEnded,
    /// The partition's durable state cannot be used.
    StateUnusable,
    /// The member's settings do not allow the listener's start offset. No resume helps.
    StartRefused,
    /// An operator has paused the partition.
    Operator,
    /// Any other, such as a failed record or a pause by the application.
    Other,
}

impl Halt {
    /// A halt that begins now and names no record.
    pub(crate) fn now(why: &str) -> Self {
        Self { offset: None, since: clock::now(), why: why.to_owned(), attempts: 0, cause: HaltCause::Other }
    }
}
