//! Stores keys that are too long for the engine.
//!
//! Such a key is split into a *head*, which is the longest key that the engine takes, and a *tail*. The row
//! of the head is a *bucket*, which has the tail and the value of each key with that head.

use std::ops::{Bound, ControlFlow, Range};

use kafka_troupe_proto::state::disk::{DiskError, RowVisitor, RowWriter};
use prost::Message;

pub(super) const HEAD_BYTES: usize = u16::MAX as usize;

/// The rows that hold the keys from `from` to just before `to`.
pub(super) fn heads_of<'a>(from: &'a [u8], to: &'a [u8]) -> (Bound<&'a [u8]>, Bound<&'a [u8]>) {
    let start = Bound::Included(from.get(..HEAD_BYTES).unwrap_or(from));
    let end = to.get(..HEAD_BYTES).map_or(Bound::Excluded(to), Bound::Included);
    (start, end)
}

#[derive(Message)]
pub(super) struct Bucket {
    /// In the order of their tails.
    #[prost(message, repeated, tag = "1")]
    items: Vec<Item>,
}

#[derive(Message)]
struct Item {
    #[prost(bytes = "vec", tag = "1")]
    tail: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

impl Bucket {
    pub(super) fn from_row(row: &[u8]) -> Result<Self, DiskError> {
        Self::decode(row).map_err(|error| DiskError::Damaged(format!("a long key is damaged ({error})")))
    }

    fn search(&self, tail: &[u8]) -> Result<usize, usize> {
        self.items.binary_search_by_key(&tail, |item| &item.tail)
    }

    pub(super) fn get(&self, tail: &[u8]) -> Option<&[u8]> {
        Some(&self.items[self.search(tail).ok()?].value)
    }

    fn set(&mut self, tail: &[u8], value: Option<&[u8]>) {
        let place = self.search(tail).map_or_else(|index| index..index, |index| index..index + 1);
        self.items.splice(place, value.map(|value| Item { tail: tail.to_vec(), value: value.to_vec() }));
    }

    /// Visits those keys of the bucket with this head that are in `keys`.
    pub(super) fn visit(
        &self,
        head: &[u8],
        keys: Range<&[u8]>,
        visit: &mut RowVisitor<'_>,
    ) -> Result<ControlFlow<()>, DiskError> {
        for Item { tail, value } in &self.items {
            let key = [head, tail].concat();

            if keys.contains(&&key[..]) && visit(&key, value)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}

/// Passes rows on in their order, and merges those with long keys into their buckets.
pub(super) struct BucketWriter<'a, R> {
    write: &'a mut RowWriter<'a>,
    read_bucket: R,
    /// The head and the bucket of the last row.
    open: Option<(Vec<u8>, Bucket)>,
}

impl<'a, R: Fn(&[u8]) -> Result<Bucket, DiskError>> BucketWriter<'a, R> {
    pub(super) fn new(write: &'a mut RowWriter<'a>, read_bucket: R) -> Self {
        Self { write, read_bucket, open: None }
    }

    pub(super) fn write(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), DiskError> {
        if self.open.as_ref().is_some_and(|(head, _)| !key.starts_with(head)) {
            self.finish_bucket()?;
        }
        let Some((head, tail)) = key.split_at_checked(HEAD_BYTES) else { return (self.write)(key, value) };

        let (_, bucket) = match &mut self.open {
            Some(open) => open,
            None => self.open.insert((head.to_vec(), (self.read_bucket)(head)?)),
        };
        bucket.set(tail, value);
        Ok(())
    }

    /// Call this after the last row.
    pub(super) fn finish_bucket(&mut self) -> Result<(), DiskError> {
        let Some((head, bucket)) = self.open.take() else { return Ok(()) };

        let row = (!bucket.items.is_empty()).then(|| bucket.encode_to_vec());
        (self.write)(&head, row.as_deref())
    }
}
