//! Reads the group: members from ZooKeeper, each read and watched in one operation; topics and brokers from their
//! [source](super::topics).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::try_join_all;
use kafka_troupe_proto::config::{AssignmentStrategy, ConsumerConfig, Coordination};
use kafka_troupe_proto::group::bridge::{MARKER, Marker, marker_path};
use kafka_troupe_proto::group::{GroupSnapshot, Member};
use kafka_troupe_proto::zk::registration::{Registration, Subscription};
use kafka_troupe_proto::zk::topic_filter::TopicFilterError;

use super::cluster::ClusterCheck;
use super::topics::{Reading, Source, Topic};
use super::{CoordinatorParts, Znodes};
use crate::clients::brokers::BrokerAddress;
use crate::clients::zookeeper::ZkError;
use crate::data::lease::SessionEpoch;

/// The result of one group read.
pub(super) struct Read {
    pub(super) snapshot: GroupSnapshot,
    pub(super) brokers: Vec<BrokerAddress>,
    /// The topics that affect this member's assignment.
    pub(super) topics: BTreeMap<Arc<str>, Topic>,
    /// Whether any member subscribes with a filter, so that the list of topics matters.
    pub(super) filtered: bool,
    /// The marker of a group that has moved to the brokers. Only a bridge reads such a group successfully.
    pub(super) marker: Option<Marker>,
}

impl Read {
    fn new(
        members: Vec<Member>,
        brokers: Vec<BrokerAddress>,
        topics: BTreeMap<Arc<str>, Topic>,
        filtered: bool,
    ) -> Self {
        let partitions =
            topics.iter().map(|(name, topic)| (Arc::clone(name), topic.partitions.clone())).collect();
        let snapshot = GroupSnapshot { members, partitions, brokers: brokers.len() };
        Self { snapshot, brokers, topics, filtered, marker: None }
    }
}

/// Reads the group. `before` holds the topics of the previous read. Errors are retriable and name the node or the
/// brokers.
pub(super) async fn read(
    znodes: Znodes,
    source: Source,
    cluster: ClusterCheck,
    session: SessionEpoch,
    config: Arc<ConsumerConfig>,
    own: Subscription,
    before: BTreeMap<Arc<str>, Topic>,
) -> Result<Read, String> {
    let reading = source.open(session).await?;
    let brokers = reading.brokers().await?;
    let (registrations, marker) =
        registrations(&znodes, true, config.coordination == Coordination::Bridge).await?;
    let filtered = registrations.iter().any(|(_, subscription)| subscription.topic_filter().is_some());
    let topics = if filtered { reading.names(&config).await? } else { Vec::new() };
    let expand = |id: String, subscription: &Subscription| {
        let path = znodes.paths.id(&id);
        let member = Member::expand(id, subscription, &topics, config.kept_out_topics());
        member.map_err(|error| unusable(&path, &error))
    };
    let members = registrations.into_iter().map(|(id, subscription)| expand(id, &subscription));
    let members = members.collect::<Result<Vec<_>, _>>()?;
    let own = expand_own("", &own, &topics, &config)?;
    let wanted = wanted_topics(&members, own, &config);
    cluster.bind(&reading, &Vec::from_iter(wanted.iter().cloned()), &znodes, session).await?;
    let topics = reading.topics(wanted, &before).await?;
    Ok(Read { marker, ..Read::new(members, brokers, topics, filtered) })
}

/// Reads the brokers and this member's topics, which is all that a member without ZooKeeper needs.
pub(super) fn read_own(
    parts: &CoordinatorParts,
    source: Source,
    before: BTreeMap<Arc<str>, Topic>,
) -> impl Future<Output = Result<Read, String>> + use<> {
    let (config, own) = (Arc::clone(&parts.config), parts.subscription.clone());
    let (id, cluster) = (parts.consumer_id.clone(), parts.connect.cluster.clone());
    async move {
        let reading = source.open(SessionEpoch::default()).await?;
        // positions are valid only in the cluster where the member first joined
        if let Reading::Metadata(_, _, picture, _) = &reading
            && let Some(id) = &picture.cluster_id
        {
            cluster.set(Arc::clone(id));
        }
        let filtered = own.topic_filter().is_some();
        let names = if filtered { reading.names(&config).await? } else { Vec::new() };
        let own = expand_own(id.as_str(), &own, &names, &config)?;
        let topics = reading.topics(own.topics.keys().cloned().collect(), &before).await?;
        Ok(Read::new(vec![own], reading.brokers().await?, topics, filtered))
    }
}

fn expand_own(
    id: &str,
    own: &Subscription,
    topics: &[String],
    config: &ConsumerConfig,
) -> Result<Member, String> {
    let member =
        Member::expand(id, own, topics, config.kept_out_topics()).map_err(|error| error.to_string())?;
    if let Some(Ok(filter)) = own.topic_filter()
        && member.topics.is_empty()
    {
        tracing::warn!(
            filter = filter.pattern(),
            "no topic matches the filter (a regular expression for whole names); waiting for one"
        );
    }
    Ok(member)
}

/// Checks before joining that this member can compute the group's assignment. Otherwise the other members would leave
/// it partitions that it never reads.
pub(super) async fn check_peers(znodes: &Znodes, is_bridge: bool) -> Result<(), String> {
    let (registrations, _) = registrations(znodes, false, is_bridge).await?;
    registrations.iter().try_for_each(|(id, subscription)| match subscription.topic_filter() {
        Some(Err(error)) => Err(unusable(&znodes.paths.id(id), &error)),
        Some(Ok(_)) | None => Ok(()),
    })
}

/// Reads all registrations, and the marker, which is an error unless this member is a bridge. Skips nodes that are
/// deleted between the listing and the read; the watch reports them.
async fn registrations(
    znodes: &Znodes,
    watch: bool,
    is_bridge: bool,
) -> Result<(Vec<(String, Subscription)>, Option<Marker>), String> {
    let ids = znodes.children(&znodes.paths.ids(), watch).await.map_err(|error| error.to_string())?;
    let reads = ids.into_iter().map(async |id| match znodes.data(&znodes.paths.id(&id), false).await {
        Ok((data, stat)) => Ok(Some((id, data, stat.czxid))),
        Err(ZkError::NoNode(_)) => Ok(None),
        Err(error) => Err(error.to_string()),
    });
    let mut read: Vec<_> = try_join_all(reads).await?.into_iter().flatten().collect();
    let marker = read.extract_if(.., |(id, ..)| id == MARKER).next().map(|(.., czxid)| Marker(czxid));
    if marker.is_some() && !is_bridge {
        return Err(format!(
            "the group has moved to the brokers ({} exists): set troupe.coordination=bridge, or move the group back \
             with `troupe groups move --to zookeeper`",
            marker_path(&znodes.paths)
        ));
    }
    Ok((read.into_iter().filter_map(|(id, data, _)| parse(znodes, id, &data)).collect(), marker))
}

/// Skips an invalid registration with a warning, whereas it stops every Scala member (rule 11).
fn parse(znodes: &Znodes, id: String, data: &[u8]) -> Option<(String, Subscription)> {
    match Registration::parse(&id, data) {
        Ok(registration) => Some((id, registration.subscription)),
        Err(error) => {
            let path = znodes.paths.id(&id);
            tracing::warn!(path, %error, "invalid registration; planning without this member");
            None
        }
    }
}

/// The error for a filter that Java's regex engine supports and ours does not. Such a member cannot be skipped like an
/// invalid registration: it is active, and a plan without it would take its partitions. No plan is made, so owned
/// partitions keep running and nothing is claimed.
fn unusable(path: &str, error: &TopicFilterError) -> String {
    format!(
        "cannot compute the assignment while {path} is in the group, because its topic filter is unsupported: {error}"
    )
}

/// Range needs the partitions of our own topics only; round-robin those of all members.
fn wanted_topics(members: &[Member], own: Member, config: &ConsumerConfig) -> BTreeSet<Arc<str>> {
    if config.partition_assignment_strategy == AssignmentStrategy::Range {
        return own.topics.into_keys().collect();
    }
    members.iter().flat_map(|member| member.topics.keys().cloned()).collect()
}
