//! Start positions, end positions and fetch options.

use std::time::Duration;

use crate::data::record::ReadOptions;

/// Where reading a partition begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum StartAt {
    /// At the log start offset (-2 in Kafka's tools).
    #[default]
    Earliest,
    /// At the log end offset (-1 in Kafka's tools).
    Latest,
    /// This many offsets before the log end, or at the log start if the log is shorter. Offsets without a
    /// record, such as transaction markers, count too.
    BeforeEnd(u64),
    /// At this offset. An offset outside the log gives [`OutOfRange`](super::PartitionReadError::OutOfRange).
    Offset(i64),
    /// At the first record at or after this time (milliseconds since the Unix epoch), or else at the log end.
    /// Brokers before 0.10.1 only know segment times, so there reading starts earlier, possibly at the log
    /// start.
    Time(i64),
}

/// Where reading a partition ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadUntil {
    /// Never: the reader waits for new records.
    #[default]
    Forever,
    /// At the log end offset from when reading began, or earlier if an unclean leader election truncates the
    /// log. Under `read_committed` that is the last stable offset, which omits all records behind an open
    /// transaction.
    LogEnd,
    /// Before this offset. The reader waits until the log reaches it.
    Offset(i64),
    /// Like [`LogEnd`](Self::LogEnd), but after every record that the log held when reading began. Under
    /// `read_committed` the reader waits for the transactions that were open, and logs a warning after 5 s.
    HighWatermark,
}

impl ReadUntil {
    /// Whether a leader's word decides where reading ends.
    pub(super) fn ends_with_log(self) -> bool {
        matches!(self, Self::LogEnd | Self::HighWatermark)
    }
}

/// The options of a [`PartitionReader`](super::PartitionReader). Defaults are in parentheses.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PartitionReadOptions {
    /// Where reading ends (never).
    pub until: ReadUntil,
    /// Options for checksums, transactions and decompression (the defaults, with `read_committed`).
    pub read: ReadOptions,
    /// The fetch size per partition (1 MiB, `fetch.message.max.bytes`). The size grows to fit a larger
    /// record.
    pub fetch_bytes: i32,
    /// The maximum fetch size (100 MiB). A larger record gives
    /// [`TooLarge`](super::PartitionReadError::TooLarge).
    pub most_fetch_bytes: i32,
    /// How long a broker waits for new records before it responds (500 ms, `fetch.wait.max.ms`).
    pub max_wait: Duration,
    /// How long a partition may lack a responding leader before it is reported as unavailable (60 s).
    pub patience: Duration,
    /// The first pause before a failed partition is retried (200 ms, `refresh.leader.backoff.ms`). It doubles
    /// up to 5 s.
    pub backoff: Duration,
    /// Whether reading goes ahead without the partitions that are unavailable (false).
    ///
    /// If set, [`start`](super::PartitionReader::start) does not wait for such a partition. The reader
    /// reports it at once as [`Retrying`](super::PartitionReadError::Retrying) and retries it without limit,
    /// also after an authorization error. Its [`StartAt`] is resolved when its leader first answers.
    pub retry_in_background: bool,
}

impl Default for PartitionReadOptions {
    fn default() -> Self {
        Self {
            until: ReadUntil::default(),
            read: ReadOptions { read_committed: true, ..ReadOptions::default() },
            fetch_bytes: 1 << 20,
            most_fetch_bytes: 100 << 20,
            max_wait: Duration::from_millis(500),
            patience: Duration::from_secs(60),
            backoff: Duration::from_millis(200),
            retry_in_background: false,
        }
    }
}
