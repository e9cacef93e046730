//! Makes a job wait until the timers of durable state that could fire at its start are committed.
//!
//! Committed offsets say nothing about timers. So each member waits for those of its own partitions, and for
//! proof that the owners of the others are alive. The timers of a fed topic also need its sources, whose
//! faults therefore end the job.

use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::health::GRACE;

use super::goal::{Goal, Wait, wait_for_halt};
use super::obstacles::ObstacleTimer;
use super::scope::{Scope, handling_of};
use super::{CatchUpError, next_wait};
use crate::actors::group_session::DescribeMembership;
use crate::clients::brokers::Topics;
use crate::data::registry::OwnedPartition;
use crate::services::admin::{AdminError, KafkaAdmin};
use crate::system::consumer_system::claiming::Claiming;
use crate::system::consumer_system::{ConsumerHandle, ConsumerSystem};

/// What a claim waits for until it has committed the timers that could fire at `time`, in Unix milliseconds.
/// That includes those which its records before the offset `goal` have set.
pub(super) fn wait_for_timers(claim: &OwnedPartition, goal: i64, time: i64) -> Option<Wait> {
    if !claim.has_state() {
        return None;
    }
    let partition = &claim.topic_partition;

    // In this order, the report is at least as new as the commit of those records.
    let has_committed_records = claim.commits.committed() >= goal || claim.has_committed(claim.work_done());
    let seal = claim.committed_seal();
    let report = claim.state_report().clone();

    let committed = report.committed.filter(|committed| report.restore.is_none() && committed.seal == seal);
    let has_no_due_timer =
        committed.is_some_and(|committed| committed.first_fires_at.is_none_or(|first| first > time));
    if has_committed_records && has_no_due_timer {
        return None;
    }

    let other = || Wait::Other(format!("{partition} has not committed its due timers yet"));
    Some(wait_for_halt(claim, claim.positions.handled()).unwrap_or_else(other))
}

/// Judges the sources for which a job's timers have waited too long, although the job has finished their
/// stage.
///
/// Suppose that a job finishes `payments` at noon, and that the restore of `checkout` lasts until 12:05. Its
/// timers then wait for the payments up to 12:05, and one of those can stop its partition.
pub(super) struct StalledSources {
    goal: Goal,
    obstacle_timer: ObstacleTimer,
}

impl StalledSources {
    pub(super) fn new(member: &ConsumerHandle, sources: Topics, patience: Option<Duration>) -> Self {
        let mut goal = Goal::new(member, Scope::Topics(sources)).with_patience(patience);
        goal.require_topics();

        Self { goal, obstacle_timer: ObstacleTimer::new(patience.unwrap_or(GRACE)) }
    }

    /// Fails as the stage of the sources would, if one of them is missing, or the member's own partition is
    /// stopped or blocked.
    pub(super) async fn check(&mut self) -> Result<(), CatchUpError> {
        let waits = self.goal.check().await?;
        next_wait(&waits)?;

        self.obstacle_timer.check(self.goal.obstacles())
    }
}

/// Asks whether a partition with durable state, among these that the member has not claimed, may belong to a
/// dead member. The reply says why the job must wait.
#[derive(Message)]
#[rtype(result = "Option<String>")]
pub(super) struct FindDoubtfulOwner {
    pub(super) unclaimed: Vec<TopicPartition>,
    /// A member that was dead at the job's start has lost its session by now.
    pub(super) have_sessions_expired: bool,
}

impl Handler<FindDoubtfulOwner> for ConsumerSystem {
    type Result = ResponseFuture<Option<String>>;

    fn handle(
        &mut self,
        FindDoubtfulOwner { mut unclaimed, have_sessions_expired }: FindDoubtfulOwner,
        _: &mut Self::Context,
    ) -> Self::Result {
        let Some(claiming) = self.kind.claiming().cloned() else { return Box::pin(async { None }) };
        unclaimed.retain(|key| {
            handling_of(&claiming, &key.topic).is_some_and(|handling| handling.changelog.is_some())
        });

        Box::pin(async move { doubtful_owner(&claiming, &unclaimed, have_sessions_expired).await })
    }
}

/// A group is stable only after each of its members has responded to this member's join, so a member that was
/// killed before has lost its partitions by then. With static members, only time proves that: they return
/// without a rebalance, and outlast one.
async fn doubtful_owner(
    claiming: &Claiming,
    unclaimed: &[TopicPartition],
    have_sessions_expired: bool,
) -> Option<String> {
    let first = unclaimed.first()?;
    let doubt = |key| Some(format!("{key} may have due timers, and no member is known to fire them yet"));

    let admin = KafkaAdmin::with(claiming.client()).asking_once();
    let group = match admin.consumers(&claiming.config.group_id).await {
        Ok(Some(group)) if group.is_stable() => group,
        Ok(_) => return doubt(first),
        Err(error @ AdminError::Refused { .. }) => {
            tracing::warn!(
                %error,
                "the job leaves the timers of other members to them, although they may have crashed"
            );
            return None;
        }
        Err(error) => return Some(format!("the owner of {first} is unknown: {error}")),
    };

    if !have_sessions_expired && group.members.iter().any(|member| member.instance.is_some()) {
        return doubt(first);
    }

    let membership = claiming.group_session.send(DescribeMembership).await;
    let Some(own) = membership.ok().and_then(|membership| membership.identity) else {
        return doubt(first);
    };

    // A deposed coordinator describes the group as it was before this member joined.
    if !group.members.iter().any(|member| *member.id == *own.member_id) {
        return doubt(first);
    }

    let others = || group.members.iter().filter(|member| *member.id != *own.member_id);
    doubt(unclaimed.iter().find(|key| !others().any(|member| member.partitions.contains(key)))?)
}
