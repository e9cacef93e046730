//! Commits that the application or `commit_after` requests.
//!
//! A commit is retried while the committer restarts or an added member shuts down. A running committer is awaited
//! without a timeout, because a retry would only queue behind the first commit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use futures_util::future::BoxFuture;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;
use tokio::time::{Instant, sleep};

use crate::actors::offset_committer::{
    CommitError, CommitNow, CommitOutcome, CommittedOffset, OffsetCommitter, ToCommit,
};
use crate::actors::stream_queue::CommitDue;
use crate::base::mailbox::Address;
use crate::base::supervise::Slot;
use crate::base::tasks;
use crate::data::record::Record;
use crate::data::registry::{OwnedPartition, TopicRegistry};
use crate::system::consumer_system::{Commit, ConsumerHandle, ConsumerSystem};

/// How long a commit waits for the committer to restart. Must exceed the longest restart backoff.
const RESTARTED: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_millis(20);

/// A cloneable handle for committing offsets. [`Builder::offsets`](crate::system::consumer_system::Builder::offsets) creates it before the
/// member starts, so a handler factory can pass it to each handler.
///
/// The returned futures are `'static` and do nothing until polled. An async handler awaits them. A synchronous handler
/// spawns them in its context, with `ctx.wait` if the next record should wait for the commit.
///
/// A revocation, seek or shutdown waits up to `troupe.drain.timeout.ms` for a commit that a handler awaits, but not for
/// one that it has spawned. A commit that arrives too late fails with [`CommitError::NotOwned`].
#[derive(Clone, Debug, Default)]
pub struct Offsets {
    system: Slot<ConsumerSystem>,
}

impl Offsets {
    /// Connects this handle and its clones to the system.
    pub(crate) fn set(&self, system: Address<ConsumerSystem>) {
        self.system.put(system);
    }

    pub(crate) fn system(&self) -> Slot<ConsumerSystem> {
        self.system.clone()
    }

    /// Commits the acknowledged position of every partition that is owned, or revoked but not yet released. When a
    /// handler calls this, the position excludes the record that it is handling. The commit first waits up to 30 s for
    /// [emitted](crate::Output::emit) records, and stops before an input whose output is not stored by then.
    ///
    /// With `offsets.storage=kafka`, a failing commit makes 1 + `offsets.commit.max.retries` attempts,
    /// `offsets.channel.backoff.ms` apart, each limited by the lease and by `offsets.channel.socket.timeout.ms`.
    ///
    /// # Errors
    /// Returns [`CommitError::NotRunning`] before the start, after shutdown, or if a panicked committer is not back
    /// within 10 s. Failures of single partitions, or of only one of several members, are reported in the outcome.
    pub fn commit(&self) -> BoxFuture<'static, Result<CommitOutcome, CommitError>> {
        self.commit_these(ToCommit::Acknowledged)
    }

    /// Commits the given offsets, each the *next* offset to consume in its partition. An offset must lie between the
    /// committed and the delivered position. Delivery is not affected, and later commits do not lower these offsets.
    /// The commit waits up to 30 s for what the earlier records have [emitted](crate::Output::emit), and fails without it.
    ///
    /// # Errors
    /// See [`commit`](Self::commit). The outcome reports invalid offsets and [`CommitError::NotOwned`] per partition.
    pub fn commit_offsets(
        &self,
        offsets: impl IntoIterator<Item = (TopicPartition, i64)>,
    ) -> BoxFuture<'static, Result<CommitOutcome, CommitError>> {
        self.commit_these(ToCommit::Offsets(offsets.into_iter().collect_tree()))
    }

    /// Commits the record's offset + 1, which covers the record and all earlier ones in its partition. Succeeds without
    /// a write if a higher offset is already committed. A handler may commit its current record; if the handler then
    /// fails, the record is still retried, but it is not redelivered after a crash.
    ///
    /// # Errors
    /// Returns [`CommitError`] if the commit failed. The record may then be redelivered, here or to the next owner.
    pub fn commit_record(
        &self,
        record: &Record<impl Sized>,
    ) -> BoxFuture<'static, Result<CommittedOffset, CommitError>> {
        let partition = TopicPartition::new(record.topic(), record.partition());
        let committing = self.commit_offsets([(partition.clone(), record.offset() + 1)]);
        Box::pin(async move {
            match committing.await?.of(&partition.topic, partition.partition) {
                Some(Err(CommitError::Backwards { stored, .. })) => {
                    Ok(CommittedOffset { offset: *stored, written: false })
                }
                Some(outcome) => outcome.clone(),
                None => Err(CommitError::NotOwned(partition)),
            }
        })
    }

    fn commit_these(&self, what: ToCommit) -> BoxFuture<'static, Result<CommitOutcome, CommitError>> {
        let asked = self.system.send(Commit(what));
        Box::pin(async move { asked.await.unwrap_or(Err(CommitError::NotRunning)) })
    }
}

impl Handler<Commit> for ConsumerSystem {
    type Result = ResponseFuture<Result<CommitOutcome, CommitError>>;

    fn handle(&mut self, Commit(what): Commit, _: &mut Self::Context) -> Self::Result {
        #[cfg(feature = "share")]
        if self.parts.sharing.is_some() {
            return Box::pin(async { Err(CommitError::ShareGroup) });
        }
        self.forget_ended();
        let (committer, registry) = (self.parts.committer.clone(), Arc::clone(&self.parts.registry));
        let added = self.added.clone();
        Box::pin(async move {
            let own = commit_by(&committer, &what, "asked for");
            let (own, answers) =
                tokio::join!(own, tasks::join_all(added.iter().map(|member| commit_by_added(member, &what))));
            let registries = std::iter::once(&registry).chain(added.iter().map(|member| &member.registry));
            let answers = registries.zip(std::iter::once(own).chain(answers));
            let answers: Vec<_> = answers.filter_map(|(its, answer)| Some((its, answer?))).collect();
            if answers.iter().all(|(_, answer)| answer.is_err()) {
                return Err(CommitError::NotRunning);
            }
            let outcomes =
                answers.into_iter().map(|(its, answer)| answer.unwrap_or_else(|_| failed(its, &what)));
            Ok(outcomes.reduce(|all, outcome| merged(&all, &outcome)).unwrap_or_default())
        })
    }
}

impl Handler<CommitDue> for ConsumerSystem {
    type Result = ();

    fn handle(&mut self, _: CommitDue, ctx: &mut Self::Context) {
        let Some(after) = self.parts.commit_after.clone() else { return };
        let committer = self.parts.committer.clone();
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
type Answer = Option<Result<CommitOutcome, CommitError>>;

/// Commits through a member's committer, and retries if the committer restarts. There is no timeout here: the offset
/// stores have their own, and concurrent retries would pile up.
async fn commit_by(committer: &Slot<OffsetCommitter>, what: &ToCommit, why: &'static str) -> Answer {
    let (mut left, mut restart_wait) = (what.clone(), RestartWait::default());
    let mut done: Option<CommitOutcome> = None;
    while let Some(committer) = committer.address() {
        if let Ok(outcome) = committer.send(CommitNow { what: left.clone(), why }).await {
            let is_whole = !outcome.iter().any(|(_, outcome)| is_cut_off(outcome));
            if let ToCommit::Offsets(offsets) = &mut left {
                // retry only interrupted partitions: repeating a finished one could request an outdated offset
                offsets.retain(|it, _| outcome.of(&it.topic, it.partition).is_some_and(is_cut_off));
            }
            done.get_or_insert_default().extend(outcome);
            if is_whole {
                return done.map(Ok);
            }
        }
        if !restart_wait.lasts().await {
            return Some(done.ok_or(CommitError::NotRunning));
        }
    }
    done.map(Ok)
}

/// Whether the commit was interrupted because the offsets channel ended with its committer.
fn is_cut_off(outcome: &Result<CommittedOffset, CommitError>) -> bool {
    matches!(outcome, Err(CommitError::NotRunning))
}

/// Commits through an added member, which may shut down separately at any time.
async fn commit_by_added(member: &ConsumerHandle, what: &ToCommit) -> Answer {
    let mut restart_wait = RestartWait::default();
    loop {
        match member.offsets().commit_these(what.clone()).await {
            Err(CommitError::NotRunning) if !member.address().connected() => return None,
            // the member is shutting down, and its committer has already stopped
            Err(CommitError::NotRunning) if restart_wait.lasts().await => {}
            outcome => return Some(outcome),
        }
    }
}

/// Limits how long to wait for an actor to restart.
#[derive(Default)]
struct RestartWait {
    since: Option<Instant>,
}

impl RestartWait {
    /// Sleeps before the next attempt, or returns `false` if the time is up.
    async fn lasts(&mut self) -> bool {
        let lasts = self.since.get_or_insert_with(Instant::now).elapsed() < RESTARTED;
        if lasts {
            sleep(RETRY).await;
        }
        lasts
    }
}

/// The outcome for a member whose committer did not restart: every requested partition fails.
fn failed(registry: &TopicRegistry, what: &ToCommit) -> CommitOutcome {
    let is_asked_for = |it: &OwnedPartition| match what {
        ToCommit::Acknowledged => it.positions.acked() >= 0,
        ToCommit::Offsets(offsets) => offsets.contains_key(&it.topic_partition),
    };
    let its = registry.committable().into_iter().filter(|it| is_asked_for(it));
    its.map(|it| (it.topic_partition.clone(), Err(CommitError::NotRunning))).collect()
}

/// Merges the outcomes of two members. The owner's result overrides `NotOwned`. Both may report a partition that is
/// moving between them; then the higher offset wins.
fn merged(one: &CommitOutcome, other: &CommitOutcome) -> CommitOutcome {
    let mut all: BTreeMap<&TopicPartition, &Result<CommittedOffset, CommitError>> = one.iter().collect_tree();
    for (partition, outcome) in other.iter() {
        let known = all.entry(partition).or_insert(outcome);
        if weight(outcome) > weight(known) {
            *known = outcome;
        }
    }
    all.into_iter().map(|(partition, outcome)| (partition.clone(), outcome.clone())).collect()
}

fn weight(outcome: &Result<CommittedOffset, CommitError>) -> (u8, i64) {
    match outcome {
        Ok(committed) => (2, committed.offset),
        Err(CommitError::NotOwned(_)) => (0, 0),
        Err(_) => (1, 0),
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
