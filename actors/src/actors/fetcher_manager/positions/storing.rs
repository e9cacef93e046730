//! Stores a new position through the offset committer, and reports what it skips.

use std::sync::Arc;

use actix::dev::ToEnvelope;
use actix::{Actor, Handler};
use futures_util::future::BoxFuture;

use super::ResolveError;
use crate::actors::offset_committer::{CommitError, CommitReset};
use crate::base::supervise::Slot;
use crate::data::decisions::report_reset;
use crate::data::registry::{NO_EPOCH, OwnedPartition};

/// A handle that sends [`CommitReset`] to the offset committer.
#[derive(Clone)]
pub struct ResetStore(Arc<dyn Fn(CommitReset) -> BoxFuture<'static, Result<i64, CommitError>> + Send + Sync>);

impl ResetStore {
    /// Creates a handle to the current actor in `slot`, which stays valid across restarts.
    pub(crate) fn slot<A>(slot: Slot<A>) -> Self
    where
        A: Handler<CommitReset>,
        A::Context: ToEnvelope<A, CommitReset>,
    {
        Self(Arc::new(move |reset| {
            let answer = slot.send(reset);
            Box::pin(async move { answer.await.unwrap_or(Err(CommitError::NotRunning)) })
        }))
    }
}

impl<A> From<actix::Addr<A>> for ResetStore
where
    A: Actor + Handler<CommitReset>,
    A::Context: ToEnvelope<A, CommitReset>,
{
    fn from(addr: actix::Addr<A>) -> Self {
        let slot = Slot::default();
        slot.set(addr);
        Self::slot(slot)
    }
}

/// The result of a reset, which takes effect once it is stored.
pub(in super::super) struct NewPosition {
    pub(super) old: i64,
    pub(super) offset: i64,
    pub(super) why: String,
    /// The group was already reading the partition, so this is not its first position.
    pub(super) was_read: bool,
    /// How many offsets are skipped, if that is known, including those that retention deleted unread.
    pub(super) skipped: Option<i64>,
    /// How many offsets follow the position, if the policy is to start at the beginning.
    pub(super) backlog: Option<i64>,
    /// After a truncation, the number of fetched offsets that the log has lost.
    pub(super) lost: Option<i64>,
    /// The latest leader epoch that a record before the position can have, or `NO_EPOCH`.
    pub(super) epoch: i32,
}

/// Stores a position, and reports it.
pub(super) async fn persist(
    store: &ResetStore,
    claim: &Arc<OwnedPartition>,
    incarnation: u64,
    position: NewPosition,
) -> Result<(), ResolveError> {
    let NewPosition { old, offset, ref why, was_read, skipped, backlog, lost, epoch, .. } = position;
    let key = &claim.topic_partition;

    // An earlier attempt that got no answer may have been stored. It wins if its target is lower.
    let new = claim.commits.unanswered_reset(old).map_or(offset, |earlier| earlier.min(offset));
    let skipped = skipped.map(|skipped| (skipped - (offset - new)).max(0));

    // The first position in a group that had read nothing is no skip.
    let skips = lost.is_none() && skipped != Some(0) && (was_read || claim.has_history);

    // A skip is reported before it is stored: the next owner could not report it if this claim ended in
    // between.
    if skips && let Some(unreported) = claim.problems.note_skip(new, skipped.unwrap_or(0)) {
        tracing::warn!(
            partition = %key,
            old,
            new,
            skipped = skipped.and(Some(unreported)),
            why,
            "position reset"
        );
    }

    report_reset(key, new, why);

    if lost.is_some() {
        claim.actor.log_truncated();
    }

    claim.evidence.resetting(new, (epoch != NO_EPOCH).then_some(epoch));
    let reset = CommitReset { partition: Arc::clone(claim), instead_of: old, topic: incarnation, offset };
    let failed = |error: CommitError| ResolveError::retry(format!("cannot store position: {error}"));
    let stored = (store.0)(reset).await.map_err(failed)?;
    claim.problems.end_skip();

    let may_have_lost_offset = claim.has_history && !claim.log.has_appeared() && backlog > Some(0);
    match lost {
        // A chunk was in transit or another client committed, so the truncation check must be repeated.
        Some(_) if stored > offset => {
            return Err(ResolveError::retry(format!("{why}; the position is now {stored}")));
        }
        Some(lost) => tracing::warn!(partition = %key, old, new = stored, lost, why, "position reset"),
        None if stored != new => {
            tracing::warn!(
                partition = %key,
                stored,
                "an offset that was stored meanwhile replaces the reset"
            );
        }
        // This was logged above.
        None if skips => {}
        None if was_read => {
            tracing::warn!(partition = %key, old, new, skipped, backlog, why, "position reset");
        }
        None if may_have_lost_offset => tracing::warn!(
            partition = %key,
            new,
            backlog,
            why,
            "the group has read before, but has no offset here; if its offset has expired, records repeat"
        ),
        None => tracing::info!(partition = %key, new, skipped, backlog, why, "position reset"),
    }

    Ok(())
}
