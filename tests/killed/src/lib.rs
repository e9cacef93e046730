//! Observes members from outside their processes, for `cargo chaos`.

pub mod audit;
pub mod jobs;
pub mod journal;
pub mod outputs;
pub mod repeats;
pub mod storage;
