//! A handler that stores gathered batches in one transaction, which a bad record makes fail.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use actix::prelude::*;
use kafka_troupe_actors::{Gathered, HandlerError, HandlerResult};
use kafka_troupe_proto::group::InFlight;

use super::handling::OnFailure;
use super::worker::{HandlerState, partition_of};

/// Until the faults are over, the records at the multiples of this offset are bad.
const BAD_EVERY: i64 = 37;

pub struct Sink(pub Arc<HandlerState>);

impl Actor for Sink {
    type Context = Context<Self>;
}

impl Handler<Gathered> for Sink {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, batch: Gathered, _: &mut Context<Self>) -> Self::Result {
        let shared = Arc::clone(&self.0);
        if !shared.is_alive() {
            return Box::pin(std::future::pending());
        }
        let mut seen = BTreeSet::new();
        for record in &batch {
            // whatever precedes a partition's records in this batch must be handled
            let is_first = seen.insert(partition_of(record));
            shared.take(record, if is_first { InFlight::one() } else { InFlight::window(2) });
        }
        shared.history.add("batches of several partitions", (seen.len() > 1).into());
        let may_fail = !shared.steady.load(Ordering::SeqCst) && shared.plan.on_failure != OnFailure::Unset;
        if let Some(bad) = batch.iter().find(|it| may_fail && (it.offset() + 1) % BAD_EVERY == 0) {
            let (mut error, is_named) = (HandlerError::permanent("a bad record"), shared.chance.once_in(4));
            if is_named {
                error = HandlerError::at(bad, error);
            }
            if is_named || batch.len() == 1 {
                shared.fail(bad);
            } else {
                shared.history.count("split batches");
            }
            return Box::pin(async { Err(error) });
        }
        let call = shared.work(batch.to_vec());
        Box::pin(async move { call.await.map(|()| batch.iter().for_each(|record| shared.done(record))) })
    }
}
