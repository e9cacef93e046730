//! Groups that brokers coordinate: the protocols, the lease and the limits of the guarantees.
//!
//! [configuration]: crate::ConsumerConfig
//! [guarantees]: crate::committing
//! [migration]: crate::migration
#![doc = include_str!("../docs/broker-groups.md")]
