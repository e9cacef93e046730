//! Records that a test produces.

use kafka_troupe_actors::testkit::record_at;
use kafka_troupe_proto::kafka::records::NewRecord;

use crate::{Record, TopicPartition};

/// A record for [`TestCluster::produce`](super::TestCluster::produce), or for
/// [a direct call](Self::into_record) of a handler.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TestRecord {
    pub(super) partition: Option<i32>,
    pub(super) key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(String, Vec<u8>)>,
    timestamp: i64,
}

impl TestRecord {
    /// Creates a record with this value and no key.
    pub fn value(value: impl Into<Vec<u8>>) -> Self {
        Self { value: Some(value.into()), ..Self::default() }
    }

    /// Creates a record with this key and no value, which marks the key as deleted in a compacted topic.
    pub fn tombstone(key: impl Into<Vec<u8>>) -> Self {
        Self { key: Some(key.into()), ..Self::default() }
    }

    /// Sets the key. Unless a partition is set, the key selects it as in Kafka's Java producer.
    pub fn key(mut self, key: impl Into<Vec<u8>>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Sets the partition. By default the key selects it, and records without a key are distributed
    /// round-robin.
    pub fn partition(mut self, partition: i32) -> Self {
        self.partition = Some(partition);
        self
    }

    /// Adds a header.
    pub fn header(mut self, name: impl Into<String>, value: impl Into<Vec<u8>>) -> Self {
        self.headers.push((name.into(), value.into()));
        self
    }

    /// Sets the timestamp, in milliseconds since the Unix epoch. The default is 0.
    ///
    /// The test's clock starts at one second after the epoch. So for `Changelog::record_time`, pass 1,000
    /// plus the milliseconds since the test began.
    pub fn timestamp(mut self, milliseconds: i64) -> Self {
        self.timestamp = milliseconds;
        self
    }

    /// Returns the value as text, with invalid UTF-8 replaced. A tombstone gives an empty string.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(self.value.as_deref().unwrap_or_default()).into_owned()
    }

    /// Returns the key as text, with invalid UTF-8 replaced, or `None` if the record has no key.
    pub fn key_text(&self) -> Option<String> {
        self.key.as_deref().map(|key| String::from_utf8_lossy(key).into_owned())
    }

    /// Returns the [`Record`] that a handler would receive at `offset` of `topic`, in partition 0 unless one
    /// is set. It needs no cluster and no runtime. No member has delivered it, so it is never fenced, and
    /// `Output::emit` refuses it.
    ///
    /// ```
    /// use kafka_troupe::decoder::Utf8;
    /// use kafka_troupe::testkit::TestRecord;
    ///
    /// let record = TestRecord::value("250").key("alice").into_record("invoices", 7);
    /// assert_eq!(record.decode_with(&Utf8).unwrap().decoded(), "250");
    /// ```
    pub fn into_record(self, topic: &str, offset: i64) -> Record {
        let partition = TopicPartition::new(topic, self.partition.unwrap_or(0));
        self.with_fields(|fields| record_at(partition, offset, fields))
    }

    /// Lends the record's fields in the form that is encoded.
    pub(super) fn with_fields<T>(&self, encode: impl FnOnce(&NewRecord<'_>) -> T) -> T {
        let headers: Vec<_> =
            self.headers.iter().map(|(name, value)| (name.as_str(), Some(&value[..]))).collect();

        encode(&NewRecord {
            timestamp: self.timestamp,
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: &headers,
        })
    }
}

impl From<&'static str> for TestRecord {
    fn from(value: &'static str) -> Self {
        Self::value(value)
    }
}

impl From<String> for TestRecord {
    fn from(value: String) -> Self {
        Self::value(value)
    }
}

impl From<Vec<u8>> for TestRecord {
    fn from(value: Vec<u8>) -> Self {
        Self::value(value)
    }
}
