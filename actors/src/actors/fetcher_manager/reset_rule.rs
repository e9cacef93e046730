//! Chooses a partition's reset policy, and converts it to a ListOffsets timestamp.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::config::OffsetReset;
use kafka_troupe_proto::kafka::list_offsets::{EARLIEST, LATEST};

use super::FetchSettings;
use super::placements::Doubt;
use crate::data::registry::OwnedPartition;

/// A reset policy, with the reason for the reset and the name of the property that applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ResetRule {
    pub(super) reset: OffsetReset,
    pub(super) why: &'static str,
}

/// Chooses `auto.offset.reset` for a missing or invalid offset. An added partition and a recreated topic use
/// `troupe.new.partitions.reset`, so that their first records are not skipped.
///
/// `appeared` means that the partition was created while the group was running.
pub(super) fn reset_rule(settings: &FetchSettings, appeared: bool, doubt: Doubt) -> ResetRule {
    let by_policy = settings.offset_reset;
    let as_new = settings.new_partitions_reset;

    let (reset, why) = match (doubt, appeared) {
        (Doubt::OutOfRange | Doubt::NewLeader, _) => (by_policy, "offset out of range: auto.offset.reset"),
        (Doubt::TopicRecreated, _) => {
            (as_new, "topic was deleted and recreated: troupe.new.partitions.reset")
        }
        (Doubt::Missing, true) => (as_new, "no offset of a new partition: troupe.new.partitions.reset"),
        (Doubt::Missing, false) => (by_policy, "no offset: auto.offset.reset"),
    };
    ResetRule { reset, why }
}

/// What becomes of a position beyond its log's end, as after a restore of the brokers.
///
/// The group has committed 100, and the log now ends at 60. A reset to the beginning repeats 60 records, and
/// one to the end skips those that were written since the restore. Only an operator knows which is right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BeyondEnd {
    /// The application has chosen a policy, which applies.
    Reset,
    /// The partition stops until a seek.
    Stop,
    /// It stops under any policy, because durable state would count the repeated records twice.
    StopForState,
}

impl BeyondEnd {
    pub(super) fn of(settings: &FetchSettings, claim: &OwnedPartition) -> Self {
        if claim.has_state() || settings.sources.contains(&claim.topic_partition.topic) {
            Self::StopForState
        } else if settings.is_reset_chosen {
            Self::Reset
        } else {
            Self::Stop
        }
    }

    /// Why a partition at `offset` stops if its log has this `end`, or `None` if it does not.
    pub(super) fn why_stopped(self, offset: i64, end: i64) -> Option<String> {
        let advice = match self {
            Self::Reset => return None,
            Self::Stop => "or to an earlier offset to read the log again, or set auto.offset.reset",
            Self::StopForState => "because durable state already has the writes of earlier records",
        };

        Some(format!(
            "offset {offset} is beyond the log's end {end}, as after a restore of the brokers; seek to {end} \
             to continue, {advice}; do that before a restart, which may trust the offset once the log has \
             reached it"
        ))
    }
}

impl ResetRule {
    /// The rule of a retry topic or a fed topic. Their records are the group's own unfinished work, so none
    /// may be skipped.
    pub(super) fn of_unfinished_work(settings: &FetchSettings, topic: &Arc<str>) -> Option<Self> {
        let why = if settings.retry_topics.contains(topic) {
            "no valid offset in a retry topic: reset"
        } else if settings.fed_topics.contains(topic) {
            "no valid offset in a fed topic: reset"
        } else {
            return None;
        };
        Some(Self { reset: OffsetReset::Smallest, why })
    }

    /// Returns the ListOffsets timestamp as of `now`, or `None` if the policy forbids a reset.
    pub(super) fn time(&self, now: Duration) -> Option<i64> {
        match self.reset {
            OffsetReset::Smallest => Some(EARLIEST),
            OffsetReset::Largest => Some(LATEST),
            OffsetReset::ToTime(millis) => Some(millis),
            OffsetReset::ByDuration(age) => {
                Some(i64::try_from(now.saturating_sub(age).as_millis()).unwrap_or(i64::MAX))
            }
            _ => None,
        }
    }
}

impl fmt::Display for ResetRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.why, self.reset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::broker_connection::ConnectOptions;
    use crate::testkit::fetch_settings;

    #[test]
    fn a_new_partition_starts_at_its_beginning_but_one_out_of_range_goes_by_the_policy() {
        let mut settings = fetch_settings(ConnectOptions::new("test", Duration::from_secs(1)));
        settings.offset_reset = OffsetReset::Largest;

        for (appeared, doubt, reset) in [
            (false, Doubt::Missing, OffsetReset::Largest),
            (false, Doubt::OutOfRange, OffsetReset::Largest),
            (true, Doubt::Missing, OffsetReset::Smallest),
            (true, Doubt::OutOfRange, OffsetReset::Largest),
            (false, Doubt::TopicRecreated, OffsetReset::Smallest),
            (true, Doubt::TopicRecreated, OffsetReset::Smallest),
        ] {
            let rule = reset_rule(&settings, appeared, doubt);
            assert_eq!(rule.reset, reset, "appeared {appeared}, {doubt:?}");
        }
    }

    #[test]
    fn a_time_is_never_taken_for_an_end_of_the_log() {
        let time = |reset| ResetRule { reset, why: "" }.time(Duration::from_millis(5_000));
        let ago = |millis| time(OffsetReset::ByDuration(Duration::from_millis(millis)));
        assert_eq!((ago(0), ago(1_000), ago(5_001)), (Some(5_000), Some(4_000), Some(0)));
        assert_eq!((time(OffsetReset::ToTime(7)), time(OffsetReset::None)), (Some(7), None));
    }
}
