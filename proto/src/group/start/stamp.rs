//! The evidence that is stored with an offset. Members of all later versions must agree on its text.

use std::fmt;

use crate::kafka::metadata::TopicId;

pub(super) const PREFIX: &str = "troupe:";

/// Distinguishes a topic from a recreated one of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicIdentity {
    /// The id in the brokers' metadata.
    Id(TopicId),
    /// The transaction that created the topic's node in Kafka's ZooKeeper.
    Node(i64),
}

/// Says which topic an offset belongs to, and which of its partitions were added while the group was reading
/// it.
///
/// The text is `troupe:partitions=2,id=<32 hex digits>,cluster=<8 hex digits>`. `node=<zxid>` may replace
/// `id`. Only `partitions` is required, and unknown keys are ignored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp {
    /// The topic's partition count when the group began to read it, or 0 if it was created or recreated
    /// since. Each owner passes the number on. The current count would erase the evidence before an added
    /// partition has an offset.
    pub partitions: i32,
    /// `None` if the brokers report no topic ids.
    pub topic: Option<TopicIdentity>,
    /// The CRC-32C of the cluster id. Mirrors copy an offset's metadata to clusters where the topic has
    /// another id.
    pub cluster: Option<u32>,
}

impl Stamp {
    /// The longest text of a stamp, in bytes.
    pub const MAX_LEN: usize = 81;

    /// Describes a topic with `partitions` partitions.
    pub fn new(partitions: i32, topic: Option<TopicIdentity>, cluster_id: Option<&str>) -> Self {
        Self { partitions, topic, cluster: cluster_id.map(|id| crc32c::crc32c(id.as_bytes())) }
    }

    /// Parses an offset's metadata. Returns `None` for any text that is not a stamp.
    pub fn parse(text: &str) -> Option<Self> {
        let mut stamp = Self::default();
        let mut partitions = None;

        for field in text.strip_prefix(PREFIX)?.split(',') {
            match field.split_once('=')? {
                ("partitions", count) => partitions = count.parse().ok().filter(|count| *count >= 0),
                ("id", id) => {
                    let id = u128::from_str_radix(id, 16).ok()?.to_be_bytes();
                    stamp.topic = Some(TopicIdentity::Id(TopicId(id)));
                }
                ("node", zxid) => stamp.topic = Some(TopicIdentity::Node(zxid.parse().ok()?)),
                ("cluster", checksum) => stamp.cluster = Some(u32::from_str_radix(checksum, 16).ok()?),
                _ => {}
            }
        }

        Some(Self { partitions: partitions?, ..stamp })
    }

    /// Whether the stamp was written in another cluster than that of `now`, and so proves nothing here.
    pub(super) fn is_foreign(&self, now: &Self) -> bool {
        self.cluster.zip(now.cluster).is_some_and(|(then, now)| then != now)
    }

    /// Whether the stamp names another topic than `now` does, or `None` if the two cannot be compared.
    pub fn is_of_other_topic(&self, now: &Self) -> Option<bool> {
        match self.topic.zip(now.topic)? {
            (TopicIdentity::Id(then), TopicIdentity::Id(now)) => Some(then != now),
            // A lower transaction than before means that the nodes were copied to a new ZooKeeper, which
            // proves nothing.
            (TopicIdentity::Node(then), TopicIdentity::Node(now)) if then <= now => Some(then < now),
            _ => None,
        }
    }
}

impl fmt::Display for Stamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}partitions={}", self.partitions)?;
        match self.topic {
            Some(TopicIdentity::Id(id)) => write!(f, ",id={:032x}", u128::from_be_bytes(id.0))?,
            Some(TopicIdentity::Node(zxid)) => write!(f, ",node={zxid}")?,
            None => {}
        }
        if let Some(cluster) = self.cluster {
            write!(f, ",cluster={cluster:08x}")?;
        }

        Ok(())
    }
}
