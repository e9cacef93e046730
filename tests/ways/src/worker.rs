//! The actors that pass their records to a test's function.

use std::sync::Arc;

use actix::prelude::*;
use futures_util::future::BoxFuture;
use kafka_troupe::decoder::Utf8;
use kafka_troupe::state::{Map, State, StateError, Timer};
use kafka_troupe::{Attach, Flush, Gathered, HandlerResult, Record, RecordBatch};

/// A test's handler, which gets the records of one call.
pub type Work = Arc<dyn Fn(Vec<Record>) -> BoxFuture<'static, HandlerResult> + Send + Sync>;

/// Calls `work` with the records of a batch, or fails if the decoder rejects one.
pub(crate) fn call_with_batch(work: &Work, batch: &RecordBatch) -> BoxFuture<'static, HandlerResult> {
    match batch.iter().collect::<Result<Vec<_>, _>>() {
        Ok(records) => work(records),
        Err(error) => Box::pin(std::future::ready(Err(error.into()))),
    }
}

/// Takes records, batches and gathered batches, each with another of actix's kinds of response.
#[derive(Clone)]
pub(crate) struct Worker(pub(crate) Work);

impl Actor for Worker {
    type Context = Context<Self>;
}

impl Handler<Record> for Worker {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        (self.0)(vec![record])
    }
}

impl Handler<RecordBatch> for Worker {
    type Result = ResponseActFuture<Self, HandlerResult>;

    fn handle(&mut self, batch: RecordBatch, _: &mut Context<Self>) -> Self::Result {
        Box::pin(call_with_batch(&self.0, &batch).into_actor(self))
    }
}

impl Handler<Gathered> for Worker {
    type Result = AtomicResponse<Self, HandlerResult>;

    fn handle(&mut self, batch: Gathered, _: &mut Context<Self>) -> Self::Result {
        AtomicResponse::new(Box::pin((self.0)(batch.to_vec()).into_actor(self)))
    }
}

impl Handler<Flush> for Worker {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

impl Handler<Attach<Self>> for Worker {
    type Result = ();

    fn handle(&mut self, attach: Attach<Self>, ctx: &mut Context<Self>) {
        attach.to(ctx);
    }
}

/// Makes the whole call inside a future that actix polls.
pub(crate) struct AtomicWorker(pub(crate) Work);

impl Actor for AtomicWorker {
    type Context = Context<Self>;
}

impl Handler<Record> for AtomicWorker {
    type Result = AtomicResponse<Self, HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        let work = Arc::clone(&self.0);
        let call = async move { work(vec![record]).await };
        AtomicResponse::new(Box::pin(call.into_actor(self)))
    }
}

/// Takes gathered batches with a response that Troupe polls, so that a timeout or a kill can cancel it.
#[derive(Clone)]
pub(crate) struct GatheringWorker(pub(crate) Work);

impl Actor for GatheringWorker {
    type Context = Context<Self>;
}

impl Handler<Gathered> for GatheringWorker {
    type Result = ResponseActFuture<Self, HandlerResult>;

    fn handle(&mut self, batch: Gathered, _: &mut Context<Self>) -> Self::Result {
        Box::pin((self.0)(batch.to_vec()).into_actor(self))
    }
}

/// Stores each record's offset before the call, so that there is a write to commit, undo and restore.
pub(crate) struct StatefulWorker {
    work: Work,
    offsets: Map<String, String>,
}

impl StatefulWorker {
    pub(crate) fn new(work: Work, state: &State) -> Result<Self, StateError> {
        Ok(Self { work, offsets: state.map("offsets", Utf8)? })
    }
}

impl Actor for StatefulWorker {
    type Context = Context<Self>;
}

impl Handler<Record> for StatefulWorker {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> Self::Result {
        match self.offsets.put("last", &record.offset().to_string()) {
            Ok(()) => (self.work)(vec![record]),
            Err(error) => Box::pin(std::future::ready(Err(error.into()))),
        }
    }
}

impl Handler<Timer> for StatefulWorker {
    type Result = HandlerResult;

    fn handle(&mut self, timer: Timer, _: &mut Context<Self>) -> HandlerResult {
        panic!("nothing has set {timer}")
    }
}
