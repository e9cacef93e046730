//! Commits only the records that a flush of the application's buffer has covered.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::SharedSort as _;
use tokio::sync::Mutex;

use crate::actors::offset_committer::{CommitError, CommitOutcome};
use crate::base::supervise::Slot;
use crate::data::record::HandlerError;
use crate::data::registry::OwnedPartition;
use crate::system::consumer_system::{ConsumerSystem, Offsets};

/// Lets one flush of a member run at a time.
///
/// Suppose that a slow flush has taken the records before 10 out of the buffer. A second flush would find the buffer
/// empty, succeed at once, and commit 10 although nothing is stored yet.
#[derive(Clone, Debug, Default)]
pub(super) struct FlushTurns(Arc<AssertUnwindSafe<Mutex<()>>>);

impl Offsets {
    /// Calls `flush`, and then commits the records that were acknowledged before that call. Use this with
    /// `enable.auto.commit=false` if handlers collect records in a buffer, which a timer, `on_revoked` or a
    /// [job](crate::consumer_system::Job::commit_with) stores.
    ///
    /// Handlers continue during a flush, so a plain [`commit`](Self::commit) after it would also pass the records that have
    /// reached the buffer meanwhile. A crash would then lose them.
    ///
    /// `flush` must store the whole buffer, and must keep there what it could not store. A partition that has moved, or
    /// was sought or reset, during the flush is not committed.
    ///
    /// The calls of a member and of its added members take turns. So `flush` must not wait for another caller. In an actor,
    /// run a call with `actix::spawn` and not with `ctx.spawn`, or a later `ctx.wait` would suspend it during its turn.
    ///
    /// ```
    /// use std::sync::Mutex;
    /// use kafka_troupe::{HandlerResult, Offsets};
    /// # async fn insert(_: &[String]) -> std::io::Result<()> { Ok(()) }
    ///
    /// async fn store(offsets: &Offsets, buffer: &Mutex<Vec<String>>) -> HandlerResult {
    ///     let flush = || async {
    ///         let rows = buffer.lock().unwrap().clone();
    ///         insert(&rows).await?;
    ///         buffer.lock().unwrap().drain(..rows.len());
    ///         std::io::Result::Ok(())
    ///     };
    ///
    ///     offsets.flush_and_commit(flush).await?.all()?;
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    /// Returns the error of `flush`, after which nothing is committed, or that of [`commit_offsets`](Self::commit_offsets).
    pub async fn flush_and_commit<F, E>(
        &self,
        flush: impl FnOnce() -> F,
    ) -> Result<CommitOutcome, HandlerError>
    where
        F: Future<Output = Result<(), E>>,
        E: Into<HandlerError>,
    {
        let _turn = self.flush_turns.0.lock().await;

        let before = self.mark_positions().await?;
        flush().await.map_err(Into::into)?;

        // the same offset may be committable for a later claim, whose records this flush has not seen
        let after = self.mark_positions().await?;
        let covered = before.iter().filter(|mark| mark.is_ahead() && mark.is_continued_in(&after));
        let offsets: Vec<_> = covered.map(|mark| (mark.partition().clone(), mark.offset)).collect();

        Ok(self.commit_offsets(offsets).await?)
    }

    /// Returns the handle for a member that is added to this one.
    pub(crate) fn for_added_member(&self) -> Self {
        Self { system: Slot::default(), flush_turns: self.flush_turns.clone() }
    }

    async fn mark_positions(&self) -> Result<Vec<Mark>, CommitError> {
        self.system().send(MarkPositions).await.map_err(|_| CommitError::NotRunning)
    }
}

/// Asks for the offset that each claim of the member and of its added members could commit now, sorted by partition.
#[derive(Message)]
#[rtype(result = "Vec<Mark>")]
struct MarkPositions;

/// The offset that a claim could commit at one moment.
struct Mark {
    claim: Arc<OwnedPartition>,
    offset: i64,
    /// After a further reset, `offset` may lie behind other records.
    resets: u64,
}

impl Mark {
    fn of(claim: Arc<OwnedPartition>) -> Self {
        // in this order, a reset between the two reads invalidates the mark
        let resets = claim.positions.resets();
        let offset = claim.committable();

        Self { claim, offset, resets }
    }

    fn partition(&self) -> &TopicPartition {
        &self.claim.topic_partition
    }

    fn is_ahead(&self) -> bool {
        self.offset > self.claim.commits.committed()
    }

    /// Whether the claim is still among the sorted `later` marks, and has only moved forward.
    fn is_continued_in(&self, later: &[Self]) -> bool {
        let first = later.partition_point(|mark| mark.partition() < self.partition());
        let mut same_partition =
            later[first..].iter().take_while(|mark| mark.partition() == self.partition());

        same_partition.any(|mark| {
            Arc::ptr_eq(&mark.claim, &self.claim) && mark.resets == self.resets && mark.offset >= self.offset
        })
    }
}

impl Handler<MarkPositions> for ConsumerSystem {
    type Result = MessageResult<MarkPositions>;

    fn handle(&mut self, _: MarkPositions, _: &mut Self::Context) -> Self::Result {
        let mut claims = self.parts.registry.committable();
        for member in &self.added_members {
            claims.extend(member.registry.committable());
        }
        claims.shared_sort_by(|a, b| a.topic_partition.cmp(&b.topic_partition));

        MessageResult(claims.into_iter().map(Mark::of).collect())
    }
}
