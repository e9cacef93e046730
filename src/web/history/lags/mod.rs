//! Finds the partitions of this process whose lag lasts, and gives each a cause. Reads no clock.
//!
//! The size of a lag says little: a busy partition always has some. A lag *lasts* if the partition has not
//! reached the end that its log had 10 s ago. At offset 900, a lag of 5,000 lasts if the log ended at 1,000
//! then, and does not if it ended at 800.

use std::collections::{BTreeMap, VecDeque};

use super::actors::SATURATED;
use crate::web::picture::{Actor, Group, LagCause, Mark, Member, Partition, State};

/// A lag lasts if the partition has not reached the log end of this long ago.
const LASTING_MS: i64 = 10_000;
/// How many log ends are kept per [`LASTING_MS`] plus the topic's delay. This bounds the memory for the long
/// delay of a retry topic.
const STEPS: i64 = 5;

/// The recent log ends of the partitions that this process reads.
#[derive(Default)]
pub(super) struct LastingLags(BTreeMap<(String, i32), LogEnds>);

/// The sampled log ends of one partition, oldest first.
#[derive(Default)]
struct LogEnds(VecDeque<LogEnd>);

struct LogEnd {
    at: i64,
    offset: i64,
}

impl LastingLags {
    /// Records a sample, and sets the cause of each lasting lag. The actors must have their loads already.
    pub(super) fn note(&mut self, group: &mut Group) {
        let mut before = std::mem::take(&mut self.0);

        for (topic, partitions) in &mut group.topics {
            // the records of a retry topic or a delayed topic are meant to wait
            let delay = group.retry_delays.get(topic).copied().unwrap_or(0);
            let patience = LASTING_MS.saturating_add(delay);

            for (number, partition) in partitions {
                let reader = partition.reader().and_then(|id| group.members.get_mut(id));
                let Some(member) = reader.filter(|member| member.here && !member.is_silent()) else {
                    continue;
                };
                let Some(end) = partition.end else { continue };
                let Some(lag) = partition.lag else { continue };

                let key = (topic.clone(), *number);
                let mut ends = before.remove(&key).unwrap_or_default();
                let former_end = ends.add(LogEnd { at: group.at, offset: end }, patience);
                self.0.insert(key, ends);

                // The position is the log end minus the lag.
                let overdue_end = former_end.filter(|former_end| end.saturating_sub(lag) < *former_end);
                partition.lag_cause = overdue_end.and_then(|end| cause_of(partition, end, member));

                if partition.lag_cause == Some(LagCause::Unknown) {
                    blame_busy_handlers(partition, member);
                }
            }
        }
    }
}

impl LogEnds {
    /// Records the log end `now`, and returns the latest one that is at least `patience` milliseconds old.
    fn add(&mut self, now: LogEnd, patience: i64) -> Option<i64> {
        // the log was truncated or recreated
        if self.0.back().is_some_and(|last| now.offset < last.offset) {
            self.0.clear();
        }

        let is_old = |end: &LogEnd| now.at - end.at >= patience;
        while self.0.get(1).is_some_and(is_old) {
            self.0.pop_front();
        }
        let former_end = self.0.front().filter(|end| is_old(end)).map(|end| end.offset);

        if self.0.back().is_none_or(|last| now.at - last.at >= patience / STEPS) {
            self.0.push_back(now);
        }
        former_end
    }
}

/// Why the partition has not reached `overdue_end`. `None` if it is meant to wait.
///
/// The causes are tried from the handler back to the broker, because a faster broker would not help records
/// that wait for the handler.
fn cause_of(partition: &Partition, overdue_end: i64, member: &Member) -> Option<LagCause> {
    match partition.state {
        State::Active => {}
        State::Delayed => return None,
        // a long throttle time stalls the fetches
        State::Waiting | State::Stalled if is_throttled(member) && !has_undelivered_records(partition) => {
            return Some(LagCause::Throttled);
        }
        _ => return Some(LagCause::State),
    }

    let cause = cause_in_handlers(partition, member)
        .or_else(|| cause_in_delivery(partition, overdue_end, member))
        .or_else(|| cause_in_fetching(member));
    Some(cause.unwrap_or(LagCause::Unknown))
}

/// The names of the actors that handle the partition's records. A shared actor stands for its streams.
fn handlers_of(partition: &Partition, member: &Member) -> Vec<String> {
    let own_stream = partition.delivery.as_ref().map(|delivery| delivery.stream.as_str());
    // in a share group, any stream may get a record
    let streams = member.streams.keys().filter(|stream| own_stream.is_none_or(|own| own == *stream));

    let name_of = |stream: &String| {
        let shared = member.handler_of(stream)?.shared.clone();
        Some(shared.unwrap_or_else(|| format!("handler/{stream}")))
    };
    streams.filter_map(name_of).collect()
}

fn cause_in_handlers(partition: &Partition, member: &Member) -> Option<LagCause> {
    handlers_of(partition, member).iter().find_map(|name| match member.actors.get(name)?.mark()? {
        Mark::Restarting => Some(LagCause::Restarting),
        Mark::Saturated if name.starts_with("handler/") => Some(LagCause::SaturatedHandler),
        Mark::Saturated => Some(LagCause::SaturatedActor),
    })
}

/// Marks the partition's handlers that are always busy, although no fetched record waits for them.
///
/// A member of a share group fetches only what its handlers can begin, so its records wait at the broker.
fn blame_busy_handlers(partition: &mut Partition, member: &mut Member) {
    for name in handlers_of(partition, member) {
        let load = member.actors.get_mut(&name).and_then(|handler| handler.load.as_mut());

        if let Some(load) = load.filter(|load| f64::from(load.busy_percent) >= SATURATED * 100.0) {
            load.mark = Some(Mark::Saturated);
        }
    }

    partition.lag_cause = cause_in_handlers(partition, member).or(partition.lag_cause);
}

fn has_undelivered_records(partition: &Partition) -> bool {
    partition.delivery.as_ref().is_some_and(|delivery| delivery.delivered < delivery.fetched)
}

fn is_throttled(member: &Member) -> bool {
    member.brokers.values().any(|broker| broker.throttles)
}

fn cause_in_delivery(partition: &Partition, overdue_end: i64, member: &Member) -> Option<LagCause> {
    let delivery = partition.delivery.as_ref()?;
    if delivery.delivered >= overdue_end {
        return Some(LagCause::Unacknowledged);
    }

    let is_pulled = member.handler_of(&delivery.stream).is_none();
    (is_pulled && has_undelivered_records(partition)).then_some(LagCause::SlowPulling)
}

fn cause_in_fetching(member: &Member) -> Option<LagCause> {
    // a broker before Kafka 2.0 throttles by delaying its response, so it also looks slow
    if is_throttled(member) {
        return Some(LagCause::Throttled);
    }

    let is_fetcher = |name: &str| name.starts_with("broker-fetcher/") || name.starts_with("share-fetcher/");
    let mut fetchers = member.actors.iter().filter(|(name, _)| is_fetcher(name));
    fetchers.find_map(|(_, fetcher)| cause_in_fetcher(fetcher))
}

fn cause_in_fetcher(fetcher: &Actor) -> Option<LagCause> {
    let load = fetcher.load.as_ref()?;

    match load.mark {
        Some(Mark::Restarting) => Some(LagCause::Restarting),
        Some(Mark::Saturated) => Some(LagCause::SaturatedFetcher),
        None => load.has_slow_server.then_some(LagCause::SlowServer),
    }
}

#[cfg(test)]
mod tests;
