//! The limits of a batch that gathers records from all partitions of a stream.

use std::time::Duration;

/// When a gathered batch is complete: at a number of records, at a number of bytes, or some time after its
/// first record, whichever comes first.
///
/// ```
/// # extern crate kafka_troupe_proto as kafka_troupe;
/// use std::time::Duration;
/// use kafka_troupe::Gather;
/// let gather = Gather::records(500).bytes(1 << 20).wait(Duration::from_millis(200));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct Gather {
    records: usize,
    bytes: usize,
    wait: Duration,
    in_flight: usize,
    reorders: bool,
}

impl Gather {
    /// Gathers up to `most` records, which must be at least 1. By default a batch also ends at 8 MiB and
    /// after 100 ms.
    pub const fn records(most: usize) -> Self {
        Self {
            records: most,
            bytes: 8 << 20,
            wait: Duration::from_millis(100),
            in_flight: 1,
            reorders: false,
        }
    }

    /// Limits the keys, values and headers of a batch to `most` bytes (default 8 MiB), which must be at
    /// least 1. A larger record is a batch by itself.
    pub const fn bytes(self, most: usize) -> Self {
        Self { bytes: most, ..self }
    }

    /// Sets how long the first record of a batch waits for others (default 100 ms). A batch keeps growing
    /// after that time while the handler is busy with the previous one.
    pub const fn wait(self, longest: Duration) -> Self {
        Self { wait: longest, ..self }
    }

    /// Lets the handler have up to `batches` at once (default 1; 0 counts as 1). No two of them share a
    /// partition, so each partition stays in order, and a stream needs at least that many partitions to use
    /// them all.
    pub const fn in_flight(self, batches: usize) -> Self {
        Self { in_flight: if batches == 0 { 1 } else { batches }, ..self }
    }

    /// Lets the batches [in flight](Self::in_flight) share partitions, so a later record may be stored before
    /// an earlier one. Commits stop at the first unfinished batch, and a restart repeats those after it. The
    /// start refuses this with `troupe.exactly.once`.
    pub const fn allow_reordering(self) -> Self {
        Self { reorders: true, ..self }
    }

    /// The most batches that the handler has at once, at least 1.
    #[doc(hidden)]
    pub const fn most_in_flight(&self) -> usize {
        self.in_flight
    }

    /// Whether two batches in flight can share a partition.
    #[doc(hidden)]
    pub const fn allows_reordering(&self) -> bool {
        self.reorders && self.in_flight > 1
    }

    /// The most records in a batch.
    #[doc(hidden)]
    pub const fn most_records(&self) -> usize {
        self.records
    }

    /// The most bytes in a batch of several records.
    #[doc(hidden)]
    pub const fn most_bytes(&self) -> usize {
        self.bytes
    }

    /// How long the first record of a batch waits for others.
    #[doc(hidden)]
    pub const fn longest_wait(&self) -> Duration {
        self.wait
    }
}
