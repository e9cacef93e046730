//! The cases, each of which starts its own servers and prints one table.

pub mod fairness;
pub mod messages;
pub mod outage;
pub mod panics;
pub mod signals;
