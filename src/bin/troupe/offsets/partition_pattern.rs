//! `--topic-partitions` of `GetOffsetShell`.

use std::ops::Range;
use std::str::FromStr;

use kafka_troupe::TopicFilter;

/// `TOPIC:PARTITIONS`: a regular expression for whole topic names, and `3`, `2-5` (excluding 5), `2-` or
/// `-5`. An empty part matches everything.
#[derive(Clone, Debug)]
pub struct PartitionPattern {
    /// `None` matches all topics.
    topic: Option<TopicFilter>,
    partitions: Range<i32>,
}

impl PartitionPattern {
    pub fn allows(&self, topic: &str, partition: i32) -> bool {
        self.partitions.contains(&partition)
            && self.topic.as_ref().is_none_or(|filter| filter.allows(topic, &[]))
    }
}

impl FromStr for PartitionPattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (topic, partitions) = text.split_once(':').unwrap_or((text, ""));
        let topic = match topic {
            "" => None,
            regex => Some(TopicFilter::white_list(regex).map_err(|error| error.to_string())?),
        };

        Ok(Self { topic, partitions: parse_range(partitions)? })
    }
}

/// Parses `3`, `2-5`, `2-`, `-5` or an empty text.
fn parse_range(text: &str) -> Result<Range<i32>, String> {
    if text.is_empty() {
        return Ok(0..i32::MAX);
    }
    let Some((start, end)) = text.split_once('-') else {
        let only = parse_partition(text)?;
        return Ok(only..only.saturating_add(1));
    };

    let start = if start.is_empty() { 0 } else { parse_partition(start)? };
    let end = if end.is_empty() { i32::MAX } else { parse_partition(end)? };
    Ok(start..end)
}

/// Parses a partition number without a sign.
fn parse_partition(text: &str) -> Result<i32, String> {
    let has_only_digits = text.bytes().all(|byte| byte.is_ascii_digit());
    match text.parse() {
        Ok(partition) if has_only_digits => Ok(partition),
        _ => Err(format!(
            "invalid partition {text:?}: expected TOPIC, TOPIC:3, TOPIC:2-5 (excluding 5), TOPIC:2- or \
             TOPIC:-5"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_get_offset_shell() {
        for (pattern, allowed, others) in [
            ("orders", &[("orders", 0), ("orders", 9)][..], &[("order", 0), ("orders2", 0)][..]),
            ("ord.*:3", &[("orders", 3), ("ord", 3)], &[("orders", 2), ("orders", 4), ("x", 3)]),
            (":2-4", &[("any", 2), ("other", 3)], &[("any", 1), ("any", 4)]),
            ("t:2-", &[("t", 2), ("t", 900)], &[("t", 1)]),
            ("t:-2", &[("t", 0), ("t", 1)], &[("t", 2)]),
            ("t:", &[("t", 0)], &[("u", 0)]),
        ] {
            let parsed: PartitionPattern = pattern.parse().unwrap();
            for (topic, partition) in allowed {
                assert!(parsed.allows(topic, *partition), "{pattern} {topic} {partition}");
            }
            for (topic, partition) in others {
                assert!(!parsed.allows(topic, *partition), "{pattern} {topic} {partition}");
            }
        }
        for wrong in ["t:x", "t:1-x", "t:1-2-3", "t:+1", "t:3000000000", "(:1"] {
            assert!(wrong.parse::<PartitionPattern>().is_err(), "{wrong}");
        }
    }
}
