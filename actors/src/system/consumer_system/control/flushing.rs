//! Commits only the records that a flush of the application's buffer has covered.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::config::ConsumerConfig;
use tokio::sync::{Mutex, MutexGuard};

use crate::actors::offset_committer::{CommitError, CommitOutcome, FlushMark, FlushMarks, ToCommit};
use crate::base::supervise::Slot;
use crate::data::record::HandlerError;
use crate::system::consumer_system::{ConsumerSystem, Offsets, Shutdown};

/// Why `flush_and_commit` cannot protect a buffer under these settings. `None` if it can.
///
/// A buffer holds the records 100 to 149. A commit that does not wait for its flush stores offset 150, and a
/// crash then loses all fifty.
pub(crate) fn flush_refusal(config: &ConsumerConfig, has_commit_after: bool) -> Option<&'static str> {
    if !config.has_group() {
        None
    } else if config.exactly_once {
        Some(
            "flush_and_commit protects no buffer with troupe.exactly.once, because transactions commit each \
             acknowledged record; store a batch in one call of handle_gathered, or defer its records in \
             handle_partitions",
        )
    } else if config.auto_commit_enable || has_commit_after {
        Some(
            "flush_and_commit protects no buffer while commits are automatic; set enable.auto.commit=false \
             and remove commit_after, or store a batch in one call of handle_gathered",
        )
    } else {
        None
    }
}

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
    /// Automatic commits, `commit_after` and transactions would not wait for a flush. In a group with one of
    /// them, this call stores the buffer and fails, and the member then ends without a further commit.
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
        Ok(self.commit_marks(marks?).await?)
    }

    /// Begins a flush. Keep the inner result until the buffer is stored, because a refusal ends the member.
    pub(super) async fn mark_positions(&self) -> Result<Result<Vec<FlushMark>, RefusedFlush>, CommitError> {
        self.system().send(MarkPositions).await.map_err(|_| CommitError::NotRunning)
    }

    /// Commits the marks of those claims that have only moved forward since.
    pub(super) async fn commit_marks(&self, marks: Vec<FlushMark>) -> Result<CommitOutcome, CommitError> {
        self.commit_these(ToCommit::Flushed(FlushMarks::new(marks))).await
    }

    /// Returns the handle for a member that is added to this one.
    pub(crate) fn for_added_member(&self) -> Self {
        Self { system: Slot::default(), has_buffer: Arc::default(), ..self.clone() }
    }
}

/// A flush of a member that commits automatically. Its drop shuts the member down, so that also happens if
/// the flush fails, panics or is cancelled.
pub(super) struct RefusedFlush {
    why: &'static str,
    system: Slot<ConsumerSystem>,
}

impl From<RefusedFlush> for HandlerError {
    fn from(refused: RefusedFlush) -> Self {
        // A handler may return this error, and its record is not at fault.
        Self::transient(refused.why)
    }
}

impl Drop for RefusedFlush {
    fn drop(&mut self) {
        self.system.do_send(Shutdown { within: None, why: "flush_and_commit is refused" });
    }
}

/// Asks for the offset that each claim of the member and of its added members could commit now.
#[derive(Message)]
#[rtype(result = "Result<Vec<FlushMark>, RefusedFlush>")]
struct MarkPositions;

impl Handler<MarkPositions> for ConsumerSystem {
    type Result = MessageResult<MarkPositions>;

    fn handle(&mut self, _: MarkPositions, _: &mut Self::Context) -> Self::Result {
        let parts = &self.parts;

        if let Some(why) = flush_refusal(&parts.config, self.member.commit_after.is_some()) {
            tracing::error!(why, "the member commits nothing more, and ends after this flush");

            // Handlers continue to fill the buffer until the shutdown, and no flush may follow.
            parts.registry.end_commits();
            self.stop_guard.life().set_fault(why.to_owned());
            return MessageResult(Err(RefusedFlush { why, system: parts.system.clone() }));
        }

        let mut claims = parts.registry.committable();
        for member in self.member.added.known() {
            claims.extend(member.registry.committable());
        }

        MessageResult(Ok(claims.into_iter().map(FlushMark::of).collect()))
    }
}
