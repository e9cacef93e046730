//! Asks the leaders where the logs of a member's subscriptions start and end.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use actix::prelude::*;
use futures_util::future::join_all;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::group::start::TopicIdentity;

use super::elections::{NewLeader, ask_for_epoch_ends};
use super::sharing::SharedListings;
use crate::actors::coordinator::{Assignment, DescribeAssignment};
use crate::actors::group_session::{DescribeMembership, MembershipState};
use crate::actors::stream_queue::Handling;
use crate::clients::brokers::{Acl, BrokerAddress, ClusterClient, LeaderConnection, Leaders, Listed, Topics};
use crate::services::admin::KafkaAdmin;
use crate::services::topic_metadata::PollNow;
use crate::system::consumer_system::claiming::Claiming;
use crate::system::consumer_system::{ConsumerSystem, Parts};

/// Which logs to list.
#[derive(Clone)]
pub(crate) enum Scope {
    /// Stage n is the nth retry topic of each failure policy, and the fed topics of that stage. Stage 0 is
    /// all others.
    Stage(usize),
    Topics(Topics),
    Partition(TopicPartition),
}

/// A log's start and high watermark, or why they are unknown.
pub(super) type Bounds = Result<Range<i64>, String>;

/// Requests a [`Listing`] from the member's `ConsumerSystem`.
#[derive(Message)]
#[rtype(result = "Result<Listing, String>")]
pub(super) struct ListLogs {
    pub(super) scope: Scope,
    /// The requests that a [`Scope::Partition`] shares with the other partitions of its topic.
    pub(super) shared: Option<SharedListings>,
}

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
}

impl Handler<ListLogs> for ConsumerSystem {
    type Result = ResponseFuture<Result<Listing, String>>;

    fn handle(&mut self, ListLogs { scope, shared }: ListLogs, _: &mut Self::Context) -> Self::Result {
        let claiming = self.kind.claiming().cloned();
        let tails = self.monitor.compacted_tails(&self.parts);
        let client = self.monitor.offsets_client();

        Box::pin(async move {
            let claiming = claiming.ok_or("a member of a share group has no positions")?;
            let listing = list(&claiming, &client, &scope, shared.as_ref()).await?;
            Ok(Listing { tails, ..listing })
        })
    }
}

/// The partitions whose bounds one broker is asked for.
struct LeaderRequest<'a> {
    leader: &'a BrokerAddress,
    keys: Vec<TopicPartition>,
    /// The partitions whose claims follow an earlier leader.
    elected: Vec<(TopicPartition, NewLeader)>,
}

pub(super) async fn list(
    claiming: &Claiming,
    client: &ClusterClient,
    scope: &Scope,
    shared: Option<&SharedListings>,
) -> Result<Listing, String> {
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
        Scope::Partition(key) => topics.retain(|topic| *topic == key.topic),
    }
    if topics.is_empty() {
        return Ok(listing);
    }

    let find_leaders = async { client.clone().leaders(topics.clone(), BTreeSet::new()).await };
    let leaders = match shared {
        Some(shared) => shared.leaders(find_leaders).await?,
        None => find_leaders.await?,
    };

    let mut keys = Vec::new();
    for topic in &topics {
        // either count can be stale
        let registered = claiming.registry.partition_count(topic).map_or(0, |count| count.get() as usize);
        let count = registered.max(leaders.partitions_of(topic)) as i32;

        if listing.missing.is_none() {
            listing.missing = missing(claiming, topic, count);
        }
        keys.extend((0..count).map(|number| TopicPartition::new(Arc::clone(topic), number)));
    }

    keys.retain(|key| claiming.selection.includes(key));
    if let Scope::Partition(only) = scope {
        keys.retain(|key| key == only);
    }
    if !claiming.config.has_group() {
        listing.assigned = Some(keys.iter().cloned().collect_tree());
    }

    let mut by_leader = OrderedMap::new();
    for key in keys {
        match check_topic_id(claiming, &leaders, &key).and_then(|()| leaders.broker_of(&key)) {
            Ok((led, leader)) => {
                let empty = LeaderRequest { leader, keys: Vec::new(), elected: Vec::new() };
                let request = by_leader.entry(leader.id).or_insert(empty);

                if let Some(epoch) = led.epoch
                    && let Some(claim) = claiming.registry.get(&key)
                    && let Some(new_leader) = NewLeader::of(&claim, epoch)
                {
                    request.elected.push((key.clone(), new_leader));
                }
                request.keys.push(key);
            }
            Err(why) => {
                listing.logs.insert(key, Err(why));
            }
        }
    }

    let requests = by_leader
        .values_mut()
        .map(|request| ask_for_epoch_ends(client, request.leader, &mut request.elected));
    join_all(requests).await;
    for request in by_leader.values_mut() {
        listing.new_leaders.extend(request.elected.drain(..));
    }

    let requests = by_leader.into_values().map(async |request| match (shared, scope) {
        (Some(shared), Scope::Partition(key)) => {
            let ask = async {
                let keys = claims_led_by(claiming, &leaders, request.leader, key);
                ask_leader(client, request.leader, keys).await.into_iter().collect_tree()
            };
            vec![(key.clone(), shared.bounds(request.leader.id, key, ask).await)]
        }
        _ => ask_leader(client, request.leader, request.keys).await,
    });
    let responses = join_all(requests).await;
    listing.logs.extend(responses.into_iter().flatten());
    Ok(listing)
}

/// The partition `key`, and the member's other partitions of its topic that `leader` leads.
fn claims_led_by(
    parts: &Parts,
    leaders: &Leaders,
    leader: &BrokerAddress,
    key: &TopicPartition,
) -> Vec<TopicPartition> {
    let is_led = |other: &TopicPartition| leaders.of(other).is_ok_and(|led| led.broker == leader.id);
    let others = parts.registry.matching(|claim| {
        let other = &claim.topic_partition;
        other.topic == key.topic && other != key && is_led(other)
    });

    others.iter().map(|claim| claim.topic_partition.clone()).chain([key.clone()]).collect()
}

/// The member's topics and partitions, or `None` if it has not read its topics yet.
async fn assignment(claiming: &Claiming) -> Option<Assignment> {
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

/// Fails if the claim's position is one of another topic with the same name.
fn check_topic_id(claiming: &Claiming, leaders: &Leaders, key: &TopicPartition) -> Result<(), String> {
    let claimed = claiming.registry.get(key).and_then(|claim| claim.evidence.stamp()?.topic);

    match (claimed, leaders.topic_id(&key.topic)) {
        (Some(TopicIdentity::Id(claimed)), Some(current)) if claimed != current => {
            claiming.metadata.do_send(PollNow);
            Err("the topic was recreated".to_owned())
        }
        _ => Ok(()),
    }
}

async fn ask_leader(
    client: &ClusterClient,
    leader: &BrokerAddress,
    keys: Vec<TopicPartition>,
) -> Vec<(TopicPartition, Bounds)> {
    let requests =
        |connection| async { LeaderConnection { connection, read_committed: false }.bounds(&keys).await };
    let listed = client.ask(leader, requests).await;

    let bounds = |key: &TopicPartition| {
        let [starts, ends] = listed.as_ref().map_err(ToString::to_string)?;
        let start = listed_offset(starts, key)?;
        let end = listed_offset(ends, key)?;
        Ok(start..end)
    };
    keys.iter().map(|key| (key.clone(), bounds(key))).collect()
}

fn listed_offset(listed: &Listed, key: &TopicPartition) -> Result<i64, String> {
    let listed = listed.get(key).ok_or("ListOffsets omitted the partition")?;
    listed.error.ok().map_err(|error| Acl::Describe.explain(error, &key.topic))?;
    listed.offset.ok_or_else(|| "ListOffsets returned no offset".to_owned())
}

/// Requests a setting of a topic. The reply is `None` if the brokers do not report it.
#[derive(Message)]
#[rtype(result = "Option<String>")]
pub(crate) struct ReadTopicSetting {
    pub(crate) topic: Arc<str>,
    pub(crate) key: &'static str,
}

impl Handler<ReadTopicSetting> for ConsumerSystem {
    type Result = ResponseFuture<Option<String>>;

    fn handle(
        &mut self,
        ReadTopicSetting { topic, key }: ReadTopicSetting,
        _: &mut Self::Context,
    ) -> Self::Result {
        let admin = KafkaAdmin::with(self.parts.client()).asking_once();
        Box::pin(async move { admin.topic_setting(&topic, key).await.ok()? })
    }
}
