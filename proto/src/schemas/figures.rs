//! Offsets, problems, rates and totals derived from a group view, shared by the tools and the dashboard.

use std::fmt;

use super::group::v1::{GroupMember, GroupPartition};

/// The length of the random end of a generated consumer id.
const ID_HEX_DIGITS: usize = 8;
/// The fewest digits of the time in a generated consumer id, which any time since September 2001 has.
const MIN_MILLIS_DIGITS: usize = 13;

/// A problem of a partition in a group view. `Display` gives a short message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PartitionProblem<'a> {
    /// The group has an owner or an offset for a partition that does not exist.
    Missing,
    /// Part of the partition's state could not be read, for this reason.
    Unreadable(&'a str),
    /// The partition has no owner, which is normal in a group without members.
    Unowned,
    /// The owner is not registered. Its node disappears when its session expires.
    UnregisteredOwner,
    /// The owner is not registered, and its node is persistent.
    PersistentOwner,
    /// The owner node and the owner's registration belong to different sessions.
    EarlierSession,
    /// The committed offset is greater than the log end offset.
    BeyondEnd,
}

impl fmt::Display for PartitionProblem<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Missing => "partition does not exist",
            Self::Unreadable(why) => why,
            Self::Unowned => "no owner",
            Self::UnregisteredOwner => "owner is not registered",
            Self::PersistentOwner => "owner is not registered, and its persistent node must be deleted",
            Self::EarlierSession => "owned by an earlier session",
            Self::BeyondEnd => "offset is beyond the end of the log",
        })
    }
}

impl GroupMember {
    /// The `client.id` of a member that the group coordinator reports.
    #[doc(hidden)]
    pub fn client_id(&self) -> Option<&str> {
        if self.is_registered() {
            return None;
        }

        // The subscription of such a member ends with `(client <id> at <host>)`.
        let (_, client) = self.subscription.split_once("(client ")?;
        let (client_id, _) = client.rsplit_once(" at ")?;
        Some(client_id)
    }

    /// The `pattern` of a member that the group coordinator reports.
    #[doc(hidden)]
    pub const IN_KAFKA: &str = "kafka";

    /// Whether the member is registered in ZooKeeper. Other members have no session id, streams or start
    /// time.
    pub fn is_registered(&self) -> bool {
        self.pattern != Self::IN_KAFKA
    }

    /// The member's host, as the group coordinator reports it or as its id in `group` names it.
    #[doc(hidden)]
    pub fn host(&self, group: &str) -> Option<&str> {
        if self.is_registered() {
            return Self::host_in_id(group, &self.id);
        }

        let (_, host) = self.subscription.strip_suffix(')')?.rsplit_once(" at ")?;
        (!host.is_empty()).then_some(host)
    }

    /// The host in a generated consumer id, `<group>_<host>-<millis>-<hex8>`. An id from `consumer.id` has
    /// none.
    #[doc(hidden)]
    pub fn host_in_id<'a>(group: &str, id: &'a str) -> Option<&'a str> {
        let mut parts = id.strip_prefix(group)?.strip_prefix('_')?.rsplitn(3, '-');
        let hex = parts.next()?;
        let millis = parts.next()?;
        let host = parts.next()?;

        let is_generated = hex.len() == ID_HEX_DIGITS
            && hex.bytes().all(|digit| digit.is_ascii_hexdigit())
            && millis.len() >= MIN_MILLIS_DIGITS
            && millis.bytes().all(|digit| digit.is_ascii_digit());
        (is_generated && !host.is_empty()).then_some(host)
    }
}

impl GroupPartition {
    /// The start of the `error` of a partition that has one owner in ZooKeeper and another in the broker
    /// group.
    #[doc(hidden)]
    pub const ALSO_ASSIGNED: &str = "the brokers have also assigned it to";
    /// The `error` of a partition whose owner is unknown because a classic group is rebalancing.
    #[doc(hidden)]
    pub const REBALANCING: &str = "the group coordinator reports no owners during a rebalance";

    /// The offset from which the group resumes: the larger of those in ZooKeeper and in Kafka.
    pub fn committed(&self) -> Option<i64> {
        self.committed_zookeeper.max(self.committed_kafka)
    }

    /// The ids of the members that read a partition of a share group. Other partitions have none.
    #[doc(hidden)]
    pub fn shared_by(&self) -> impl Iterator<Item = &str> {
        let is_shared = self.owner_member.is_empty() && !self.owner_is_missing;
        self.owner_thread.iter().filter(move |_| is_shared).flat_map(|ids| ids.split(','))
    }

    /// Sets `lag` from the committed offset and the log end. The lag is never negative.
    pub fn with_lag(self) -> Self {
        let lag = self.committed().zip(self.log_end).map(|(committed, end)| (end - committed).max(0));
        Self { lag, ..self }
    }

    /// The partition's problems, the most important first.
    pub fn problems(&self) -> impl Iterator<Item = PartitionProblem<'_>> {
        let is_beyond_end =
            self.committed().zip(self.log_end).is_some_and(|(committed, end)| committed > end);
        let checks = [
            (self.exists == Some(false), PartitionProblem::Missing),
            (!self.error.is_empty(), PartitionProblem::Unreadable(&self.error)),
            (self.owner_thread.is_none(), PartitionProblem::Unowned),
            (self.owner_is_missing && self.session_id != 0, PartitionProblem::UnregisteredOwner),
            (self.owner_is_missing && self.session_id == 0, PartitionProblem::PersistentOwner),
            (self.session_differs, PartitionProblem::EarlierSession),
            (is_beyond_end, PartitionProblem::BeyondEnd),
        ];
        checks.into_iter().filter_map(|(applies, problem)| applies.then_some(problem))
    }
}

/// The sum of the known lags; `None` if no lag is known.
pub fn total_lag(lags: impl IntoIterator<Item = Option<i64>>) -> Option<i64> {
    lags.into_iter().flatten().reduce(i64::saturating_add)
}

/// The rate at which an offset or lag changed between two views; `None` if no time has passed.
pub fn per_second(change: i64, elapsed_ms: i64) -> Option<f64> {
    (elapsed_ms > 0).then(|| change as f64 * 1000.0 / elapsed_ms as f64)
}
