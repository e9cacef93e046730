//! The state of the display. Snapshots and keys go in, and rows come out for `draw` and `plain`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use kafka_troupe_proto::schemas::group::v1::GroupPartition;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyEventKind, KeyModifiers};
use serde::Serialize;

use super::super::snapshot::Snapshot;
use super::rows::{Member, Move, Previous, Row};

/// How long a change of owner is shown.
const MOVE_SHOWN_MS: i64 = 60_000;

/// What is known about the group, and how the user has chosen to see it. It is not the field `view` of a
/// [`Snapshot`], which holds the data of one read.
#[derive(Debug, Default)]
pub struct View {
    latest: Option<Snapshot>,
    /// The partitions of the snapshot before the latest, for rates and changes of owner.
    previous: BTreeMap<Key, Previous>,
    /// Set while reads fail. The last good snapshot stays visible.
    pub failure: Option<Failure>,
    /// The last change of each partition's owner, if it was seen within [`MOVE_SHOWN_MS`].
    moves: BTreeMap<Key, Move>,
    pub sort: Sort,
    pub filter: Filter,
    pub focus: List,
    /// How far each list is scrolled.
    pub scrolled: Scrolled,
}

/// A topic and a partition number.
type Key = (String, i32);

/// A group that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub why: String,
    /// The time of the first failure, in epoch milliseconds.
    pub since_ms: i64,
}

/// The order of partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Sort {
    /// Largest lag first, unknown lag last
    #[default]
    Lag,
    /// By topic and partition
    Topic,
}

/// A case-insensitive filter on both lists.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    pub text: String,
    /// Whether the filter is being edited.
    pub is_typed: bool,
}

/// Which list the keys scroll.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum List {
    #[default]
    Partitions,
    Members,
}

/// The first visible row of each list, and the page height at the last draw.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Scrolled {
    pub partitions: usize,
    pub members: usize,
    pub page: usize,
}

/// The effect of a key on the program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Then {
    Continue,
    Quit,
}

/// Sums over all partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Totals {
    /// The sum of the known lags.
    pub total_lag: i64,
    /// The number of partitions with an unknown lag.
    pub unknown_lags: usize,
    /// Counts only partitions with a lag in both snapshots.
    pub lag_per_second: Option<f64>,
    pub committed_per_second: Option<f64>,
}

impl View {
    pub fn new(sort: Sort) -> Self {
        Self { sort, ..Self::default() }
    }

    /// Applies the result of a read.
    pub fn take(&mut self, read: Result<Snapshot, String>, now_ms: i64) {
        match read {
            Ok(snapshot) => self.read(snapshot),
            Err(why) => self.failed(why, now_ms),
        }
    }

    /// Applies a successful read. The snapshot that was the latest becomes the previous one.
    pub fn read(&mut self, snapshot: Snapshot) {
        self.failure = None;

        self.previous.clear();
        if let Some(Snapshot { view: replaced, .. }) = self.latest.take() {
            for partition in replaced.partitions {
                self.previous.insert(key(&partition), Previous { taken_ms: replaced.taken_ms, partition });
            }
        }

        self.note_moves(&snapshot);
        self.latest = Some(snapshot);
    }

    /// Applies a failed read. Consecutive failures keep the time of the first.
    pub fn failed(&mut self, why: String, now_ms: i64) {
        let since_ms = self.failure.take().map_or(now_ms, |failure| failure.since_ms);
        self.failure = Some(Failure { why, since_ms });
    }

    /// The last good read.
    pub fn latest(&self) -> Option<&Snapshot> {
        self.latest.as_ref()
    }

    /// Forgets old changes of owner, and records those since the previous snapshot.
    fn note_moves(&mut self, snapshot: &Snapshot) {
        let taken_ms = snapshot.view.taken_ms;
        self.moves.retain(|_, moved| taken_ms - moved.seen_ms < MOVE_SHOWN_MS);

        for partition in &snapshot.view.partitions {
            let key = key(partition);
            let Some(previous) = self.previous.get(&key) else { continue };
            if previous.partition.owner_thread == partition.owner_thread {
                continue;
            }

            let from = match &previous.partition.owner_thread {
                Some(owner) => Some(owner.clone()),
                // After a change from A to no owner and then to B, the partition is shown as moved from A.
                None => self.moves.remove(&key).and_then(|moved| moved.from),
            };
            self.moves.insert(key, Move { from, seen_ms: taken_ms });
        }
    }

    fn all_rows(&self) -> Vec<Row<'_>> {
        let Some(latest) = &self.latest else { return Vec::new() };
        let row = |partition| {
            let key = key(partition);
            Row::new(latest, partition, self.previous.get(&key), self.moves.get(&key))
        };

        latest.view.partitions.iter().map(row).collect()
    }

    /// The partitions that match the filter, sorted.
    pub fn rows(&self) -> Vec<Row<'_>> {
        let mut rows = self.all_rows();
        rows.retain(|row| self.matches(row.topic) || row.owner.is_some_and(|owner| self.matches(owner)));
        rows.sort_by_key(|row| {
            // Without a lag in the key, the topic and the partition alone decide.
            let lag = if self.sort == Sort::Lag { row.lag } else { None };
            (Reverse(lag), row.topic, row.partition)
        });

        rows
    }

    /// Sums over all partitions, ignoring the filter.
    pub fn totals(&self) -> Totals {
        let rows = self.all_rows();
        let sum = |rate_of: fn(&Row<'_>) -> Option<f64>| {
            rows.iter().filter_map(rate_of).reduce(|sum, rate| sum + rate)
        };

        Totals {
            total_lag: self.latest().and_then(Snapshot::lag).unwrap_or(0),
            unknown_lags: rows.iter().filter(|row| row.lag.is_none()).count(),
            lag_per_second: sum(|row| row.lag_per_second),
            committed_per_second: sum(|row| row.committed_per_second),
        }
    }

    /// The members that match the filter.
    pub fn members(&self) -> Vec<Member<'_>> {
        let Some(latest) = &self.latest else { return Vec::new() };
        let members = latest.view.members.iter().map(|member| Member::new(latest, member));
        members.filter(|member| self.matches(member.id) || self.matches(&member.about)).collect()
    }

    fn matches(&self, text: &str) -> bool {
        self.filter.text.is_empty() || text.to_lowercase().contains(&self.filter.text.to_lowercase())
    }

    /// Applies a key. While the filter is being edited, only Ctrl-C quits.
    pub fn press(&mut self, key: KeyEvent) -> Then {
        if key.kind == KeyEventKind::Release {
            return Then::Continue;
        }
        if key.modifiers.contains(KeyModifiers::CONTROL) {
            return if key.code == KeyCode::Char('c') { Then::Quit } else { Then::Continue };
        }
        if self.filter.is_typed {
            self.type_filter(key.code);
            return Then::Continue;
        }

        match key.code {
            KeyCode::Char('q') | KeyCode::Esc => return Then::Quit,
            KeyCode::Char('l') => self.sort = Sort::Lag,
            KeyCode::Char('t') => self.sort = Sort::Topic,
            KeyCode::Char('/') => self.filter.is_typed = true,
            KeyCode::Tab | KeyCode::BackTab => {
                self.focus = if self.focus == List::Members { List::Partitions } else { List::Members };
            }
            code => self.scroll(code),
        }
        Then::Continue
    }

    /// Edits the filter, and scrolls both lists to the top. Enter keeps the filter, and Esc clears it.
    fn type_filter(&mut self, code: KeyCode) {
        match code {
            KeyCode::Enter => self.filter.is_typed = false,
            KeyCode::Esc => self.filter = Filter::default(),
            KeyCode::Backspace => {
                self.filter.text.pop();
            }
            KeyCode::Char(char) => self.filter.text.push(char),
            _ => return,
        }

        self.scrolled.partitions = 0;
        self.scrolled.members = 0;
    }

    /// Scrolls the focused list, at most until its last page is visible.
    fn scroll(&mut self, code: KeyCode) {
        let length = if self.focus == List::Members { self.members().len() } else { self.rows().len() };
        let page = self.scrolled.page.max(1);
        let last_page_start = length.saturating_sub(page);
        let first = match self.focus {
            List::Members => &mut self.scrolled.members,
            List::Partitions => &mut self.scrolled.partitions,
        };

        let wanted = match code {
            KeyCode::Up | KeyCode::Char('k') => first.saturating_sub(1),
            KeyCode::Down | KeyCode::Char('j') => *first + 1,
            KeyCode::PageUp => first.saturating_sub(page),
            KeyCode::PageDown | KeyCode::Char(' ') => *first + page,
            KeyCode::Home => 0,
            KeyCode::End => last_page_start,
            _ => *first,
        };
        *first = wanted.min(last_page_start);
    }
}

fn key(partition: &GroupPartition) -> Key {
    (partition.topic.clone(), partition.partition)
}

#[cfg(test)]
mod tests;
