//! Encodes a dead letter as a record, in smaller forms if the broker's size limit requires it.

use std::sync::Arc;

use bytes::Bytes;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::records::{NewRecord, write_record};
use kafka_troupe_proto::schemas::dead_letter::v1::DeadLetter;
use prost::Message;

use super::DeadLetterProblem as Problem;

/// A letter of fewer bytes gains too little from compression to be worth another thread.
const SMALL: usize = 1024;

/// The forms of a letter's record, from largest to smallest. The envelope is the same in all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Packing {
    Plain,
    Compressed,
    /// Compressed, and keyed by [`position`]. The original key is then stored once, in the envelope: gzip's window of
    /// 32 KiB cannot remove the second copy of a longer key.
    ShortKey,
}

impl Packing {
    /// The form to try first. Message format 0 starts uncompressed, because Kafka 0.8 cannot compact a topic that holds
    /// compressed messages.
    pub(super) fn first(letter: &DeadLetter, magic: i8) -> Self {
        if magic == 0 || letter.encoded_len() < SMALL { Self::Plain } else { Self::Compressed }
    }

    /// The form to try after the broker has refused this one as too large.
    pub(super) fn smaller(self, letter: &DeadLetter) -> Option<Self> {
        let has_long_key = letter.key.as_ref().is_some_and(|key| key.len() > position(letter).len());
        match self {
            Self::Plain => Some(Self::Compressed),
            Self::Compressed => has_long_key.then_some(Self::ShortKey),
            Self::ShortKey => None,
        }
    }

    /// The record set for a Produce request. Compression runs on tokio's blocking pool, because the writer shares its
    /// thread with the actors that keep the member in its group.
    pub(super) async fn pack(self, letter: &Arc<DeadLetter>, magic: i8) -> Result<Bytes, Problem> {
        if self == Self::Plain {
            return self.encode(letter, magic);
        }
        let letter = Arc::clone(letter);
        let packed = tokio::task::spawn_blocking(move || self.encode(&letter, magic));
        packed.await.unwrap_or(Err(Problem::NotRunning))
    }

    fn encode(self, letter: &DeadLetter, magic: i8) -> Result<Bytes, Problem> {
        let key = if self == Self::ShortKey { Some(position(letter).into()) } else { letter.key.clone() };
        let value = letter.encode_to_vec();
        let record = NewRecord {
            timestamp: letter.given_up_ms,
            key: key.as_deref(),
            value: Some(&value),
            headers: &[],
        };
        write_record(magic, &record, self != Self::Plain)
            .map_err(|_| Problem::TooLarge { bytes: value.len(), error: ErrorCode::MessageTooLarge })
    }
}

/// A key that is unique to the failed record, so a compacted topic accepts the letter and keeps it.
fn position(letter: &DeadLetter) -> String {
    format!("{}-{}@{}", letter.topic, letter.partition, letter.offset)
}
