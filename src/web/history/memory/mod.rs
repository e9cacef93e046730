//! The bounded history of one group. Reads no clock.

use std::collections::{BTreeMap, VecDeque};

use serde_json::{Value, json};

use super::actors::ActorLoads;
use super::commits::{Commits, TREND_LEAST_MS, TREND_MS, round};
use super::lags::LastingLags;
use super::rates::PartitionRates;
use crate::web::picture::{Change, Counts, Group, Problem, Problems, Rebalance, Reported, Totals};

/// The most samples of the totals, which last half an hour.
const TOTALS: usize = 900;
/// The most samples of each partition's lag, which last ten minutes.
const LAGS: usize = 300;
/// The most partitions whose lag is remembered.
const PARTITIONS: usize = 2_000;
/// The most rebalances, and the most joins and departures.
const REBALANCES: usize = 300;
/// The most entries in the list of recent errors.
const ERRORS: usize = 200;
/// Errors that one sample may add, so that a burst after a broker failure does not evict its cause.
const ERRORS_AT_ONCE: usize = 100;
/// If a lag has not risen in this many samples, only they make its trend.
const CALM_SAMPLES: usize = 3;
/// The lag of a partition in a sample that lacks it. An `Option` would double the memory of the lags.
const UNKNOWN: i64 = -1;

struct TotalsSample {
    at: i64,
    totals: Totals,
}

#[derive(Clone, Copy)]
struct LagSample {
    at: i64,
    lag: i64,
}

/// The error that the previous sample had in one place.
struct LastError {
    text: String,
    /// Its key in the list of recent errors. `None` if it was part of a burst that had no room.
    key: Option<String>,
}

/// The history of one group.
#[derive(Default)]
pub(super) struct Memory {
    totals: VecDeque<TotalsSample>,
    /// The times of the lag samples.
    times: VecDeque<i64>,
    /// Aligned with the end of `times`; shorter for a partition that appeared later.
    lags: BTreeMap<(String, i32), VecDeque<i64>>,
    commits: Commits,
    rates: PartitionRates,
    actors: ActorLoads,
    lasting_lags: LastingLags,
    /// The counts of each member, and when they were taken.
    counts: BTreeMap<String, Counts>,
    counted_at: Option<i64>,
    rebalances: BTreeMap<String, Rebalance>,
    /// The members at the last read of the group, each with its `Member::mark`.
    members: BTreeMap<String, usize>,
    /// When the group was last read.
    group_read_at: Option<i64>,
    changes: BTreeMap<String, Change>,
    errors: BTreeMap<String, Problem>,
    /// The last error by member and location.
    reported: BTreeMap<(String, String), LastError>,
    /// The number of errors that have been recorded, which gives each its key.
    error_count: u64,
}

impl Memory {
    /// Records a sample, unless the group has ended, and fills in the fields of `group` that depend on
    /// history.
    pub(super) fn note(&mut self, group: &mut Group, problems: Problems) {
        self.note_changes(group);
        if group.ended.is_none() {
            self.note_lags(group);
            self.commits.note(group);
            self.rates.note(group);
            self.actors.note(group);
            self.lasting_lags.note(group);
            self.note_totals(group);
            self.note_errors(group.at, problems);
        } else {
            self.note_errors(group.at, Problems::new());
        }

        self.rebalances.append(&mut group.rebalances);
        forget_first(&mut self.rebalances, REBALANCES);

        group.rebalances = self.rebalances.clone();
        group.changes = self.changes.clone();
        group.errors = self.errors.clone();
    }

    /// Replaces the last sample's totals with those of `group`, which the peers' reports have completed.
    pub(super) fn amend_last(&mut self, group: &Group) {
        if let Some(last) = self.totals.back_mut()
            && last.at == group.at
        {
            last.totals = group.totals;
        }
    }

    /// Records the members that joined or left since the previous read of the group.
    fn note_changes(&mut self, group: &Group) {
        if group.read.is_none() || group.read == self.group_read_at {
            return;
        }

        if self.group_read_at.is_some() {
            for change in self.changes_in(group) {
                self.changes.insert(format!("{:013} {} {}", change.at, change.member, change.came), change);
            }
            forget_first(&mut self.changes, REBALANCES);
        }

        self.members = group.members.iter().map(|(id, member)| (id.clone(), member.mark)).collect();
        self.group_read_at = group.read;
    }

    fn changes_in(&self, group: &Group) -> Vec<Change> {
        let mut changes = Vec::new();

        for (id, member) in &group.members {
            if !self.members.contains_key(id) {
                let at = member.since.unwrap_or(group.at);
                changes.push(Change { at, member: id.clone(), mark: member.mark, came: true });
            }
        }

        // The group view can list a member of this process under its id at the coordinator before the member
        // knows that id. When the entry later changes to the consumer id, nobody has left.
        let is_renamed = |id: &String| group.members.values().any(|member| member.ids.contains(id));
        for (id, mark) in &self.members {
            if !group.members.contains_key(id) && !is_renamed(id) {
                changes.push(Change { at: group.at, member: id.clone(), mark: *mark, came: false });
            }
        }

        changes
    }

    /// Fills in the group's rates, and stores its totals. The first sample has no rates, so it is not stored.
    fn note_totals(&mut self, group: &mut Group) {
        let is_first = self.counted_at.is_none();

        self.note_rates(group);
        // A share group has no commits from which to estimate the rates of other processes.
        if group.share.is_none() {
            note_rates_elsewhere(group);
        }

        if !is_first {
            push_bounded(&mut self.totals, TotalsSample { at: group.at, totals: group.totals }, TOTALS);
        }
    }

    /// Fills in the rates of this process's members since the previous sample.
    fn note_rates(&mut self, group: &mut Group) {
        let previous_counts = std::mem::take(&mut self.counts);
        let previous_at = self.counted_at.replace(group.at);
        let seconds = previous_at.map_or(0.0, |previous_at| (group.at - previous_at) as f64 / 1e3);

        // A restarted member counts from 0.
        let rate = |now: u64, before: u64| round(now.saturating_sub(before) as f64 / seconds);

        let totals = &mut group.totals;
        let mut calls = 0;
        let mut call_seconds = 0.0;

        for (id, member) in group.members.iter_mut().filter(|(_, member)| member.here) {
            let now = member.counts();
            self.counts.insert(id.clone(), now);

            let Some(before) = previous_counts.get(id).filter(|_| seconds > 0.0) else { continue };
            member.rate = rate(now.records, before.records);

            totals.records += member.rate;
            totals.bytes += rate(now.bytes, before.bytes);
            totals.errors += rate(now.errors, before.errors);
            totals.dead_letters += rate(now.dead_letters, before.dead_letters);
            totals.skipped += rate(now.skipped, before.skipped);

            calls += now.calls.saturating_sub(before.calls);
            call_seconds += (now.took - before.took).max(0.0);
        }

        totals.call = (calls > 0).then(|| round(call_seconds * 1e3 / calls as f64));
    }

    /// Stores the lag of each partition, and fills in its trend.
    fn note_lags(&mut self, group: &mut Group) {
        push_bounded(&mut self.times, group.at, LAGS);
        for lags in self.lags.values_mut() {
            push_bounded(lags, UNKNOWN, LAGS);
        }

        for (topic, partitions) in &mut group.topics {
            for (number, partition) in partitions {
                let Some(lag) = partition.lag else { continue };
                let key = (topic.clone(), *number);

                if let Some(last) = self.lags.get_mut(&key).and_then(|lags| lags.back_mut()) {
                    *last = lag;
                } else if self.lags.len() < PARTITIONS {
                    self.lags.insert(key.clone(), [lag].into());
                }

                partition.trend = self.trend(&key, partition.since.unwrap_or_default());
            }
        }

        self.lags.retain(|_, lags| lags.iter().any(|lag| *lag != UNKNOWN));
    }

    /// The known lags of a partition, the latest first.
    fn lag_series(&self, partition: &(String, i32)) -> impl Iterator<Item = LagSample> {
        let times = self.times.iter().rev().copied();
        let lags = self.lags.get(partition).into_iter().flat_map(|lags| lags.iter().rev().copied());

        times.zip(lags).map(|(at, lag)| LagSample { at, lag }).filter(|sample| sample.lag != UNKNOWN)
    }

    /// The growth of the lag per second. Compares the means of the two halves of [`TREND_MS`] to smooth
    /// out noise. Samples from before `owned_since` are ignored, because they may have been measured from
    /// commits.
    ///
    /// After a burst, the lags 0, 0, 0, 1600, 1520 and 1440 have a later half that is higher. But the lag
    /// falls, so only the [`CALM_SAMPLES`] count.
    fn trend(&self, partition: &(String, i32), owned_since: i64) -> Option<f64> {
        let now = *self.times.back()?;
        let start = owned_since.max(now - TREND_MS);
        let samples = Vec::from_iter(self.lag_series(partition).take_while(|sample| sample.at >= start));

        let oldest = samples.last()?;
        if samples.len() < 2 || now - oldest.at < TREND_LEAST_MS {
            return None;
        }

        let calm = samples.get(..CALM_SAMPLES).filter(|latest| latest.is_sorted_by_key(|sample| sample.lag));
        let samples = calm.unwrap_or(&samples);

        let half = samples.len() / 2;
        let (later, earlier) = samples[..2 * half].split_at(half);
        let growth_of = |figure: fn(&LagSample) -> i64| mean(later, figure) - mean(earlier, figure);

        let lag_per_ms = growth_of(|sample| sample.lag) / growth_of(|sample| sample.at);
        Some(round(lag_per_ms * 1e3))
    }

    /// Records new errors, and closes those that are no longer current.
    fn note_errors(&mut self, at: i64, problems: Problems) {
        let mut previous = std::mem::take(&mut self.reported);
        let mut room = ERRORS_AT_ONCE;

        for (place, Reported { text, lasts, is_listed }) in problems {
            let is_known = previous.get(&place).is_some_and(|error| error.text == text);
            let key = if is_known {
                previous.remove(&place).and_then(|error| error.key)
            } else if room > 0 {
                room -= 1;
                Some(self.note_error(at, &place, &text))
            } else {
                None
            };

            if let Some(error) = key.as_ref().and_then(|key| self.errors.get_mut(key)) {
                error.listed = is_listed;
            }
            if !lasts {
                self.end_error(at, key.as_ref());
            }
            self.reported.insert(place, LastError { text, key });
        }

        // The remaining errors have gone, or have been replaced by another text.
        for error in previous.into_values() {
            self.end_error(at, error.key.as_ref());
        }
        forget_first(&mut self.errors, ERRORS);
    }

    /// Adds an entry to the list of recent errors, and returns its key.
    fn note_error(&mut self, at: i64, (member, place): &(String, String), text: &str) -> String {
        self.error_count += 1;
        let key = format!("{:010}", self.error_count);

        let error = Problem {
            at,
            until: None,
            member: member.clone(),
            place: place.clone(),
            text: text.to_owned(),
            listed: false,
        };
        self.errors.insert(key.clone(), error);
        key
    }

    fn end_error(&mut self, at: i64, key: Option<&String>) {
        if let Some(error) = key.and_then(|key| self.errors.get_mut(key)) {
            error.until.get_or_insert(at);
        }
    }

    /// The last sample, as in [`totals`](Self::totals).
    pub(super) fn last(&self) -> Option<Value> {
        self.totals.back().map(TotalsSample::row)
    }

    /// The history of the totals, as three lists with a row for each sample.
    ///
    /// | List | Row |
    /// |---|---|
    /// | `totals` | The time, the group's lag, and this process's records and bytes a second |
    /// | `shares` | This process's lag, and the other processes' records a second |
    /// | `handlers` | The mean call in milliseconds; the errors, dead letters and skipped records a second |
    pub(super) fn totals(&self) -> Value {
        let mut rows = Vec::new();
        let mut shares = Vec::new();
        let mut handlers = Vec::new();

        for sample in &self.totals {
            let totals = &sample.totals;
            rows.push(sample.row());
            shares.push(json!([totals.lag_here, totals.records_elsewhere]));
            handlers.push(json!([totals.call, totals.errors, totals.dead_letters, totals.skipped]));
        }

        json!({ "totals": rows, "shares": shares, "handlers": handlers })
    }

    /// Rows of time and lag, the oldest first.
    pub(super) fn lag_of(&self, partition: &(String, i32)) -> Value {
        let mut rows = Vec::from_iter(self.lag_series(partition).map(|sample| [sample.at, sample.lag]));
        rows.reverse();

        json!({ "lag": rows })
    }
}

impl TotalsSample {
    fn row(&self) -> Value {
        json!([self.at, self.totals.lag, self.totals.records, self.totals.bytes])
    }
}

/// Sums the rates of the partitions that other processes own, for each member and for the group.
fn note_rates_elsewhere(group: &mut Group) {
    let mut member_rates = BTreeMap::new();
    for partition in group.topics.values().flat_map(BTreeMap::values) {
        // An empty partition may never get a commit.
        if partition.is_elsewhere() && partition.end != Some(0) {
            let sum = member_rates.entry(&partition.member).or_insert(Some(0.0));
            *sum = add_rates(*sum, partition.rate);
        }
    }

    let mut total = group.read.map(|_| 0.0);
    for (id, member) in group.members.iter_mut().filter(|(_, member)| !member.here) {
        member.committed_rate = member_rates.get(id).map_or(Some(0.0), |rate| rate.map(round));
        total = add_rates(total, member.committed_rate);
    }

    group.totals.records_elsewhere = total;
}

/// A sum with an unknown part is unknown.
fn add_rates(one: Option<f64>, other: Option<f64>) -> Option<f64> {
    Some(one? + other?)
}

fn mean(samples: &[LagSample], figure: fn(&LagSample) -> i64) -> f64 {
    let sum: f64 = samples.iter().map(|sample| figure(sample) as f64).sum();
    sum / samples.len() as f64
}

/// Appends a sample, and forgets the oldest ones beyond `most`.
fn push_bounded<T>(samples: &mut VecDeque<T>, sample: T, most: usize) {
    samples.push_back(sample);
    samples.drain(..samples.len().saturating_sub(most));
}

/// Forgets the oldest entries beyond `most`, of a map whose keys ascend with time.
fn forget_first<T>(all: &mut BTreeMap<String, T>, most: usize) {
    while all.len() > most {
        all.pop_first();
    }
}

#[cfg(test)]
mod tests;
