//! Where to start without a valid committed offset.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use super::iso_duration;

const BY_DURATION: &str = "by_duration:";
const TO_TIME: &str = "to_time:";

/// Where to start without a valid committed offset: `auto.offset.reset`, `troupe.new.partitions.reset`.
///
/// A reset that skips records is logged as a warning before it is stored, unless the group is new: it has no
/// offsets and, with automatic commits, no trace of an earlier member. If the offset was beyond the log's
/// end, all records before the new position count as skipped.
///
/// A broker with stale metadata can report the id of a deleted topic, so a changed id counts as a recreation
/// only once a leader serves it. If the topic had that id earlier, the member also waits for a minute, and
/// until all brokers that respond agree. Meanwhile it resets no offset and starts no partition of the topic,
/// which health reports after 15 s. It then continues at the position that belongs to the confirmed id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum OffsetReset {
    /// `smallest` (or `earliest`): start at the oldest retained record. Skips nothing, but may redeliver
    /// records.
    Smallest,
    /// `largest` (or `latest`): start at the end of the log, skipping all existing records.
    Largest,
    /// `none`: report an error and do not start the partition. The old consumer rejects this value.
    None,
    /// `by_duration:<ISO-8601 duration>`, such as `by_duration:PT6H` (KIP-1106): start at the first record no
    /// older than the duration, or else at the end of the log. See [`ToTime`](Self::ToTime) for brokers
    /// before 0.10.1.
    ByDuration(Duration),
    /// `to_time:<ms since 1970>`: start at the first record at or after that time, or else at the end of the
    /// log. Brokers before 0.10.1 return the start of a log segment, at or before that record. Specific to
    /// Troupe.
    ToTime(i64),
}

impl fmt::Display for OffsetReset {
    /// Writes the value as it appears in a properties file.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Smallest => f.write_str("smallest"),
            Self::Largest => f.write_str("largest"),
            Self::None => f.write_str("none"),
            Self::ByDuration(age) => write!(f, "{BY_DURATION}{}", iso_duration::Iso(*age)),
            Self::ToTime(millis) => write!(f, "{TO_TIME}{millis}"),
        }
    }
}

impl FromStr for OffsetReset {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some(age) = strip_prefix_ignoring_case(text, BY_DURATION) {
            return iso_duration::parse(age).map(Self::ByDuration).map_err(|why| format!("{text:?}: {why}"));
        }

        if let Some(time) = strip_prefix_ignoring_case(text, TO_TIME) {
            // On the wire, -1 and -2 mean the end and the start of the log.
            return match time.parse::<i64>() {
                Ok(millis @ 0..) => Ok(Self::ToTime(millis)),
                _ => Err(format!("{text:?}: {time:?} is not a number of milliseconds since 1970")),
            };
        }

        match text.to_ascii_lowercase().as_str() {
            "smallest" | "earliest" | "beginning" => Ok(Self::Smallest),
            "largest" | "latest" | "end" => Ok(Self::Largest),
            "none" | "error" => Ok(Self::None),
            _ => Err(format!(
                "{text:?} is not one of smallest, largest, none, {BY_DURATION}<ISO-8601 duration>, \
                 {TO_TIME}<ms since 1970>"
            )),
        }
    }
}

fn strip_prefix_ignoring_case<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    let (start, rest) = text.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_policy_round_trips() {
        for (text, reset) in [
            ("smallest", OffsetReset::Smallest),
            ("earliest", OffsetReset::Smallest),
            ("largest", OffsetReset::Largest),
            ("latest", OffsetReset::Largest),
            ("none", OffsetReset::None),
            // librdkafka
            ("beginning", OffsetReset::Smallest),
            ("end", OffsetReset::Largest),
            ("error", OffsetReset::None),
            ("by_duration:P1DT6H", OffsetReset::ByDuration(Duration::from_secs(30 * 3600))),
            ("to_time:0", OffsetReset::ToTime(0)),
            ("to_time:1500000000000", OffsetReset::ToTime(1_500_000_000_000)),
        ] {
            assert_eq!(text.parse(), Ok(reset));
            assert_eq!(reset.to_string().parse(), Ok(reset), "{text}");
        }
    }

    #[test]
    fn errors_give_the_reason() {
        for (text, why) in [
            ("smalest", "is not one of smallest, largest, none, by_duration:"),
            ("by_duration:1h", "does not begin with P"),
            ("by_duration", "is not one of"),
            ("to_time:-1", "is not a number of milliseconds since 1970"),
            ("to_time:yesterday", "is not a number of milliseconds since 1970"),
        ] {
            let refused = text.parse::<OffsetReset>().expect_err(text);
            assert!(refused.contains(why), "{refused}");
        }
    }
}
