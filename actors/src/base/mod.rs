//! Clocks, locks, retries and supervision. This layer knows nothing about Kafka.

pub(crate) mod clock;
pub(crate) mod deadline;
pub(crate) mod retry;
pub mod supervise;
pub(crate) mod sync;
