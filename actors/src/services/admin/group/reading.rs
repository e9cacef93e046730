//! One read of the group's nodes: members, owners, topics, offsets, in this order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::group::Member;
use kafka_troupe_proto::group::bridge::MARKER;
use kafka_troupe_proto::zk::offset::parse_offset;
use kafka_troupe_proto::zk::registration::Registration;
use kafka_troupe_proto::zk::{ConsumerThreadId, paths, topic};

use super::assembled::{Found, FoundMember, FoundOwner};
use super::broker_group::BrokerGroup;
use super::nodes::Nodes;
use crate::base::supervise::Slot;
use crate::clients::brokers::topic_denial;
use crate::clients::zookeeper::ZkError;
use crate::services::admin::{Committed, KafkaAdmin};
use crate::services::topic_metadata::{KnownTopic, TopicMetadata, read};

/// The sources and options for reading a group.
pub(crate) struct Reading {
    pub(crate) group: String,
    pub(crate) nodes: Nodes,
    /// The topics that a member's topic filter never selects, such as internal ones.
    pub(crate) kept_out: &'static [&'static str],
    pub(crate) topics_from: TopicsFrom,
    /// Whether to include partitions of which only an offset in ZooKeeper is left: nobody owns them or
    /// subscribes to them.
    pub(crate) shows_left_offsets: bool,
}

/// The source of topic metadata.
pub(crate) enum TopicsFrom {
    /// The brokers' nodes below `/brokers/topics`.
    ZooKeeper,
    /// The metadata actor of a member with `bootstrap.servers`.
    Metadata(Slot<TopicMetadata>),
    /// Metadata that was already fetched from the brokers.
    Fetched(Topics),
}

impl From<&BTreeMap<Arc<str>, KnownTopic>> for TopicsFrom {
    fn from(topics: &BTreeMap<Arc<str>, KnownTopic>) -> Self {
        Self::Fetched(partition_numbers(topics))
    }
}

/// Partition numbers by topic.
pub(crate) type Topics = BTreeMap<Arc<str>, Vec<i32>>;

/// The topic metadata of one view.
#[derive(Default)]
pub(crate) struct Known {
    /// The sorted partition numbers by topic. An empty list means that the topic does not exist.
    topics: Topics,
    /// Whether a topic that `topics` lacks is known not to exist. Otherwise it may only have been unreadable.
    pub(crate) is_complete: bool,
    /// The topics that any member subscribes to.
    wanted: BTreeSet<Arc<str>>,
}

impl Known {
    /// Whether the partition exists; `None` if its topic could not be read.
    pub(crate) fn exists(&self, key: &TopicPartition) -> Option<bool> {
        match self.topics.get(&key.topic) {
            Some(numbers) => Some(numbers.binary_search(&key.partition).is_ok()),
            None if self.is_complete => Some(false),
            None => None,
        }
    }

    /// The topics that the brokers' metadata omits, among the subscribed ones and those of `keys`. Empty
    /// unless the metadata is complete.
    pub(crate) fn omitted(&self, keys: &[TopicPartition]) -> Vec<Arc<str>> {
        let names = keys.iter().map(|key| &key.topic).chain(&self.wanted);
        names.filter(|name| self.is_complete && !self.topics.contains_key(*name)).cloned().collect()
    }

    /// Keeps the partitions that are known to exist, because old brokers create any topic that a request
    /// names.
    pub(crate) fn existing(&self, keys: &[TopicPartition]) -> Vec<TopicPartition> {
        keys.iter().filter(|key| self.exists(key) == Some(true)).cloned().collect()
    }

    /// Whether no topic is known to exist.
    pub(crate) fn has_no_topic(&self) -> bool {
        self.topics.values().all(Vec::is_empty)
    }

    /// Makes it unknown whether any topic exists.
    pub(crate) fn forget_topics(&mut self) {
        self.topics.clear();
        self.is_complete = false;
    }

    /// Whether any member subscribes to the partition's topic.
    pub(crate) fn is_wanted(&self, key: &TopicPartition) -> bool {
        self.wanted.contains(&key.topic)
    }

    /// The existing partitions of the topics that any member subscribes to.
    fn subscribed(&self) -> impl Iterator<Item = TopicPartition> {
        let topics = self.topics.iter().filter(|(topic, _)| self.wanted.contains(*topic));
        topics.flat_map(|(topic, numbers)| {
            numbers.iter().map(|number| TopicPartition::new(Arc::clone(topic), *number))
        })
    }
}

impl Reading {
    /// Reads the group's nodes and topics, and adds the offsets `in_kafka`. Fails only if members cannot be
    /// listed. With `kafka`, a moved group includes the members that only the brokers know.
    pub(crate) async fn read(
        &self,
        in_kafka: BTreeMap<TopicPartition, Committed>,
        kafka: Option<&KafkaAdmin>,
    ) -> Result<(Found, Known), String> {
        let mut members = self.read_members().await?;
        // The marker of a move to the brokers is a child of `ids`, so it was read like a member.
        let is_moved = members.iter().any(|member| member.id == MARKER);
        members.retain(|member| member.id != MARKER);

        let mut found = Found { members, is_moved, committed_kafka: in_kafka, ..Found::default() };
        self.add_owners(&mut found).await;
        self.add_late_members(&mut found).await;
        if is_moved && let Some(kafka) = kafka {
            let registered: Vec<_> = found.members.iter().map(|member| member.id.as_str()).collect();
            match BrokerGroup::read(kafka, &self.group, &registered).await {
                Ok(group) => found.broker_group = group,
                Err(error) => found.errors.push(error.to_string()),
            }
        }

        let mut keys: BTreeSet<_> =
            found.owners.keys().chain(found.committed_kafka.keys()).cloned().collect_tree();
        if self.shows_left_offsets {
            keys.extend(self.partitions_below(&self.nodes.paths.offsets(), &mut found.errors).await);
        }
        let known = self.read_topics(&keys, &mut found).await;
        keys.extend(known.subscribed());
        found.partitions = keys.into_iter().collect();

        self.add_offsets(&mut found).await;
        Ok((found, known))
    }

    /// Reads the members and topics of a broker group.
    pub(crate) async fn read_without_nodes(&self, kafka: &KafkaAdmin) -> Result<(Found, Known), String> {
        let broker_group =
            BrokerGroup::read(kafka, &self.group, &[]).await.map_err(|error| error.to_string())?;
        let mut found = Found { broker_group, ..Found::default() };

        let known = self.read_topics(&BTreeSet::new(), &mut found).await;
        found.partitions = known.subscribed().collect();
        Ok((found, known))
    }

    /// Reads the members of a share group. Its partitions are the assigned ones, because a member polls no
    /// topic metadata.
    pub(crate) async fn read_share(&self, kafka: &KafkaAdmin) -> Result<(Found, Known), String> {
        let broker_group =
            BrokerGroup::read_share(kafka, &self.group).await.map_err(|error| error.to_string())?;

        let mut known = Known { wanted: broker_group.topics.clone(), ..Known::default() };
        for key in broker_group.readers.keys() {
            known.topics.entry(Arc::clone(&key.topic)).or_default().push(key.partition);
        }

        let found = Found { partitions: known.subscribed().collect(), broker_group, ..Found::default() };
        Ok((found, known))
    }

    async fn read_members(&self) -> Result<Vec<FoundMember>, String> {
        let ids = self.nodes.children(&self.nodes.paths.ids()).await.map_err(|error| error.to_string())?;
        let members = self.nodes.each(ids, async |id| self.read_member(id).await).await;
        Ok(members.into_iter().flatten().collect())
    }

    /// Reads a registration; `None` if the member has left.
    async fn read_member(&self, id: String) -> Option<FoundMember> {
        match self.nodes.data(&self.nodes.paths.id(&id)).await {
            Ok(None) => None,
            Ok(Some((data, stat))) => {
                let registration = Registration::parse(&id, &data).map_err(|error| error.to_string());
                Some(FoundMember { id, stat: Some(stat), registration })
            }
            Err(error) => Some(FoundMember { id, stat: None, registration: Err(error.to_string()) }),
        }
    }

    /// Adds the owners that have registered or re-registered since the members were read.
    async fn add_late_members(&self, found: &mut Found) {
        let mut late_ids = BTreeSet::new();
        for owner in found.owners.values().flatten() {
            let Ok(thread_id) = ConsumerThreadId::parse(&owner.thread) else { continue };

            let member = found.members.iter().find(|member| member.id == thread_id.consumer());
            let registered_session = member.and_then(|member| member.stat).map(|stat| stat.ephemeral_owner);
            if registered_session != Some(owner.stat.ephemeral_owner) {
                late_ids.insert(thread_id.consumer().to_owned());
            }
        }

        let late_members = self.nodes.each(late_ids, async |id| self.read_member(id).await).await;
        for member in late_members.into_iter().flatten() {
            found.members.retain(|earlier| earlier.id != member.id);
            found.members.push(member);
        }
    }

    /// Reads the subscribed topics and those of `keys`.
    async fn read_topics(&self, keys: &BTreeSet<TopicPartition>, found: &mut Found) -> Known {
        match &self.topics_from {
            TopicsFrom::ZooKeeper => self.topics_from_zookeeper(keys, found).await,
            TopicsFrom::Metadata(metadata) => self.topics_from_metadata(metadata, keys, found).await,
            TopicsFrom::Fetched(topics) => {
                let wanted = self.expand_subscriptions(&names_of(topics), found);
                Known { topics: topics.clone(), is_complete: true, wanted }
            }
        }
    }

    async fn topics_from_zookeeper(&self, keys: &BTreeSet<TopicPartition>, found: &mut Found) -> Known {
        // Only a topic filter needs the names of all topics.
        let mut names = Vec::new();
        if found.members.iter().any(FoundMember::is_filtered) {
            match self.nodes.children(paths::BROKER_TOPICS).await {
                Ok(listed) => names = listed,
                Err(error) => found.errors.push(error.to_string()),
            }
        }
        let wanted = self.expand_subscriptions(&names, found);

        let to_read = with_topics_of(keys, wanted.clone());
        let topics = self.read_topic_nodes(to_read, &mut found.errors).await;
        Known { topics, is_complete: false, wanted }
    }

    async fn topics_from_metadata(
        &self,
        metadata: &Slot<TopicMetadata>,
        keys: &BTreeSet<TopicPartition>,
        found: &mut Found,
    ) -> Known {
        // Only a topic filter needs the metadata of all topics.
        let scope = if found.members.iter().any(FoundMember::is_filtered) {
            None
        } else {
            Some(with_topics_of(keys, self.expand_subscriptions(&[], found)))
        };

        let snapshot = match read(metadata, scope).await {
            Ok(snapshot) => snapshot,
            Err(error) => {
                found.errors.push(error.to_string());
                // Called only for its effect: it turns an invalid subscription into its member's error.
                self.expand_subscriptions(&[], found);
                return Known::default();
            }
        };

        found.errors.extend(snapshot.denied.iter().map(|topic| topic_denial(topic)));
        let topics = partition_numbers(&snapshot.topics);
        let wanted = self.expand_subscriptions(&names_of(&topics), found);
        Known { topics, is_complete: snapshot.denied.is_empty(), wanted }
    }

    /// Returns the topics that any member subscribes to, where a filter selects among `names`. A subscription
    /// that cannot be expanded turns its member's registration into an error.
    fn expand_subscriptions(&self, names: &[String], found: &mut Found) -> BTreeSet<Arc<str>> {
        let mut wanted = found.broker_group.topics.clone();
        for member in &mut found.members {
            let Ok(registration) = &member.registration else { continue };
            match Member::expand(&member.id, &registration.subscription, names, self.kept_out) {
                Ok(expanded) => wanted.extend(expanded.topics.into_keys()),
                Err(error) => member.registration = Err(error.to_string()),
            }
        }
        wanted
    }

    /// Reads the partition numbers of topics from ZooKeeper. A topic that cannot be read is left out.
    async fn read_topic_nodes(&self, names: BTreeSet<Arc<str>>, errors: &mut Vec<String>) -> Topics {
        let reads = self.nodes.each(names, async |name: Arc<str>| {
            let numbers = match self.nodes.data(&paths::topic(&name)).await {
                Ok(Some((data, _))) => topic::partition_ids(&name, &data).map_err(|error| error.to_string()),
                Ok(None) => Ok(Vec::new()),
                Err(error) => Err(error.to_string()),
            };
            (name, numbers)
        });

        let mut topics = Topics::new();
        for (name, numbers) in reads.await {
            match numbers {
                Ok(numbers) => {
                    topics.insert(name, numbers);
                }
                Err(why) => errors.push(why),
            }
        }
        topics
    }

    /// The partitions that have a node below `path`, which is the group's `owners` or `offsets`.
    async fn partitions_below(&self, path: &str, errors: &mut Vec<String>) -> Vec<TopicPartition> {
        let Listing { keys, errors: failed, .. } = partitions_below(&self.nodes, path).await;
        errors.extend(failed.iter().map(ToString::to_string));
        keys
    }

    async fn add_owners(&self, found: &mut Found) {
        let keys = self.partitions_below(&self.nodes.paths.owners(), &mut found.errors).await;

        let reads = self.nodes.each(keys, async |key: TopicPartition| {
            let owner = match self.nodes.data(&self.nodes.paths.owner(&key)).await {
                Ok(None) => return None,
                Ok(Some((data, stat))) => {
                    Ok(FoundOwner { thread: String::from_utf8_lossy(&data).into_owned(), stat })
                }
                Err(error) => Err(error.to_string()),
            };
            Some((key, owner))
        });
        found.owners = reads.await.into_iter().flatten().collect_tree();
    }

    /// Adds the offsets in ZooKeeper of the partitions to show.
    async fn add_offsets(&self, found: &mut Found) {
        // With borrowed keys, the compiler cannot prove that the future is `Send`.
        let reads = self.nodes.each(found.partitions.clone(), async |key: TopicPartition| {
            let path = self.nodes.paths.offset(&key);
            match self.nodes.data(&path).await {
                Ok(None) => None,
                Ok(Some((data, _))) => {
                    let offset = parse_offset(&path, &data).map_err(|error| error.to_string()).transpose()?;
                    Some((key, offset))
                }
                Err(error) => Some((key, Err(error.to_string()))),
            }
        });
        found.committed = reads.await.into_iter().flatten().collect_tree();
    }
}

/// The nodes two levels below `owners` or `offsets`.
#[derive(Default)]
pub(crate) struct Listing {
    pub(crate) keys: Vec<TopicPartition>,
    /// The paths of the nodes whose names are not partition numbers.
    pub(crate) unrecognized: Vec<String>,
    pub(crate) errors: Vec<ZkError>,
}

/// Lists the partitions that have a node below `owners` or `offsets`.
pub(crate) async fn partitions_below(nodes: &Nodes, path: &str) -> Listing {
    let topics = match nodes.children(path).await {
        Ok(topics) => topics,
        Err(error) => return Listing { errors: vec![error], ..Listing::default() },
    };
    let reads = nodes.each(topics, async |topic: String| {
        let children = nodes.children(&format!("{path}/{topic}")).await;
        (Arc::<str>::from(topic), children)
    });

    let mut listing = Listing::default();
    for (topic, children) in reads.await {
        let names = match children {
            Ok(names) => names,
            Err(error) => {
                listing.errors.push(error);
                continue;
            }
        };

        for name in names {
            match parse_partition(&name) {
                Some(number) => listing.keys.push(TopicPartition::new(Arc::clone(&topic), number)),
                None => listing.unrecognized.push(format!("{path}/{topic}/{name}")),
            }
        }
    }
    listing
}

/// Parses the name of a partition's node. `07` and `+7` parse as 7, but are not the node of partition 7.
fn parse_partition(name: &str) -> Option<i32> {
    let number: i32 = name.parse().ok()?;
    let is_canonical = number >= 0 && number.to_string() == name;
    is_canonical.then_some(number)
}

fn partition_numbers(topics: &BTreeMap<Arc<str>, KnownTopic>) -> Topics {
    topics.iter().map(|(name, topic)| (Arc::clone(name), topic.partitions.clone())).collect_tree()
}

/// Adds the topics of `keys` to `names`.
fn with_topics_of(keys: &BTreeSet<TopicPartition>, mut names: BTreeSet<Arc<str>>) -> BTreeSet<Arc<str>> {
    names.extend(keys.iter().map(|key| Arc::clone(&key.topic)));
    names
}

fn names_of(topics: &Topics) -> Vec<String> {
    topics.keys().map(ToString::to_string).collect()
}
