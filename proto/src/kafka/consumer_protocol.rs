//! The consumer protocol: the subscriptions and assignments that members of a classic group exchange.
//!
//! Brokers relay these bytes unchecked, so they may come from any client. Later versions only append fields,
//! and every reader ignores what it does not know. `offsets_topic::ConsumerAssignment` decodes assignments.

use super::frame::VersionRange;
use super::wire::{Reader, WireError, Writer};
use crate::TopicPartition;
use crate::collections::SharedSort;
use bytes::Bytes;
use std::sync::Arc;

// The first version with each field.
const OWNED_FROM: i16 = 1;
const GENERATION_FROM: i16 = 2;
const RACK_FROM: i16 = 3;

/// The fewest bytes of a topic in an array of partitions.
const MIN_TOPIC_BYTES: usize = 6;

/// The protocol type of consumer groups.
pub(crate) const PROTOCOL_TYPE: &str = "consumer";
/// The generation of a member that has received no assignment, or does not report its generation.
pub const NO_GENERATION: i32 = -1;
/// The version that Troupe writes.
const VERSION: i16 = 3;

/// What a member subscribes to and owns (`ConsumerProtocolSubscription`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerSubscription {
    /// The subscribed topics.
    pub topics: Vec<Arc<str>>,
    /// From version 1: the partitions that the member still owns.
    pub owned: Vec<TopicPartition>,
    /// The generation of the member's latest assignment, or [`NO_GENERATION`].
    pub generation: i32,
    /// From version 3: Kafka property `client.rack`, if set.
    pub rack: Option<Arc<str>>,
}

impl ConsumerSubscription {
    /// Encodes the subscription for JoinGroup. For the `cooperative` sticky assignor, the user data repeats
    /// the generation, because Java leaders before 3.4 read it there.
    ///
    /// # Errors
    /// Fails if a name is longer than 32,767 bytes.
    pub fn encode(&self, cooperative: bool) -> Result<Bytes, WireError> {
        let mut out = Writer::default();
        out.i16(VERSION);
        let what = "ConsumerProtocolSubscription.topics";
        out.array(what, &self.topics, |out, topic| out.string(what, topic));

        let generation = self.generation.to_be_bytes();
        let user_data = cooperative.then_some(&generation[..]);
        out.nullable_bytes("ConsumerProtocolSubscription.user_data", user_data);

        write_partitions(&mut out, "ConsumerProtocolSubscription.owned_partitions", &self.owned);
        out.i32(self.generation);
        out.nullable_string("ConsumerProtocolSubscription.rack_id", self.rack.as_deref());
        Ok(out.finish()?.freeze())
    }

    /// Decodes a subscription of any version. A missing generation is taken from the user data of the sticky
    /// assignors; other user data is ignored.
    ///
    /// # Errors
    /// [`WireError`] names the field that cannot be read.
    pub fn decode(bytes: Bytes) -> Result<Self, WireError> {
        let mut reader = Reader::new(bytes);
        let version = read_version(&mut reader, "ConsumerProtocolSubscription.version")?;
        let topics = reader.string_array("ConsumerProtocolSubscription.topics")?;
        let user_data = reader.nullable_bytes("ConsumerProtocolSubscription.user_data")?;
        let mut subscription = Self { topics, owned: Vec::new(), generation: NO_GENERATION, rack: None };

        // Some clients write version 1 without its list of owned partitions.
        let has_owned = version > OWNED_FROM || (version == OWNED_FROM && reader.remaining() > 0);
        if has_owned {
            subscription.owned =
                read_partitions(&mut reader, "ConsumerProtocolSubscription.owned_partitions")?;
        }
        if version >= GENERATION_FROM {
            subscription.generation = reader.i32("ConsumerProtocolSubscription.generation_id")?;
        }
        if version >= RACK_FROM {
            subscription.rack = reader.nullable_string("ConsumerProtocolSubscription.rack_id")?;
        }

        if subscription.generation < 0 {
            subscription.generation = user_data.and_then(sticky_generation).unwrap_or(NO_GENERATION);
        }
        Ok(subscription)
    }
}

/// Encodes a member's assignment for SyncGroup (`ConsumerProtocolAssignment`).
///
/// # Errors
/// Fails if a topic name is longer than 32,767 bytes.
pub fn encode_assignment<'a>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) -> Result<Bytes, WireError> {
    let mut out = Writer::default();
    out.i16(VERSION);
    write_partitions(&mut out, "ConsumerProtocolAssignment.assigned_partitions", partitions);
    out.nullable_bytes("ConsumerProtocolAssignment.user_data", None);
    Ok(out.finish()?.freeze())
}

/// Reads the generation in the user data of a sticky assignor.
///
/// Java's user data is the generation alone. librdkafka's is the previous assignment followed by the
/// generation.
fn sticky_generation(user_data: Bytes) -> Option<i32> {
    let what = "ConsumerProtocolSubscription.user_data";
    let mut reader = Reader::new(user_data);
    if reader.remaining() > size_of::<i32>() {
        read_partitions(&mut reader, what).ok()?;
    }

    let generation = reader.i32(what).ok()?;
    (generation >= 0 && reader.remaining() == 0).then_some(generation)
}

/// Reads the version that a subscription or an assignment begins with. Only a negative one is an error.
pub(super) fn read_version(reader: &mut Reader, what: &'static str) -> Result<i16, WireError> {
    let version = reader.i16(what)?;
    VersionRange::new(0, i16::MAX).check(what, version)?;
    Ok(version)
}

/// Reads an array of topics, each with its partition indexes.
pub(super) fn read_partitions(
    reader: &mut Reader,
    what: &'static str,
) -> Result<Vec<TopicPartition>, WireError> {
    let mut partitions = Vec::new();
    reader.array(what, MIN_TOPIC_BYTES, |reader| read_topic_partitions(reader, what, &mut partitions))?;
    Ok(partitions)
}

/// Reads the name of a topic and an array of its partition indexes, and appends them to `partitions`.
pub(super) fn read_topic_partitions(
    reader: &mut Reader,
    what: &'static str,
    partitions: &mut Vec<TopicPartition>,
) -> Result<(), WireError> {
    let topic = reader.string(what)?;
    reader.array(what, size_of::<i32>(), |reader| {
        let index = reader.i32(what)?;
        partitions.push(TopicPartition::new(Arc::clone(&topic), index));
        Ok(())
    })?;
    Ok(())
}

/// Writes an array of topics, each with its partition indexes, in ascending order.
fn write_partitions<'a>(
    out: &mut Writer,
    what: &'static str,
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) {
    let mut partitions = Vec::from_iter(partitions);
    partitions.shared_sort();

    let topics: Vec<_> = partitions.chunk_by(|one, other| one.topic == other.topic).collect();
    out.array(what, &topics, |out, partitions| {
        out.string(what, &partitions[0].topic);
        out.array(what, partitions, |out, key| out.i32(key.partition));
    });
}
