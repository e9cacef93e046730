//! Streams of records that the application pulls in its own loop, instead of giving Troupe a handler.
//!
//! End a subscription with [`pull`](crate::Subscription::pull), start the member, and get its streams from
//! [`ConsumerHandle::streams`](crate::ConsumerHandle::streams). A handler is simpler wherever it fits,
//! because Troupe then retries each failed record. The guide to handlers says
//! [when a pulled record is acknowledged](crate::guide::handlers#pulling).

pub use kafka_troupe_actors::{AckToken, BlockingStream, DecodedStream, KafkaStream, Reply, ReplyStream};
