//! Counts the records that a failure policy gives up, against the limit of `FailurePolicy::give_up_at_most`.
//!
//! The count is by offset, so handled records cost nothing, and a record that is delivered again counts once.

use std::collections::VecDeque;
use std::sync::Mutex;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;

use crate::base::sync::lock;

/// How many times its limit a partition remembers, because retry topics give up older offsets beside the current ones.
const REMEMBERED: usize = 8;

/// A member's count, which outlives its claims.
#[derive(Default)]
pub(crate) struct GiveUpCounts(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    /// The latest offsets that were given up, by the partition in which their records were first consumed.
    given_up: OrderedMap<TopicPartition, VecDeque<i64>>,
    /// The partitions that have met a limit since they last gave up a record.
    limited: OrderedMap<TopicPartition, Limited>,
}

enum Limited {
    /// The count of this origin has reached the limit.
    Refused(TopicPartition),
    /// The next delivery may be given up, even if it is a batch that alone exceeds the limit.
    Resumed,
}

impl GiveUpCounts {
    /// Counts the records of one delivery in `reader`, by their origins. Returns `false` and counts none of them if more
    /// than `most` would then lie within `of` consecutive offsets.
    pub(crate) fn take(
        &self,
        reader: &TopicPartition,
        origins: &[(TopicPartition, i64)],
        (most, of): (u32, u32),
    ) -> bool {
        let Counts { given_up, limited } = &mut *lock(&self.0);
        let is_resumed = matches!(limited.remove(reader), Some(Limited::Resumed));
        let mut counted = Vec::new();
        for (origin, offset) in origins {
            let offsets = given_up.entry(origin.clone()).or_default();
            if offsets.contains(offset) {
                continue;
            }
            if !is_resumed && is_full(offsets, *offset, most as usize, of.into()) {
                limited.insert(reader.clone(), Limited::Refused(origin.clone()));
                counted.into_iter().for_each(|origin| _ = given_up.get_mut(origin).map(VecDeque::pop_back));
                return false;
            }
            offsets.push_back(*offset);
            counted.push(origin);
        }
        for origin in counted {
            if let Some(offsets) = given_up.get_mut(origin) {
                offsets.drain(..offsets.len().saturating_sub(most as usize * REMEMBERED));
            }
        }
        true
    }

    /// Whether the limit has refused the partition's last delivery.
    pub(crate) fn has_refused(&self, reader: &TopicPartition) -> bool {
        matches!(lock(&self.0).limited.get(reader), Some(Limited::Refused(_)))
    }

    /// Begins the count again, if it has stopped this partition.
    pub(crate) fn renew(&self, reader: &TopicPartition) {
        let Counts { given_up, limited } = &mut *lock(&self.0);
        if let Some(Limited::Refused(origin)) = limited.get(reader) {
            given_up.remove(origin);
            limited.insert(reader.clone(), Limited::Resumed);
        }
    }
}

/// Whether any `of` consecutive offsets that include `offset` already have `most` of `offsets`.
fn is_full(offsets: &VecDeque<i64>, offset: i64, most: usize, of: u64) -> bool {
    let mut near = Vec::from_iter(offsets.iter().copied().filter(|it| it.abs_diff(offset) < of));
    if near.len() < most {
        return false;
    }
    near.push(offset);
    near.sort_unstable();
    near.windows(most + 1).any(|run| {
        let (first, last) = (run[0], run[most]);
        (first..=last).contains(&offset) && first.abs_diff(last) < of
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take(give_up_counts: &GiveUpCounts, offsets: &[i64]) -> bool {
        let key = TopicPartition::new("orders", 0);
        give_up_counts.take(&key, &Vec::from_iter(offsets.iter().map(|it| (key.clone(), *it))), (2, 10))
    }

    #[test]
    fn the_limit_applies_to_any_consecutive_offsets_in_any_order() {
        let give_up_counts = GiveUpCounts::default();
        let steps =
            [(0, true), (5, true), (9, false), (5, true), (10, true), (24, true), (19, true), (15, false)];
        for (offset, is_allowed) in steps {
            assert_eq!(take(&give_up_counts, &[offset]), is_allowed, "offset {offset}");
        }
    }

    #[test]
    fn a_batch_counts_whole_or_not_at_all_and_a_resume_lets_one_pass() {
        let (give_up_counts, key) = (GiveUpCounts::default(), TopicPartition::new("orders", 0));
        assert!(!take(&give_up_counts, &[0, 1, 2]));
        assert!(take(&give_up_counts, &[3, 4]));
        give_up_counts.renew(&key);
        assert!(!take(&give_up_counts, &[5, 6, 7]), "only a refusal is renewed");
        give_up_counts.renew(&key);
        assert!(take(&give_up_counts, &[5, 6, 7]));
        assert!(!take(&give_up_counts, &[8]));
    }
}
