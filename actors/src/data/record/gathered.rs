//! Decoded records of several partitions, delivered together.

use std::ops::Deref;
use std::{fmt, slice, vec};

use super::{HandlerResult, Record};

/// The records of one call of a [gathering handler](crate::Subscription::handle_gathered). They come from any
/// of the stream's partitions, and those of each partition are in order. A batch is never empty, and
/// dereferences to a slice of its records, which provides `len` and `iter`.
///
/// `Ok` acknowledges every record, and an error acknowledges none, even if it
/// [names one](crate::HandlerError::at).
pub struct Gathered<T = ()>(Vec<Record<T>>);

impl<T> Gathered<T> {
    pub(crate) fn new(records: Vec<Record<T>>) -> Self {
        Self(records)
    }
}

impl<T> Deref for Gathered<T> {
    type Target = [Record<T>];

    fn deref(&self) -> &[Record<T>] {
        &self.0
    }
}

impl<T> IntoIterator for Gathered<T> {
    type Item = Record<T>;
    type IntoIter = vec::IntoIter<Record<T>>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'a, T> IntoIterator for &'a Gathered<T> {
    type Item = &'a Record<T>;
    type IntoIter = slice::Iter<'a, Record<T>>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

impl<T> fmt::Debug for Gathered<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Gathered({} records)", self.len())
    }
}

impl<T: 'static> actix::Message for Gathered<T> {
    type Result = HandlerResult;
}
