//! The offsets of a transaction: which they are, and what follows from its outcome.

use std::sync::Arc;

use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::producer::transaction::Setback;
use tokio::time::{Instant, timeout_at};

use super::{Open, Reply, Transactor, Trouble};
use crate::actors::offset_committer::CommitError;
use crate::actors::offset_committer::offsets_channel::{Commit, InTransaction};
use crate::actors::offset_committer::stores::Purpose;
use crate::base::failure_log::log_failure;
use crate::base::tasks;
use crate::data::registry::OwnedPartition;
use crate::services::writer::Ledger;

/// The offset of one partition.
pub(super) struct Offer {
    pub(super) commit: Commit,
    /// The transaction has output of the partition, and must not commit without this offset.
    is_required: bool,
    refusal: Option<CommitError>,
    /// A read has shown that the offset is committed.
    pub(super) is_confirmed: bool,
    replies: Vec<Reply>,
    /// One of the replies goes to an ordinary commit.
    is_requested: bool,
}

impl Offer {
    fn new(commit: Commit, is_required: bool) -> Self {
        Self {
            commit,
            is_required,
            refusal: None,
            is_confirmed: false,
            replies: Vec::new(),
            is_requested: false,
        }
    }

    /// Commits the claim's last cut.
    pub(super) fn progress(claim: &Arc<OwnedPartition>) -> Self {
        let topic = claim.commits.incarnation.number();
        Self::new(Commit::new(claim, topic, claim.last_cut(), Purpose::Commit), true)
    }
}

impl Transactor {
    /// Makes the last cuts, and begins to commit unless there is nothing to write.
    pub(super) fn seal(&mut self, ledger: &mut Ledger, open: &mut Open) {
        let mut claims = self.registry.matching(|it| it.is_uncommitted() && !it.gate.has_ended());
        let requested = self.waiting.iter().filter(|(commit, _)| commit.purpose != Purpose::Proof);
        claims.extend(requested.map(|(commit, _)| Arc::clone(&commit.claim)));
        open.fill(ledger, claims.clone());
        // inputs without output need no room
        claims.iter().for_each(|claim| _ = open.cut(ledger, claim, 0));
        let mut requests = Vec::new();
        for (commit, reply) in std::mem::take(&mut self.waiting) {
            let claim = &commit.claim;
            if commit.purpose == Purpose::Proof || open.cut(ledger, claim, 0).is_some() {
                requests.push((commit, reply));
            } else if open.claims.contains_key(&claim.topic_partition) && self.is_current(claim) {
                // the transaction has the claim's predecessor
                self.waiting.push((commit, reply));
            } else {
                let why =
                    "not committed, the partition is lost or restarted, or its last transaction was aborted"
                        .to_owned();
                let _ = reply.send(Err(CommitError::Store { partition: claim.topic_partition.clone(), why }));
            }
        }
        // the output of a deleted topic's records commits without an offset
        let claims = open.claims.iter().filter(|(_, it)| !it.commits.incarnation.is_outdated());
        let mut offers: OrderedMap<_, _> =
            claims.map(|(key, claim)| (key.clone(), Offer::progress(claim))).collect_tree();
        for (mut commit, reply) in requests {
            if commit.purpose == Purpose::Commit {
                commit.offset = commit.claim.last_cut();
            }
            let key = commit.claim.topic_partition.clone();
            let offer = offers.entry(key).or_insert_with(|| Offer::new(commit.clone(), false));
            offer.is_requested |= commit.purpose == Purpose::Commit;
            if commit.repositions() || offer.commit.purpose == Purpose::Proof {
                offer.commit = commit;
            }
            offer.replies.push(reply);
        }
        self.offers = offers.into_values().collect();
        if !self.offers.is_empty() || open.began.is_some() {
            open.began.get_or_insert_with(Instant::now);
            open.machine.seal();
            self.setup.shared.collector.wake();
        }
    }

    /// Whether no other claim has replaced this one. Under steady traffic, a successor would be in every transaction.
    fn is_current(&self, claim: &Arc<OwnedPartition>) -> bool {
        self.registry.committable_one(&claim.topic_partition).is_some_and(|it| Arc::ptr_eq(&it, claim))
    }

    pub(super) async fn send_offsets(&mut self) -> Result<(), Trouble> {
        let transaction =
            Arc::new(InTransaction { producer: self.producer.clone(), is_in_doubt: false.into() });
        let deadline = self.with(|_, open| open.began).unwrap_or_else(Instant::now) + self.setup.timeout;
        let commits =
            self.offers.iter().map(|it| self.channel.commit(it.commit.clone().within(&transaction)));
        let late = "the group coordinator has not accepted the offsets within transaction.timeout.ms";
        let results = timeout_at(deadline, tasks::join_all(commits)).await;
        let results = results.map_err(|_| Trouble::Setback(Setback::Silent, late.to_owned()))?;
        for (offer, result) in self.offers.iter_mut().zip(results) {
            offer.refusal = result.err();
            if let Some(error) =
                offer.refusal.as_ref().filter(|_| offer.is_required || transaction.is_in_doubt())
            {
                return Err(Trouble::Setback(Setback::Abortable, error.to_string()));
            }
        }
        Ok(())
    }

    /// Reads the offsets that the transaction would have changed. That of a released partition proves nothing,
    /// because its next owner may have committed the same.
    pub(super) async fn resolve(&mut self) -> Result<(), Trouble> {
        let reads = self.offers.iter_mut().map(async |Offer { commit, is_confirmed, .. }| {
            let commits = &commit.claim.commits;
            if commit.offset >= 0 && commit.offset != commits.in_kafka() && !commits.is_superseded() {
                let stored = self.channel.read(&commit.claim.topic_partition).await?.offset;
                *is_confirmed = stored == Some(commit.offset) && !commits.is_superseded();
            }
            Ok(())
        });
        let read: Result<(), CommitError> = tasks::join_all(reads).await.into_iter().collect();
        read.map_err(|error| {
            Trouble::Setback(Setback::Retriable, format!("the last outcome is unknown: {error}"))
        })
    }

    /// Applies the outcome of the last transaction, if there was one, and answers its requests.
    pub(super) fn conclude(&mut self, ledger: &mut Ledger, open: &mut Open, has_committed: bool) {
        let (claims, cause) = (open.end(), self.cause.take());
        let status = ledger.status.transactions.get_or_insert_default();
        self.seal_at = Instant::now() + self.setup.interval;
        ledger.producer.next_transaction();
        if has_committed {
            claims.values().for_each(OwnedPartition::cut_committed);
            (status.committed, self.aborts) = (status.committed + 1, 0);
        } else if let Some(why) = &cause {
            log_failure!(
                self.log,
                warn,
                "the transaction was aborted; its inputs are delivered again",
                why,
                why
            );
            (status.aborted, status.last_abort) = (status.aborted + 1, Some(why.clone()));
            self.aborts += 1;
        }
        let why = format!("the transaction was aborted: {}", cause.unwrap_or_default());
        for Offer { commit, refusal, replies, is_requested, .. } in std::mem::take(&mut self.offers) {
            let (claim, partition) = (&commit.claim, commit.claim.topic_partition.clone());
            let result = match refusal {
                None if has_committed => Ok(true),
                Some(error) if has_committed => Err(error),
                _ => Err(CommitError::Store { partition, why: why.clone() }),
            };
            if result.is_ok() && commit.purpose == Purpose::Commit {
                claim.commits.set_in_kafka(commit.offset);
                self.queue.committed(claim, is_requested);
            } else if result.is_err() && replies.is_empty() {
                self.fail(claim, why.clone());
            }
            replies.into_iter().for_each(|reply| _ = reply.send(result.clone()));
        }
    }
}
