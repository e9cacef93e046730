//! Finds the span of a running call from its record or batch.
//!
//! With `send_to` or `pull_with_replies`, the application works outside the call, and has only the record.
//! The record cannot hold the span, because that would enlarge every record, and a clone that the application
//! keeps would keep the span open.

use std::any::Any;
use std::sync::{Arc, LazyLock};

use dashmap::DashMap;
use tracing::Span;

/// The spans of the traced calls of all members in this process.
static SPANS: LazyLock<DashMap<Key, Span>> = LazyLock::new(DashMap::new);

/// Identifies one delivery of a record or a batch, and all its clones.
pub(crate) struct DeliveryId {
    /// An allocation that the clones share, and that no other member's records do.
    pub(super) shared: Arc<dyn Any + Send + Sync>,
    pub(super) offset: i64,
    /// Tells a batch from its first record.
    pub(super) is_batch: bool,
}

#[derive(PartialEq, Eq, Hash)]
struct Key {
    address: usize,
    offset: i64,
    is_batch: bool,
}

impl DeliveryId {
    fn key(&self) -> Key {
        Key { address: Arc::as_ptr(&self.shared).addr(), offset: self.offset, is_batch: self.is_batch }
    }

    /// The span of the call that is running with this delivery.
    pub(super) fn span_of_call(&self) -> Option<Span> {
        SPANS.get(&self.key()).map(|span| span.clone())
    }
}

/// Makes a call's span findable until this is dropped.
pub(crate) struct RunningCall {
    /// Keeps the address in the key from being reused.
    delivery: DeliveryId,
    span: Span,
}

impl RunningCall {
    pub(super) fn begin(delivery: DeliveryId, span: &Span) -> Self {
        SPANS.insert(delivery.key(), span.clone());
        Self { delivery, span: span.clone() }
    }
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        // A retry of the same delivery may have begun already.
        SPANS.remove_if(&self.delivery.key(), |_, span| *span == self.span);
    }
}
