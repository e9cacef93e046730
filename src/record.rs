//! The iterators of a [`RecordBatch`](crate::RecordBatch), and the headers in a
//! [`DeadLetter`](crate::DeadLetter).

pub use kafka_troupe_actors::record_batch::{IntoIter, Iter};
pub use kafka_troupe_proto::schemas::dead_letter::v1::Header as DeadLetterHeader;
