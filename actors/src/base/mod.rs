//! Clocks, locks and supervision. This layer knows nothing about Kafka.

pub(crate) mod clock;
pub(crate) mod deadline;
pub mod supervise;
pub(crate) mod sync;
