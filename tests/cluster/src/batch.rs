//! The records of one partition that one request produces, uncompressed.

use crate::ProduceRecord;
use kafka_protocol::records::{
    Compression, NO_PARTITION_LEADER_EPOCH, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};
use std::io;
use std::time::{SystemTime, UNIX_EPOCH};

/// Who produces, for the broker to drop what it already has when a batch is sent again.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ProducerId {
    pub(crate) id: i64,
    pub(crate) epoch: i16,
}

impl ProducerId {
    /// Nobody that a broker remembers.
    pub(crate) const NONE: Self = Self { id: -1, epoch: -1 };
}

/// A batch of one partition that is being filled.
#[derive(Debug)]
pub(crate) struct Batch {
    magic: i8,
    records: Vec<ProduceRecord>,
    size: usize,
}

impl Batch {
    pub(crate) fn new(magic: i8) -> Self {
        Self { magic, records: Vec::new(), size: 0 }
    }

    pub(crate) fn count(&self) -> i32 {
        i32::try_from(self.records.len()).unwrap_or(i32::MAX)
    }

    /// About how many bytes the records so far take in the log.
    pub(crate) fn size(&self) -> usize {
        self.size
    }

    pub(crate) fn push(&mut self, record: ProduceRecord) {
        // In a record batch the framing consists of varints, so its size varies a little.
        let framing = match self.magic {
            0 => 26,
            1 => 34,
            _ => 10,
        };
        self.size += framing + record.key.as_ref().map_or(0, Vec::len) + record.value.len();
        self.records.push(record);
    }

    /// Encodes the records with the present time. `sequence` is the partition's number of earlier records.
    pub(crate) fn seal(self, producer: ProducerId, sequence: i32) -> io::Result<Vec<u8>> {
        let timestamp = now();
        let records = Vec::from_iter((0..).zip(self.records).map(|(index, record)| Record {
            transactional: false,
            control: false,
            partition_leader_epoch: NO_PARTITION_LEADER_EPOCH,
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            timestamp_type: TimestampType::Creation,
            offset: i64::from(index),
            sequence: sequence.wrapping_add(index),
            timestamp,
            key: record.key.map(Into::into),
            value: Some(record.value.into()),
            headers: Default::default(),
        }));

        let mut bytes = Vec::with_capacity(self.size);
        let options = RecordEncodeOptions { version: self.magic, compression: Compression::None };
        RecordBatchEncoder::encode(&mut bytes, &records, &options).map_err(io::Error::other)?;
        Ok(bytes)
    }
}

/// Milliseconds since 1970.
fn now() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    i64::try_from(now).unwrap_or(i64::MAX)
}
