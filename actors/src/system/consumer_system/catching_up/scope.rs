//! Chooses the logs that a wait covers, and adds to their bounds what the member knows of their partitions.

use std::collections::BTreeSet;
use std::ops::Range;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};

use super::elections::{NewLeader, find_new_leaders};
use crate::actors::coordinator::{Assignment, DescribeAssignment};
use crate::actors::group_session::{DescribeMembership, MembershipState};
use crate::actors::stream_queue::Handling;
use crate::clients::brokers::Topics;
use crate::services::log_ends::{Bounds, Requests};
use crate::system::consumer_system::claiming::Claiming;
use crate::system::consumer_system::{ConsumerSystem, Parts};

/// Which logs to list.
#[derive(Clone)]
pub(crate) enum Scope {
    /// Stage n is the nth retry topic of each failure policy, and the fed topics of that stage. Stage 0 is
    /// all others.
    Stage(usize),
    Topics(Topics),
    Partition(TopicPartition, Requests),
}

/// Requests a [`Listing`] from the member's `ConsumerSystem`.
#[derive(Message)]
#[rtype(result = "Result<Listing, String>")]
pub(super) struct ListLogs(pub(super) Scope);

/// The bounds of the logs in a [`Scope`], and what the member knows about their partitions.
#[derive(Default)]
pub(super) struct Listing {
    pub(super) logs: OrderedMap<TopicPartition, Bounds>,
    /// For each log that ends in a gap, the offsets whose batches the cleaner has removed. No position will
    /// pass them.
    pub(super) tails: OrderedMap<TopicPartition, Range<i64>>,
    /// The leader of each log whose claim has validated its position only with an earlier leader.
    pub(super) new_leaders: OrderedMap<TopicPartition, NewLeader>,
    /// A topic or a partition that the application has named, and that does not exist.
    pub(super) missing: Option<String>,
    /// Why the offsets of partitions cannot be read or committed until an operator acts.
    pub(super) offset_refusals: OrderedMap<TopicPartition, String>,
    /// The member's partitions; `None` during a rebalance.
    pub(super) assigned: Option<BTreeSet<TopicPartition>>,
    /// Whether the member has retry topics or fed topics after those of the scope.
    pub(super) has_later_stage: bool,
    /// Only one of several brokers has named the leaders, and it may be deposed.
    pub(super) lacks_second_answer: bool,
}

impl Handler<ListLogs> for ConsumerSystem {
    type Result = ResponseFuture<Result<Listing, String>>;

    fn handle(&mut self, ListLogs(scope): ListLogs, _: &mut Self::Context) -> Self::Result {
        let claiming = self.kind.claiming().cloned();
        let tails = self.monitor.compacted_tails(&self.parts);

        Box::pin(async move {
            let claiming = claiming.ok_or("a member of a share group has no positions")?;
            let listing = list(&claiming, &scope).await?;
            Ok(Listing { tails, ..listing })
        })
    }
}

async fn list(claiming: &Claiming, scope: &Scope) -> Result<Listing, String> {
    let Some(Assignment { mut topics, partitions }) = assignment(claiming).await else {
        return Err("the member has not read its topics yet".to_owned());
    };
    let offset_refusals = claiming.brokers.offset_refusals.by_partition();
    let mut listing = Listing { assigned: partitions, offset_refusals, ..Listing::default() };

    match scope {
        Scope::Stage(stage) => {
            listing.has_later_stage = topics.iter().any(|topic| stage_of(claiming, topic) > *stage);
            topics.retain(|topic| stage_of(claiming, topic) == *stage);
        }
        Scope::Topics(chosen) => topics.retain(|topic| chosen.contains(topic)),
        Scope::Partition(key, _) => topics.retain(|topic| *topic == key.topic),
    }
    if topics.is_empty() {
        return Ok(listing);
    }

    let requests = if let Scope::Partition(_, requests) = scope { *requests } else { Requests::Own };
    let logs = claiming.log_ends.logs_of(topics.clone(), requests).await?;
    listing.lacks_second_answer = logs.lack_second_answer();

    let mut keys = Vec::new();
    for topic in &topics {
        let partitions = logs.partitions_of(topic);
        if listing.missing.is_none() {
            listing.missing = missing(claiming, topic, partitions.len() as i32);
        }
        keys.extend(partitions);
    }

    keys.retain(|key| claiming.selection.includes(key));
    if let Scope::Partition(only, _) = scope {
        keys.retain(|key| key == only);
    }
    if !claiming.config.has_group() {
        listing.assigned = Some(keys.iter().cloned().collect_tree());
    }

    listing.new_leaders = find_new_leaders(&claiming.registry, &logs, &keys).await;
    listing.logs = logs.bounds(keys).await;
    Ok(listing)
}

/// The member's topics and partitions, or `None` if it has not read its topics yet.
pub(super) async fn assignment(claiming: &Claiming) -> Option<Assignment> {
    let state = claiming.group_session.send(DescribeMembership).await.map(|membership| membership.state);
    let mut assignment = claiming.coordinator.send(DescribeAssignment).await.ok().flatten()?;

    // While the member waits for its assignment, the rebalance machine is idle. Only the session knows of
    // that rebalance.
    if matches!(state, Ok(MembershipState::Joining | MembershipState::Rebalancing)) {
        assignment.partitions = None;
    }
    Some(assignment)
}

/// The stage of a retry topic or a fed topic, or 0 for any other topic.
fn stage_of(claiming: &Claiming, topic: &str) -> usize {
    let of_retries = handling_of(claiming, topic).map_or(0, |handling| handling.stage);
    of_retries.max(claiming.fed_topics.stage_of(topic))
}

/// The settings of a topic's subscription, unless that is pulled.
pub(super) fn handling_of<'a>(parts: &'a Parts, topic: &str) -> Option<&'a Handling> {
    let handler = parts.streams.of(topic, 0).and_then(|stream| parts.handlers.get(&stream.name))?;
    Some(handler.handling())
}

/// Describes what the application has named in `topic`, but does not exist if that has `count` partitions.
fn missing(claiming: &Claiming, topic: &str, count: i32) -> Option<String> {
    if count == 0 {
        // a filter may match a topic that an ACL hides
        let is_named = claiming.streams.named().any(|(name, _)| *name == *topic);
        return is_named.then(|| format!("topic {topic}"));
    }

    let last = claiming.selection.partitions.get(topic)?.last()?;
    (*last >= count).then(|| format!("partition {last} of {topic}"))
}
