//! The actors of a member. `fetcher_manager` starts the broker fetchers and assigns partitions to them.

pub(crate) mod broker_fetcher;
pub(crate) mod coordinator;
pub mod fetcher_manager;
pub(crate) mod group_session;
pub mod offset_committer;
#[cfg(feature = "share")]
pub(crate) mod share;
pub mod stream_queue;
pub mod zk_session;
