//! The journal of all members of a round, and what must be true of it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use troupe_killed::audit::Audit;
use troupe_killed::journal::{Entry, Reader};

/// All lines, in the order in which they were written, each with the member that wrote it.
pub struct Journal {
    reader: Reader,
    entries: Vec<(String, Entry)>,
    audit: Audit,
    handled: BTreeMap<String, usize>,
    commits: BTreeMap<String, usize>,
}

impl Journal {
    /// An empty one.
    pub fn create(path: &Path) -> Self {
        let reader = Reader::create(path).expect("a file can be made");
        let (handled, commits) = Default::default();
        Self { reader, entries: Vec::new(), audit: Audit::default(), handled, commits }
    }

    /// Reads and audits the new lines.
    pub fn read_on(&mut self) -> &Self {
        for (member, entry) in self.reader.more().expect("the journal can be read") {
            self.audit.add(&member, &entry).unwrap();
            match &entry {
                Entry::Handled { .. } => *self.handled.entry(member.clone()).or_default() += 1,
                Entry::Failed(why) => panic!("a commit of {member} failed: {why}"),
                Entry::Committing => *self.commits.entry(member.clone()).or_default() += 1,
                _ => {}
            }
            self.entries.push((member, entry));
        }
        self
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
        self.audit.records.distinct() as usize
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
