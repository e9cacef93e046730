//! Batches of JSON-like values or of orders, the same in each run.

use std::io::Write;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use kafka_troupe_proto::kafka::compression::Compression;
use kafka_troupe_proto::kafka::records::{NewRecord, RecordBatchWriter};

use crate::Result;
use crate::cases::Topic;
use crate::orders::Orders;

/// A producer's default `batch.size`; here it limits a batch before compression.
const BATCH_BYTES: usize = 16 << 10;
const BATCH_HEADER: usize = 61;
/// What a record takes in a batch besides its value.
const RECORD_OVERHEAD: usize = 9;
/// A topic repeats this many batches: too many for a branch predictor to learn.
const DISTINCT: usize = 64;
pub const KEY_BYTES: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Codec {
    None,
    Lz4,
    Zstd,
}

impl Codec {
    pub fn compression(self) -> Compression {
        match self {
            Self::None => Compression::None,
            Self::Lz4 => Compression::Lz4,
            Self::Zstd => Compression::Zstd,
        }
    }

    /// Compresses with the levels and framing of Kafka's Java producer.
    fn compress(self, plain: &[u8]) -> Result<Vec<u8>> {
        Ok(match self {
            Self::None => plain.to_vec(),
            Self::Lz4 => {
                let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
                encoder.write_all(plain)?;
                encoder.finish()?
            }
            Self::Zstd => zstd::encode_all(plain, 3)?,
        })
    }
}

/// Returns how many values of `size` bytes fill a batch.
pub fn capacity(size: usize) -> usize {
    ((BATCH_BYTES - BATCH_HEADER) / (size + RECORD_OVERHEAD)).max(1)
}

/// Returns distinct batches for a topic.
pub fn encode(topic: &Topic, orders: Option<&Orders>) -> Result<Vec<Bytes>> {
    let Topic { size, codec, is_keyed, .. } = *topic;
    let mut random = fastrand::Rng::with_seed(1);
    let timestamp = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?;
    let batch = |_| {
        let mut writer = RecordBatchWriter::new(0);
        for _ in 0..topic.in_batch() {
            let value = match orders {
                Some(orders) => orders.draw(&mut random, size)?,
                None => value(&mut random, size).into_bytes(),
            };
            let key = is_keyed.then(|| format!("{:0KEY_BYTES$x}", random.u64(..)));
            let (key, value) = (key.as_deref().map(str::as_bytes), Some(&value[..]));
            writer.push(&NewRecord { timestamp, key, value, ..NewRecord::default() });
        }
        let compressed = codec.compress(writer.payload())?;
        Ok(writer.finish_compressed(codec.compression(), &compressed)?)
    };
    (0..DISTINCT).map(batch).collect()
}

/// Returns events as services log them, cut to `size` bytes.
fn value(random: &mut fastrand::Rng, size: usize) -> String {
    let mut text = String::new();
    while text.len() < size {
        let (id, user, amount) = (random.u64(..), random.u32(..5000), random.u32(..1 << 24));
        let kind = ["view", "click", "order", "refund"][random.usize(..4)];
        text += &format!(r#"{{"id":"{id:016x}","user":"user-{user}","type":"{kind}","amount":{amount}}}"#);
    }
    text.truncate(size);
    text
}
