//! The ways in which a handler receives records.

use std::time::Duration;

use kafka_troupe_proto::group::{Gather, InFlight};

/// How a handler receives records. A pulled stream has no handler, and so no mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    /// One record at a time.
    #[default]
    Sequential,
    /// One record at a time, for an existing actor, which may run on another thread than its stream.
    Attached,
    /// One record at a time for each partition, which has its own actor.
    PerPartition { flush_after: Option<Duration> },
    /// One batch of one partition at a time.
    Batches,
    /// One record at a time in each partition, and up to `places` partitions at once.
    ByPartition { places: usize },
    /// Several records at a time, also of one partition.
    Concurrent(InFlight),
    /// Batches of all partitions of the stream.
    Gathered(Gather),
}

impl Mode {
    /// The mode of a handler of single records with this limit.
    pub(crate) fn of_records(in_flight: InFlight) -> Self {
        if in_flight.is_one() {
            Self::Sequential
        } else if in_flight.is_by_partition() {
            Self::ByPartition { places: in_flight.most() }
        } else {
            Self::Concurrent(in_flight)
        }
    }

    pub(crate) fn has_batches(self) -> bool {
        matches!(self, Self::Batches | Self::Gathered(_))
    }

    pub(crate) fn is_per_partition(self) -> bool {
        matches!(self, Self::PerPartition { .. })
    }

    pub(crate) fn is_by_key(self) -> bool {
        matches!(self, Self::Concurrent(in_flight) if in_flight.is_by_key())
    }

    /// Whether a partition can have unfinished records between its turns.
    pub(crate) fn outlasts_turns(self) -> bool {
        matches!(self, Self::Concurrent(_) | Self::Batches | Self::Gathered(_))
    }

    /// Whether a record can finish before an earlier one of its partition.
    pub(crate) fn lets_records_overtake(self) -> bool {
        match self {
            Self::Concurrent(_) => true,
            Self::Gathered(gather) => gather.allows_reordering(),
            _ => false,
        }
    }

    /// Whether the output of one record may be the result of others too.
    pub(crate) fn may_summarise(self) -> bool {
        matches!(self, Self::Batches | Self::Gathered(_) | Self::PerPartition { .. })
    }

    /// Why the mode cannot work with its own limits, or with these settings of its subscription. `None` if it
    /// can.
    pub(crate) fn refusal(self, in_flight: InFlight, flush_after: Option<Duration>) -> Option<&'static str> {
        let is_concurrent = !in_flight.is_one();

        let why = match self {
            Self::Batches if is_concurrent => {
                "a batch handler cannot have several batches in flight; remove in_flight"
            }
            Self::Gathered(_) if is_concurrent => {
                "a subscription's in_flight counts records; remove in_flight, and set the number of batches \
                 with Gather::in_flight"
            }
            Self::Attached if is_concurrent => {
                "attach_to delivers one record at a time; remove in_flight, or use send_to"
            }
            Self::PerPartition { .. } if is_concurrent => {
                "a partition's actor gets one record at a time, and the partitions already run side by side; \
                 remove in_flight"
            }
            Self::PerPartition { flush_after: Some(Duration::ZERO) } => {
                "flush_after is zero; set a longer time, or store each record instead of deferring it"
            }
            _ if flush_after.is_some() && !self.is_per_partition() => {
                "only a partition's actor is flushed; remove flush_after, or use handle_partitions"
            }
            Self::Gathered(gather) if gather.most_records() == 0 || gather.most_bytes() == 0 => {
                "a batch of 0 records or 0 bytes holds nothing; give Gather::records and bytes at least 1"
            }
            _ => return None,
        };
        Some(why)
    }
}
