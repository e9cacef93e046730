//! Chunks as they come from a broker: 1 MiB of batches of 16 KiB, of values of 100 B with keys of 9 B.

use bytes::{Bytes, BytesMut};
use kafka_troupe::proto::kafka::records::{NewRecord, RecordBatchWriter};

/// What the values are.
#[derive(serde::Deserialize)]
#[expect(dead_code, reason = "the fields are decoded for their cost")]
pub struct Order {
    pub id: u64,
    pub customer: String,
    pub amount: u32,
    pub note: String,
}

/// What one fetch gave of one partition, from offset 0 on.
#[derive(Clone)]
pub struct Chunk {
    pub bytes: Bytes,
    pub records: i64,
}

impl Chunk {
    pub fn json() -> Self {
        let (mut bytes, mut records) = (BytesMut::new(), 0);
        while bytes.len() < 1 << 20 {
            let mut batch = RecordBatchWriter::new(records);
            for _ in 0..145 {
                let (id, amount) = (100_000 + records as u64, 10 + records as u32 % 90);
                let customer = format!("user-{}", 1_000 + id % 8_999);
                let note = ".".repeat(42);
                let value =
                    format!(r#"{{"id":{id},"customer":"{customer}","amount":{amount},"note":"{note}"}}"#);
                assert_eq!(value.len(), 100, "{value}");
                batch.push(&NewRecord {
                    key: Some(customer.as_bytes()),
                    value: Some(value.as_bytes()),
                    ..NewRecord::default()
                });
                records += 1;
            }
            bytes.extend_from_slice(&batch.finish().expect("a batch"));
        }
        Self { bytes: bytes.freeze(), records }
    }
}
