//! The manager's work: looks up leaders, resolves positions, and assigns partitions to fetchers.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_troupe_proto::collections::{CollectTree, OrderedMap};

use super::*;
use crate::actors::broker_fetcher::{AddPartitions, NameNoReplica};
use crate::actors::fetcher_manager::placements::{FailureReport, InDoubt, LookupWork};
use crate::actors::fetcher_manager::positions::{PositionOutcome, Resolution, ResolveError, resolve};
use crate::base::mailbox::Address;
use crate::clients::brokers::{Led, OUTAGE_QUIET_PERIOD, RETRY_QUIET_PERIOD};
use crate::services::topic_metadata::DisputedId;

/// How long the last lookup is reused for starting partitions. If a leader has moved, the first fetch fails
/// and triggers a new lookup.
const LEADER_CACHE_TTL: Duration = Duration::from_secs(10);

/// The shortest backoff after an error that needs an operator, such as a missing ACL.
const REPAIR_BACKOFF: Duration = Duration::from_secs(3);

/// Which replica of a partition a broker has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Replica {
    Leader,
    Follower,
}

impl FetcherManager {
    /// Starts all work that is due, and sets the timer for the rest. Called after every state change.
    pub(super) fn drive(&mut self, ctx: &mut Context<Self>) {
        let is_known = |broker| self.brokers.contains_key(&broker);
        let no_longer_following = self.placements.back_to_leaders(is_known, Instant::now());
        self.remove_from_fetchers(no_longer_following);

        let mapping = self.fetchers.mapping();
        self.fetchers.stop_idle(|id| {
            self.placements.is_fetching_at(id.broker, |key| mapping.fetcher_of(id.broker, key) == id)
        });

        self.place_from_cache(ctx);
        self.look_up_leaders(ctx);
        self.set_timer(ctx);
    }

    /// Places newly started partitions from the cached lookups. A rebalance starts partitions one by one, and
    /// each would otherwise need a lookup.
    fn place_from_cache(&mut self, ctx: &mut Context<Self>) {
        let leader_of = |key: &TopicPartition| {
            let leaders = self.client.cluster.leaders(&key.topic, LEADER_CACHE_TTL)?;
            reachable_leader(&leaders, key, &self.brokers).ok()
        };
        let work = self.placements.leaders_cached(leader_of, Instant::now());
        self.place(work, ctx);
    }

    /// Schedules `drive` for when the next lookup is due, or a partition must return to its leader.
    fn set_timer(&mut self, ctx: &mut Context<Self>) {
        if let Some(timer) = self.timer.take() {
            ctx.cancel_future(timer);
        }

        // No timer is needed: the end of the lookup, or `SetBrokers`, calls `drive`.
        if self.looking_up || self.brokers.is_empty() {
            return;
        }
        let Some(due) = self.placements.next_due() else { return };

        let delay = due.saturating_duration_since(Instant::now());
        self.timer = Some(ctx.run_later(delay, |act, ctx| {
            act.timer = None;
            act.drive(ctx);
        }));
    }

    fn look_up_leaders(&mut self, ctx: &mut Context<Self>) {
        let topics = self.placements.due_topics(Instant::now());
        if self.looking_up || self.brokers.is_empty() || topics.is_empty() {
            return;
        }

        self.looking_up = true;
        let ask_last = self.placements.out_of_range_brokers();
        let lookup = self.client.clone().leaders(topics.clone(), ask_last);
        ctx.spawn(lookup.into_actor(self).map(move |found, act, ctx| {
            act.looking_up = false;
            match found {
                Ok(leaders) => act.leaders_found(&leaders, &topics, ctx),
                Err(why) => act.lookup_failed(&why),
            }
            act.drive(ctx);
        }));
    }

    /// Applies the result of a lookup of `topics`.
    fn leaders_found(&mut self, leaders: &Leaders, topics: &BTreeSet<Arc<str>>, ctx: &mut Context<Self>) {
        for broker in leaders.brokers.clone() {
            self.learn_address(broker, "metadata");
        }

        // Fetches fail until the member's own metadata shows the recreation. Its last poll may have asked a
        // stale broker.
        for (topic, id) in self.placements.check_topic_ids(leaders, Instant::now()) {
            self.settings.metadata.do_send(DisputedId { topic, id });
        }

        let leader_of = |key: &TopicPartition| reachable_leader(leaders, key, &self.brokers);
        let needs_repair = |topic: &Arc<str>| {
            leaders.refusal(topic).is_some_and(|error| error.disposition() == Disposition::Fatal)
        };
        let backoff = if topics.iter().all(needs_repair) { REPAIR_BACKOFF } else { Duration::ZERO };
        let retry_at = self.retry_at().max(Instant::now() + backoff);

        let work = self.placements.leaders_found(topics, leader_of, Instant::now(), retry_at);
        self.placements.mark_leaderless_lasting(|topic| topics.contains(topic) && needs_repair(topic));
        self.place(work, ctx);
    }

    fn lookup_failed(&mut self, why: &str) {
        // Each retry during an outage comes here, so a cause is logged only if it has not occurred within
        // `RETRY_QUIET_PERIOD`.
        let should_warn = self.client.cluster.is_new_cause("lookup", why, RETRY_QUIET_PERIOD);
        if should_warn {
            tracing::warn!(why, "leader lookup failed at every broker; retrying");
        }
        self.placements.lookup_failed(Instant::now(), self.retry_at(), why);
    }

    /// Carries out what a lookup has decided: starts the fetches and the position checks, and logs what has
    /// to wait.
    pub(super) fn place(&mut self, work: LookupWork, ctx: &mut Context<Self>) {
        if !work.leaderless.is_empty() || !work.newly_stale.is_empty() {
            // The topic may have been deleted or recreated.
            self.settings.metadata.do_send(PollNow);
        }

        if let Some(partition) = work.newly_stale.first() {
            tracing::info!(
                %partition,
                partitions = work.newly_stale.len(),
                "metadata reports a stale leader epoch; asking other brokers"
            );
        }
        for (partition, why) in work.leaderless {
            // One outage reaches many partitions within `OUTAGE_QUIET_PERIOD`, and only the first gets a
            // warning.
            let should_warn = self.client.cluster.is_new_cause("leader", &why, OUTAGE_QUIET_PERIOD);
            if should_warn {
                tracing::warn!(%partition, why, "partition waits for a leader");
            } else {
                tracing::debug!(%partition, why, "partition waits for a leader");
            }
        }

        for (broker, partitions) in work.fetch {
            self.assign(broker, partitions, Replica::Leader, ctx);
        }
        for (broker, in_doubt) in work.resolve {
            self.resolve_positions(broker, in_doubt, ctx);
        }
    }

    /// Distributes partitions among a broker's fetchers.
    pub(super) fn assign(
        &mut self,
        broker: i32,
        partitions: Vec<Assigned>,
        replica: Replica,
        ctx: &mut Context<Self>,
    ) {
        let mapping = self.fetchers.mapping();
        let mut by_fetcher = OrderedMap::<_, Vec<_>>::new();
        for assigned in partitions {
            let fetcher = mapping.fetcher_of(broker, &assigned.partition.topic_partition);
            by_fetcher.entry(fetcher).or_default().push(assigned);
        }

        for (fetcher, partitions) in by_fetcher {
            self.give(fetcher, partitions, replica, ctx);
        }
    }

    /// Assigns partitions to a fetcher, starting it if necessary.
    fn give(
        &mut self,
        fetcher: FetcherId,
        partitions: Vec<Assigned>,
        replica: Replica,
        ctx: &mut Context<Self>,
    ) {
        if let Some(address) = self.brokers.get(&fetcher.broker) {
            self.fetchers.ensure(fetcher, address, &Address::of(ctx));
        } else if !self.fetchers.runs(fetcher) {
            self.fetcher_gone(fetcher, "the broker is not registered", self.retry_at());
            return;
        }

        // A leader that redirects a partition sends none of its records. While the partition must avoid its
        // replica, the fetcher therefore must not name its rack.
        let leader_only_until =
            |assigned: &Assigned| self.placements.leader_only_until(&assigned.partition.topic_partition);
        if replica == Replica::Leader
            && let Some(until) = partitions.iter().filter_map(leader_only_until).max()
            && until > Instant::now()
        {
            self.fetchers.send(fetcher, NameNoReplica { until });
        }

        self.fetchers.send(fetcher, AddPartitions { partitions, follows: replica == Replica::Follower });
    }

    /// Schedules a leader lookup at `retry_at` for the partitions of a fetcher that is not running.
    pub(super) fn fetcher_gone(&mut self, gone: FetcherId, why: &str, retry_at: Instant) {
        let mapping = self.fetchers.mapping();
        let selects = |key: &TopicPartition| mapping.fetcher_of(gone.broker, key) == gone;
        self.placements.fetcher_gone(gone.broker, selects, why, retry_at);
    }

    /// Starts to validate or reset the positions of these claims at their leader.
    fn resolve_positions(&mut self, broker: i32, in_doubt: Vec<InDoubt>, ctx: &mut Context<Self>) {
        // Partitions are placed only at brokers with a known address.
        let Some(address) = self.brokers.get(&broker).cloned() else { return };

        let resolving =
            resolve(self.client.clone(), address, Arc::clone(&self.settings), self.store.clone(), in_doubt);
        ctx.spawn(resolving.into_actor(self).map(move |resolutions, act, ctx| {
            for resolution in resolutions {
                act.resolved(broker, resolution, ctx);
            }
            act.drive(ctx);
        }));
    }

    /// Applies the result of checking one claim's position at `broker`.
    fn resolved(&mut self, broker: i32, Resolution { claim, outcome }: Resolution, ctx: &mut Context<Self>) {
        let place = Place::Resolving { broker };
        match outcome {
            Ok(PositionOutcome::Forbidden(why)) => {
                let is_stopped = self.placements.forbidden(broker, &claim, &why, Instant::now());
                if is_stopped {
                    tracing::error!(
                        partition = %claim.topic_partition,
                        why,
                        "partition failed; fetching is stopped until a seek"
                    );
                }
            }
            Ok(PositionOutcome::Postponed) => {
                let why = "the application is choosing the start offset";
                self.placements.failed(&place, &claim, Disposition::Retry, why, self.retry_at());

                // This is no fetch failure. The stream or the listener reports a choice that fails or hangs.
                claim.problems.clear_fetch_failure();
            }
            Ok(outcome) => {
                if matches!(outcome, PositionOutcome::InRange) {
                    tracing::info!(
                        partition = %claim.topic_partition,
                        broker,
                        "the leader's log contains the offset that was reported as out of range; it is kept"
                    );
                }
                if let Some(assigned) = self.placements.resolved(broker, &claim, Instant::now()) {
                    self.assign(broker, vec![assigned], Replica::Leader, ctx);
                }
            }
            Err(ResolveError { disposition, why }) => {
                let retry_at = self.retry_at();
                self.partition_failed(&place, &claim, disposition, &why, retry_at);
            }
        }
    }

    /// Records a failure with [`Placements::failed`], and logs it if it is new.
    pub(super) fn partition_failed(
        &mut self,
        at: &Place,
        claim: &Arc<OwnedPartition>,
        disposition: Disposition,
        why: &str,
        retry_at: Instant,
    ) -> FailureReport {
        let retry_at = match disposition {
            Disposition::Fatal => retry_at.max(Instant::now() + REPAIR_BACKOFF),
            _ => retry_at,
        };
        let report = self.placements.failed(at, claim, disposition, why, retry_at);

        // The only other failure with a longer backoff is a message that is too large.
        let needs_operator = disposition == Disposition::Fatal || retry_at > self.retry_at();
        if needs_operator && report != FailureReport::Stale {
            claim.problems.mark_fetch_failure_lasting();
        }

        if report != FailureReport::New {
            return report;
        }
        let &(Place::Fetching { broker } | Place::Resolving { broker }) = at else { return report };

        let key = &claim.topic_partition;
        if claim.gate.is_closed() {
            tracing::debug!(partition = %key, broker, why, "the claim ended during a request");
        } else if disposition != Disposition::Fatal && retry_at > self.retry_at() {
            tracing::error!(partition = %key, why, "partition cannot be fetched now");
        } else if !self.client.cluster.is_new_cause(broker, why, OUTAGE_QUIET_PERIOD) {
            // The same cause has occurred at this broker within `OUTAGE_QUIET_PERIOD`.
            tracing::debug!(partition = %key, broker, why, "partition failed");
        } else if disposition == Disposition::Fatal {
            tracing::error!(
                partition = %key,
                why,
                "partition failed; it is retried until the cause is repaired"
            );
        } else {
            tracing::warn!(partition = %key, broker, ?disposition, why, "partition failed");
        }

        report
    }

    /// Updates the registered brokers. A broker whose registration is unchanged keeps its address from
    /// metadata, which may belong to another listener.
    pub(super) fn set_registered(&mut self, brokers: Vec<BrokerAddress>, ctx: &mut Context<Self>) {
        self.client.cluster.set(&brokers);
        let before = std::mem::take(&mut self.registered);
        self.registered = brokers.into_iter().map(|broker| (broker.id, broker)).collect_tree();

        let has_lost_broker = before.keys().any(|id| !self.registered.contains_key(id));
        if has_lost_broker {
            self.refresh_in(self.settings.leader_backoff, ctx);
        } else if self.refreshing.is_none() {
            self.refresh_in(self.settings.leader_max_age, ctx);
        }

        self.brokers.retain(|id, _| self.registered.contains_key(id));
        for (id, broker) in self.registered.clone() {
            if before.get(&id) != Some(&broker) || !self.brokers.contains_key(&id) {
                self.learn_address(broker, "registered");
            }
        }
    }

    /// Records a broker's address, and replaces its fetchers if the address has changed.
    fn learn_address(&mut self, broker: BrokerAddress, why: &'static str) {
        let has_moved = self.fetchers.drop_moved(&broker);
        if has_moved {
            tracing::info!(broker = broker.id, host = broker.host, port = broker.port, why, "broker moved");
            let all_partitions = |_: &TopicPartition| true;
            self.placements.fetcher_gone(broker.id, all_partitions, "its broker moved", Instant::now());
        }

        self.brokers.insert(broker.id, broker);
    }
}

/// The leader of a partition if it is one of `brokers`, or why it cannot be reached.
pub(super) fn reachable_leader(
    leaders: &Leaders,
    key: &TopicPartition,
    brokers: &OrderedMap<i32, BrokerAddress>,
) -> Result<Led, String> {
    let led = leaders.of(key)?;
    let is_known = brokers.contains_key(&led.broker);
    if is_known { Ok(led) } else { Err(format!("its leader {} has no known address", led.broker)) }
}
