//! The size of a Produce request. A broker answers no request above its `socket.request.max.bytes`. It closes
//! the connection, so the producer cannot learn that limit, and has to stay below it.

use super::{ROUND_BYTES, Sending};

/// The default of `troupe.output.record.max.bytes`.
const DEFAULT_RECORD_BYTES: usize = 1 << 20;
/// The bytes of a request before its first topic, without the client id and the transactional id.
const HEAD_BYTES: usize = 26;
/// The most bytes that a request adds to a record set, without the name of its topic.
const ENTRY_BYTES: usize = 14;
/// What a full batch leaves of its half of a request, for its header and those of the request.
const FRAMING_BYTES: usize = 512;

/// The most bytes of a request, unless it has only one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestLimit(usize);

impl RequestLimit {
    /// Azure Event Hubs takes 1,046,528 bytes.
    pub const DEFAULT: Self = Self(1_040_000);

    /// The limit that follows from `troupe.output.record.max.bytes`. Only a raised property shows that the
    /// brokers take large requests.
    pub fn for_records_of(bytes: usize) -> Self {
        let most = if bytes > DEFAULT_RECORD_BYTES { ROUND_BYTES } else { Self::DEFAULT.0 };
        Self(bytes.min(most))
    }

    pub fn is_exceeded_by(self, bytes: usize) -> bool {
        bytes > self.0
    }

    /// The size at which two batches fill a request. A broker handles the requests of a connection one after
    /// another, so with only one batch in each, it would wait for its replicas twice as often.
    pub(super) fn batch_bytes(self) -> usize {
        (self.0 / 2).saturating_sub(FRAMING_BYTES).max(self.0 / 4)
    }

    /// Divides a round among requests, and returns the number of batches in each.
    ///
    /// `round` has the batches with their encoded sizes. `id_bytes` is the length of the client id and the
    /// transactional id.
    pub fn divide<'a>(
        self,
        round: impl Iterator<Item = (&'a Sending, usize)>,
        id_bytes: usize,
    ) -> Vec<usize> {
        let mut counts = Vec::new();
        let mut request_bytes = 0;

        for (sending, set_bytes) in round {
            let bytes = ENTRY_BYTES + sending.partition.topic.len() + set_bytes;
            let goes_alone = self.is_exceeded_by(sending.batch.bytes());

            if let Some(count) = counts.last_mut()
                && !goes_alone
                && !self.is_exceeded_by(request_bytes + bytes)
            {
                *count += 1;
                request_bytes += bytes;
            } else {
                counts.push(1);
                request_bytes = HEAD_BYTES + id_bytes + bytes;
            }
        }

        counts
    }
}
