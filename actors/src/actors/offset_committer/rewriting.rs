//! Commits that repeat stored offsets: to renew the lease in a broker group, to tag a bridge's offsets, and
//! to store the new notes of a stamp.
//!
//! A broker answers heartbeats from memory, even after it has ceased to be the group coordinator. Only an
//! accepted commit proves the membership, so the lease needs one before the first delivery and regularly
//! afterwards. These *proofs* bypass the commit lock, because the retries of one failing partition must not
//! stop all the others.
//!
//! To *tag* an offset is to commit it to Kafka with the fixed metadata that marks it as a bridge's.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_ok;
use tokio::select;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::commit_queue::CommitQueue;
use super::error::CommitError;
use super::offsets_channel::proof_offset;
use super::transactor::Transacting;
use crate::data::membership::Membership;
use crate::data::registry::{OwnedPartition, TopicRegistry};

/// Sends proofs as plain commits, outside the transactions. That breaks exactly-once delivery, to show that a
/// checker notices.
#[cfg(feature = "chaos")]
pub(crate) static PLAIN_PROOFS: std::sync::atomic::AtomicBool = std::sync::atomic::AtomicBool::new(false);

/// The state of the background tasks, which prove the membership, tag offsets and store notes.
pub(super) struct Rewriter {
    queue: Arc<CommitQueue>,
    registry: Arc<TopicRegistry>,
    /// Set if proofs are part of transactions.
    transactions: Option<Arc<Transacting>>,
    to_prove: Notify,
    to_tag: Notify,
}

impl Rewriter {
    pub(super) fn new(
        queue: Arc<CommitQueue>,
        registry: Arc<TopicRegistry>,
        transactions: Option<Arc<Transacting>>,
    ) -> Self {
        Self { queue, registry, transactions, to_prove: Notify::new(), to_tag: Notify::new() }
    }

    /// Makes the tasks that prove and tag look at the claims now.
    pub(super) fn wake(&self) {
        self.to_prove.notify_one();
        self.to_tag.notify_one();
    }

    /// Sends a proof whenever a sixth of the session timeout has passed without an accepted commit.
    pub(super) async fn keep_proving(self: Arc<Self>, membership: Arc<Membership>, backoff: Duration) {
        let Some(kafka) = &self.queue.stores.kafka else { return };
        let mut identities = membership.watch();
        let mut is_failing = false;

        loop {
            let joined = identities.wait_for(Option::is_some).await.map(|identity| identity.clone());
            let Ok(Some(identity)) = joined else { return };

            let now = Instant::now();
            let period = identity.session_timeout / 6;
            let mut next_proof =
                kafka.channel.last_accepted(identity.session).map_or(now, |sent| sent + period);

            #[cfg(feature = "chaos")]
            if PLAIN_PROOFS.load(std::sync::atomic::Ordering::Relaxed) {
                use super::sink::Sink as _;
                let plain =
                    super::kafka_sink::KafkaSink { transport: Arc::clone(kafka), is_only_store: true };
                sleep(Duration::from_millis(2)).await;
                futures_util::future::join_all(self.registry.all().iter().map(|claim| plain.prove(claim)))
                    .await;
                continue;
            }

            if next_proof <= now {
                next_proof = now + period;

                let claims = self.claims_to_prove(is_failing);
                if !claims.is_empty() {
                    let proofs = claims.iter().map(|claim| Box::pin(self.queue.stores.prove(claim)));
                    let outcome = timeout(period, select_ok(proofs)).await.map(|first| first.map(drop));

                    let was_failing = is_failing;
                    is_failing = !matches!(outcome, Ok(Ok(())));

                    if is_failing && was_failing {
                        next_proof = now + backoff.min(period);
                    } else if is_failing {
                        // Only one topic was tried, so the others get their chance at once.
                        next_proof = now;
                        if !claims[0].gate.is_closed() {
                            self.warn_of_failed_proof(outcome.ok().and_then(Result::err));
                        }
                    }
                }
            }

            select! {
                biased;
                () = self.to_prove.notified() => {}
                _ = identities.changed() => {}
                () = sleep_until(next_proof) => {}
            }
        }
    }

    /// Names what has held up a proof. It has no `error` if it has timed out.
    fn warn_of_failed_proof(&self, error: Option<CommitError>) {
        let why = error.map(tracing::field::display);

        match self.transactions.as_ref().map(|transactions| transactions.awaited_output()) {
            None => tracing::warn!(
                why,
                "the group coordinator has not accepted a commit; delivery pauses if this lasts"
            ),
            Some(Some(output)) => tracing::warn!(
                why = output,
                "a transaction waits until its output is stored; delivery pauses if this lasts"
            ),
            Some(None) => {
                tracing::warn!(why, "a transaction has not committed; delivery pauses if this lasts");
            }
        }
    }

    /// The claims whose offsets the next proof repeats.
    ///
    /// One claim normally suffices. Its topic may be deleted or denied, so after a failure one claim of each
    /// topic is tried.
    fn claims_to_prove(&self, is_failing: bool) -> Vec<Arc<OwnedPartition>> {
        let mut claims = self.registry.all();
        claims.retain(|claim| proof_offset(claim).is_some());

        if is_failing {
            claims.dedup_by(|one, other| one.topic_partition.topic == other.topic_partition.topic);
        } else {
            claims.truncate(1);
        }
        claims
    }

    /// Commits the stamp of each claim that announces new notes.
    pub(super) async fn keep_storing_notes(self: Arc<Self>) {
        loop {
            self.registry.new_notes.notified().await;

            // A failure is already in the log and the status, and later commits have the notes too.
            let claims = || self.registry.matching(|claim| claim.start.new_notes.take());
            let _ = self.queue.rewrite(claims, "a stamp has changed").await;
        }
    }

    /// Tags the offsets of new claims, and updates Kafka after commits that only ZooKeeper has accepted.
    pub(super) async fn keep_tagging(self: Arc<Self>, backoff: Duration) {
        loop {
            // A failure is already in the log and the status.
            let _ = self.tag().await;

            select! {
                biased;
                () = self.to_tag.notified() => {}
                () = sleep(backoff) => {}
            }
        }
    }

    /// Tags the offsets that Kafka lacks, or holds without the tag. Succeeds if none is left.
    pub(super) async fn tag(&self) -> Result<(), CommitError> {
        let untagged = || {
            let mut claims = self.registry.all();
            claims.retain(|claim| claim.commits.is_kafka_behind());
            claims
        };
        if untagged().is_empty() {
            return Ok(());
        }

        let outcome = self.queue.rewrite(untagged, "a bridge tags its offsets").await;
        outcome.all()?;

        // A bridge's commit succeeds even if only ZooKeeper has accepted it.
        let mut claims = outcome.iter().filter_map(|(partition, _)| self.registry.get(partition));
        match claims.find(|claim| claim.commits.is_kafka_behind()) {
            None => Ok(()),
            Some(claim) => Err(CommitError::Store {
                partition: claim.topic_partition.clone(),
                why: "stored in ZooKeeper, but not yet in Kafka".to_owned(),
            }),
        }
    }
}
