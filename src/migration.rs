//! Moving a group between consumers, offset stores and clusters.
//!
#![doc = include_str!("../docs/migration.md")]
