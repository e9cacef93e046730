//! Verifies a group repeatedly, until it is healthy or the time runs out.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Reason, ReasonKind, Verdict, verify};
use crate::collections::CollectTree;
use crate::schemas::group::v1::GroupView;

/// The state of a repeated verification. Times are measured from the first view.
#[derive(Clone, Debug)]
pub struct Looking {
    /// How long members and owners may be continuously wrong.
    structure: Duration,
    /// The time by which every lagging offset must have advanced.
    offsets: Duration,
    /// The first complete view, or the latest view until there is one.
    first: Option<GroupView>,
    /// Partitions that have been caught up or advancing in some view. Records that arrive later must not make
    /// them count as stuck, because their commit may not be due yet.
    read: BTreeSet<(String, i32)>,
    /// Since when every verdict has had a problem that no commit can resolve, or has been incomplete.
    wrong_since: Option<Duration>,
}

impl Looking {
    /// Creates a verification. `structure` limits how long members and owners may be continuously wrong.
    /// `offsets` limits the time until every lagging offset has advanced, and should exceed
    /// `auto.commit.interval.ms`.
    pub fn new(structure: Duration, offsets: Duration) -> Self {
        Self { structure, offsets, first: None, read: BTreeSet::new(), wrong_since: None }
    }

    /// Returns the verdict on `view` and the time left for the group to recover, or `None` if the verdict is
    /// final.
    pub fn judge(&mut self, view: &GroupView, now: Duration) -> (Verdict, Option<Duration>) {
        if self.first.as_ref().is_none_or(|first| !first.errors.is_empty()) {
            self.first = Some(view.clone());
        }

        let mut verdict = verify(self.first.as_ref().unwrap_or(view), view);
        self.note_read(view, &verdict);
        verdict.reasons.retain(|reason| {
            reason.kind != ReasonKind::OffsetStuck || key(reason).is_none_or(|key| !self.read.contains(&key))
        });

        let until = if verdict.is_settled() {
            self.wrong_since = None;
            self.offsets
        } else {
            let wrong_since = *self.wrong_since.get_or_insert(now);
            wrong_since + self.structure
        };

        let is_final = verdict.is_good() || until <= now;
        let left = if is_final { None } else { Some(until - now) };
        (verdict, left)
    }

    /// Remembers the partitions whose log end is known and whose offset has no problem in this verdict.
    fn note_read(&mut self, view: &GroupView, verdict: &Verdict) {
        let about_offsets = verdict.reasons.iter().filter(|reason| reason.kind.waits_for_commit());
        let behind: BTreeSet<_> = about_offsets.filter_map(key).collect_tree();

        for shown in view.partitions.iter().filter(|shown| shown.log_end.is_some()) {
            let key = (shown.topic.clone(), shown.partition);
            if !behind.contains(&key) {
                self.read.insert(key);
            }
        }
    }
}

fn key(reason: &Reason) -> Option<(String, i32)> {
    Some((reason.topic.clone()?, reason.partition?))
}
