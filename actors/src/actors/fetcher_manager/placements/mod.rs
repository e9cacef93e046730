//! The fetch states of all partitions, and their transitions. No I/O.
//!
//! ```text
//!            leader found,           position reset
//!            position in doubt       or validated
//! Leaderless ------------> Resolving -------------> Fetching
//!     ^  \                     |                        |
//!     |   `-- has a position --+----------------------->|
//!     '------- failed, after the backoff <--------------'      Failed: may not be reset, until a
//!                                                              seek or until its topic is recreated
//! ```
//!
//! A leader can redirect a partition to a replica in the client's rack (KIP-392). The partition is then
//! *Following* for [`FOLLOWS_FOR`], and becomes leaderless earlier if a fetch fails or the replica falls out
//! of sync.
//!
//! A leader election also puts a position in [`Doubt`] (KIP-320): the new leader may lack records that were
//! already read, and hold different ones at the same offsets.
//!
//! When a topic is recreated, its partitions become leaderless from any state. A resolving partition finishes
//! first and is then resolved again, because the result may refer to the deleted topic.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::kafka::error_code::Disposition;
use kafka_troupe_proto::kafka::metadata::TopicId;
use tokio::time::Instant;

use super::Assigned;
use super::placed::Placed;
pub(super) use super::placed::{Doubt, InDoubt, Place};
use crate::clients::brokers::{Leaders, Led};
use crate::data::registry::OwnedPartition;

/// How long a follower is used before the leader is asked again for the preferred replica.
pub(super) const FOLLOWS_FOR: Duration = Duration::from_secs(300);

/// How long a partition stays with its leader after a follower has failed. The leader may keep naming a
/// follower that it can reach but this client cannot.
pub(super) const REPLICA_BACKOFF: Duration = Duration::from_secs(30);

/// All partitions that the manager has been asked to fetch.
#[derive(Default)]
pub(super) struct Placements(OrderedMap<TopicPartition, Placed>);

/// The work that results from a leader lookup.
#[derive(Default)]
pub(super) struct LookupWork {
    /// Partitions that are ready to fetch, by broker.
    pub(super) fetch: OrderedMap<i32, Vec<Assigned>>,
    /// Partitions whose position must be resolved first, by broker.
    pub(super) resolve: OrderedMap<i32, Vec<InDoubt>>,
    /// Partitions without a leader, with the reason. Omits those whose reason is unchanged.
    pub(super) leaderless: Vec<(TopicPartition, String)>,
    /// Partitions for which metadata has begun to report a lower leader epoch than the claim's.
    pub(super) newly_stale: Vec<TopicPartition>,
}

/// A partition, and the broker whose fetcher has it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FetchedAt {
    pub(super) broker: i32,
    pub(super) partition: TopicPartition,
}

/// The result of a refresh of leaders.
#[derive(Default)]
pub(super) struct Refreshed {
    /// The partitions that must leave the broker that they were fetched from.
    pub(super) deposed: Vec<FetchedAt>,
    /// Where they go instead.
    pub(super) work: LookupWork,
}

/// A claim that was redirected to a follower.
pub(super) struct Moved {
    pub(super) assigned: Assigned,
    /// Whether the follower differs from the one used last.
    pub(super) is_new: bool,
}

/// How a reported failure relates to the partition's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FailureReport {
    /// The claim has since been moved, replaced or removed, so the report is ignored.
    Stale,
    /// The failure repeats the previous one.
    Repeated,
    /// The failure is new.
    New,
}

impl Placements {
    /// Adds a claim, replacing any earlier one. Returns the broker from which the earlier claim was being
    /// fetched.
    pub(super) fn start(&mut self, assigned: Assigned, now: Instant) -> Option<i32> {
        let key = assigned.partition.topic_partition.clone();
        if let Some(placed) = self.current(&assigned.partition)
            && matches!(placed.place, Place::Resolving { .. })
        {
            // The claim is not resolved twice: storing a second position could skip records delivered since
            // the first.
            placed.assigned = assigned;
            return None;
        }

        let earlier = self.0.insert(key, Placed::new(assigned, now))?;
        earlier.fetching_at()
    }

    /// Removes a partition. Returns the broker from which it was being fetched.
    pub(super) fn stop(&mut self, partition: &TopicPartition) -> Option<i32> {
        self.0.remove(partition).and_then(|placed| placed.fetching_at())
    }

    /// Marks a partition's topic as recreated. Returns the broker from which it was being fetched.
    pub(super) fn topic_recreated(&mut self, partition: &TopicPartition, now: Instant) -> Option<i32> {
        let placed = self.0.get_mut(partition)?;
        let fetching_at = placed.fetching_at();
        match placed.place {
            Place::Resolving { .. } => placed.recreated_meanwhile = true,
            _ => placed.recreated(now),
        }
        fetching_at
    }

    /// The topics whose leaders are to be looked up now.
    pub(super) fn due_topics(&self, now: Instant) -> BTreeSet<Arc<str>> {
        self.0
            .iter()
            .filter(|(_, placed)| placed.is_due(now))
            .map(|(key, _)| Arc::clone(&key.topic))
            .collect_tree()
    }

    /// The brokers that reported the offset of a waiting partition as out of range.
    pub(super) fn out_of_range_brokers(&self) -> BTreeSet<i32> {
        self.0.values().filter_map(|placed| placed.out_of_range_at).collect_tree()
    }

    /// The topics of the partitions that are fetched from one of these brokers.
    pub(super) fn fetched_topics(&self, from: impl Fn(i32) -> bool) -> BTreeSet<Arc<str>> {
        let fetched = self.0.iter().filter(|(_, placed)| placed.fetching_at().is_some_and(&from));
        fetched.map(|(key, _)| Arc::clone(&key.topic)).collect_tree()
    }

    /// Moves the partitions whose leader has changed.
    pub(super) fn refreshed(
        &mut self,
        leader_of: impl Fn(&TopicPartition) -> Result<Led, String>,
        is_registered: impl Fn(i32) -> bool,
        now: Instant,
    ) -> Refreshed {
        let mut refreshed = Refreshed::default();
        for (key, placed) in self.0.iter_mut() {
            let Some(broker) = placed.fetching_at() else { continue };
            let led = leader_of(key);
            let is_deposed = placed.is_deposed(led.as_ref().ok(), &is_registered);
            if !is_deposed {
                continue;
            }

            refreshed.deposed.push(FetchedAt { broker, partition: key.clone() });
            match led {
                Ok(led) => placed.move_to(led, &mut refreshed.work),
                Err(_) => placed.wait(now, format!("its leader {broker} has left the cluster")),
            }
        }
        refreshed
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// The earliest time at which a lookup is due or a partition must return to its leader.
    pub(super) fn next_due(&self) -> Option<Instant> {
        let due = |placed: &Placed| match placed.place {
            Place::Leaderless { not_before } => Some(not_before),
            Place::Following { until, .. } => Some(until),
            Place::Resolving { .. } | Place::Fetching { .. } | Place::Failed => None,
        };
        self.0.values().filter_map(due).min()
    }

    /// Places the due partitions of the topics that were looked up. Those without a leader wait until
    /// `retry_at`.
    pub(super) fn leaders_found(
        &mut self,
        topics: &BTreeSet<Arc<str>>,
        leader_of: impl Fn(&TopicPartition) -> Result<Led, String>,
        now: Instant,
        retry_at: Instant,
    ) -> LookupWork {
        let mut work = LookupWork::default();
        for (key, placed) in self.0.iter_mut() {
            if !topics.contains(&key.topic) || !placed.is_due(now) {
                continue;
            }

            match leader_of(key) {
                Ok(led) if placed.is_stale(&led) => placed.found_stale(led, now, retry_at, &mut work),
                Ok(led) => placed.move_to(led, &mut work),
                Err(why) => {
                    if placed.last_error.as_ref() != Some(&why) {
                        work.leaderless.push((key.clone(), why.clone()));
                    }
                    placed.wait(retry_at, why);
                }
            }
        }
        work
    }

    /// Compares the topic ids of the due claims with those of a lookup. Returns the claims' ids of the topics
    /// that have another id there.
    ///
    /// A claim whose topic has no id there is fetched by name from now on. Brokers can lose the ids for a
    /// time, while `inter.broker.protocol.version` is being raised to 2.8, and would then refuse every fetch.
    pub(super) fn check_topic_ids(&self, leaders: &Leaders, now: Instant) -> OrderedMap<Arc<str>, TopicId> {
        let mut disputed = OrderedMap::new();
        for (key, placed) in self.0.iter() {
            if !placed.is_due(now) || !leaders.includes(key) {
                continue;
            }

            let log = &placed.assigned.partition.log;
            let lineage = log.lineage();
            let reported = leaders.topic_id(&key.topic);

            if reported.is_none() {
                log.update_lineage(|lineage| lineage.set_topic_id(None));
            } else if let Some(claimed) = lineage.topic_id()
                && lineage.is_other_topic(reported)
            {
                disputed.insert(Arc::clone(&key.topic), claimed);
            }
        }
        disputed
    }

    /// Notes that the partitions of the topics that `is_refused` get no leader until an operator intervenes.
    pub(super) fn mark_leaderless_lasting(&self, is_refused: impl Fn(&Arc<str>) -> bool) {
        for (key, placed) in self.0.iter() {
            if matches!(placed.place, Place::Leaderless { .. }) && is_refused(&key.topic) {
                placed.assigned.partition.problems.mark_fetch_failure_lasting();
            }
        }
    }

    /// Places the due partitions that have not failed and whose leader is known from an earlier lookup.
    pub(super) fn leaders_cached(
        &mut self,
        leader_of: impl Fn(&TopicPartition) -> Option<Led>,
        now: Instant,
    ) -> LookupWork {
        let mut work = LookupWork::default();
        for (key, placed) in self.0.iter_mut() {
            if !placed.is_due(now) || placed.last_error.is_some() {
                continue;
            }

            if let Some(led) = leader_of(key).filter(|led| !placed.is_stale(led)) {
                placed.move_to(led, &mut work);
            }
        }
        work
    }

    /// Postpones all due partitions until `retry_at`.
    pub(super) fn lookup_failed(&mut self, now: Instant, retry_at: Instant, why: &str) {
        for placed in self.0.values_mut().filter(|placed| placed.is_due(now)) {
            placed.wait(retry_at, why.to_owned());
        }
    }

    /// Records that a claim failed in state `at`, and schedules a lookup at `retry_at`.
    pub(super) fn failed(
        &mut self,
        at: &Place,
        claim: &Arc<OwnedPartition>,
        disposition: Disposition,
        why: &str,
        retry_at: Instant,
    ) -> FailureReport {
        let current = self.current(claim);
        let Some(placed) = current.filter(|placed| placed.is_at(at)) else { return FailureReport::Stale };

        // Both are read before `wait` overwrites what they depend on.
        let is_repeated =
            placed.last_error.as_deref() == Some(why) && claim.problems.fetch_failure().is_some();
        let out_of_range_at = match disposition {
            Disposition::ResetOffset => placed.fetching_at(),
            Disposition::Retry => placed.out_of_range_at,
            _ => None,
        };

        placed.out_of_range |= disposition == Disposition::ResetOffset;
        placed.keep_to_leader(retry_at + REPLICA_BACKOFF);
        if placed.recreated_meanwhile {
            placed.recreated(retry_at);
            return FailureReport::New;
        }

        placed.wait(retry_at, why.to_owned());
        placed.out_of_range_at = out_of_range_at;
        placed.needs_repair = disposition == Disposition::Fatal;

        if is_repeated { FailureReport::Repeated } else { FailureReport::New }
    }

    /// Stops a claim for which the policy forbids a new position. Returns `false` instead if that result is
    /// outdated.
    ///
    /// The claim is not retried: a truncated log that grows past its offset would look valid.
    pub(super) fn forbidden(
        &mut self,
        broker: i32,
        claim: &Arc<OwnedPartition>,
        why: &str,
        now: Instant,
    ) -> bool {
        let current = self.current(claim).filter(|placed| placed.place == Place::Resolving { broker });
        let Some(placed) = current else { return false };

        if placed.recreated_meanwhile {
            placed.recreated(now);
            return false;
        }

        placed.wait(now, why.to_owned());
        placed.place = Place::Failed;
        placed.needs_repair = true;
        claim.problems.mark_fetch_failure_lasting();
        true
    }

    /// Records that a claim's position is resolved, and returns the assignment for the fetcher. Returns
    /// `None` if the result is stale or the topic was recreated meanwhile.
    pub(super) fn resolved(
        &mut self,
        broker: i32,
        claim: &Arc<OwnedPartition>,
        now: Instant,
    ) -> Option<Assigned> {
        let placed = self.current(claim).filter(|placed| placed.place == Place::Resolving { broker })?;

        placed.out_of_range = false;
        if placed.recreated_meanwhile {
            placed.recreated(now);
            return None;
        }

        Some(placed.fetch_at(broker))
    }

    /// Whether a fetcher of this broker has the claim.
    pub(super) fn is_fetched_by(&mut self, broker: i32, claim: &Arc<OwnedPartition>) -> bool {
        self.current(claim).is_some_and(|placed| placed.fetching_at() == Some(broker))
    }

    /// Until when the partition ignores redirects and is fetched from its leader.
    pub(super) fn leader_only_until(&self, partition: &TopicPartition) -> Option<Instant> {
        self.0.get(partition)?.leader_only_until
    }

    /// Applies a redirect to `replica`, and returns the assignment for its fetcher. A redirect from a
    /// follower, or soon after a follower has failed, triggers a leader lookup instead.
    pub(super) fn moved(
        &mut self,
        leader: i32,
        claim: &Arc<OwnedPartition>,
        replica: i32,
        now: Instant,
    ) -> Option<Moved> {
        let placed = self.current(claim).filter(|placed| placed.fetching_at() == Some(leader))?;

        let follows = matches!(placed.place, Place::Following { .. });
        if follows || placed.leader_only_until.is_some_and(|until| now < until) {
            placed.place = Place::Leaderless { not_before: now };
            return None;
        }

        placed.place = Place::Following { broker: replica, until: now + FOLLOWS_FOR };
        let is_new = placed.replica != Some(replica);
        placed.replica = Some(replica);

        Some(Moved { assigned: placed.assigned.clone(), is_new })
    }

    /// Makes following partitions leaderless if their time is up or their broker is no longer known. Returns
    /// them with the brokers from which they were being fetched.
    pub(super) fn back_to_leaders(&mut self, is_known: impl Fn(i32) -> bool, now: Instant) -> Vec<FetchedAt> {
        let mut back = Vec::new();
        for (key, placed) in self.0.iter_mut() {
            if let Place::Following { broker, until } = placed.place
                && (until <= now || !is_known(broker))
            {
                if !is_known(broker) {
                    placed.keep_to_leader(now + REPLICA_BACKOFF);
                }
                placed.place = Place::Leaderless { not_before: now };
                back.push(FetchedAt { broker, partition: key.clone() });
            }
        }
        back
    }

    /// Makes partitions leaderless whose follower is out of sync: it answers without errors, but gets no new
    /// records. Returns them with that follower.
    pub(super) fn leave_followers(
        &mut self,
        is_out_of_sync: impl Fn(&TopicPartition, i32) -> bool,
        now: Instant,
    ) -> Vec<FetchedAt> {
        let mut left = Vec::new();
        for (key, placed) in self.0.iter_mut() {
            if let Place::Following { broker, .. } = placed.place
                && is_out_of_sync(key, broker)
            {
                placed.keep_to_leader(now + REPLICA_BACKOFF);
                placed.place = Place::Leaderless { not_before: now };
                left.push(FetchedAt { broker, partition: key.clone() });
            }
        }
        left
    }

    /// Schedules a lookup at `retry_at` for the partitions that are fetched from `broker` and match
    /// `selects`.
    pub(super) fn fetcher_gone(
        &mut self,
        broker: i32,
        selects: impl Fn(&TopicPartition) -> bool,
        why: &str,
        retry_at: Instant,
    ) {
        for (key, placed) in self.0.iter_mut() {
            if placed.fetching_at() != Some(broker) || !selects(key) {
                continue;
            }

            placed.keep_to_leader(retry_at + REPLICA_BACKOFF);
            placed.wait(retry_at, why.to_owned());
        }
    }

    /// The broker from which a partition is being fetched.
    pub(super) fn fetching_at(&self, partition: &TopicPartition) -> Option<i32> {
        self.0.get(partition)?.fetching_at()
    }

    /// Whether any partition that matches `selects` is fetched from `broker`.
    pub(super) fn is_fetching_at(&self, broker: i32, selects: impl Fn(&TopicPartition) -> bool) -> bool {
        self.0.iter().any(|(key, placed)| placed.fetching_at() == Some(broker) && selects(key))
    }

    /// Lists the partitions that are not being fetched.
    pub(super) fn not_fetching(&self) -> impl Iterator<Item = (&TopicPartition, &Placed)> {
        self.0.iter().filter(|(_, placed)| placed.fetching_at().is_none())
    }

    /// The state of this claim, unless it has been removed or a later claim of the partition has replaced it.
    fn current(&mut self, claim: &Arc<OwnedPartition>) -> Option<&mut Placed> {
        let placed = self.0.get_mut(&claim.topic_partition)?;
        Arc::ptr_eq(&placed.assigned.partition, claim).then_some(placed)
    }
}

#[cfg(test)]
mod tests;
