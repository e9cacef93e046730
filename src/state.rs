//! Maps and timers that survive crashes and follow their partition.
//!
//! [`Subscription::handle_state`](crate::Subscription::handle_state) gives the actor of each partition a
//! [`State`]. It is held in memory or on a local disk, and stored in a [`Changelog`]. The guide to
//! [durable state](crate::guide::durable_state) begins with an example.

pub use kafka_troupe_actors::state::{Changelog, Codec, Key, KeyBytes, Map, Scan, State, StateError, Timer};
