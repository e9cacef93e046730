//! Commits that the application or `commit_after` requests.
//!
//! A commit is retried while the committer restarts or an added member shuts down. A running committer is
//! awaited without a timeout, because a retry would only queue behind the first commit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use actix::prelude::*;
use futures_util::future::BoxFuture;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;
use tokio::time::{Instant, sleep};

use super::buffering::Buffers;
use super::flushing::FlushTurns;
use crate::actors::offset_committer::{
    CommitError, CommitNow, CommitOutcome, CommittedOffset, OffsetCommitter, ToCommit,
};
use crate::actors::stream_queue::CommitDue;
use crate::base::supervise::Slot;
use crate::base::tasks;
use crate::data::record::Record;
use crate::data::registry::{OwnedPartition, TopicRegistry};
use crate::system::consumer_system::{ConsumerHandle, ConsumerSystem};

/// How long a commit waits for the committer to restart. Must exceed the longest restart backoff.
const RESTART_LIMIT: Duration = Duration::from_secs(10);
/// The time between two attempts during that wait.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// A cloneable handle for committing offsets.
/// [`Builder::offsets`](crate::system::consumer_system::Builder::offsets) creates it before the member
/// starts, so a handler factory can pass it to each handler.
///
/// The returned futures are `'static` and do nothing until polled. An async handler awaits them. A
/// synchronous handler spawns them in its context, with `ctx.wait` if the next record should wait for the
/// commit.
///
/// A revocation, seek or shutdown waits up to `troupe.drain.timeout.ms` for a commit that a handler awaits,
/// but not for one that it has spawned. A commit that arrives too late fails with [`CommitError::NotOwned`].
#[derive(Clone, Debug, Default)]
pub struct Offsets {
    pub(super) system: Slot<ConsumerSystem>,
    pub(super) flush_turns: FlushTurns,
    pub(super) buffers: Buffers,
    pub(super) has_buffer: Arc<AtomicBool>,
}

impl Offsets {
    pub(crate) fn system(&self) -> Slot<ConsumerSystem> {
        self.system.clone()
    }

    /// Commits the acknowledged position of every partition that is owned, or revoked but not yet released.
    /// If handlers buffer records, use [`flush_and_commit`](Self::flush_and_commit): a commit after your own
    /// flush also passes the records that were buffered during it.
    ///
    /// When a handler calls this, the position excludes the record that it is handling. The commit first
    /// waits up to 30 s for [emitted](crate::Output::emit) records, and stops before an input whose output is
    /// not stored by then.
    ///
    /// With `offsets.storage=kafka`, a failing commit makes 1 + `offsets.commit.max.retries` attempts,
    /// `offsets.channel.backoff.ms` apart, each limited by the lease and by
    /// `offsets.channel.socket.timeout.ms`.
    ///
    /// # Errors
    /// Returns [`CommitError::NotRunning`] before the start, after shutdown, or if a panicked committer is
    /// not back within 10 s. Failures of single partitions, or of only one of several members, are reported
    /// in the outcome.
    pub fn commit(&self) -> BoxFuture<'static, Result<CommitOutcome, CommitError>> {
        self.commit_these(ToCommit::Acknowledged)
    }

    /// Commits the given offsets, each the *next* offset to consume in its partition. If earlier records can
    /// still be running, use [`commit`](Self::commit), which passes none of them.
    ///
    /// An offset must lie between the committed and the delivered position.
    /// Delivery is not affected, and later commits do not lower these offsets.
    /// The commit waits up to 30 s for what the earlier records have [emitted](crate::Output::emit), and
    /// fails without it.
    ///
    /// # Errors
    /// See [`commit`](Self::commit). The outcome reports invalid offsets and [`CommitError::NotOwned`] per
    /// partition.
    pub fn commit_offsets(
        &self,
        offsets: impl IntoIterator<Item = (TopicPartition, i64)>,
    ) -> BoxFuture<'static, Result<CommitOutcome, CommitError>> {
        self.commit_these(ToCommit::Offsets(offsets.into_iter().collect_tree()))
    }

    /// Commits the record's offset + 1, which covers the record and all earlier ones in its partition.
    ///
    /// If calls can overtake each other, as with `InFlight::by_key`, the commit stops at the first record of
    /// another call that has neither finished nor committed. While 5 is running, the call for 7 commits
    /// offset 5. The call for 5 then commits 8, if 6 is done too.
    ///
    /// Succeeds without a write if a higher offset is already committed. A handler may commit its current
    /// record; if the handler then fails, the record is still retried, but it is not redelivered after a
    /// crash.
    ///
    /// # Errors
    /// Returns [`CommitError`] if the commit failed. The record may then be redelivered, here or to the next
    /// owner.
    pub fn commit_record(
        &self,
        record: &Record<impl Sized>,
    ) -> BoxFuture<'static, Result<CommittedOffset, CommitError>> {
        let offsets = self.clone();
        let partition = TopicPartition::new(record.topic(), record.partition());
        let offset = record.offset();
        let overtaking = record.claim().filter(|claim| claim.settings.has_overtaking_calls).cloned();

        Box::pin(async move {
            let next = match overtaking {
                Some(claim) => claim.declare_record(offset),
                None => offset + 1,
            };
            let outcomes = offsets.commit_offsets([(partition.clone(), next)]).await?;

            match outcomes.of(&partition.topic, partition.partition) {
                Some(Err(CommitError::Backwards { stored, .. })) => {
                    Ok(CommittedOffset { offset: *stored, written: false })
                }
                Some(outcome) => outcome.clone(),
                None => Err(CommitError::NotOwned(partition)),
            }
        })
    }

    pub(super) fn commit_these(
        &self,
        what: ToCommit,
    ) -> BoxFuture<'static, Result<CommitOutcome, CommitError>> {
        let asked = self.system.send(Commit(what));
        Box::pin(async move { asked.await.unwrap_or(Err(CommitError::NotRunning)) })
    }
}

/// Commits offsets now: see [`Offsets`].
#[derive(Message)]
#[rtype(result = "Result<CommitOutcome, CommitError>")]
pub struct Commit(pub ToCommit);

impl Handler<Commit> for ConsumerSystem {
    type Result = ResponseFuture<Result<CommitOutcome, CommitError>>;

    fn handle(&mut self, Commit(what): Commit, _: &mut Self::Context) -> Self::Result {
        let Some(claiming) = self.kind.claiming() else {
            return Box::pin(async { Err(CommitError::ShareGroup) });
        };

        let committer = claiming.committer.clone();
        let registry = Arc::clone(&claiming.registry);
        let added = self.member.added.running();

        // The application's own commit says that it is done with the pulled records that it still holds.
        if what == ToCommit::Acknowledged {
            for claim in registry.committable() {
                claim.finish_held_before(i64::MAX);
            }
        }

        Box::pin(async move {
            let own = commit_by(&committer, &what, "asked for");
            let others = tasks::join_all(added.iter().map(|member| commit_by_added(member, &what)));
            let (own, others) = tokio::join!(own, others);

            let results = Vec::from_iter(std::iter::once(own).chain(others));
            if !results.iter().flatten().any(Result::is_ok) {
                return Err(CommitError::NotRunning);
            }

            let registries = std::iter::once(&registry).chain(added.iter().map(|member| &member.registry));
            let outcomes = registries.zip(results).filter_map(|(registry, result)| match result? {
                Ok(outcome) => Some(outcome),
                Err(_) => Some(all_failed(registry, &what)),
            });
            Ok(outcomes.reduce(|all, outcome| merged(&all, &outcome)).unwrap_or_default())
        })
    }
}

/// Makes the member's next automatic commit now, and replies when that has ended. Unlike [`Commit`], it
/// passes no pulled record that the program still holds.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct CommitAutomatically;

impl Handler<CommitAutomatically> for ConsumerSystem {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, _: CommitAutomatically, _: &mut Self::Context) -> Self::Result {
        let Some(claiming) = self.kind.claiming() else { return Box::pin(async {}) };

        let committer = claiming.committer.clone();
        Box::pin(async move { drop(commit_by(&committer, &ToCommit::Acknowledged, "a job").await) })
    }
}

impl Handler<CommitDue> for ConsumerSystem {
    type Result = ();

    fn handle(&mut self, _: CommitDue, ctx: &mut Self::Context) {
        let Some(claiming) = self.kind.claiming() else { return };
        let Some(after) = claiming.commit_after.clone() else { return };
        let committer = claiming.committer.clone();

        let committing = async move {
            loop {
                after.begin();
                // the committer logs failures, and the next commit covers these records
                let _ = commit_by(&committer, &ToCommit::Acknowledged, "commit_after").await;

                if !after.is_due_again() {
                    return;
                }
            }
        };

        ctx.spawn(committing.into_actor(self));
    }
}

/// The result of one member's commit; `None` if the member has shut down and so owns nothing.
type MemberCommit = Option<Result<CommitOutcome, CommitError>>;

/// Commits through a member's committer, and retries if the committer restarts. There is no timeout here: the
/// offset stores have their own, and concurrent retries would pile up.
async fn commit_by(committer: &Slot<OffsetCommitter>, what: &ToCommit, why: &'static str) -> MemberCommit {
    let mut remaining = what.clone();
    let mut restart_wait = RestartWait::default();
    let mut outcomes: Option<CommitOutcome> = None;

    while let Some(committer) = committer.address() {
        let reply = committer.send(CommitNow { what: remaining.clone(), why }).await;

        if let Ok(outcome) = reply {
            let is_complete = !outcome.iter().any(|(_, result)| is_interrupted(result));

            // retry only interrupted partitions: repeating a finished one could request an outdated offset
            if let ToCommit::Offsets(offsets) = &mut remaining {
                offsets.retain(|key, _| outcome.of(&key.topic, key.partition).is_some_and(is_interrupted));
            }

            outcomes.get_or_insert_default().extend(outcome);
            if is_complete {
                return outcomes.map(Ok);
            }
        }

        if restart_wait.is_over() {
            return Some(outcomes.ok_or(CommitError::NotRunning));
        }
        sleep(RETRY_DELAY).await;
    }

    outcomes.map(Ok)
}

/// Whether the commit was interrupted because the offsets channel ended with its committer.
fn is_interrupted(outcome: &Result<CommittedOffset, CommitError>) -> bool {
    matches!(outcome, Err(CommitError::NotRunning))
}

/// Commits through an added member, which may shut down separately at any time.
async fn commit_by_added(member: &ConsumerHandle, what: &ToCommit) -> MemberCommit {
    let mut restart_wait = RestartWait::default();

    loop {
        let result = member.offsets().commit_these(what.clone()).await;
        if !matches!(result, Err(CommitError::NotRunning)) {
            return Some(result);
        }
        if !member.address().connected() {
            return None;
        }

        // the member is shutting down, and its committer has already stopped
        if restart_wait.is_over() {
            return Some(result);
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Limits how long to wait for an actor to restart.
#[derive(Default)]
struct RestartWait {
    since: Option<Instant>,
}

impl RestartWait {
    /// Whether the time is up. It begins with the first call.
    fn is_over(&mut self) -> bool {
        let since = self.since.get_or_insert_with(Instant::now);
        since.elapsed() >= RESTART_LIMIT
    }
}

/// The outcome for a member whose committer did not restart: every requested partition fails.
fn all_failed(registry: &TopicRegistry, what: &ToCommit) -> CommitOutcome {
    let is_requested = |claim: &OwnedPartition| match what {
        ToCommit::Acknowledged => claim.positions.acked() >= 0,
        ToCommit::Offsets(offsets) => offsets.contains_key(&claim.topic_partition),
        ToCommit::Flushed(marks) => marks.includes(claim),
    };

    let requested = registry.committable().into_iter().filter(|claim| is_requested(claim));
    requested.map(|claim| (claim.topic_partition.clone(), Err(CommitError::NotRunning))).collect()
}

/// Merges the outcomes of two members. The owner's result overrides `NotOwned`. Both may report a partition
/// that is moving between them; then the higher offset wins.
fn merged(one: &CommitOutcome, other: &CommitOutcome) -> CommitOutcome {
    let mut all: BTreeMap<&TopicPartition, &Result<CommittedOffset, CommitError>> = one.iter().collect_tree();

    for (partition, outcome) in other.iter() {
        let chosen = all.entry(partition).or_insert(outcome);
        if Precedence::of(outcome) > Precedence::of(chosen) {
            *chosen = outcome;
        }
    }

    all.into_iter().map(|(partition, outcome)| (partition.clone(), outcome.clone())).collect()
}

/// Which of two members' results for one partition is reported: the greater.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Precedence {
    NotOwned,
    Failed,
    Committed { offset: i64 },
}

impl Precedence {
    fn of(outcome: &Result<CommittedOffset, CommitError>) -> Self {
        match outcome {
            Ok(committed) => Self::Committed { offset: committed.offset },
            Err(CommitError::NotOwned(_)) => Self::NotOwned,
            Err(_) => Self::Failed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(of: impl IntoIterator<Item = (i32, Result<CommittedOffset, CommitError>)>) -> CommitOutcome {
        of.into_iter().map(|(number, outcome)| (TopicPartition::new("t", number), outcome)).collect()
    }

    #[test]
    fn the_owners_result_wins_in_either_merge_order() {
        let partition = |number| TopicPartition::new("t", number);
        let stored = |offset| Ok(CommittedOffset { offset, written: true });
        let not_owned = |number| Err(CommitError::NotOwned(partition(number)));
        let fenced = |number| Err(CommitError::Fenced(partition(number)));
        let one =
            outcome([(0, stored(7)), (1, not_owned(1)), (2, not_owned(2)), (3, fenced(3)), (5, stored(4))]);
        let other = outcome([
            (0, not_owned(0)),
            (1, stored(3)),
            (2, not_owned(2)),
            (3, not_owned(3)),
            (5, stored(5)),
        ]);
        let all =
            outcome([(0, stored(7)), (1, stored(3)), (2, not_owned(2)), (3, fenced(3)), (5, stored(5))]);
        assert_eq!(merged(&one, &other), all);
        assert_eq!(merged(&other, &one), all);
    }
}
