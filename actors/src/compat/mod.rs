//! Forwards that keep programs written for 0.1.0 working. The crate itself does not use them.

pub mod offset_committer;
mod owned_partition;
