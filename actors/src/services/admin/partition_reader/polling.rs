//! Schedules the reader's requests and applies their responses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::fetch::FetchedPartition;
use tokio::time::{Instant, timeout};

use super::requests::{BoundsError, Event, Fetched, Fetching, Listing};
use super::state::{Bounds, Failed, PartitionState};
use super::{PartitionReadOptions, PartitionReader};
use crate::clients::brokers::{BrokerAddress, Leaders, find_leaders};

/// How often timers are checked while no response arrives.
const TICK: Duration = Duration::from_millis(100);
/// How long a response may be overdue before the broker's partitions count as unavailable. The request stays open.
const SILENCE: Duration = Duration::from_secs(2);
/// Leaders are looked up this often even without an error: a deposed leader keeps answering with empty fetches.
const REFRESH: Duration = Duration::from_secs(30);

impl PartitionReader {
    /// Sends the requests that are due, and handles the first response.
    pub(super) async fn poll_once(&mut self, may_fetch: bool) {
        self.find();
        self.list();
        if may_fetch {
            self.fetch();
        }
        let began = Instant::now();
        match timeout(TICK, self.under_way.next()).await {
            Ok(Some(Event::Found(found))) => self.found(found),
            Ok(Some(Event::Listed(broker, bounds))) => self.listed(broker, bounds),
            Ok(Some(Event::Fetched(fetched))) => self.fetched(*fetched),
            Ok(None) => tokio::time::sleep(TICK).await,
            Err(_) => {}
        }
        self.note_silence(began.elapsed().min(TICK));
    }

    /// Counts only time spent waiting here, because requests make no progress while the caller handles records.
    fn note_silence(&mut self, waited: Duration) {
        for (broker, left) in &mut self.asked {
            *left = left.saturating_sub(waited);
            let silent = self.brokers.iter().find(|it| left.is_zero() && it.id == *broker);
            let Some(BrokerAddress { id, host, port }) = silent else { continue };
            let open = self.readings.values_mut().filter(|it| !it.is_over(self.options.until));
            for reading in open.filter(|it| it.leader == Some(*id) && it.retry.cause.is_none()) {
                reading.retry.cause =
                    Some(format!("its leader, broker {id} at {host}:{port}, is not responding"));
                self.errors.extend(reading.report(&self.options));
            }
        }
    }

    /// Starts a leader lookup, if one is due.
    fn find(&mut self) {
        let lacks =
            |it: &PartitionState| it.leader.is_none() && !it.is_over(self.options.until) && it.retry.is_due();
        let is_due = self.found_at.elapsed() >= REFRESH || self.readings.values().any(lacks);
        if !is_due || std::mem::replace(&mut self.is_finding, true) {
            return;
        }
        let topics = self.readings.keys().map(|key| Arc::clone(&key.topic)).collect();
        let found = find_leaders(self.brokers.clone(), self.connect.clone(), topics);
        self.under_way.push(Box::pin(async { Event::Found(found.await) }));
    }

    fn found(&mut self, found: Result<(i32, Leaders), String>) {
        (self.is_finding, self.found_at) = (false, Instant::now());
        if let Ok((source, leaders)) = &found {
            self.learn(*source, &leaders.brokers);
        }
        for reading in self.readings.values_mut().filter(|it| !it.is_over(self.options.until)) {
            let outcome = match (&found, reading.leader) {
                (Ok((_, leaders)), Some(_)) if !has_moved(reading, leaders) => continue,
                (Ok((_, leaders)), _) => led(reading, leaders, &self.brokers, &self.options),
                (Err(_), Some(_)) => continue,
                (Err(why), None) => Err(Failed::Try(why.clone())),
            };
            self.errors.extend(outcome.err().and_then(|failed| reading.fail(failed, &self.options)));
        }
    }

    /// Updates the brokers' addresses. The next lookup starts after `source`, whose metadata may be stale.
    fn learn(&mut self, source: i32, brokers: &[BrokerAddress]) {
        for broker in brokers {
            match self.brokers.iter_mut().find(|known| known.id == broker.id) {
                Some(known) => known.clone_from(broker),
                None => self.brokers.push(broker.clone()),
            }
        }
        let next = self.brokers.iter().position(|it| it.id == source).map_or(0, |at| at + 1);
        self.brokers.rotate_left(next);
    }

    /// Asks each idle leader for the log ends that are needed.
    fn list(&mut self) {
        let mut wanted = BTreeMap::<i32, Vec<_>>::new();
        for (key, reading) in self.readings.iter().filter(|(_, it)| !it.is_over(self.options.until)) {
            if let (Some(leader), Some(time)) = (reading.leader, reading.wants_bounds()) {
                wanted.entry(leader).or_default().push((key.clone(), time));
            }
        }
        for (leader, wanted) in wanted {
            let Some(broker) = self.reserve(leader, SILENCE) else { continue };
            let (connect, read_committed) = (self.connect.clone(), self.options.read.read_committed);
            self.under_way.push(Box::pin(Listing { broker, connect, read_committed, wanted }.run()));
        }
    }

    fn listed(&mut self, broker: i32, bounds: BTreeMap<TopicPartition, Result<Bounds, BoundsError>>) {
        self.asked.remove(&broker);
        for (key, bounds) in bounds {
            let waits =
                |it: &&mut PartitionState| it.wants_bounds().is_some() && !it.is_over(self.options.until);
            let Some(reading) = self.readings.get_mut(&key).filter(waits) else { continue };
            let failed = match bounds {
                Ok(bounds) => reading.bounded(bounds, self.options.read.read_committed).err(),
                Err(BoundsError::Refused(error)) => Some(reading.refused(error, &self.options)),
                Err(BoundsError::Unanswered(why)) => Some(Failed::Try(why)),
            };
            self.errors.extend(failed.and_then(|failed| reading.fail(failed, &self.options)));
        }
    }

    /// Reserves a broker for a request that it should answer `within` that time; `None` if it has one in flight.
    fn reserve(&mut self, id: i32, within: Duration) -> Option<BrokerAddress> {
        let broker = self.brokers.iter().find(|it| it.id == id && !self.asked.contains_key(&id))?;
        self.asked.insert(id, within);
        Some(broker.clone())
    }

    /// Sends a fetch to each idle leader.
    fn fetch(&mut self) {
        let mut wanted = BTreeMap::<i32, Vec<(TopicPartition, i64, i32)>>::new();
        for (key, reading) in &self.readings {
            if let (Some(leader), Some(offset)) = (reading.leader, reading.due(self.options.until)) {
                wanted.entry(leader).or_default().push((key.clone(), offset, reading.fetch_bytes));
            }
        }
        for (leader, mut wanted) in wanted {
            let Some(broker) = self.reserve(leader, SILENCE.saturating_add(self.options.max_wait)) else {
                continue;
            };
            // count per broker: with one counter for two alternating brokers, half the partitions never come first
            let fetches = self.fetches.entry(leader).or_default();
            *fetches += 1;
            let first = *fetches % wanted.len();
            wanted.rotate_left(first);
            let fetching = Fetching {
                broker,
                connection: self.connections.remove(&leader),
                connect: self.connect.clone(),
                read_committed: self.options.read.read_committed,
                max_wait: self.options.max_wait,
                wanted,
            };
            self.under_way.push(Box::pin(fetching.run()));
        }
    }

    fn fetched(&mut self, Fetched { broker, mut asked, outcome }: Fetched) {
        // a partition may have moved to another leader meanwhile
        asked.retain(|key, _| self.readings.get(key).is_some_and(|it| it.leader == Some(broker)));
        self.asked.remove(&broker);
        let answered = match outcome {
            Ok((_, answer)) if !answer.head.error.is_ok() => Err(answer.head.error.to_string()),
            Ok((connection, answer)) => {
                self.connections.insert(broker, connection);
                Ok(answer.partitions)
            }
            Err(error) => Err(error.to_string()),
        };
        match answered {
            Ok(partitions) => {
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
        if !answer.error.is_ok() {
            let failed = reading.refused(answer.error, &self.options);
            self.errors.extend(reading.fail(failed, &self.options));
            return;
        }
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
            Some(led.broker) != reading.leader && led.epoch.is_none_or(|epoch| Some(epoch) >= reading.epoch)
        })
}

/// Takes the partition's leader from `leaders`.
fn led(
    reading: &mut PartitionState,
    leaders: &Leaders,
    brokers: &[BrokerAddress],
    options: &PartitionReadOptions,
) -> Result<(), Failed> {
    let leader = leaders.of(&reading.key).map_err(|why| {
        let is_missing = !leaders.brokers.is_empty() && !leaders.includes(&reading.key);
        match leaders.refusal(&reading.key.topic) {
            Some(error) if error != ErrorCode::UnknownTopicOrPartition => reading.refused(error, options),
            _ if is_missing && !reading.is_begun() => {
                reading.not_known(leaders.partitions_of(&reading.key.topic))
            }
            _ => Failed::Try(why),
        }
    })?;
    if !brokers.iter().any(|broker| broker.id == leader.broker) {
        return Err(Failed::Try(format!("its leader, broker {}, is not up", leader.broker)));
    }
    (reading.leader, reading.epoch) = (Some(leader.broker), leader.epoch);
    Ok(())
}
