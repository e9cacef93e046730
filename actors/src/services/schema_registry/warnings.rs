//! Lets the decoders of one client give each warning once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use crate::base::sync::lock;

/// The most warnings of one kind. Each kind has its own limit, so that many harmless warnings hide no other.
const MAX_OF_KIND: usize = 1000;

/// A kind of warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Warning {
    Encryption,
    /// The references of a schema have two versions of one name.
    ConflictingReferences,
    /// A type goes to `.otherwise`.
    NoCase,
    /// The type of a frame without indexes is assumed.
    #[cfg(feature = "protobuf")]
    AssumedType,
}

/// The warnings that have been given.
#[derive(Default)]
pub(super) struct Warnings(Mutex<BTreeMap<Warning, BTreeSet<String>>>);

impl Warnings {
    /// Notes a warning, and returns whether to log it.
    pub(super) fn is_first(&self, kind: Warning, cause: String) -> bool {
        let mut by_kind = lock(&self.0);

        let causes = by_kind.entry(kind).or_default();
        causes.len() < MAX_OF_KIND && causes.insert(cause)
    }
}
