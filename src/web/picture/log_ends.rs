//! Keeps the lags of this process's partitions from resting on old log ends.
//!
//! A member whose queue is full fetches nothing, and reads its log ends only every 10 s. Its lag would fall
//! in between, however fast the log grows. Without its brokers, it would report its last lag for ever.

use std::collections::BTreeMap;

use kafka_troupe_proto::schemas::group::v1::GroupView;

use super::partition::Topics;

/// The age of a log end, in seconds, beyond which a read of it must have failed.
const MAX_AGE: i64 = 15;

/// Takes each log end of the group view that is higher and newer than the owner's.
pub(super) fn take_newer(topics: &mut Topics, view: &GroupView, now_ms: i64) {
    let age_of_view = (now_ms - view.taken_ms).max(0) / 1000;

    for listed in &view.partitions {
        let known =
            topics.get_mut(&listed.topic).and_then(|partitions| partitions.get_mut(&listed.partition));
        let Some(partition) = known.filter(|known| known.acked.is_some()) else { continue };
        let (Some(end), Some(listed_end)) = (partition.end, listed.log_end) else { continue };

        if listed_end > end && partition.age.is_some_and(|age| age > age_of_view) {
            partition.lag = partition.lag.map(|lag| lag.saturating_add(listed_end - end));
            partition.end = Some(listed_end);
            partition.age = Some(age_of_view);
        }
    }
}

/// Makes each lag unknown whose log end is too old.
pub(super) fn forget_outdated(topics: &mut Topics) {
    for partition in topics.values_mut().flat_map(BTreeMap::values_mut) {
        if partition.age.is_some_and(|age| age > MAX_AGE) {
            partition.lag = None;
            partition.end = None;
            partition.age = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use kafka_troupe_proto::schemas::group::v1::GroupPartition;

    use super::*;
    use crate::web::picture::Partition;

    /// The lag of a partition at 40 of 100, whose end is `age` seconds old, beside a new view with `listed_end`.
    fn lag(age: i64, listed_end: Option<i64>) -> Option<i64> {
        let owned = Partition {
            acked: Some(40),
            end: Some(100),
            lag: Some(60),
            age: Some(age),
            ..Partition::default()
        };
        let mut topics = Topics::from([("t".to_owned(), [(0, owned)].into())]);

        let listed =
            GroupPartition { topic: "t".to_owned(), log_end: listed_end, ..GroupPartition::default() };
        let view = GroupView { taken_ms: 5_000, partitions: vec![listed], ..GroupView::default() };

        take_newer(&mut topics, &view, 5_100);
        forget_outdated(&mut topics);
        topics["t"][&0].lag
    }

    #[test]
    fn a_lag_rests_on_the_newest_log_end_and_is_unknown_without_a_recent_one() {
        assert_eq!(lag(8, Some(130)), Some(90));
        assert_eq!([lag(0, Some(130)), lag(8, Some(70)), lag(8, None)], [Some(60); 3]);
        assert_eq!(lag(16, None), None);
    }
}
