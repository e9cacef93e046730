//! Metadata 0 to 12: brokers, topics, partitions and their leaders.
//!
//! | version | adds |
//! |---|---|
//! | 1, 2, 3 | racks, controller, internal topics; cluster id; throttle time |
//! | 4, 5, 7 | no automatic creation; offline replicas; leader epochs |
//! | 9, 10 | the flexible form; topic ids, which reveal a recreated topic |
//!
//! Below version 4, a broker with `auto.create.topics.enable` creates any topic requested by name. Request
//! all topics (`None`) to avoid this.

use super::error_code::ErrorCode;
use super::frame::{ApiKey, Request, Response, VersionRange};
use super::wire::{Reader, WireError, Writer, known};
use bytes::Bytes;
use std::sync::Arc;

// The first version with each field.
const RACK_FROM: i16 = 1;
const CONTROLLER_FROM: i16 = 1;
const IS_INTERNAL_FROM: i16 = 1;
const CLUSTER_ID_FROM: i16 = 2;
const THROTTLE_TIME_FROM: i16 = 3;
const AUTO_CREATION_FLAG_FROM: i16 = 4;
const OFFLINE_REPLICAS_FROM: i16 = 5;
const LEADER_EPOCH_FROM: i16 = 7;
const TOPIC_OPERATIONS_FROM: i16 = 8;
const TOPIC_ID_FROM: i16 = 10;
const NULLABLE_NAME_FROM: i16 = 12;

// The fewest bytes of an element of each array.
const MIN_BROKER_BYTES: usize = 10;
const MIN_TOPIC_BYTES: usize = 8;
const MIN_PARTITION_BYTES: usize = 18;

/// The only version that requests all topics with an empty array instead of null.
const EMPTY_FOR_ALL_TOPICS_VERSION: i16 = 0;
/// The versions with the cluster's authorized operations.
const CLUSTER_OPERATIONS_VERSIONS: VersionRange = VersionRange::new(8, 10);

/// Requests some or all topics.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MetadataRequest {
    /// The topics, or `None` for all. In version 0, an empty list also means all.
    pub topics: Option<Vec<Arc<str>>>,
}

/// The responding broker's view of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MetadataResponse {
    /// How long to wait before the next request, in ms; 0 below version 3.
    pub(crate) throttle_ms: i32,
    /// Brokers that are alive.
    pub brokers: Vec<Broker>,
    /// From version 2: the cluster id, if there is one.
    pub cluster_id: Option<Arc<str>>,
    /// From version 1: the controller's broker id, or -1 if unknown.
    pub controller_id: i32,
    /// One entry per requested topic.
    pub topics: Vec<Topic>,
}

/// A broker's address on the listener that received the request.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Broker {
    /// Broker id.
    pub id: i32,
    /// Host name or address.
    pub host: Arc<str>,
    /// Port.
    pub port: i32,
    /// From version 1: the broker's rack, if configured.
    pub(crate) rack: Option<Arc<str>>,
}

/// One topic.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Topic {
    /// The topic's error code.
    pub error: ErrorCode,
    /// The topic name. Empty for null, which version 12 returns only for requests by id.
    pub name: Arc<str>,
    /// From version 1: whether the topic is internal, like `__consumer_offsets`.
    pub is_internal: bool,
    /// From version 10: the topic id, which changes when the topic is recreated. Also `None` on
    /// ZooKeeper-mode brokers with `inter.broker.protocol.version` below 2.8.
    pub id: Option<TopicId>,
    /// The partitions, not sorted by index.
    pub partitions: Vec<Partition>,
}

/// A unique topic id (KIP-516). A recreated topic gets a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicId(pub [u8; 16]);

/// The id on the wire of a topic that has none.
pub(super) const NO_TOPIC_ID: [u8; 16] = [0; 16];

/// One partition.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Partition {
    /// The partition's error code. Code 9 only means that a replica is down; the leader is still valid.
    pub error: ErrorCode,
    /// The partition index.
    pub partition: i32,
    /// The leader's broker id, `None` while there is none.
    pub leader: Option<i32>,
    /// From version 7: the leader epoch, for Fetch 9 and later (KIP-320).
    /// Below version 9 it is stale during a reassignment (KAFKA-9212): do not send it in requests.
    pub leader_epoch: Option<i32>,
    /// Replicas, preferred leader first.
    pub replicas: Vec<i32>,
    /// Replicas in sync.
    pub isr: Vec<i32>,
    /// From version 5: replicas that are down.
    pub offline_replicas: Vec<i32>,
}

impl Request for MetadataRequest {
    const API: ApiKey = ApiKey::Metadata;
    const NAME: &'static str = "MetadataRequest";
    const VERSIONS: VersionRange = VersionRange::new(0, 12);
    const FLEXIBLE_FROM: i16 = 9;
    type Response = MetadataResponse;

    fn encode(&self, version: i16, out: &mut Writer) {
        let topics = match &self.topics {
            Some(topics) => Some(&topics[..]),
            None if version == EMPTY_FOR_ALL_TOPICS_VERSION => Some(&[][..]),
            None => None,
        };
        out.nullable_array("MetadataRequest.topics", topics, |out, topic| {
            if version >= TOPIC_ID_FROM {
                out.uuid(NO_TOPIC_ID); // topic_id: the name identifies the topic
            }
            out.string("MetadataRequest.topics.name", topic);
            out.no_tagged_fields();
        });

        if version >= AUTO_CREATION_FLAG_FROM {
            out.bool(false); // allow_auto_topic_creation
        }
        if CLUSTER_OPERATIONS_VERSIONS.contains(version) {
            out.bool(false); // include_cluster_authorized_operations
        }
        if version >= TOPIC_OPERATIONS_FROM {
            out.bool(false); // include_topic_authorized_operations
        }
        out.no_tagged_fields();
    }
}

impl Response for MetadataResponse {
    fn decode(version: i16, body: Bytes) -> Result<Self, WireError> {
        MetadataRequest::VERSIONS.check("MetadataResponse", version)?;
        let mut reader = Reader::new(body).flexible(version >= MetadataRequest::FLEXIBLE_FROM);
        reader.tagged_fields("MetadataResponse.header")?;

        let throttle_ms = match version {
            THROTTLE_TIME_FROM.. => reader.i32("MetadataResponse.throttle_time_ms")?,
            _ => 0,
        };
        let what = "MetadataResponse.brokers";
        let brokers = reader.array(what, MIN_BROKER_BYTES, |reader| read_broker(version, reader))?;
        let cluster_id = match version {
            CLUSTER_ID_FROM.. => reader.nullable_string("MetadataResponse.cluster_id")?,
            _ => None,
        };
        let controller_id = match version {
            CONTROLLER_FROM.. => reader.i32("MetadataResponse.controller_id")?,
            _ => -1,
        };

        let what = "MetadataResponse.topics";
        let topics = reader.array(what, MIN_TOPIC_BYTES, |reader| read_topic(version, reader))?;
        if CLUSTER_OPERATIONS_VERSIONS.contains(version) {
            reader.i32("MetadataResponse.cluster_authorized_operations")?;
        }
        reader.tagged_fields("MetadataResponse")?;

        Ok(Self { throttle_ms, brokers, cluster_id, controller_id, topics })
    }

    fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

fn read_broker(version: i16, reader: &mut Reader) -> Result<Broker, WireError> {
    let broker = Broker {
        id: reader.i32("MetadataResponse.brokers.node_id")?,
        host: reader.string("MetadataResponse.brokers.host")?,
        port: reader.i32("MetadataResponse.brokers.port")?,
        rack: if version >= RACK_FROM {
            reader.nullable_string("MetadataResponse.brokers.rack")?
        } else {
            None
        },
    };
    reader.tagged_fields("MetadataResponse.brokers")?;
    Ok(broker)
}

fn read_topic(version: i16, reader: &mut Reader) -> Result<Topic, WireError> {
    let error = reader.i16("MetadataResponse.topics.error_code")?.into();
    let name = match version {
        NULLABLE_NAME_FROM.. => reader.nullable_string("MetadataResponse.topics.name")?.unwrap_or_default(),
        _ => reader.string("MetadataResponse.topics.name")?,
    };
    let id = match version {
        TOPIC_ID_FROM.. => reader.uuid("MetadataResponse.topics.topic_id")?,
        _ => NO_TOPIC_ID,
    };
    let is_internal = match version {
        IS_INTERNAL_FROM.. => reader.bool("MetadataResponse.topics.is_internal")?,
        _ => false,
    };

    let what = "MetadataResponse.topics.partitions";
    let partitions = reader.array(what, MIN_PARTITION_BYTES, |reader| read_partition(version, reader))?;
    if version >= TOPIC_OPERATIONS_FROM {
        reader.i32("MetadataResponse.topics.topic_authorized_operations")?;
    }
    reader.tagged_fields("MetadataResponse.topics")?;

    let id = (id != NO_TOPIC_ID).then_some(TopicId(id));
    Ok(Topic { error, name, is_internal, id, partitions })
}

fn read_partition(version: i16, reader: &mut Reader) -> Result<Partition, WireError> {
    let partition = Partition {
        error: reader.i16("MetadataResponse.topics.partitions.error_code")?.into(),
        partition: reader.i32("MetadataResponse.topics.partitions.partition_index")?,
        leader: known(reader.i32("MetadataResponse.topics.partitions.leader_id")?),
        leader_epoch: match version {
            LEADER_EPOCH_FROM.. => known(reader.i32("MetadataResponse.topics.partitions.leader_epoch")?),
            _ => None,
        },
        replicas: reader.i32_array("MetadataResponse.topics.partitions.replica_nodes")?,
        isr: reader.i32_array("MetadataResponse.topics.partitions.isr_nodes")?,
        offline_replicas: match version {
            OFFLINE_REPLICAS_FROM.. => {
                reader.i32_array("MetadataResponse.topics.partitions.offline_replicas")?
            }
            _ => Vec::new(),
        },
    };
    reader.tagged_fields("MetadataResponse.topics.partitions")?;
    Ok(partition)
}
