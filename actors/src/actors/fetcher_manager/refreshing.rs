//! Looks for new leaders of partitions that are being fetched without errors.
//!
//! A broker that is cut off from its controller still believes that it leads, and answers fetches with
//! nothing. So does a follower that is cut off from its leader.

use std::collections::BTreeSet;

use super::driving::reachable_leader;
use super::placements::Refreshed;
use super::*;

/// The shortest interval between refreshes where brokers answer with all topics of the cluster (before 0.11).
const ALL_TOPICS_INTERVAL: Duration = Duration::from_secs(30);

impl FetcherManager {
    /// Schedules the next refresh, replacing one that is scheduled or in flight. The delay doubles with each
    /// refresh, up to `metadata.max.age.ms`: an election follows a broker's departure by an unknown time.
    pub(super) fn refresh_in(&mut self, delay: Duration, ctx: &mut Context<Self>) {
        let timer = ctx.run_later(delay, move |act, ctx| {
            act.refreshing = None;
            act.refresh(delay.saturating_mul(2), ctx);
        });

        if let Some(earlier) = self.refreshing.replace(timer) {
            ctx.cancel_future(earlier);
        }
    }

    /// Asks for the leaders of the fetched topics, and schedules the following refresh after `next`, up to a
    /// limit.
    ///
    /// Runs beside the lookups, so that a silent broker delays no partition that is waiting for a leader.
    fn refresh(&mut self, next: Duration, ctx: &mut Context<Self>) {
        let mut interval = self.settings.leader_max_age;
        // A refresh is of use only if there is another broker to move to.
        let has_other_broker = |broker| self.brokers.keys().any(|other| *other != broker);
        let topics = self.placements.fetched_topics(has_other_broker);
        if topics.is_empty() {
            return self.refresh_in(next.min(interval), ctx);
        }

        let ask_last = BTreeSet::new();
        let lookup = self.refresher.clone().leaders(topics.clone(), ask_last);
        let refresh = lookup.into_actor(self).map(move |found, act, ctx| {
            act.refreshing = None;
            match found {
                Ok(leaders) => {
                    if leaders.has_other_topics(&topics) {
                        interval = interval.max(ALL_TOPICS_INTERVAL);
                    }
                    act.refreshed(&leaders, ctx);
                    act.leave_followers(&leaders, ctx);
                }
                Err(why) => tracing::debug!(why, "leader refresh failed at every broker"),
            }
            act.refresh_in(next.min(interval), ctx);
        });
        self.refreshing = Some(ctx.spawn(refresh));
    }

    /// Takes the partitions whose leader has changed from their fetchers, and places them again.
    fn refreshed(&mut self, leaders: &Leaders, ctx: &mut Context<Self>) {
        for broker in &leaders.brokers {
            self.brokers.entry(broker.id).or_insert_with(|| broker.clone());
        }

        let leader_of = |key: &TopicPartition| reachable_leader(leaders, key, &self.brokers);
        let is_registered = |broker| self.registered.contains_key(&broker);
        let Refreshed { deposed, work } = self.placements.refreshed(leader_of, is_registered, Instant::now());

        let Some(FetchedAt { broker, partition }) = deposed.first() else { return };
        tracing::info!(
            %partition,
            partitions = deposed.len(),
            broker,
            "the leader has changed; fetching from this broker stops"
        );

        self.settings.metadata.do_send(PollNow);
        self.remove_from_fetchers(deposed);
        self.place(work, ctx);
        self.drive(ctx);
    }

    /// Takes the partitions whose follower is out of sync from their fetchers, so that they return to the
    /// leader.
    fn leave_followers(&mut self, leaders: &Leaders, ctx: &mut Context<Self>) {
        let is_out_of_sync = |key: &TopicPartition, replica| leaders.is_out_of_sync(key, replica);
        let left = self.placements.leave_followers(is_out_of_sync, Instant::now());

        if let Some(FetchedAt { broker: replica, partition }) = left.first() {
            tracing::warn!(
                %partition,
                partitions = left.len(),
                replica,
                "the replica is not in sync; fetching from the leader"
            );
            self.remove_from_fetchers(left);
            self.drive(ctx);
        }
    }
}
