//! Moving a group between consumers, offset stores and clusters.
//!
// The first definition of a link wins, so this one replaces the page's file link.
//! [fencing]: crate::committing#what-is-fenced
#![doc = include_str!("../docs/migration.md")]
