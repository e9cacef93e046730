//! What actors share or pass to each other: the lease, the membership, owned partitions and records.
//! This layer does no I/O.

pub mod lease;
pub(crate) mod membership;
pub(crate) mod record;
pub mod registry;

/// Whether this process delivers without a lease. Only a failed lease check reads it.
#[cfg(feature = "chaos")]
pub(crate) static LEASES_DISABLED: std::sync::atomic::AtomicBool = std::sync::atomic::AtomicBool::new(false);
