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
use crate::services::topic_metadata::{KnownTopic, Scope, TopicMetadata, read};

/// The sources and options for reading a group.
pub(crate) struct Reading {
    pub(crate) group: String,
    pub(crate) nodes: Nodes,
    /// Topics that no filter matches.
    pub(crate) kept_out: &'static [&'static str],
    pub(crate) topics_from: TopicsFrom,
    /// Whether to include partitions that only have an offset.
    pub(crate) shows_left_offsets: bool,
}

/// The source of topic metadata.
pub(crate) enum TopicsFrom {
    ZooKeeper,
    /// With `bootstrap.servers`.
    Metadata(Slot<TopicMetadata>),
    /// Metadata that was already fetched from the brokers.
    Told(Topics),
}

impl From<&BTreeMap<Arc<str>, KnownTopic>> for TopicsFrom {
    fn from(topics: &BTreeMap<Arc<str>, KnownTopic>) -> Self {
        Self::Told(topics.iter().map(|(name, it)| (Arc::clone(name), it.partitions.clone())).collect_tree())
    }
}

/// Partition numbers by topic.
pub(crate) type Topics = BTreeMap<Arc<str>, Vec<i32>>;

/// The topic metadata of one view.
#[derive(Default)]
pub(crate) struct Known {
    /// A topic without partitions does not exist.
    topics: Topics,
    /// Whether `topics` is complete. If not, a missing topic could not be read.
    pub(crate) are_all: bool,
    /// The topics that any member subscribes to.
    wanted: BTreeSet<Arc<str>>,
}

impl Known {
    /// Whether the partition exists; `None` if its topic could not be read.
    pub(crate) fn exists(&self, key: &TopicPartition) -> Option<bool> {
        let numbers = self.topics.get(&key.topic);
        let listed = numbers.map(|numbers| numbers.binary_search(&key.partition).is_ok());
        listed.or(self.are_all.then_some(false))
    }

    /// The subscribed topics and those of `keys` that the brokers' metadata omits.
    pub(crate) fn omitted(&self, keys: &[TopicPartition]) -> Vec<Arc<str>> {
        let names = keys.iter().map(|key| &key.topic).chain(&self.wanted);
        names.filter(|name| self.are_all && !self.topics.contains_key(*name)).cloned().collect()
    }

    /// Keeps the partitions that are known to exist, because old brokers create any topic that a request names.
    pub(crate) fn existing(&self, keys: &[TopicPartition]) -> Vec<TopicPartition> {
        keys.iter().filter(|key| self.exists(key) == Some(true)).cloned().collect()
    }

    /// Whether any member subscribes to the partition's topic.
    pub(crate) fn is_wanted(&self, key: &TopicPartition) -> bool {
        self.wanted.contains(&key.topic)
    }

    fn subscribed(&self) -> impl Iterator<Item = TopicPartition> {
        let topics = self.topics.iter().filter(|(topic, _)| self.wanted.contains(*topic));
        topics.flat_map(|(topic, numbers)| {
            numbers.iter().map(|number| TopicPartition::new(Arc::clone(topic), *number))
        })
    }
}

impl Reading {
    /// Reads the group's nodes and topics, and adds the offsets `in_kafka`. Fails only if members cannot be listed.
    /// With `kafka`, a moved group includes the members that only the brokers know.
    pub(crate) async fn read(
        &self,
        in_kafka: BTreeMap<TopicPartition, Committed>,
        kafka: Option<&KafkaAdmin>,
    ) -> Result<(Found, Known), String> {
        let mut found =
            Found { members: self.members().await?, committed_kafka: in_kafka, ..Found::default() };
        found.is_moved = found.members.extract_if(.., |member| member.id == MARKER).count() > 0;
        self.owners(&mut found).await;
        self.latecomers(&mut found).await;
        if let Some(kafka) = kafka.filter(|_| found.is_moved) {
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
        let known = self.topics(&keys, &mut found).await;
        keys.extend(known.subscribed());
        found.partitions = keys.into_iter().collect();
        self.offsets(&mut found).await;
        Ok((found, known))
    }

    /// Reads the members and topics of a broker group.
    pub(crate) async fn read_without_nodes(&self, kafka: &KafkaAdmin) -> Result<(Found, Known), String> {
        let broker_group =
            BrokerGroup::read(kafka, &self.group, &[]).await.map_err(|error| error.to_string())?;
        let mut found = Found { broker_group, ..Found::default() };
        let known = self.topics(&BTreeSet::new(), &mut found).await;
        found.partitions = known.subscribed().collect();
        Ok((found, known))
    }

    /// Reads the members of a share group. Its partitions are the assigned ones, because a member polls no topic metadata.
    pub(crate) async fn read_share(&self, kafka: &KafkaAdmin) -> Result<(Found, Known), String> {
        let broker_group =
            BrokerGroup::read_share(kafka, &self.group).await.map_err(|error| error.to_string())?;
        let mut known = Known { wanted: broker_group.topics.clone(), ..Known::default() };
        for key in broker_group.readers.keys() {
            known.topics.entry(Arc::clone(&key.topic)).or_default().push(key.partition);
        }
        Ok((Found { partitions: known.subscribed().collect(), broker_group, ..Found::default() }, known))
    }

    async fn members(&self) -> Result<Vec<FoundMember>, String> {
        let ids = self.nodes.children(&self.nodes.paths.ids()).await.map_err(|error| error.to_string())?;
        Ok(self.nodes.each(ids, async |id| self.member(id).await).await.into_iter().flatten().collect())
    }

    /// Reads a registration; `None` if the member has left.
    async fn member(&self, id: String) -> Option<FoundMember> {
        let read = self.nodes.data(&self.nodes.paths.id(&id)).await;
        let (stat, registration) = match read.map_err(|error| error.to_string()).transpose()? {
            Ok((data, stat)) => {
                (Some(stat), Registration::parse(&id, &data).map_err(|error| error.to_string()))
            }
            Err(why) => (None, Err(why)),
        };
        Some(FoundMember { id, stat, registration })
    }

    /// Adds the owners that have registered or re-registered since the members were read.
    async fn latecomers(&self, found: &mut Found) {
        let ids = found.owners.values().flatten().filter_map(|owner| {
            let id = ConsumerThreadId::parse(&owner.thread).ok()?.consumer().to_owned();
            let known = found.members.iter().find(|member| member.id == id).and_then(|member| member.stat);
            (known.map(|stat| stat.ephemeral_owner) != Some(owner.stat.ephemeral_owner)).then_some(id)
        });
        for member in self
            .nodes
            .each(ids.collect_tree::<BTreeSet<_>>(), async |id| self.member(id).await)
            .await
            .into_iter()
            .flatten()
        {
            found.members.retain(|it| it.id != member.id);
            found.members.push(member);
        }
    }

    /// Reads the subscribed topics and those of `keys`.
    async fn topics(&self, keys: &BTreeSet<TopicPartition>, found: &mut Found) -> Known {
        let is_filtered = found.members.iter().any(FoundMember::is_filtered);
        let mut denials = Vec::new();
        let source = match &self.topics_from {
            TopicsFrom::ZooKeeper => self.names(is_filtered).await.map(|names| (names, None)),
            TopicsFrom::Metadata(metadata) => {
                let owned = keys.iter().map(|key| Arc::clone(&key.topic));
                let scope =
                    (!is_filtered).then(|| self.wanted(&[], found).into_iter().chain(owned).collect_tree());
                reported_by(metadata, scope, &mut denials).await.map(with_names)
            }
            TopicsFrom::Told(topics) => Ok(with_names(topics.clone())),
        };
        let (names, reported) = source.unwrap_or_else(|why| {
            found.errors.push(why);
            (Vec::new(), None)
        });
        let wanted = self.wanted(&names, found);
        let are_all = denials.is_empty();
        found.errors.extend(denials);
        match reported {
            Some(topics) => Known { topics, are_all, wanted },
            None if matches!(self.topics_from, TopicsFrom::Metadata(_)) => Known::default(),
            None => {
                let left = keys.iter().map(|key| Arc::clone(&key.topic));
                let topics = self.numbers(wanted.iter().cloned().chain(left).collect_tree(), found).await;
                Known { topics, are_all: false, wanted }
            }
        }
    }

    fn wanted(&self, names: &[String], found: &mut Found) -> BTreeSet<Arc<str>> {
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

    /// Lists all topics if a filter needs them.
    async fn names(&self, is_filtered: bool) -> Result<Vec<String>, String> {
        match is_filtered {
            true => self.nodes.children(paths::BROKER_TOPICS).await.map_err(|error| error.to_string()),
            false => Ok(Vec::new()),
        }
    }

    async fn numbers(&self, wanted: BTreeSet<Arc<str>>, found: &mut Found) -> Topics {
        let read = self.nodes.each(wanted, async |name: Arc<str>| {
            let numbers = match self.nodes.data(&paths::topic(&name)).await {
                Ok(Some((data, _))) => topic::partition_ids(&name, &data).map_err(|error| error.to_string()),
                Ok(None) => Ok(Vec::new()),
                Err(error) => Err(error.to_string()),
            };
            (name, numbers)
        });
        let mut topics = Topics::new();
        for (name, numbers) in read.await {
            match numbers {
                Ok(numbers) => drop(topics.insert(name, numbers)),
                Err(why) => found.errors.push(why),
            }
        }
        topics
    }

    /// The partitions that have a node below owners or offsets.
    async fn partitions_below(&self, path: &str, errors: &mut Vec<String>) -> Vec<TopicPartition> {
        let Listing { keys, errors: failed, .. } = partitions_below(&self.nodes, path).await;
        errors.extend(failed.iter().map(ToString::to_string));
        keys
    }

    async fn owners(&self, found: &mut Found) {
        let keys = self.partitions_below(&self.nodes.paths.owners(), &mut found.errors).await;
        let read = self.nodes.each(keys, async |key: TopicPartition| {
            let read = self.nodes.data(&self.nodes.paths.owner(&key)).await;
            let owner = match read {
                Ok(None) => return None,
                Ok(Some((data, stat))) => {
                    Ok(FoundOwner { thread: String::from_utf8_lossy(&data).into_owned(), stat })
                }
                Err(error) => Err(error.to_string()),
            };
            Some((key, owner))
        });
        found.owners = read.await.into_iter().flatten().collect_tree();
    }

    async fn offsets(&self, found: &mut Found) {
        // with borrowed keys, the compiler cannot prove that the future is `Send`
        let read = self.nodes.each(found.partitions.clone(), async |key: TopicPartition| {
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
        found.committed = read.await.into_iter().flatten().collect_tree();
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
    let listed = nodes.each(topics, async |topic: String| {
        let listed = nodes.children(&format!("{path}/{topic}")).await;
        (Arc::<str>::from(topic), listed)
    });
    let mut listing = Listing::default();
    for (topic, listed) in listed.await {
        for name in listed.map_err(|error| listing.errors.push(error)).unwrap_or_default() {
            // `07` and `+7` parse as 7, but are not the node of partition 7
            match name.parse().ok().filter(|number: &i32| *number >= 0 && number.to_string() == name) {
                Some(number) => listing.keys.push(TopicPartition::new(Arc::clone(&topic), number)),
                None => listing.unrecognized.push(format!("{path}/{topic}/{name}")),
            }
        }
    }
    listing
}

async fn reported_by(
    metadata: &Slot<TopicMetadata>,
    scope: Scope,
    denials: &mut Vec<String>,
) -> Result<Topics, String> {
    let picture = read(metadata, scope).await?;
    denials.extend(picture.denied.iter().map(|topic| topic_denial(topic)));
    Ok(picture.topics.iter().map(|(name, it)| (Arc::clone(name), it.partitions.clone())).collect_tree())
}

fn with_names(topics: Topics) -> (Vec<String>, Option<Topics>) {
    (topics.keys().map(ToString::to_string).collect(), Some(topics))
}
