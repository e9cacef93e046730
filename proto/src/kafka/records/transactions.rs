use super::{ControlType, RecordBatch};
use crate::collections::SharedSort;
use crate::kafka::fetch::AbortedTransaction;
use std::collections::BTreeSet;

/// Filters out the batches of aborted transactions, for `isolation.level=read_committed`.
///
/// Create one filter per record set, and pass it every batch from [`super::RecordBatches`] in order. After a
/// corrupt entry, fetch again instead of continuing in the same set: the entry may have been a marker.
///
/// The broker lists aborted transactions from the fetch offset, so the filter must also see abort markers
/// before the read position. Otherwise it would drop the producer's later committed records.
#[derive(Debug, Clone, Default)]
pub struct TransactionFilter {
    /// The aborted transactions that have not begun. The next to begin is at the end.
    to_begin: Vec<AbortedTransaction>,
    /// The ids of the producers whose aborted transaction has begun, and whose marker is still to come.
    aborting: BTreeSet<i64>,
}

impl TransactionFilter {
    /// A filter for the record set that came with `aborted`.
    pub fn new(mut aborted: Vec<AbortedTransaction>) -> Self {
        aborted.shared_sort_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
        Self { to_begin: aborted, aborting: BTreeSet::new() }
    }

    /// Whether to deliver the batch's records. `false` for aborted transactions and control batches.
    pub fn admits(&mut self, batch: &RecordBatch) -> bool {
        while let Some(next) = self.to_begin.pop_if(|next| next.first_offset < batch.next_offset) {
            self.aborting.insert(next.producer_id);
        }

        if batch.is_control {
            if batch.control_type() == Some(ControlType::Abort) {
                self.aborting.remove(&batch.producer_id);
            }
            return false;
        }

        let is_aborted = batch.is_transactional && self.aborting.contains(&batch.producer_id);
        !is_aborted
    }
}
