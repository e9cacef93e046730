//! Rewrites offsets in Kafka unchanged, so that they do not expire between rare commits.
//!
//! | Group | `offsets.retention.minutes` counts | An offset is rewritten |
//! |---|---|---|
//! | ZooKeeper, or classic before Kafka 2.1 | From its last commit | Regularly |
//! | Classic | From when the group became empty | Never |
//! | KIP-848 | From its last commit, but is checked only while no member reads its topic | Regularly, and when its partition starts |
//!
//! Under KIP-848, a partition that has been quiet for eight days would otherwise lose its offset during a
//! restart of a few seconds. The rewrite at its start covers a job that ends before the first regular one.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::commit_queue::CommitQueue;
use super::kafka_store::Refresh;
use super::offsets_channel::proof_offset;
use crate::base::clock;
use crate::data::registry::{OwnedPartition, TopicRegistry};

/// How often offsets are rewritten: half of the shortest possible `offsets.retention.minutes`.
pub(super) const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

/// The state of the background task.
pub(super) struct Refresher {
    queue: Arc<CommitQueue>,
    registry: Arc<TopicRegistry>,
    requested: Notify,
}

impl Refresher {
    pub(super) fn new(queue: Arc<CommitQueue>, registry: Arc<TopicRegistry>) -> Self {
        Self { queue, registry, requested: Notify::new() }
    }

    /// Ends the wait for the next refresh.
    pub(super) fn refresh_now(&self) {
        self.requested.notify_one();
    }

    /// Refreshes the offsets with plain commits.
    pub(super) async fn keep_committing(self: Arc<Self>, scope: Refresh) {
        loop {
            self.until_due().await;
            self.queue.refresh(&self.registry, scope).await;
        }
    }

    /// Refreshes the offsets with proofs, because with exactly once only a transaction may store one.
    pub(super) async fn keep_proving(self: Arc<Self>) {
        loop {
            self.until_due().await;

            let claims = self.registry.matching(has_old_offset);
            let results = join_all(claims.iter().map(|claim| self.queue.stores.prove(claim))).await;

            // The transactor reports its own failures.
            if let Some(error) = results.into_iter().find_map(Result::err) {
                tracing::debug!(%error, "stored offsets were not refreshed");
            }
        }
    }

    async fn until_due(&self) {
        // The timeout is the regular refresh.
        let _ = timeout(REFRESH_INTERVAL, self.requested.notified()).await;
    }
}

/// Whether the claim has a stored offset, which it has not committed lately.
fn has_old_offset(claim: &OwnedPartition) -> bool {
    let recent_from = clock::millis(clock::now() - REFRESH_INTERVAL);
    let is_recent = claim.commits.committed_ms().is_some_and(|committed| committed > recent_from);

    !is_recent && proof_offset(claim).is_some_and(|offset| offset >= 0)
}
