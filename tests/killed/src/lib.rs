//! Observes members from outside their processes, for the kill rounds and for `cargo chaos`.

pub mod audit;
pub mod jobs;
pub mod journal;
pub mod outputs;
pub mod storage;
