//! Checks that only what a kill has left uncommitted is handled again, in a run without other faults.

use std::collections::BTreeMap;

use crate::journal::Entry;

/// The streams of each member.
pub const STREAMS: usize = 4;
/// A member commits after this many records, and handles at most as many again until the commit is answered.
pub const COMMIT_INTERVAL: usize = 100;

/// What one process has done in one group.
#[derive(Clone, Copy, Default)]
pub struct Life {
    pub handled: usize,
    /// The commits that it has begun.
    pub commits: usize,
    is_killed: bool,
    /// `handled` at the beginning of its last commit.
    handled_before_commit: usize,
    /// `handled` at the beginning of the last commit that was answered.
    committed: usize,
    /// How many of its records were handled again.
    repeated: usize,
}

/// Follows the journal of a group whose members journal each of their commits.
#[derive(Default)]
pub struct Repeats {
    lives: BTreeMap<String, Life>,
    /// The last offset that each process has handled in each partition.
    last_offsets: BTreeMap<(String, i32), i64>,
    /// The process that has handled each record last, by partition and offset.
    handlers: BTreeMap<(i32, i64), String>,
}

impl Repeats {
    pub fn life(&self, member: &str) -> Life {
        self.lives.get(member).copied().unwrap_or_default()
    }

    /// Allows others to repeat what this process leaves uncommitted.
    pub fn killed(&mut self, member: &str) {
        self.life_mut(member).is_killed = true;
    }

    /// Adds the next line. Fails for a failed commit, and for a repeat that no kill explains.
    pub fn add(&mut self, member: &str, entry: &Entry) -> Result<(), String> {
        let life = self.life_mut(member);
        match *entry {
            Entry::Handled { partition, offset, .. } => {
                life.handled += 1;
                self.check_order(member, partition, offset)?;
                self.check_repeat(member, partition, offset)?;
            }
            Entry::Committing => {
                life.commits += 1;
                life.handled_before_commit = life.handled;
            }
            Entry::Committed { .. } => life.committed = life.handled_before_commit,
            Entry::Failed(ref why) => return Err(format!("a commit of {member} failed: {why}")),
            _ => {}
        }
        Ok(())
    }

    fn check_order(&mut self, member: &str, partition: i32, offset: i64) -> Result<(), String> {
        match self.last_offsets.insert((member.to_owned(), partition), offset) {
            Some(last) if offset <= last => {
                Err(format!("{member} handled {partition}@{offset} after {last}"))
            }
            _ => Ok(()),
        }
    }

    fn check_repeat(&mut self, member: &str, partition: i32, offset: i64) -> Result<(), String> {
        let Some(former) = self.handlers.insert((partition, offset), member.to_owned()) else {
            return Ok(());
        };
        let life = self.life_mut(&former);
        life.repeated += 1;

        // a commit misses the record that each stream has journaled but not acknowledged yet
        let uncommitted = life.handled - life.committed;
        let allowed = uncommitted.min(2 * COMMIT_INTERVAL) + STREAMS;

        if !life.is_killed {
            Err(format!("{member} repeated {partition}@{offset} of {former}, which was not killed"))
        } else if life.repeated > allowed {
            Err(format!("over {allowed} records of {former} were repeated, and it left {uncommitted}"))
        } else {
            Ok(())
        }
    }

    fn life_mut(&mut self, member: &str) -> &mut Life {
        self.lives.entry(member.to_owned()).or_default()
    }
}
