//! Watches a member for the faults that no single actor can see.
//!
//! | Check | Finds |
//! |---|---|
//! | [`stuck`] | A call of the application that does not return |
//! | [`stalls`] | A partition that has lag, and receives no records |
//! | [`tails`] | For that check, the logs whose last batches the cleaner has removed |
//! | [`settling`] | A partition that has work and finishes none, whatever the reason |
//! | [`named_topics`] | Missing topics, and co-partitioned topics that are separated |
//! | [`given_up`] | A high rate of skipped and dead-lettered records, which it only logs |
//! | [`open_transactions`] | A partition that waits for another producer's transaction |
//! | [`uncommitted`] | A member that never commits |
//!
//! `services::log_ends` keeps the end offsets fresh, on which these checks rely. All of them run on timers of
//! the `ConsumerSystem`, and read the registry, so they also work while a handler blocks its thread.
//! [`other_groups`] tells a stream whether another group reads a retry that the stream has found.

mod given_up;
mod named_topics;
pub(super) mod open_transactions;
mod other_groups;
mod settling;
mod stalls;
mod stuck;
mod tails;
mod uncommitted;

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::health::Fault;
use kafka_troupe_proto::schemas::status::v1::OwnedPartition;

use super::kind::MemberKind;
use super::life::Life;
use super::{ConsumerSystem, Parts, Status};
use crate::services::log_ends::Tails;
use named_topics::NamedTopics;
use other_groups::OtherGroups;
use settling::{Settling, Unsettled};
use stalls::Stalls;
use stuck::StuckHandlers;
use uncommitted::Uncommitted;

/// The context of the actor that owns the [`Monitor`].
type Ctx = Context<ConsumerSystem>;

/// The state of all checks.
#[derive(Default)]
pub(super) struct Monitor {
    stuck: StuckHandlers,
    stalls: Stalls,
    settling: Settling,
    topics: NamedTopics,
    uncommitted: Uncommitted,
    other_groups: OtherGroups,
}

impl Monitor {
    /// Starts the checks that need no connection. Most are about claims, which a share group lacks.
    pub(super) fn start(parts: &Parts, kind: &MemberKind, ctx: &mut Ctx) {
        StuckHandlers::watch(parts, ctx);
        NamedTopics::watch_subscribed(parts, ctx);
        given_up::watch(ctx);

        let Some(claiming) = kind.claiming() else { return };
        Stalls::watch(Arc::clone(claiming), ctx);
        Settling::watch(ctx);
        NamedTopics::watch_co_partitioned(Arc::clone(claiming), ctx);
        open_transactions::watch(ctx);
        Uncommitted::watch(Arc::clone(claiming), ctx);

        let claiming = Arc::clone(claiming);
        ctx.spawn(fut::wrap_future(async move {
            claiming.log_ends.keep_lag_fresh(&|topic| claiming.reads_committed(topic)).await;
        }));
    }

    /// Makes a last check while the member still has its partitions.
    pub(super) fn begin_shutdown(&mut self, kind: &MemberKind, life: &Life) {
        if let Some(claiming) = kind.claiming() {
            self.uncommitted.update(claiming, life);
        }
    }

    /// Logs what the next start will repeat.
    pub(super) fn end_shutdown(&self, kind: &MemberKind) {
        if let Some(claiming) = kind.claiming() {
            self.uncommitted.log_at_end(claiming);
        }
    }

    /// Starts the checks that ask the brokers, which the member knows once it has joined.
    pub(super) fn start_after_join(parts: &Parts, ctx: &mut Ctx) {
        NamedTopics::watch_letter_topics(parts, ctx);
    }

    /// Restarts the time without progress of a partition whose position the application or an operator has
    /// changed.
    pub(super) fn position_changed(&mut self, partition: &TopicPartition) {
        self.settling.forget(partition);
    }

    /// Reports the partition as unfetched if it is stalled.
    pub(super) fn add_stall(&self, partition: &mut OwnedPartition) {
        self.stalls.add_to(partition);
    }

    /// The last failure of a partition since its last progress. A restart may have cleared that from the
    /// claim.
    pub(super) fn last_cause(&self, parts: &Parts, partition: &TopicPartition) -> Option<&str> {
        self.settling.last_cause(parts, partition)
    }

    /// What the checks have found, for a status that is taken at `taken_ms`.
    pub(super) fn findings(&self, parts: &Parts, taken_ms: i64) -> Findings {
        Findings {
            of_topics: self.topics.fault(),
            missing_topics: self.topics.missing(),
            stuck: self.stuck.faults(taken_ms),
            unsettled: self.settling.describe(parts, taken_ms),
            never_committed: self.uncommitted.overdue(),
        }
    }

    /// The offsets at the ends of logs from which the cleaner has removed all batches.
    pub(super) fn compacted_tails(&self, parts: &Parts) -> Tails {
        self.stalls.compacted_tails(parts)
    }
}

/// What the [`Monitor`] adds to a status.
pub(super) struct Findings {
    /// A subscribed topic is missing, or co-partitioned topics are separated.
    of_topics: Option<Fault>,
    missing_topics: Vec<String>,
    stuck: Vec<Fault>,
    unsettled: Unsettled,
    never_committed: Option<Duration>,
}

impl Findings {
    /// Completes a status that has the replies of all actors, and the faults of its partitions.
    pub(super) fn add_to(self, status: &mut Status, fault_of_group: Option<Fault>) {
        // a broker group has its own report of a denied topic
        status.faults.extend(fault_of_group.or(self.of_topics));
        status.missing_topics = self.missing_topics;
        status.faults.extend(self.stuck);
        status.never_committed = self.never_committed;

        self.unsettled.add_to(status);
    }
}
