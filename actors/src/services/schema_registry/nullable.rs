//! Decodes null keys and tombstones as `None`.

use super::{Decoded, Part};
use crate::data::record::Record;
use crate::data::record::decoder::Decoder;

/// A decoder that gives `None` for a null key or a tombstone. The method `optional` of a checked Protobuf or
/// JSON decoder creates it.
#[derive(Debug)]
pub struct Nullable<D> {
    decoder: D,
    part: Part,
}

impl<D> Nullable<D> {
    pub(crate) fn new(decoder: D, part: Part) -> Self {
        Self { decoder, part }
    }
}

impl<D: Decoder> Decoder for Nullable<D> {
    type Output = Option<D::Output>;

    #[inline]
    fn decode(&self, record: &Record) -> Decoded<Self::Output> {
        match self.part.bytes(record) {
            Some(_) => self.decoder.decode(record).map(Some),
            None => Ok(None),
        }
    }
}
