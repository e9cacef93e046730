use super::entry::{Entry, Scanned, int16, scan_entry};
use super::layout::{CONTROL, batch_at};
use super::{PartialBatch, RecordBatch, RecordsError, batch, legacy};
use crate::kafka::compression::Decompressor;
use bytes::Bytes;

/// How a record set is decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct DecodeOptions {
    /// Whether to verify the checksum of each batch or message (`check.crcs`). Defaults to true.
    pub(crate) check_crcs: bool,
}

impl Default for DecodeOptions {
    fn default() -> Self {
        Self { check_crcs: true }
    }
}

impl DecodeOptions {
    /// Sets whether checksums are verified.
    pub fn check_crcs(self, check_crcs: bool) -> Self {
        Self { check_crcs }
    }
}

/// The batches of one record set, decoded one at a time. Owns its bytes, so that an actor may keep it.
#[derive(Debug, Clone)]
pub struct RecordBatches {
    records: Bytes,
    /// The position of the next entry in `records`.
    at: usize,
    /// The requested offset.
    from: i64,
    options: DecodeOptions,
    ended: bool,
    partial: Option<PartialBatch>,
}

impl RecordBatches {
    /// Reads `records` from offset `from`. A broker returns whole batches, so the set may start before that
    /// offset.
    pub fn new(records: Bytes, from: i64, options: DecodeOptions) -> Self {
        Self { records, at: 0, from, options, ended: false, partial: None }
    }

    /// Decodes the next batch. After the end or an error, always returns `None`.
    ///
    /// Batches entirely before the requested offset are skipped without verification or decompression.
    /// Control batches are still returned, because a [`super::TransactionFilter`] must see where transactions
    /// end.
    pub fn next_batch(
        &mut self,
        decompressor: &mut Decompressor,
    ) -> Option<Result<RecordBatch, RecordsError>> {
        while !self.ended {
            match self.decode_entry(decompressor) {
                Ok(Some(batch)) => return Some(Ok(batch)),
                Ok(None) => {}
                Err(error) => {
                    self.ended = true;
                    return Some(Err(error));
                }
            }
        }
        None
    }

    /// The truncated batch at the end of the set, once [`Self::next_batch`] has returned `None`.
    pub fn partial(&self) -> Option<PartialBatch> {
        self.partial
    }

    /// Consumes the next entry, or the next run of uncompressed messages. Returns `None` at the end of the
    /// set, and for an entry that is skipped.
    fn decode_entry(&mut self, decompressor: &mut Decompressor) -> Result<Option<RecordBatch>, RecordsError> {
        let entry = match scan_entry(&self.records[self.at..])? {
            Scanned::Entry(entry) => entry,
            Scanned::Partial(partial) => {
                self.partial = Some(partial);
                self.ended = true;
                return Ok(None);
            }
            Scanned::End => {
                self.ended = true;
                return Ok(None);
            }
        };

        let start = self.at;
        self.at += entry.size;
        let whole = self.records.slice(start..self.at);

        if entry.next_offset <= self.from {
            return Ok(self.earlier_control_batch(&whole, &entry, decompressor));
        }
        if entry.magic == 2 {
            return batch::decode(&whole, &entry, self.from, &self.options, decompressor).map(Some);
        }

        if let Some(run) =
            legacy::uncompressed_run(&self.records.slice(start..), &entry, self.from, &self.options)
        {
            self.at = start + run.payload.len();
            return Ok(Some(run));
        }
        legacy::decode_wrapper(&whole, &entry, self.from, &self.options, decompressor)
    }

    /// Decodes an entry before the requested offset if it is a control batch. A corrupt one causes no error,
    /// because the reader has already moved past it.
    fn earlier_control_batch(
        &self,
        bytes: &Bytes,
        entry: &Entry,
        decompressor: &mut Decompressor,
    ) -> Option<RecordBatch> {
        let attributes = int16(bytes, batch_at::ATTRIBUTES)?;
        let is_control_batch = entry.magic == 2 && attributes & CONTROL != 0;
        if !is_control_batch {
            return None;
        }

        batch::decode(bytes, entry, self.from, &self.options, decompressor).ok()
    }
}
