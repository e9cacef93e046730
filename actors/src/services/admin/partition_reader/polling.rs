//! Schedules the reader's requests and applies their responses.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::fetch::{FetchPartition, FetchedPartition, TopicIds};
use kafka_troupe_proto::kafka::offset_for_leader_epoch::EpochPartition;
use tokio::time::{Instant, timeout};

use super::lookup::{Lookup, look_up};
use super::requests::{self, BoundsError, EpochEnds, Event, Fetched, Wanted};
use super::state::{Bounds, Failed, PartitionState};
use super::{PartitionReadOptions, PartitionReader};
use crate::clients::brokers::{BrokerAddress, Leaders};
use crate::data::registry::NO_EPOCH;

/// How often timers are checked while no response arrives.
const TICK: Duration = Duration::from_millis(100);
/// How long a response may be overdue before the broker's partitions count as unavailable. The request stays
/// open.
const SILENCE_LIMIT: Duration = Duration::from_secs(2);
/// Leaders are looked up this often even without an error: a deposed leader keeps answering with empty
/// fetches.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(30);
/// The shorter interval while a fetch awaits the lookup that would reveal a recreated topic. It is the
/// default of `metadata.max.age.ms`.
const LOOKUP_INTERVAL_WHILE_UNVERIFIED: Duration = Duration::from_secs(5);

/// The partitions of one request to a leader, each with what is asked about it.
struct LeaderRequest<T> {
    leader: BrokerAddress,
    partitions: Vec<(TopicPartition, T)>,
}

impl PartitionReader {
    /// Sends the requests that are due, and handles the first response.
    pub(super) async fn poll_once(&mut self) {
        self.send_all_but_fetches();
        self.send_fetches();
        self.handle_next_response().await;
    }

    /// Like [`Self::poll_once`], while the reader only resolves its start positions.
    pub(super) async fn poll_without_fetching(&mut self) {
        self.send_all_but_fetches();
        self.handle_next_response().await;
    }

    fn send_all_but_fetches(&mut self) {
        self.look_up_leaders();
        self.send_validations();
        self.send_bounds_requests();
    }

    /// Waits for at most one [`TICK`].
    async fn handle_next_response(&mut self) {
        let began = Instant::now();
        match timeout(TICK, self.in_flight.next()).await {
            Ok(Some(event)) => self.handle(event),
            // Nothing is in flight.
            Ok(None) => tokio::time::sleep(TICK).await,
            Err(_timed_out) => {}
        }

        self.note_silence(began.elapsed().min(TICK));
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::LookedUp(lookup) => self.on_looked_up(lookup),
            Event::Validated { broker, asked, ends } => self.on_validated(broker, asked, &ends),
            Event::Listed { broker, bounds } => self.on_listed(broker, bounds),
            Event::Fetched { broker, asked, response } => self.on_fetched(broker, asked, response),
        }
    }

    /// Marks the partitions of brokers whose response is overdue as unavailable.
    ///
    /// Only the time that the reader has `waited` for responses counts, because requests make no progress
    /// while the caller handles records.
    fn note_silence(&mut self, waited: Duration) {
        for time_left in self.busy_brokers.values_mut() {
            *time_left = time_left.saturating_sub(waited);
        }
        if !self.busy_brokers.values().any(Duration::is_zero) {
            return;
        }

        for state in self.partitions.values_mut() {
            if state.is_over(self.options.until) || state.retry.cause.is_some() {
                continue;
            }
            let Some(leader) = &state.leader else { continue };

            let is_silent = self.busy_brokers.get(&leader.id).is_some_and(Duration::is_zero);
            if is_silent {
                let id = leader.id;
                let address = leader.address();
                state.retry.cause = Some(format!("its leader, broker {id} at {address}, is not responding"));
                self.errors.extend(state.report(&self.options));
            }
        }
    }

    /// Starts a leader lookup, if one is due and none is in flight.
    fn look_up_leaders(&mut self) {
        if !self.is_lookup_due() || self.is_looking_up {
            return;
        }

        self.is_looking_up = true;
        self.is_verifying = self.is_unverified;
        self.is_unverified = false;

        let lookup = look_up(self.client.clone(), self.topic_ids.clone(), self.options.until);
        self.in_flight.push(Box::pin(async { Event::LookedUp(lookup.await) }));
    }

    fn is_lookup_due(&self) -> bool {
        let interval = if self.is_unverified { LOOKUP_INTERVAL_WHILE_UNVERIFIED } else { LOOKUP_INTERVAL };
        if self.looked_up_at.elapsed() >= interval {
            return true;
        }

        let awaits_last_verification = self.is_unverified && self.is_over();
        let needs_leader = |state: &PartitionState| {
            state.leader.is_none() && !state.is_over(self.options.until) && state.retry.is_due()
        };
        awaits_last_verification || self.partitions.values().any(needs_leader)
    }

    fn on_looked_up(&mut self, lookup: Result<Lookup, String>) {
        self.is_looking_up = false;
        self.is_verifying = false;
        self.looked_up_at = Instant::now();

        for state in self.partitions.values_mut() {
            let topic = Arc::clone(&state.key.topic);
            let leaders = match &lookup {
                Ok(lookup) => lookup.leaders_of(&topic),
                Err(why) => Err(why.clone()),
            };

            // A recreated topic is reported even for a partition that has reached its end.
            if let Ok(leaders) = leaders
                && let Some(id) = leaders.topic_id(&topic)
            {
                self.errors.extend(state.identify(id));
            }
            if state.is_over(self.options.until) {
                continue;
            }

            let lacks_leader = state.leader.is_none();
            let outcome = match leaders {
                Ok(leaders) if lacks_leader || has_moved(state, leaders) => {
                    take_leader(state, leaders, &self.options)
                }
                Err(why) if lacks_leader => Err(Failed::Retriable(why)),
                _ => continue,
            };
            if let Err(failed) = outcome {
                self.errors.extend(state.fail(failed, &self.options));
            }
        }

        if let Ok(lookup) = lookup {
            self.topic_ids = lookup.ids;
        }
    }

    /// Groups what the partitions want to `ask` by leader, for the leaders that have no request in flight.
    /// Those leaders are then busy, and count as silent unless they respond `within` that time.
    fn reserve_leaders<T>(
        &mut self,
        within: Duration,
        ask: impl Fn(&PartitionState) -> Option<T>,
    ) -> Vec<LeaderRequest<T>> {
        let mut by_leader = OrderedMap::new();
        for state in self.partitions.values().filter(|state| !state.is_over(self.options.until)) {
            if let Some(leader) = &state.leader
                && !self.busy_brokers.contains_key(&leader.id)
                && let Some(asked) = ask(state)
            {
                let new_request = || LeaderRequest { leader: leader.clone(), partitions: Vec::new() };
                let request = by_leader.entry(leader.id).or_insert_with(new_request);
                request.partitions.push((state.partition(), asked));
            }
        }

        self.busy_brokers.extend(by_leader.keys().map(|id| (*id, within)));
        by_leader.into_values().collect()
    }

    /// Asks each idle leader to confirm the positions that an earlier leader has served.
    fn send_validations(&mut self) {
        let due = self.reserve_leaders(SILENCE_LIMIT, PartitionState::wants_validation);
        for LeaderRequest { leader, partitions } in due {
            self.in_flight.push(Box::pin(requests::validate(self.client.clone(), leader, partitions)));
        }
    }

    fn on_validated(
        &mut self,
        broker: i32,
        asked: Vec<(TopicPartition, EpochPartition)>,
        ends: &Result<EpochEnds, String>,
    ) {
        self.busy_brokers.remove(&broker);

        for (key, question) in asked {
            let Some(state) = self.partitions.get_mut(&key) else { continue };
            // A seek or another leader change makes the answer useless.
            if state.wants_validation() != Some(question) {
                continue;
            }

            let error = match ends {
                Ok(ends) => state.validated(ends.get(&key), &self.options),
                Err(why) => state.fail(Failed::Retriable(why.clone()), &self.options),
            };
            self.errors.extend(error);
        }
    }

    /// Asks each idle leader for the log bounds that are needed.
    fn send_bounds_requests(&mut self) {
        let read_committed = self.options.read.read_committed;

        let due = self.reserve_leaders(SILENCE_LIMIT, PartitionState::wants_bounds);
        for LeaderRequest { leader, partitions } in due {
            let request = requests::list(self.client.clone(), leader, read_committed, partitions);
            self.in_flight.push(Box::pin(request));
        }
    }

    fn on_listed(&mut self, broker: i32, bounds: Vec<(TopicPartition, Result<Bounds, BoundsError>)>) {
        self.busy_brokers.remove(&broker);

        for (key, bounds) in bounds {
            let Some(state) = self.partitions.get_mut(&key) else { continue };
            if state.wants_bounds().is_none() || state.is_over(self.options.until) {
                continue;
            }

            let outcome = match bounds {
                Ok(bounds) => state.apply_bounds(bounds, &self.options),
                Err(BoundsError::Refused(error)) => Err(state.refused(error, &self.options)),
                Err(BoundsError::Unanswered(why)) => Err(Failed::Retriable(why)),
            };
            if let Err(failed) = outcome {
                self.errors.extend(state.fail(failed, &self.options));
            }
        }
    }

    /// Sends a fetch to each idle leader.
    fn send_fetches(&mut self) {
        let until = self.options.until;
        let within = SILENCE_LIMIT.saturating_add(self.options.max_wait);
        let due = self.reserve_leaders(within, |state| {
            Some(FetchPartition {
                partition: state.key.partition,
                leader_epoch: state.leader_epoch.unwrap_or(NO_EPOCH),
                offset: state.fetch_offset(until)?,
                max_bytes: state.fetch_bytes,
            })
        });

        for LeaderRequest { leader, mut partitions } in due {
            // The partitions take turns at coming first. Each broker has its own count, because with one
            // count for two alternating brokers, half the partitions would never come first.
            let fetches = self.fetches.entry(leader.id).or_default();
            *fetches += 1;
            let first = *fetches % partitions.len();
            partitions.rotate_left(first);

            let states = partitions.iter().map(|(key, _)| &self.partitions[key]);
            let lineages = states.clone().map(|state| (Arc::clone(&state.key.topic), state.lineage));
            let lineages = lineages.collect_tree();

            let id_of = |state: &PartitionState| state.lineage.topic_id().filter(|_| state.leader_has_ids);
            let topic_ids = TopicIds::of(states.map(|state| (&state.key.topic, id_of(state))));
            self.in_flight.push(Box::pin(requests::fetch(
                self.client.clone(),
                leader,
                self.options.clone(),
                partitions,
                topic_ids.map(Arc::new),
                lineages,
            )));
        }
    }

    fn on_fetched(&mut self, broker: i32, asked: Vec<Wanted>, response: Result<Fetched, String>) {
        self.busy_brokers.remove(&broker);

        // A partition may have moved to another leader meanwhile.
        let mut still_led = OrderedMap::new();
        for (key, wanted) in asked {
            if self.partitions.get(&key).is_some_and(|state| state.leader_id() == Some(broker)) {
                still_led.insert(key, wanted);
            }
        }

        match response {
            Ok(partitions) => {
                if partitions.iter().any(|(_, partition)| !partition.records.is_empty()) {
                    self.reset_quiet_periods(broker);
                }
                for (key, partition) in partitions {
                    if let Some(asked) = still_led.get(&key) {
                        self.apply_fetched(&key, *asked, partition);
                    }
                }
            }
            Err(why) => {
                for key in still_led.keys() {
                    if let Some(state) = self.partitions.get_mut(key) {
                        self.errors.extend(state.fail(Failed::Retriable(why.clone()), &self.options));
                    }
                }
            }
        }
    }

    /// Forgets the empty fetches of the partitions that `broker` may lead. Other partitions' records may have
    /// filled its response, so an empty result does not show that a partition has no more records.
    fn reset_quiet_periods(&mut self, broker: i32) {
        for state in self.partitions.values_mut() {
            if state.leader_id().is_none_or(|id| id == broker) {
                state.quiet_periods = 0;
            }
        }
    }

    /// Applies one partition's part of the response to a fetch.
    fn apply_fetched(&mut self, key: &TopicPartition, asked: FetchPartition, response: FetchedPartition) {
        let Some(state) = self.partitions.get_mut(key) else { return };
        // A seek or an error may have changed the position since the request.
        if state.fetch_offset(self.options.until) != Some(asked.offset) {
            return;
        }

        if !response.error.is_ok() {
            let failed = state.refused(response.error, &self.options);
            self.errors.extend(state.fail(failed, &self.options));
            return;
        }

        self.is_unverified |= state.lineage.topic_id().is_some();

        match state.fetched(asked, response, &self.options) {
            Ok(chunk) => self.chunks.extend(chunk),
            Err(error) => self.errors.push_back(error),
        }
    }
}

/// Whether to leave a leader that still answers: its last fetch was empty, and the metadata names another
/// leader without having an older leader epoch.
fn has_moved(state: &PartitionState, leaders: &Leaders) -> bool {
    if !state.is_quiet() {
        return false;
    }
    let Ok(led) = leaders.of(&state.key) else { return false };

    let is_older = led.epoch.is_some_and(|epoch| Some(epoch) < state.leader_epoch);
    Some(led.broker) != state.leader_id() && !is_older
}

/// Classifies a lookup that names no leader for the partition, for the reason `why`.
fn leaderless(
    state: &mut PartitionState,
    leaders: &Leaders,
    why: String,
    options: &PartitionReadOptions,
) -> Failed {
    if let Some(error) = leaders.refusal(&state.key.topic)
        && error != ErrorCode::UnknownTopicOrPartition
    {
        return state.refused(error, options);
    }

    // A broker that lists no brokers may only just have started.
    let is_omitted = !leaders.brokers.is_empty() && !leaders.includes(&state.key);
    // A partition counts as missing only while its start position is unresolved.
    if is_omitted && !state.is_begun() {
        return state.omitted(leaders.partitions_of(&state.key.topic));
    }
    Failed::Retriable(why)
}

/// Takes the partition's leader from `leaders`.
fn take_leader(
    state: &mut PartitionState,
    leaders: &Leaders,
    options: &PartitionReadOptions,
) -> Result<(), Failed> {
    let (led, leader) = match leaders.broker_of(&state.key) {
        Ok(found) => found,
        Err(why) => return Err(leaderless(state, leaders, why, options)),
    };
    if options.until.ends_with_log() {
        leaders.check_undisputed(&state.key).map_err(Failed::Retriable)?;
    }
    state.check_epoch(led.epoch)?;

    state.leader = Some(leader.clone());
    state.leader_epoch = led.epoch;
    state.leader_has_ids = leaders.topic_id(&state.key.topic).is_some();
    Ok(())
}
