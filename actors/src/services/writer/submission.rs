//! A single record whose sender waits for the result.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use actix::prelude::*;
use kafka_troupe_proto::OutputProblem;
use kafka_troupe_proto::producer::{Packing, Ticket};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::Writer;
use super::ledger::Caller;

/// The location of a stored record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Written {
    /// The partition that holds the record.
    pub partition: i32,
    /// The record's offset, if the broker reported it.
    pub offset: Option<i64>,
}

/// A number for a claim or a caller that no other has had.
pub(super) fn new_sender() -> u64 {
    static SENDERS: AtomicU64 = AtomicU64::new(0);
    SENDERS.fetch_add(1, Relaxed)
}

#[derive(Message)]
#[rtype(result = "()")]
struct Submit(u64, Vec<u8>, Packing, Caller);

#[derive(Message)]
#[rtype(result = "()")]
struct Abandon(u64);

/// A record that the writer retries until it is stored, or until this value is dropped.
pub(crate) struct Submission {
    writer: Addr<Writer>,
    sender: u64,
    attempts: UnboundedReceiver<Result<Written, OutputProblem>>,
}

impl Submission {
    /// Queues one encoded record.
    pub(crate) fn new(writer: Addr<Writer>, record: Vec<u8>, packing: Packing) -> Self {
        let (sender, (caller, attempts)) = (new_sender(), unbounded_channel());
        writer.do_send(Submit(sender, record, packing, caller));
        Self { writer, sender, attempts }
    }

    /// The result of the next attempt. None follows a success or [`OutputProblem::NotRunning`].
    pub(crate) async fn attempt(&mut self) -> Result<Written, OutputProblem> {
        self.attempts.recv().await.unwrap_or(Err(OutputProblem::NotRunning))
    }
}

impl Drop for Submission {
    fn drop(&mut self) {
        if !self.attempts.is_closed() {
            self.writer.do_send(Abandon(self.sender));
        }
    }
}

impl Handler<Submit> for Writer {
    type Result = ();

    fn handle(&mut self, Submit(sender, record, packing, caller): Submit, ctx: &mut Self::Context) {
        self.input(ctx, |ledger| {
            ledger.callers.insert(sender, caller);
            ledger.push(Ticket { sender, number: 0 }, [record], packing);
        });
    }
}

impl Handler<Abandon> for Writer {
    type Result = ();

    fn handle(&mut self, Abandon(sender): Abandon, ctx: &mut Self::Context) {
        self.input(ctx, |ledger| ledger.has_orphans |= ledger.callers.remove(&sender).is_some());
    }
}
