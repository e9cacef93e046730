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
