//! Commits only the records that a flush of the application's buffer has covered.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use actix::prelude::*;
use tokio::sync::{Mutex, MutexGuard};

use crate::actors::offset_committer::{CommitError, CommitOutcome, Mark, Marks, ToCommit};
use crate::base::supervise::Slot;
use crate::data::hazards::Hazard;
use crate::data::record::HandlerError;
use crate::system::consumer_system::{ConsumerSystem, Offsets};

/// Lets one flush of a buffer run at a time.
///
/// Suppose that a slow flush has taken the records before 10 out of the buffer. A second flush would find the
/// buffer empty, succeed at once, and commit 10 although nothing is stored yet.
#[derive(Clone, Debug, Default)]
pub(super) struct FlushTurns(Arc<AssertUnwindSafe<Mutex<()>>>);

impl FlushTurns {
    pub(super) async fn wait(&self) -> MutexGuard<'_, ()> {
        self.0.lock().await
    }
}

impl Offsets {
    /// Calls `flush`, and then commits the records that were acknowledged before that call, **in all
    /// partitions of the member**. If each actor or loop has a buffer of its own, use
    /// [`for_buffer`](Self::for_buffer), or one buffer's flush commits the records of the others.
    ///
    /// Use this with `enable.auto.commit=false` if handlers collect records in a buffer, which a timer,
    /// `on_revoked` or a [job](crate::consumer_system::Job::commit_with) stores.
    ///
    /// Handlers continue during a flush, so a plain [`commit`](Self::commit) after it would also pass the
    /// records that have reached the buffer meanwhile. A crash would then lose them.
    ///
    /// `flush` must store the whole buffer, and must keep there what it could not store. A partition that has
    /// moved, or was sought or reset, during the flush is not committed.
    ///
    /// Automatic commits and `troupe.exactly.once` do not wait for any flush, so the member warns of them.
    ///
    /// The calls of a member and of its added members take turns. So `flush` must not wait for another
    /// caller. In an actor, run a call with `actix::spawn` and not with `ctx.spawn`, or a later `ctx.wait`
    /// would suspend it during its turn.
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
    /// Returns the error of `flush`, after which nothing is committed, or that of
    /// [`commit_offsets`](Self::commit_offsets). In a function that returns `anyhow::Result`, convert it with
    /// [`HandlerError::into_error`].
    pub async fn flush_and_commit<F, E>(
        &self,
        flush: impl FnOnce() -> F,
    ) -> Result<CommitOutcome, HandlerError>
    where
        F: Future<Output = Result<(), E>>,
        E: Into<HandlerError>,
    {
        let _turn = self.flush_turns.wait().await;

        let marks = self.mark_positions().await?;
        flush().await.map_err(Into::into)?;
        Ok(self.commit_marks(marks).await?)
    }

    pub(super) async fn mark_positions(&self) -> Result<Vec<Mark>, CommitError> {
        self.system().send(MarkPositions).await.map_err(|_| CommitError::NotRunning)
    }

    /// Commits the marks of those claims that have only moved forward since.
    pub(super) async fn commit_marks(&self, marks: Vec<Mark>) -> Result<CommitOutcome, CommitError> {
        self.commit_these(ToCommit::Flushed(Marks::new(marks))).await
    }

    /// Returns the handle for a member that is added to this one.
    pub(crate) fn for_added_member(&self) -> Self {
        Self { system: Slot::default(), ..self.clone() }
    }
}

/// Asks for the offset that each claim of the member and of its added members could commit now.
#[derive(Message)]
#[rtype(result = "Vec<Mark>")]
struct MarkPositions;

impl Handler<MarkPositions> for ConsumerSystem {
    type Result = MessageResult<MarkPositions>;

    fn handle(&mut self, _: MarkPositions, _: &mut Self::Context) -> Self::Result {
        let parts = &self.parts;
        if parts.config.exactly_once {
            parts.hazards.report(Hazard::FlushWithTransactions, None);
        } else if parts.commits_automatically() && parts.config.has_group() {
            parts.hazards.report(Hazard::FlushWithAutomaticCommits, None);
        }

        let mut claims = parts.registry.committable();
        for member in &self.added_members {
            claims.extend(member.registry.committable());
        }

        MessageResult(claims.into_iter().map(Mark::of).collect())
    }
}
