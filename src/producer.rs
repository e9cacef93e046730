//! Writes records, from a handler or on their own.
//!
//! | To write | Use | Its guarantee |
//! |---|---|---|
//! | The result of a consumed record | The member's [`Output`] | No commit passes the input before its output is stored. |
//! | Anything else | A [`Producer`] | `send` returns when all in-sync replicas have the record. |
//!
//! Both take an [`Outgoing`] record, and their pages have examples. The guides describe
//! [producing](crate::guide::producing) and [exactly once](crate::guide::exactly_once).

pub use kafka_troupe_actors::{Delivery, Output, Producer, Written};
pub use kafka_troupe_proto::{IntoField, Outgoing, Partitioner};

#[doc(no_inline)]
pub use crate::config::ProducerConfigBuilder;
