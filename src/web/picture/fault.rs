//! How the page shows a fault. Everything here follows from its kind.

use kafka_troupe_proto::health::ABANDONED_CALL;
use serde::{Deserialize, Serialize};

use super::partition::State;
use super::shown;
use crate::status::{Fault, FaultKind};
use crate::web::redaction::hide;

/// A fault that makes a member fail.
#[derive(Serialize, Deserialize, Default, Clone, PartialEq, Debug)]
#[serde(default)]
pub(in crate::web) struct ShownFault {
    kind: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partition: Option<i32>,
    text: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    advice: Option<String>,
}

impl From<&Fault> for ShownFault {
    fn from(fault: &Fault) -> Self {
        Self {
            kind: fault.kind.as_str().to_owned(),
            topic: fault.partition.as_ref().map(|partition| partition.topic.to_string()),
            partition: fault.partition.as_ref().map(|partition| partition.partition),
            text: shown(&fault.summary()),
            advice: fault.advice(),
        }
    }
}

impl ShownFault {
    /// Keeps only the kind of the fault in its text.
    pub(super) fn redact(&mut self) {
        hide(&mut self.text);
        self.text = format!("{} ({})", self.kind, self.text);
    }
}

/// The state in which a fault puts its partition. `None` if delivery continues.
pub(super) fn state_of(fault: &Fault) -> Option<State> {
    use FaultKind::*;

    let state = match fault.kind {
        RecordFailed | StreamStopped | ActorEnded | StateUnusable => State::Failed,
        UnreadableBatch => State::Unreadable,
        FetchFailed | FetchStalled | BatchTooLarge | FormerGroup => State::Waiting,
        HandlerStuck | FactoryStuck | FlushStuck => State::Stuck,
        RecordRetried | RecordHeld | PartitionActorFailed | TimerFailed if fault.is_failing() => State::Stuck,
        RecordRetried | RecordHeld | PartitionActorFailed | TimerFailed => State::Retrying,
        OutputUnstored | OutputRejected | TotalRejected if fault.is_failing() => State::Blocked,
        OutputUnstored | OutputRejected | TotalRejected => State::Retrying,
        // A dead letter whose first attempt is under way has no cause yet, and does not count as blocking.
        LetterUnstored | LetterRejected if fault.is_failing() || !fault.cause.is_empty() => State::Blocked,
        DecoderWaiting | Unacknowledged | NoProgress | StateRestoring if fault.is_failing() => State::Stalled,
        DecoderWaiting | Unacknowledged | NoProgress | StateRestoring => State::Waiting,
        _ => return None,
    };
    Some(state)
}

/// Whether the page offers a preview and actions for the fault's offset.
pub(super) fn offers_actions(fault: &Fault) -> bool {
    use FaultKind::*;

    let has_nothing_to_clear = matches!(
        fault.kind,
        FetchFailed | FetchStalled | ActorEnded | FactoryStuck | StateRestoring | FormerGroup
    );
    fault.offset.is_some() && !has_nothing_to_clear && fault.cause != ABANDONED_CALL
}

/// The cause that the page shows beside the partition's state.
pub(super) fn cause_of(fault: &Fault) -> String {
    match fault.kind {
        // The state `Stuck` needs no further explanation.
        FaultKind::HandlerStuck if fault.cause != ABANDONED_CALL => String::new(),
        _ => shown(&fault.cause),
    }
}
