//! Forwards that keep programs written for earlier releases working. The crate itself does not use them.

pub mod offset_committer;
mod owned_partition;
mod status;
