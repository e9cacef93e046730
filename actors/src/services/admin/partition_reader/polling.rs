//! Schedules the reader's requests and applies their responses.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::fetch::{FetchPartition, FetchedPartition, TopicIds};
use kafka_troupe_proto::kafka::offset_for_leader_epoch::EpochPartition;
use tokio::time::{Instant, timeout};

use super::lineage::Change;
use super::requests::{self, BoundsError, EpochEnds, Event, Wanted};
use super::state::{Bounds, Failed, PartitionState};
use super::{PartitionReadOptions, PartitionReader};
use crate::clients::brokers::{BrokerAddress, Leaders};

/// How often timers are checked while no response arrives.
const TICK: Duration = Duration::from_millis(100);
/// How long a response may be overdue before the broker's partitions count as unavailable. The request stays open.
const SILENCE: Duration = Duration::from_secs(2);
/// Leaders are looked up this often even without an error: a deposed leader keeps answering with empty fetches.
const REFRESH: Duration = Duration::from_secs(30);
/// The same where a lookup reveals a recreated topic: the default of `metadata.max.age.ms`.
const REFRESH_IDS: Duration = Duration::from_secs(5);

impl PartitionReader {
    /// Sends the requests that are due, and handles the first response.
    pub(super) async fn poll_once(&mut self, may_fetch: bool) {
        self.find();
        self.validate();
        self.list();
        if may_fetch {
            self.fetch();
        }
        let began = Instant::now();
        match timeout(TICK, self.under_way.next()).await {
            Ok(Some(Event::Found(found))) => self.found(found),
            Ok(Some(Event::Validated(broker, asked, ends))) => self.validated(broker, asked, &ends),
            Ok(Some(Event::Listed(broker, bounds))) => self.listed(broker, bounds),
            Ok(Some(Event::Fetched(broker, asked, outcome))) => self.fetched(broker, asked, outcome),
            Ok(None) => tokio::time::sleep(TICK).await,
            Err(_) => {}
        }
        self.note_silence(began.elapsed().min(TICK));
    }

    /// Counts only time spent waiting here, because requests make no progress while the caller handles records.
    fn note_silence(&mut self, waited: Duration) {
        self.asked.values_mut().for_each(|left| *left = left.saturating_sub(waited));
        if !self.asked.values().any(Duration::is_zero) {
            return;
        }
        let open = self.readings.values_mut().filter(|it| !it.is_over(self.options.until));
        for reading in open.filter(|it| it.retry.cause.is_none()) {
            let is_silent = |it: &&BrokerAddress| self.asked.get(&it.id).is_some_and(Duration::is_zero);
            if let Some(leader) = reading.leader.as_ref().filter(is_silent) {
                let (id, address) = (leader.id, leader.address());
                reading.retry.cause =
                    Some(format!("its leader, broker {id} at {address}, is not responding"));
                self.errors.extend(reading.report(&self.options));
            }
        }
    }

    /// Starts a leader lookup, if one is due.
    fn find(&mut self) {
        let lacks =
            |it: &PartitionState| it.leader.is_none() && !it.is_over(self.options.until) && it.retry.is_due();
        let refresh = if self.is_unverified { REFRESH_IDS } else { REFRESH };
        let is_due = self.found_at.elapsed() >= refresh
            || (self.is_unverified && self.is_over())
            || self.readings.values().any(lacks);
        if !is_due || std::mem::replace(&mut self.is_finding, true) {
            return;
        }
        self.is_verifying = std::mem::take(&mut self.is_unverified);
        let topics = self.readings.keys().map(|key| Arc::clone(&key.topic)).collect_tree();
        let found = self.client.clone().leaders(topics, BTreeSet::new());
        self.under_way.push(Box::pin(async { Event::Found(found.await) }));
    }

    fn found(&mut self, found: Result<Arc<Leaders>, String>) {
        (self.is_finding, self.is_verifying, self.found_at) = (false, false, Instant::now());
        for reading in self.readings.values_mut() {
            let id = found.as_ref().ok().and_then(|leaders| leaders.topic_id(&reading.key.topic));
            if reading.lineage.is_replaced_by(id) {
                self.errors.extend(reading.changed(Change::Recreated));
            }
        }
        for reading in self.readings.values_mut().filter(|it| !it.is_over(self.options.until)) {
            let outcome = match (&found, reading.leader_id()) {
                (Ok(leaders), Some(_)) if !has_moved(reading, leaders) => continue,
                (Ok(leaders), _) => led(reading, leaders, &self.options),
                (Err(_), Some(_)) => continue,
                (Err(why), None) => Err(Failed::Try(why.clone())),
            };
            self.errors.extend(outcome.err().and_then(|failed| reading.fail(failed, &self.options)));
        }
    }

    /// Groups the requests of partitions by leader, for the leaders that have none in flight. Each should answer
    /// `within` that time.
    fn reserve<T>(
        &mut self,
        within: Duration,
        request: impl Fn(&PartitionState) -> Option<T>,
    ) -> Vec<(BrokerAddress, Vec<T>)> {
        let mut by_leader = OrderedMap::new();
        for reading in self.readings.values().filter(|it| !it.is_over(self.options.until)) {
            let leader = reading.leader.as_ref().filter(|it| !self.asked.contains_key(&it.id));
            if let Some((leader, request)) = leader.and_then(|leader| Some((leader, request(reading)?))) {
                by_leader.entry(leader.id).or_insert_with(|| (leader.clone(), Vec::new())).1.push(request);
            }
        }
        self.asked.extend(by_leader.keys().map(|id| (*id, within)));
        by_leader.into_values().collect()
    }

    /// Asks each idle leader to confirm the positions that an earlier leader has served.
    fn validate(&mut self) {
        for (leader, asked) in
            self.reserve(SILENCE, |it| Some((TopicPartition::clone(&it.key), it.wants_validation()?)))
        {
            self.under_way.push(Box::pin(requests::validate(self.client.clone(), leader, asked)));
        }
    }

    fn validated(
        &mut self,
        broker: i32,
        asked: Vec<(TopicPartition, EpochPartition)>,
        ends: &Result<EpochEnds, String>,
    ) {
        self.asked.remove(&broker);
        for (key, asked) in asked {
            let Some(reading) = self.readings.get_mut(&key).filter(|it| it.wants_validation() == Some(asked))
            else {
                continue;
            };
            let error = match ends.as_ref().map(|ends| ends.get(&key).copied()) {
                Err(why) => reading.fail(Failed::Try(why.clone()), &self.options),
                Ok(Some(end)) if !end.error.is_ok() => {
                    let failed = reading.refused(end.error, &self.options);
                    reading.fail(failed, &self.options)
                }
                Ok(end) => {
                    let position = reading.progress().map_or(0, |it| it.position);
                    reading.lineage.judge(asked, end, position).and_then(|change| reading.changed(change))
                }
            };
            self.errors.extend(error);
        }
    }

    /// Asks each idle leader for the log ends that are needed.
    fn list(&mut self) {
        for (leader, wanted) in
            self.reserve(SILENCE, |it| Some((TopicPartition::clone(&it.key), it.wants_bounds()?)))
        {
            let listed =
                requests::list(self.client.clone(), leader, self.options.read.read_committed, wanted);
            self.under_way.push(Box::pin(listed));
        }
    }

    fn listed(&mut self, broker: i32, bounds: Vec<(TopicPartition, Result<Bounds, BoundsError>)>) {
        self.asked.remove(&broker);
        for (key, bounds) in bounds {
            let waits =
                |it: &&mut PartitionState| it.wants_bounds().is_some() && !it.is_over(self.options.until);
            let Some(reading) = self.readings.get_mut(&key).filter(waits) else { continue };
            let failed = match bounds {
                Ok(bounds) => reading.bounded(bounds, &self.options).err(),
                Err(BoundsError::Refused(error)) => Some(reading.refused(error, &self.options)),
                Err(BoundsError::Unanswered(why)) => Some(Failed::Try(why)),
            };
            self.errors.extend(failed.and_then(|failed| reading.fail(failed, &self.options)));
        }
    }

    /// Sends a fetch to each idle leader.
    fn fetch(&mut self) {
        let (until, within) = (self.options.until, SILENCE.saturating_add(self.options.max_wait));
        let due = |it: &PartitionState| {
            let wanted = FetchPartition {
                partition: it.key.partition,
                leader_epoch: it.lineage.leader_epoch.unwrap_or(-1),
                offset: it.due(until)?,
                max_bytes: it.fetch_bytes,
            };
            Some((TopicPartition::clone(&it.key), wanted))
        };
        for (leader, mut wanted) in self.reserve(within, due) {
            // count per broker: with one counter for two alternating brokers, half the partitions never come first
            let fetches = self.fetches.entry(leader.id).or_default();
            *fetches += 1;
            let first = *fetches % wanted.len();
            wanted.rotate_left(first);

            let id_of = |key: &TopicPartition| self.readings.get(key)?.lineage.topic_id();
            let topic_ids = TopicIds::of(wanted.iter().map(|(key, _)| (&key.topic, id_of(key))));
            self.under_way.push(Box::pin(requests::fetch(
                self.client.clone(),
                leader,
                self.options.clone(),
                wanted,
                topic_ids.map(Arc::new),
            )));
        }
    }

    fn fetched(
        &mut self,
        broker: i32,
        asked: Vec<Wanted>,
        outcome: Result<Vec<(TopicPartition, FetchedPartition)>, String>,
    ) {
        // a partition may have moved to another leader meanwhile
        let is_current =
            |(key, _): &Wanted| self.readings.get(key).is_some_and(|it| it.leader_id() == Some(broker));
        let asked: OrderedMap<_, _> =
            asked.into_iter().filter(is_current).map(|(key, it)| (key, it.offset)).collect_tree();
        self.asked.remove(&broker);
        match outcome {
            Ok(partitions) => {
                // other partitions may have filled the response, so an empty part proves nothing
                if partitions.iter().any(|(_, partition)| !partition.records.is_empty()) {
                    let waiting =
                        self.readings.values_mut().filter(|it| it.leader_id().is_none_or(|id| id == broker));
                    waiting.for_each(|it| it.quiet_periods = 0);
                }
                for (key, partition) in partitions {
                    self.take_in(&key, asked.get(&key).copied(), partition);
                }
            }
            Err(why) => {
                for (key, _) in asked {
                    if let Some(reading) = self.readings.get_mut(&key) {
                        self.errors.extend(reading.fail(Failed::Try(why.clone()), &self.options));
                    }
                }
            }
        }
    }

    fn take_in(&mut self, key: &TopicPartition, asked: Option<i64>, answer: FetchedPartition) {
        let Some(reading) = self.readings.get_mut(key) else { return };
        // discard the response if a seek or an error has changed the position since the request
        let Some(from) = asked.filter(|asked| reading.due(self.options.until) == Some(*asked)) else {
            return;
        };
        if matches!(answer.error, ErrorCode::UnknownTopicId | ErrorCode::InconsistentTopicId) {
            reading.lineage.id_refused();
        }
        if !answer.error.is_ok() {
            let failed = reading.refused(answer.error, &self.options);
            self.errors.extend(reading.fail(failed, &self.options));
            return;
        }
        self.is_unverified |= reading.lineage.has_id();
        match reading.fetched(from, answer, &self.options) {
            Ok(chunk) => self.chunks.extend(chunk),
            Err(error) => self.errors.push_back(error),
        }
    }
}

/// Whether to leave a leader that still answers: it returns no records, and metadata that is not older names another.
fn has_moved(reading: &PartitionState, leaders: &Leaders) -> bool {
    reading.is_quiet()
        && leaders.of(&reading.key).is_ok_and(|led| {
            Some(led.broker) != reading.leader_id()
                && led.epoch.is_none_or(|epoch| Some(epoch) >= reading.lineage.leader_epoch)
        })
}

/// Takes the partition's leader from `leaders`.
fn led(
    reading: &mut PartitionState,
    leaders: &Leaders,
    options: &PartitionReadOptions,
) -> Result<(), Failed> {
    let (led, leader) =
        leaders.broker_of(&reading.key).map_err(|why| match leaders.refusal(&reading.key.topic) {
            Some(error) if error != ErrorCode::UnknownTopicOrPartition => reading.refused(error, options),
            // a broker that lists no brokers may only just have started
            _ if !leaders.brokers.is_empty() && !leaders.includes(&reading.key) && !reading.is_begun() => {
                reading.not_known(leaders.partitions_of(&reading.key.topic))
            }
            _ => Failed::Try(why),
        })?;
    (reading.leader, reading.lineage.leader_epoch) = (Some(leader.clone()), led.epoch);
    reading.lineage.leader_has_ids = leaders.topic_id(&reading.key.topic).is_some();
    Ok(())
}
