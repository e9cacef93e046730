//! Counts the records that a failure policy gives up, against the limit of `FailurePolicy::give_up_at_most`.
//!
//! The count is by offset, so handled records cost nothing, and a record that is delivered again counts once.

use std::collections::VecDeque;
use std::sync::Mutex;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;

use crate::base::sync::lock;
use crate::data::registry::RememberedTopics;

/// A partition remembers this many times as many offsets as its limit allows. It needs more than the limit,
/// because retry topics give up older offsets beside the current ones.
const REMEMBERED_PER_LIMIT: usize = 8;

/// A member's count, which outlives its claims.
#[derive(Default)]
pub(crate) struct GiveUpCounts(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    /// The latest offsets that were given up, by the partition in which their records were first consumed.
    given_up: OrderedMap<TopicPartition, VecDeque<i64>>,
    /// The partitions whose last request to give up records was refused, by the partition that is being read.
    limited: OrderedMap<TopicPartition, LimitState>,
}

/// At most `most` records of any `span` consecutive offsets may be given up.
#[derive(Clone, Copy)]
pub(crate) struct GiveUpLimit {
    pub(crate) most: u32,
    pub(crate) span: u32,
}

enum LimitState {
    /// The count of this origin has reached the limit.
    Refused(TopicPartition),
    /// The next delivery may be given up, even if it is a batch that alone exceeds the limit.
    Resumed,
}

impl GiveUpCounts {
    /// Counts the records of one delivery from the partition `reader`, each by the partition and offset of
    /// its origin, where it was first consumed. The two partitions differ if `reader` belongs to a retry
    /// topic.
    ///
    /// Returns `false` and counts none of the records if they would exceed the `limit`.
    pub(crate) fn take(
        &self,
        reader: &TopicPartition,
        origins: &[(TopicPartition, i64)],
        limit: GiveUpLimit,
    ) -> bool {
        let GiveUpLimit { most, span } = limit;
        let Counts { given_up, limited } = &mut *lock(&self.0);

        let earlier_state = limited.remove(reader);
        let is_resumed = matches!(earlier_state, Some(LimitState::Resumed));

        let mut counted = Vec::new();
        for (origin, offset) in origins {
            let offsets = given_up.entry(origin.clone()).or_default();
            if offsets.contains(offset) {
                continue;
            }

            if !is_resumed && is_full(offsets, *offset, most as usize, span.into()) {
                limited.insert(reader.clone(), LimitState::Refused(origin.clone()));

                // A delivery counts whole or not at all.
                for origin in counted {
                    if let Some(offsets) = given_up.get_mut(origin) {
                        offsets.pop_back();
                    }
                }
                return false;
            }

            offsets.push_back(*offset);
            counted.push(origin);
        }

        for origin in counted {
            if let Some(offsets) = given_up.get_mut(origin) {
                let excess = offsets.len().saturating_sub(most as usize * REMEMBERED_PER_LIMIT);
                offsets.drain(..excess);
            }
        }
        true
    }

    /// Whether the record at `offset` of `origin` is within the `limit`. Counts nothing.
    pub(crate) fn has_room(&self, origin: &TopicPartition, offset: i64, limit: GiveUpLimit) -> bool {
        let counts = lock(&self.0);
        let none = VecDeque::new();
        let offsets = counts.given_up.get(origin).unwrap_or(&none);

        offsets.contains(&offset) || !is_full(offsets, offset, limit.most as usize, limit.span.into())
    }

    /// Whether the limit has refused the partition's last delivery.
    pub(crate) fn has_refused(&self, reader: &TopicPartition) -> bool {
        matches!(lock(&self.0).limited.get(reader), Some(LimitState::Refused(_)))
    }

    pub(crate) fn retain_topics(&self, remembered: &RememberedTopics) {
        let Counts { given_up, limited } = &mut *lock(&self.0);
        given_up.retain(|origin, _| remembered.contains(&origin.topic));
        limited.retain(|reader, _| remembered.contains(&reader.topic));
    }

    /// Begins the count again, if it has stopped this partition.
    pub(crate) fn restart_count(&self, reader: &TopicPartition) {
        let Counts { given_up, limited } = &mut *lock(&self.0);
        if let Some(LimitState::Refused(origin)) = limited.get(reader) {
            given_up.remove(origin);
            limited.insert(reader.clone(), LimitState::Resumed);
        }
    }
}

/// Whether any `span` consecutive offsets that include `offset` already have `most` of the `given_up` ones.
///
/// With at most 2 of 10, and with 0 and 5 given up, there is no room for 9. There is room for 10.
fn is_full(given_up: &VecDeque<i64>, offset: i64, most: usize, span: u64) -> bool {
    let mut near = Vec::from_iter(given_up.iter().copied().filter(|other| other.abs_diff(offset) < span));
    if near.len() < most {
        return false;
    }

    near.push(offset);
    near.sort_unstable();

    near.windows(most + 1).any(|window| {
        let first = window[0];
        let last = window[most];
        (first..=last).contains(&offset) && first.abs_diff(last) < span
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take(give_up_counts: &GiveUpCounts, offsets: &[i64]) -> bool {
        let key = TopicPartition::new("orders", 0);
        let origins = Vec::from_iter(offsets.iter().map(|offset| (key.clone(), *offset)));
        give_up_counts.take(&key, &origins, GiveUpLimit { most: 2, span: 10 })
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
        give_up_counts.restart_count(&key);
        assert!(!take(&give_up_counts, &[5, 6, 7]), "only a refusal is renewed");
        give_up_counts.restart_count(&key);
        assert!(take(&give_up_counts, &[5, 6, 7]));
        assert!(!take(&give_up_counts, &[8]));
    }
}
