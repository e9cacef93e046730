//! When offsets are committed, and which records are redelivered after a failure.
//!
// The first definition of a link wins, so this one replaces the page's file link.
//! [broker-groups]: crate::broker_groups#where-guarantees-are-weaker
//! [migration]: crate::migration
#![doc = include_str!("../docs/guarantees.md")]
