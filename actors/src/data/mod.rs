//! What actors share or pass to each other: the lease, the membership, owned partitions and records.
//! This layer does no I/O.

pub(crate) mod decisions;
pub mod lease;
pub(crate) mod membership;
#[cfg_attr(not(feature = "testkit"), expect(dead_code, reason = "only the testkit reads a delivery"))]
pub(crate) mod observed;
pub(crate) mod record;
pub mod registry;
pub(crate) mod share_status;
pub(crate) mod start_offset;
pub(crate) mod throttling;
pub(crate) mod traces;
