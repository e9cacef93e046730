//! The fetch state of one partition, and the reasons to check its position.

use std::sync::Arc;

use kafka_troupe_proto::lineage::LOWER_EPOCH_GRACE;
use tokio::time::Instant;

use super::Assigned;
use super::placements::LookupWork;
use crate::clients::brokers::Led;
use crate::data::registry::{NO_OFFSET, OwnedPartition};

/// The fetch state of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// Waiting for a leader lookup.
    Leaderless { not_before: Instant },
    /// The position is being validated or reset at this leader.
    Resolving { broker: i32 },
    /// Being fetched from this leader.
    Fetching { broker: i32 },
    /// Being fetched from this follower, for a limited time.
    Following { broker: i32, until: Instant },
    /// The position needs a reset, which the policy `none` forbids. The application must seek.
    Failed,
}

/// The manager's state for one partition.
pub(super) struct Placed {
    pub(super) assigned: Assigned,
    pub(super) place: Place,
    /// Whether a broker reported the offset as out of range.
    pub(super) out_of_range: bool,
    /// The broker that reported the offset as out of range. It may have been deposed, so lookups ask it last.
    pub(super) out_of_range_at: Option<i32>,
    /// The last failure needs an operator, such as a missing ACL.
    pub(super) needs_repair: bool,
    /// The fetched offset at the last refresh of leaders.
    pub(super) offset_at_refresh: Option<i64>,
    /// The leader epoch from the last lookup.
    pub(super) epoch: Option<i32>,
    /// Since when every lookup has reported a lower leader epoch than the claim's.
    pub(super) lower_epoch_since: Option<Instant>,
    /// Until when only the leader is used, after a replica has failed.
    pub(super) leader_only_until: Option<Instant>,
    /// The follower that was used last.
    pub(super) replica: Option<i32>,
    /// Whether the topic was recreated while the position was being resolved.
    pub(super) recreated_meanwhile: bool,
    /// The last failure. While it is set, the partition is not placed from cached leaders.
    pub(super) last_error: Option<String>,
}

/// Why a position must be validated or reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Doubt {
    /// The partition has no position.
    Missing,
    /// A broker reported the position as out of range.
    OutOfRange,
    /// The position belongs to a deleted topic of the same name.
    TopicRecreated,
    /// The leader has changed, and the log may have been truncated below the position.
    NewLeader,
}

/// A claim whose position must be validated or reset.
#[derive(Clone)]
pub(super) struct InDoubt {
    pub(super) claim: Arc<OwnedPartition>,
    pub(super) doubt: Doubt,
    /// The leader epoch, if metadata reported one.
    pub(super) epoch: Option<i32>,
}

impl Placed {
    pub(super) fn new(assigned: Assigned, now: Instant) -> Self {
        Self {
            assigned,
            place: Place::Leaderless { not_before: now },
            out_of_range: false,
            out_of_range_at: None,
            needs_repair: false,
            offset_at_refresh: None,
            epoch: None,
            lower_epoch_since: None,
            leader_only_until: None,
            replica: None,
            recreated_meanwhile: false,
            last_error: None,
        }
    }

    /// Whether the partition waits for a leader lookup, and its backoff has ended.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        matches!(self.place, Place::Leaderless { not_before } if not_before <= now)
    }

    /// Whether the state is `at`. `Fetching` also matches `Following`, because fetchers do not report the
    /// difference.
    pub(super) fn is_at(&self, at: &Place) -> bool {
        self.place == *at || matches!(*at, Place::Fetching { broker } if self.fetching_at() == Some(broker))
    }

    pub(super) fn fetching_at(&self) -> Option<i32> {
        match self.place {
            Place::Fetching { broker } | Place::Following { broker, .. } => Some(broker),
            Place::Leaderless { .. } | Place::Resolving { .. } | Place::Failed => None,
        }
    }

    /// Makes the partition wait for a leader lookup, and reports `why` as its fetch failure.
    pub(super) fn wait(&mut self, not_before: Instant, why: String) {
        self.place = Place::Leaderless { not_before };
        self.assigned.partition.problems.set_fetch_failure(&why);
        self.last_error = Some(why);

        self.out_of_range_at = None;
        self.needs_repair = false;
        self.lower_epoch_since = None;
    }

    /// Notes in the claim that its topic was recreated, and makes the partition wait for a leader lookup.
    pub(super) fn recreated(&mut self, not_before: Instant) {
        self.recreated_meanwhile = false;
        self.assigned.partition.topic_recreated();

        // Setting a reason also bypasses the cached leaders, which belong to the deleted topic.
        self.wait(not_before, "the topic was deleted and recreated".to_owned());
    }

    /// Why the position must be validated or reset before the next fetch, if it must.
    pub(super) fn doubt(&self) -> Option<Doubt> {
        let claim = &self.assigned.partition;
        if claim.commits.incarnation.is_outdated() {
            Some(Doubt::TopicRecreated)
        } else if claim.positions.fetched() == NO_OFFSET {
            Some(Doubt::Missing)
        } else if self.out_of_range {
            Some(Doubt::OutOfRange)
        } else if claim.log.lineage().question(claim.topic_partition.partition, self.epoch).is_some() {
            Some(Doubt::NewLeader)
        } else {
            None
        }
    }

    /// If the partition is fetched from a follower, restricts it to the leader until `until`.
    pub(super) fn keep_to_leader(&mut self, until: Instant) {
        if matches!(self.place, Place::Following { .. }) {
            self.leader_only_until = Some(until);
        }
    }

    /// Whether metadata is older than the leader that the partition was last fetched from.
    pub(super) fn is_stale(&self, led: &Led) -> bool {
        self.assigned.partition.log.lineage().is_ahead_of(led.epoch)
    }

    /// Handles stale metadata: waits for newer, and moves to the leader `led` only once that has taken too
    /// long.
    ///
    /// A recreated topic restarts at epoch 0 and would reject the old epoch forever (error 75). After
    /// [`LOWER_EPOCH_GRACE`], that epoch is therefore forgotten and the position is validated.
    pub(super) fn found_stale(&mut self, led: Led, now: Instant, retry_at: Instant, work: &mut LookupWork) {
        if self.lower_epoch_since.is_none() {
            work.newly_stale.push(self.assigned.partition.topic_partition.clone());
        }

        let since = self.lower_epoch_since.unwrap_or(now);
        if now.saturating_duration_since(since) >= LOWER_EPOCH_GRACE {
            self.assigned.partition.log.update_lineage(|lineage| lineage.follow(None));
            self.move_to(led, work);
        } else {
            self.wait(retry_at, "the brokers' metadata names a leader of an earlier epoch".to_owned());
            self.lower_epoch_since = Some(since);
        }
    }

    /// Whether refreshed metadata is reason enough to leave the broker that the partition is fetched from.
    /// Without epochs the metadata may be the stale side, so a registered broker that delivers records is
    /// kept.
    ///
    /// `led` is the leader that the metadata names, if it can be reached.
    pub(super) fn is_deposed(&mut self, led: Option<&Led>, is_registered: impl Fn(i32) -> bool) -> bool {
        let claim = &self.assigned.partition;
        let fetched = claim.positions.fetched();
        let got_no_records = self.offset_at_refresh == Some(fetched);
        self.offset_at_refresh = Some(fetched);

        let is_newer = |led: &Led| led.epoch.is_some_and(|epoch| epoch > claim.log.leader_epoch());
        match (&self.place, led) {
            (Place::Following { .. }, Some(led)) => is_newer(led),
            (&Place::Fetching { broker }, None) => got_no_records && !is_registered(broker),
            (&Place::Fetching { broker }, Some(led)) if led.broker != broker && !self.is_stale(led) => {
                is_newer(led) || (is_registered(led.broker) && (got_no_records || !is_registered(broker)))
            }
            _ => false,
        }
    }

    /// Moves the partition to this leader, where it is fetched, or resolved first if its position is in
    /// doubt.
    pub(super) fn move_to(&mut self, Led { broker, epoch }: Led, work: &mut LookupWork) {
        self.lower_epoch_since = None;
        self.epoch = epoch;

        match self.doubt() {
            Some(doubt) => {
                let claim = Arc::clone(&self.assigned.partition);
                work.resolve.entry(broker).or_default().push(InDoubt { claim, doubt, epoch });
                self.place = Place::Resolving { broker };
            }
            None => {
                let assigned = self.fetch_at(broker);
                work.fetch.entry(broker).or_default().push(assigned);
            }
        }
    }

    /// Moves to `Fetching`. The position must be valid under the leader from the last lookup.
    pub(super) fn fetch_at(&mut self, broker: i32) -> Assigned {
        // Where metadata has no epoch, the claim's is cleared: it would be fenced for ever after the next
        // election.
        self.assigned.partition.log.update_lineage(|lineage| lineage.follow(self.epoch));

        self.out_of_range_at = None;
        self.needs_repair = false;
        self.offset_at_refresh = None;
        self.place = Place::Fetching { broker };
        self.assigned.clone()
    }
}
