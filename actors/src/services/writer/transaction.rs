//! What the open transaction holds. The writer adds output to it, and the offset committer ends it.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::producer::transaction::Transaction;
use kafka_troupe_proto::producer::{Packing, Ticket};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::Ledger;
use crate::data::registry::{Outbox, OwnedPartition};

/// The transactions of a member with `troupe.exactly.once`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionStatus {
    /// The member's transactional id.
    pub id: String,
    /// The transactions that have committed since the member started.
    pub committed: u64,
    /// The transactions that were aborted since the member started. Their inputs were delivered again.
    pub aborted: u64,
    /// The cause of the last abort.
    pub last_abort: Option<String>,
}

#[derive(Default)]
pub(crate) struct Transacting {
    /// Only the offset committer advances the machine.
    pub(crate) machine: Transaction,
    /// The claims whose last cuts are part of the transaction, or of the last one while that is in doubt.
    pub(crate) claims: BTreeMap<TopicPartition, Arc<OwnedPartition>>,
    pub(crate) began: Option<Instant>,
    /// Why the writer cannot store the transaction's output.
    pub(crate) failure: Option<String>,
    /// Wakes the offset committer.
    pub(crate) changed: Arc<Notify>,
    /// `None` until the transaction coordinator has accepted the member, or has refused it for good.
    pub(crate) verdict: watch::Sender<Option<Result<(), String>>>,
    pub(crate) status: TransactionStatus,
}

impl Ledger {
    /// Adds a claim's progress to the open transaction. Returns `false` if the claim must wait for a later one.
    pub(crate) fn admit(&mut self, claim: &Arc<OwnedPartition>, packing: Packing) -> bool {
        let open = &mut self.transaction;
        let continues =
            open.claims.get(&claim.topic_partition).map_or(!claim.is_void(), |it| Arc::ptr_eq(it, claim));
        if !open.machine.is_open() || !continues || claim.has_left_transactions() {
            return false;
        }
        let taken = claim.positions.report(Outbox::take);
        if claim.is_void() {
            open.claims.entry(claim.topic_partition.clone()).or_insert_with(|| Arc::clone(claim));
            open.began.get_or_insert_with(Instant::now);
        }
        if let Some((sender, taken)) = taken {
            self.claims.insert(sender, Arc::downgrade(claim));
            self.push(Ticket { sender, number: taken.number }, taken.blocks, packing);
        }
        true
    }
}
