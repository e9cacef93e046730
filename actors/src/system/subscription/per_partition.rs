//! Subscriptions with one actor per partition.

use std::time::Duration;

use actix::prelude::*;

use super::{Subscribed, Subscription};
use crate::actors::stream_queue::{Flush, HandlerFactory, Mode, PartitionClaim};
use crate::data::record::decoder::Decoder;
use crate::data::record::{HandlerError, Record};

impl<D: Decoder> Subscription<D> {
    /// Handles each partition with its own actor, which keeps the partition's state.
    /// `kafka_troupe::guide::state` has an example.
    ///
    /// - `load` creates the actor after the partition is claimed, and may choose the
    ///   [start offset](PartitionClaim::start_at). If it fails, it is called again after a backoff of up to
    ///   5 s, for as long as it takes. Other partitions continue meanwhile.
    /// - The actor receives its partition's records in order, under the failure policy. It can
    ///   [defer](PartitionClaim::defer) their acknowledgements.
    /// - Before the final commit or a seek, the actor receives [`Flush`] and then stops. If its partition is
    ///   lost, it stops without a flush.
    /// - An actor that panics, stops or fails to flush is loaded again, and receives its deferred records
    ///   again.
    /// - [`ConsumerHandle::ask_key`](crate::ConsumerHandle::ask_key) sends it the application's messages.
    /// - While its partition is paused or stopped, the actor stays, flushes when that is due, and answers.
    ///
    /// The actors of a stream, and their calls of `load`, share its thread. While one of them awaits, the
    /// others run. So that hung actors cannot starve the others, each of a stream's *n* partitions fetches at
    /// most 1/(4 *n*) of `troupe.queued.max.bytes` at a time. Each busy actor can also hold one decompressed
    /// batch. Deferred records hold no fetched data.
    ///
    /// The status lists a failing load or flush under `retried`, and health reports it like a retried record.
    ///
    /// An actor that refuses to stop, or hangs in `ctx.wait`, is terminated `troupe.drain.timeout.ms` after
    /// it has lost its partition, with a warning and a call of `stopped`. The next owner does not wait for
    /// that. Neither does a shutdown, which drops such an actor without `stopped`.
    pub fn handle_partitions<H, E: Into<HandlerError>>(
        self,
        load: impl AsyncFn(PartitionClaim) -> Result<H, E> + Send + Sync + 'static,
    ) -> Subscribed
    where
        H: Actor<Context = Context<H>> + Handler<Record<D::Output>> + Handler<Flush>,
        <H as Handler<Record<D::Output>>>::Result: 'static,
        <H as Handler<Flush>>::Result: 'static,
    {
        let handling = self.handling_in(Mode::PerPartition { flush_after: self.flush_after });
        let handler = HandlerFactory::per_partition(self.decoder, handling, load);
        Subscribed::new(self.topics, self.streams).handled_by(handler)
    }

    /// Sets how long a record may stay [deferred](PartitionClaim::defer) before its partition's actor
    /// receives [`Flush`] (default 60 s). This bounds the work that a crash repeats, and the wait of an
    /// offset reset.
    pub fn flush_after(mut self, age: Duration) -> Self {
        self.flush_after = Some(age);
        self
    }
}
