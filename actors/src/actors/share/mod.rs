//! # The actors of a share group
//!
//! These are siblings of the rebalance coordinator, the fetchers, the stream queues and the committer. A
//! share group has no owners and no positions, so they use no claim.
//!
//! ```text
//! ShareSession ──Assign──▶ ShareFetcher (per broker) ──runs──▶ Backlog ──▶ driver in each ShareStream's handler
//!                                ▲                                               │ output, retries, letters
//!                                └───────────────────Finished────────────────────┘
//! ```
//!
//! One fetch has one limit of records for all its partitions. Each subscription is therefore a [`Member`] of
//! its own, so that it can take records at the pace of its handler.

mod backlog;
mod fetcher;
mod isolation;
mod job;
mod member;
mod probe_permit;
mod returns;
mod runs;
mod session;
mod slice;
mod stalled;
mod stream;

pub(crate) use fetcher::{Close, ShareFetcher};
pub(crate) use member::{Member, MemberParts, Phase, Refused};
pub(crate) use probe_permit::ProbePermit;
pub(crate) use session::{Describe, Leave, ShareSession};
pub(crate) use stalled::{StalledRecord, Stop};
pub(crate) use stream::{Launch, ShareStream, Stream};

/// The time on the lease's clock, which also advances while the machine sleeps.
fn now() -> std::time::Duration {
    std::time::Duration::from_nanos(crate::base::clock::lease_nanos())
}
