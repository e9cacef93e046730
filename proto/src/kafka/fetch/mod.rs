//! Fetch 0 to 11, and 13: reads record sets.
//!
//! | version | adds |
//! |---|---|
//! | 1 | throttle time; the broker down-converts to magic 0 below 2 and to magic 1 below 4, which is expensive |
//! | 3 | `max_bytes` for the response; the first batch is returned whole even if it exceeds the limits |
//! | 4, 5 | magic 2, isolation level, last stable offset, aborted transactions; log start offset |
//! | 7 | fetch sessions: requests and responses omit unchanged partitions |
//! | 9, 10, 11 | leader epoch; zstd; rack and preferred read replica |
//! | 13 | topic ids instead of names (KIP-516), in the flexible encoding of version 12; see `FetchByIdRequest` |
//!
//! Below version 10, a broker returns error 76 for topics *configured* for zstd. Batches that a producer
//! compressed with zstd are returned from version 4 (observed on 2.8.2).

mod by_id;
mod decoder;
mod request;
mod response;

pub use by_id::{FetchByIdRequest, TopicIds};
pub use decoder::{FetchDecoder, FetchPart};
pub use request::{
    FetchPartition, FetchRequest, FetchTopic, ForgottenTopic, NEW_SESSION_EPOCH, NO_SESSION_EPOCH,
};
#[cfg(test)]
pub(crate) use response::FetchedTopic;
pub use response::{AbortedTransaction, FetchHead, FetchResponse, FetchedPartition};

// The first version with each field.
const THROTTLE_TIME_FROM: i16 = 1;
const MAX_BYTES_FROM: i16 = 3;
/// The isolation level, the last stable offset and the aborted transactions.
const TRANSACTIONS_FROM: i16 = 4;
const LOG_START_OFFSET_FROM: i16 = 5;
/// The session id and epoch, the forgotten topics and the top-level error code.
const SESSIONS_FROM: i16 = 7;
const LEADER_EPOCH_FROM: i16 = 9;
/// The client's rack and the preferred read replica.
const RACKS_FROM: i16 = 11;
const LAST_FETCHED_EPOCH_FROM: i16 = 12;

#[cfg(test)]
mod tests;
