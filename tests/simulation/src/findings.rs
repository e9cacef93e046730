//! What the checks of a run have found.

use std::collections::{BTreeMap, BTreeSet};

use troupe_ways::{Group, Way};

use crate::combinations::Choice;

/// How often each kind of event occurred. Tests use the counts to detect runs that exercise nothing.
pub type Counts = BTreeMap<&'static str, u64>;

#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// The first violation. The text before its first colon names its check, which a shrunk story must fail too.
    pub wrong: Option<String>,
    /// How often each kind of event occurred.
    pub counts: Counts,
    /// The choices that have taken effect, for a seed that combines features.
    pub met: BTreeSet<Choice>,
    /// The ways in which the processes of a combination have consumed.
    pub ways: BTreeSet<Way>,
    /// The kind of group.
    pub group: Option<Group>,
}
