//! The builder's async closures for assigned, revoked and lost partitions.

use crate::data::record::HandlerError;
use crate::services::rebalance_listener::{
    AssignedPartitions, BeforeReleasingPartitions, Closure, OwnershipLost, StartOffsets,
};
use crate::system::consumer_system::Builder;

impl Builder {
    /// Sets an async closure that runs before newly assigned partitions deliver their first record. It can
    /// return [start offsets](StartOffsets), for example from the application's database, or `()`.
    ///
    /// ```
    /// use std::collections::BTreeMap;
    /// use kafka_troupe::{Builder, TopicPartition};
    /// # async fn stored_offset(_: &TopicPartition) -> anyhow::Result<Option<i64>> { Ok(None) }
    /// fn start_at_stored_offsets(builder: Builder) -> Builder {
    ///     builder.on_assigned(async |assigned| {
    ///         let mut offsets = BTreeMap::new();
    ///         for partition in assigned.partitions.into_keys() {
    ///             let offset = stored_offset(&partition).await?.unwrap_or(0);
    ///             offsets.insert(partition, offset);
    ///         }
    ///         anyhow::Ok(offsets)
    ///     })
    /// }
    /// ```
    ///
    /// **The partitions of a call wait until it succeeds.** After an error or a panic it is repeated, with a
    /// backoff from 100 ms to 5 s, and health shows the cause. The member stays in its group, and the
    /// partitions that it has kept continue. In the classic protocol, an eager assignor such as `range` keeps
    /// none. A call has no time limit, so give its requests timeouts; health reports it after the
    /// [listener's timeout](Self::rebalance_listener_timeout).
    ///
    /// One rebalance can make several calls at once, for different partitions. If one of a call's partitions
    /// is revoked or lost meanwhile, the call is dropped, and repeated for the others. So the closure must
    /// tolerate being run again.
    ///
    /// With automatic commits, a start offset is committed, even if it is lower than the committed one.
    /// `auto.offset.reset` applies to an offset before the log's start, and one beyond its end by default
    /// stops the partition. A [seek](crate::ConsumerHandle::seek) during the call overrules the offset.
    ///
    /// **A closure that does not return `()` implies [`stores_offsets`](Self::stores_offsets)**, with its
    /// refusals. If its offsets come from no store, call [`only_rewinds`](Self::only_rewinds).
    ///
    /// The three rebalance closures share a thread, and their futures need not be `Send`. Their calls for one
    /// partition never overlap. They work under tokio and actix, and use the member's
    /// [`stream_runtime`](Self::stream_runtime). The start refuses them in a share group, and beside a
    /// [`rebalance_listener`](Self::rebalance_listener). An
    /// [added](crate::system::consumer_system::ConsumerHandle::subscribe) member does not inherit them.
    pub fn on_assigned<O: Into<StartOffsets>, E>(
        mut self,
        closure: impl AsyncFn(AssignedPartitions) -> Result<O, E> + Send + Sync + 'static,
    ) -> Self
    where
        E: Into<HandlerError>, // to name this type, end the closure with `anyhow::Ok(())`
    {
        self.closures.assigned = Some(Closure::new(closure));
        // The start must know this before any call. A type without a size, such as `()`, holds no offset.
        self.closures.returns_offsets = size_of::<O>() > 0;
        self
    }

    /// Sets an async closure that runs when partitions are revoked, also at a shutdown. Periodic commits do
    /// not wait for it. If handlers buffer records, turn those commits off, and store the buffer with
    /// [`flush_and_commit`](crate::Offsets::flush_and_commit).
    ///
    /// The handlers have finished or timed out by then, and the final commit follows. The closure hears only
    /// of partitions for which [`on_assigned`](Self::on_assigned) has succeeded, if that is set.
    ///
    /// Other members wait for the call, so it is not repeated, and is dropped when `troupe.drain.timeout.ms`
    /// has passed since the revocation. It gets at least a quarter of that time.
    ///
    /// **After an error, a panic or that timeout, the final commit is omitted**, so the next owners start at
    /// the last commit. Such a failure during a shutdown makes its [outcome](crate::ShutdownOutcome)
    /// incomplete, and fails a job.
    ///
    /// If only this closure stores what the handlers have acknowledged, set `enable.auto.commit=false`, and
    /// make each write through `flush_and_commit`. A plain `commit` after a write would also pass the records
    /// that have reached the buffer meanwhile.
    pub fn on_revoked<E>(
        mut self,
        closure: impl AsyncFn(BeforeReleasingPartitions) -> Result<(), E> + Send + Sync + 'static,
    ) -> Self
    where
        E: Into<HandlerError>, // to name this type, end the closure with `anyhow::Ok(())`
    {
        self.closures.revoked = Some(Closure::new(closure));
        self
    }

    /// Sets an async closure that runs instead of [`on_revoked`](Self::on_revoked) when partitions are lost,
    /// as after an expired session. Another member may own them already, so the closure should discard their
    /// state, and store nothing. A handler may still be running with one of their records. Like `on_revoked`,
    /// it hears only of partitions for which `on_assigned` has succeeded, if that is set.
    ///
    /// An error or a panic is logged and counted. The call is not repeated, and is dropped after
    /// `troupe.drain.timeout.ms`. If a partition returns sooner, its [`on_assigned`](Self::on_assigned) waits
    /// for the call.
    pub fn on_lost<E>(
        mut self,
        closure: impl AsyncFn(OwnershipLost) -> Result<(), E> + Send + Sync + 'static,
    ) -> Self
    where
        E: Into<HandlerError>, // to name this type, end the closure with `anyhow::Ok(())`
    {
        self.closures.lost = Some(Closure::new(closure));
        self
    }
}
