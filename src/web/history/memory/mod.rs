//! The bounded history of one group. Reads no clock.

use std::collections::{BTreeMap, VecDeque};

use serde_json::{Value, json};

use super::actors::ActorLoads;
use super::commits::{Commits, TREND_LEAST_MS, TREND_MS, round};
use super::lags::LastingLags;
use crate::web::picture::{Change, Counts, Group, Partition, Problem, Problems, Rebalance, Reported, Totals};

/// Half an hour of totals.
const TOTALS: usize = 900;
/// Ten minutes of the lag of each partition.
const LAGS: usize = 300;
/// Partitions whose lag is remembered.
const PARTITIONS: usize = 2_000;
const REBALANCES: usize = 300;
const ERRORS: usize = 200;
/// Errors that one sample may add, so that a burst after a broker failure does not evict its cause.
const ERRORS_AT_ONCE: usize = 100;
const UNKNOWN: i64 = -1;

#[derive(Default)]
pub(super) struct Memory {
    totals: VecDeque<(i64, Totals)>,
    /// The times of the lag samples.
    times: VecDeque<i64>,
    /// Aligned with the end of `times`; shorter for a partition that appeared later.
    lags: BTreeMap<(String, i32), VecDeque<i64>>,
    commits: Commits,
    actors: ActorLoads,
    lasting_lags: LastingLags,
    /// The counts of each member, and when they were taken.
    counted: BTreeMap<String, Counts>,
    counted_at: Option<i64>,
    rebalances: BTreeMap<String, Rebalance>,
    /// The members at the last read of the group, with their marks.
    members: BTreeMap<String, usize>,
    read: Option<i64>,
    changes: BTreeMap<String, Change>,
    errors: BTreeMap<String, Problem>,
    /// The last error by member and location, with its key in `errors` if it was recorded there.
    reported: BTreeMap<(String, String), (String, Option<String>)>,
    noted: u64,
}

impl Memory {
    /// Records a sample, unless the group has ended, and fills in the fields of `group` that depend on history.
    pub(super) fn note(&mut self, group: &mut Group, problems: Problems) {
        self.note_changes(group);
        if group.ended.is_none() {
            self.note_lags(group);
            self.commits.note(group);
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

    /// Replaces the last sample's figures of other processes with those that their reports have given `group`.
    pub(super) fn amend_last(&mut self, group: &Group) {
        if let Some((at, totals)) = self.totals.back_mut()
            && *at == group.at
        {
            *totals = group.totals;
        }
    }

    /// Records the members that joined or left since the previous read of the group.
    fn note_changes(&mut self, group: &Group) {
        if group.read.is_none() || group.read == self.read {
            return;
        }
        let members = BTreeMap::from_iter(group.members.iter().map(|(id, member)| (id.clone(), member.mark)));

        if self.read.is_some() {
            let joined =
                group.members.iter().filter(|(id, _)| !self.members.contains_key(*id)).map(|(id, member)| {
                    Change {
                        at: member.since.unwrap_or(group.at),
                        member: id.clone(),
                        mark: member.mark,
                        came: true,
                    }
                });

            // the group view can list a member of this process before that knows its own id
            let is_renamed = |id: &String| group.members.values().any(|member| member.ids.contains(id));
            let left = self.members.iter().filter(|(id, _)| !members.contains_key(*id) && !is_renamed(id));
            let left =
                left.map(|(id, mark)| Change { at: group.at, member: id.clone(), mark: *mark, came: false });

            for change in joined.chain(left) {
                self.changes.insert(format!("{:013} {} {}", change.at, change.member, change.came), change);
            }
            forget_first(&mut self.changes, REBALANCES);
        }
        (self.members, self.read) = (members, group.read);
    }

    /// The first sample has no rates, so it is not stored.
    fn note_totals(&mut self, group: &mut Group) {
        let is_first = self.counted_at.is_none();
        self.note_rates(group);
        // a share group has no commits from which to estimate them
        if group.share.is_none() {
            note_rates_elsewhere(group);
        }
        if !is_first {
            self.totals.push_back((group.at, group.totals));
            self.totals.drain(..self.totals.len().saturating_sub(TOTALS));
        }
    }

    fn note_rates(&mut self, group: &mut Group) {
        let before = self.counted_at.replace(group.at);
        let seconds = before.map_or(0.0, |before| (group.at - before) as f64 / 1e3);
        let (mut counted, mut calls, mut took, totals) = (BTreeMap::new(), 0, 0.0, &mut group.totals);
        for (id, member) in group.members.iter_mut().filter(|(_, member)| member.here) {
            let now = member.counts();
            counted.insert(id.clone(), now);
            let Some(before) = self.counted.get(id).filter(|_| seconds > 0.0) else { continue };
            // a restarted member counts from 0
            let each = |of: fn(&Counts) -> u64| round(of(&now).saturating_sub(of(before)) as f64 / seconds);
            member.rate = each(|it| it.records);
            totals.records += member.rate;
            totals.bytes += each(|it| it.bytes);
            totals.errors += each(|it| it.errors);
            totals.dead_letters += each(|it| it.dead_letters);
            totals.skipped += each(|it| it.skipped);
            calls += now.calls.saturating_sub(before.calls);
            took += (now.took - before.took).max(0.0);
        }
        totals.call = (calls > 0).then(|| round(took * 1e3 / calls as f64));
        self.counted = counted;
    }

    fn note_lags(&mut self, group: &mut Group) {
        self.times.push_back(group.at);
        self.times.drain(..self.times.len().saturating_sub(LAGS));
        for lags in self.lags.values_mut() {
            lags.push_back(UNKNOWN);
            lags.drain(..lags.len().saturating_sub(LAGS));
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

    /// Times and lags of a partition, the latest first.
    fn lag_series(&self, partition: &(String, i32)) -> impl Iterator<Item = (i64, i64)> {
        let lags = self.lags.get(partition).into_iter().flat_map(|lags| lags.iter().rev().copied());
        self.times.iter().rev().copied().zip(lags).filter(|(_, lag)| *lag != UNKNOWN)
    }

    /// The growth of the lag per second. Compares the means of the two halves of the last minute to smooth out noise.
    /// Samples from before `owned_since` are ignored, because they may have been measured from commits.
    fn trend(&self, partition: &(String, i32), owned_since: i64) -> Option<f64> {
        let now = *self.times.back()?;
        let last: Vec<_> =
            self.lag_series(partition).take_while(|(at, _)| *at >= owned_since.max(now - TREND_MS)).collect();
        let (later, earlier) = last.split_at(last.len() / 2);
        let ((at, lag), (before_at, before)) = (mean(later)?, mean(earlier)?);
        (now - last.last()?.0 >= TREND_LEAST_MS).then(|| round((lag - before) / (at - before_at) * 1e3))
    }

    /// Records new errors, and closes those that are no longer current.
    fn note_errors(&mut self, at: i64, problems: Problems) {
        let (mut reported, mut room) = (BTreeMap::new(), ERRORS_AT_ONCE);
        for (place, Reported { text, lasts, is_listed }) in problems {
            let is_known = self.reported.get(&place).is_some_and(|(before, _)| *before == text);
            let key = if is_known {
                self.reported.remove(&place).and_then(|(_, key)| key)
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
            reported.insert(place, (text, key));
        }
        for (_, key) in std::mem::replace(&mut self.reported, reported).into_values() {
            self.end_error(at, key.as_ref());
        }
        forget_first(&mut self.errors, ERRORS);
    }

    fn note_error(&mut self, at: i64, (member, place): &(String, String), text: &str) -> String {
        self.noted += 1;
        let key = format!("{:010}", self.noted);
        let (member, place, text) = (member.clone(), place.clone(), text.to_owned());
        self.errors.insert(key.clone(), Problem { at, until: None, member, place, text, listed: false });
        key
    }

    fn end_error(&mut self, at: i64, key: Option<&String>) {
        if let Some(error) = key.and_then(|key| self.errors.get_mut(key)) {
            error.until.get_or_insert(at);
        }
    }

    /// The last sample, as in [`totals`](Self::totals).
    pub(super) fn last(&self) -> Option<Value> {
        self.totals.back().map(|(at, totals)| row(*at, totals))
    }

    /// `totals`: rows of time, the group's lag, and this process's records and bytes a second. `shares`: for each row,
    /// this process's lag and the other processes' records a second. `handlers`: for each row, the mean call in
    /// milliseconds, and the errors, dead letters and skipped records a second.
    pub(super) fn totals(&self) -> Value {
        let rows = self.totals.iter().map(|(at, it)| (row(*at, it), (it.lag_here, it.records_elsewhere)));
        let (totals, shares): (Vec<_>, Vec<_>) = rows.unzip();
        let handlers = self.totals.iter().map(|(_, it)| (it.call, it.errors, it.dead_letters, it.skipped));
        json!({ "totals": totals, "shares": shares, "handlers": Vec::from_iter(handlers) })
    }

    /// Rows of time and lag.
    pub(super) fn lag_of(&self, partition: &(String, i32)) -> Value {
        let mut rows: Vec<_> = self.lag_series(partition).collect();
        rows.reverse();
        json!({ "lag": rows })
    }
}

/// Sums the rates of the partitions that other processes own. A sum with an unknown part is unknown.
fn note_rates_elsewhere(group: &mut Group) {
    let partitions = group.topics.values().flat_map(BTreeMap::values);
    let mut rates = BTreeMap::new();
    // an empty partition may never get a commit
    for Partition { member, rate, .. } in partitions.filter(|it| it.is_elsewhere() && it.end != Some(0)) {
        let sum = rates.entry(member).or_insert(Some(0.0));
        *sum = sum.zip(*rate).map(|(sum, rate)| sum + rate);
    }
    let others = group.members.iter_mut().filter(|(_, member)| !member.here);
    let mut total = group.read.map(|_| 0.0);
    for (id, member) in others {
        member.committed_rate = rates.get(id).map_or(Some(0.0), |rate| rate.map(round));
        total = total.zip(member.committed_rate).map(|(total, rate)| total + rate);
    }
    group.totals.records_elsewhere = total;
}

fn row(at: i64, totals: &Totals) -> Value {
    json!([at, totals.lag, totals.records, totals.bytes])
}

/// The mean time and lag.
fn mean(rows: &[(i64, i64)]) -> Option<(f64, f64)> {
    let sum = |of: fn(&(i64, i64)) -> i64| rows.iter().map(|row| of(row) as f64).sum::<f64>();
    let count = rows.len() as f64;
    (!rows.is_empty()).then(|| (sum(|row| row.0) / count, sum(|row| row.1) / count))
}

/// Keys ascend with time.
fn forget_first<T>(all: &mut BTreeMap<String, T>, most: usize) {
    while all.len() > most {
        all.pop_first();
    }
}

#[cfg(test)]
mod tests;
