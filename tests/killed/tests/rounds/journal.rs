//! The journal of all members of a round, and what must be true of it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use troupe_killed::journal::{Entry, Reader};

/// All lines, in the order in which they were written, each with the member that wrote it.
pub struct Journal {
    reader: Reader,
    entries: Vec<(String, Entry)>,
    keys: BTreeSet<String>,
    handled: BTreeMap<String, usize>,
    commits: BTreeMap<String, usize>,
}

impl Journal {
    /// An empty one.
    pub fn create(path: &Path) -> Self {
        Self {
            reader: Reader::create(path).expect("a file can be made"),
            entries: Vec::new(),
            keys: BTreeSet::new(),
            handled: BTreeMap::new(),
            commits: BTreeMap::new(),
        }
    }

    /// Reads the new lines.
    pub fn read_on(&mut self) -> &Self {
        for line in self.reader.more().expect("the journal can be read") {
            self.add(line);
        }
        self
    }

    fn add(&mut self, (member, entry): (String, Entry)) {
        match &entry {
            Entry::Handled { key, .. } => {
                self.keys.insert(key.clone());
                *self.handled.entry(member.clone()).or_default() += 1;
            }
            Entry::Committing => *self.commits.entry(member.clone()).or_default() += 1,
            _ => {}
        }
        self.entries.push((member, entry));
    }

    /// How many records a member has handled.
    pub fn handled_by(&self, member: &str) -> usize {
        self.handled.get(member).copied().unwrap_or_default()
    }

    /// How many commits a member has begun.
    pub fn commits_of(&self, member: &str) -> usize {
        self.commits.get(member).copied().unwrap_or_default()
    }

    /// How many records were handled, each counted once.
    pub fn distinct(&self) -> usize {
        self.keys.len()
    }

    fn handled(&self) -> impl Iterator<Item = (&str, (i32, i64))> {
        self.entries.iter().filter_map(|(member, entry)| match entry {
            Entry::Handled { partition, offset, .. } => Some((member.as_str(), (*partition, *offset))),
            _ => None,
        })
    }

    /// Checks the invariants, and returns the number of redelivered records per killed member.
    #[track_caller]
    pub fn check(&self, killed: &BTreeSet<String>, streams: usize) -> BTreeMap<String, usize> {
        self.check_order_in_each_life();
        self.check_nothing_is_skipped();
        self.check_where_each_begins();
        self.check_commits();
        self.handled_again(killed, streams)
    }

    /// Each member handles the records of a partition in their order, none twice.
    #[track_caller]
    fn check_order_in_each_life(&self) {
        let mut last = BTreeMap::new();
        for (member, (partition, offset)) in self.handled() {
            let before = last.insert((member, partition), offset).unwrap_or(-1);
            assert!(offset > before, "{member} handled {partition}@{offset} after {before}");
        }
    }

    /// No record is handled before all that come before it in its partition were.
    #[track_caller]
    pub fn check_nothing_is_skipped(&self) {
        let mut next = BTreeMap::new();
        for (member, (partition, offset)) in self.handled() {
            let next = next.entry(partition).or_insert(0);
            assert!(offset <= *next, "{member} handled {partition}@{offset} before {next}");
            *next = (*next).max(offset + 1);
        }
    }

    /// Whoever takes a partition over begins at or after what was stored of it before.
    #[track_caller]
    fn check_where_each_begins(&self) {
        let (mut stored, mut holder) = (BTreeMap::new(), BTreeMap::new());
        for (member, entry) in &self.entries {
            match entry {
                Entry::Committed { partition, offset } => {
                    let stored = stored.entry(*partition).or_insert(0);
                    *stored = (*offset).max(*stored);
                }
                Entry::Handled { partition, offset, .. } => {
                    let before = holder.insert(*partition, member);
                    let stored = stored.get(partition).copied().unwrap_or(0);
                    let goes_on = before == Some(member) || *offset >= stored;
                    assert!(goes_on, "{member} began {partition} at {offset}, and {stored} was stored");
                }
                _ => {}
            }
        }
    }

    #[track_caller]
    fn check_commits(&self) {
        let failed: Vec<_> =
            self.entries.iter().filter(|(_, entry)| matches!(entry, Entry::Failed(_))).collect();
        assert!(failed.is_empty(), "commits that failed: {failed:?}");
    }

    /// Checks that only records which a kill left uncommitted are redelivered: those handled or in flight since the
    /// start of the last successful commit.
    #[track_caller]
    fn handled_again(&self, killed: &BTreeSet<String>, streams: usize) -> BTreeMap<String, usize> {
        let mut again: BTreeMap<String, usize> = killed.iter().map(|member| (member.clone(), 0)).collect();
        let mut holder: BTreeMap<(i32, i64), &str> = BTreeMap::new();
        for (member, record) in self.handled() {
            let Some(before) = holder.insert(record, member) else { continue };
            let Some(count) = again.get_mut(before) else {
                panic!("{member} handled {record:?} again, which {before} had, that was not killed")
            };
            *count += 1;
        }
        for (member, count) in &again {
            let left = self.left_by(member);
            assert!(
                *count <= left + streams,
                "{count} that {member} had were handled again, and it left {left}"
            );
        }
        again
    }

    /// How many records a member has handled since it began the last of its commits that was answered.
    fn left_by(&self, member: &str) -> usize {
        let (mut since_answered, mut since_begun) = (0, 0);
        for (_, entry) in self.entries.iter().filter(|(its, _)| its == member) {
            match entry {
                Entry::Handled { .. } => {
                    since_answered += 1;
                    since_begun += 1;
                }
                Entry::Committing => since_begun = 0,
                Entry::Committed { .. } => since_answered = since_begun,
                _ => {}
            }
        }
        since_answered
    }
}
