//! The consumer protocol: the subscriptions and assignments that members of a classic group exchange.
//!
//! Brokers relay these bytes unchecked, so they may come from any client. Later versions only append fields, and
//! every reader ignores what it does not know. `offsets_topic::ConsumerAssignment` decodes assignments.

use super::wire::{Reader, WireError, WireProblem, Writer};
use crate::TopicPartition;
use crate::collections::SharedSort;
use bytes::Bytes;
use std::sync::Arc;

/// The protocol type of consumer groups.
pub const PROTOCOL_TYPE: &str = "consumer";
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
    /// Encodes the subscription for JoinGroup. For the `cooperative` sticky assignor, the user data repeats the
    /// generation, because Java leaders before 3.4 read it there.
    ///
    /// # Errors
    /// Fails if a name is longer than 32,767 bytes.
    pub fn encode(&self, cooperative: bool) -> Result<Bytes, WireError> {
        let mut out = Writer::default();
        out.i16(VERSION);
        let what = "ConsumerProtocolSubscription.topics";
        out.array(what, &self.topics, |out, topic| out.string(what, topic));
        let generation = self.generation.to_be_bytes();
        out.nullable_bytes("ConsumerProtocolSubscription.user_data", cooperative.then_some(&generation[..]));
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
        let mut r = Reader::new(bytes);
        let version = read_version(&mut r, "ConsumerProtocolSubscription.version")?;
        let what = "ConsumerProtocolSubscription.topics";
        let topics = r.array(what, 2, |r| r.string(what))?;
        let user_data = r.nullable_bytes("ConsumerProtocolSubscription.user_data")?;
        let mut subscription = Self { topics, owned: Vec::new(), generation: NO_GENERATION, rack: None };
        // some clients label the layout of version 0 as version 1
        if version >= 2 || (version == 1 && r.remaining() > 0) {
            subscription.owned = read_partitions(&mut r, "ConsumerProtocolSubscription.owned_partitions")?;
        }
        if version >= 2 {
            subscription.generation = r.i32("ConsumerProtocolSubscription.generation_id")?;
        }
        if version >= 3 {
            subscription.rack = r.nullable_string("ConsumerProtocolSubscription.rack_id")?;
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

/// Java's user data is the generation alone. librdkafka's is the previous assignment followed by the generation.
fn sticky_generation(user_data: Bytes) -> Option<i32> {
    let what = "ConsumerProtocolSubscription.user_data";
    let mut r = Reader::new(user_data);
    if r.remaining() > size_of::<i32>() {
        read_partitions(&mut r, what).ok()?;
    }
    let generation = r.i32(what).ok()?;
    (generation >= 0 && r.remaining() == 0).then_some(generation)
}

pub(super) fn read_version(r: &mut Reader, what: &'static str) -> Result<i16, WireError> {
    match r.i16(what)? {
        version @ 0.. => Ok(version),
        version => {
            Err(WireError { what, at: 0, problem: WireProblem::Version { version, min: 0, max: i16::MAX } })
        }
    }
}

pub(super) fn read_partitions(r: &mut Reader, what: &'static str) -> Result<Vec<TopicPartition>, WireError> {
    let mut all = Vec::new();
    r.array(what, 6, |r| {
        let topic = r.string(what)?;
        r.array(what, 4, |r| {
            all.push(TopicPartition::new(Arc::clone(&topic), r.i32(what)?));
            Ok(())
        })?;
        Ok(())
    })?;
    Ok(all)
}

fn write_partitions<'a>(
    out: &mut Writer,
    what: &'static str,
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) {
    let mut partitions = Vec::from_iter(partitions);
    partitions.shared_sort();
    let topics: Vec<_> = partitions.chunk_by(|a, b| a.topic == b.topic).collect();
    out.array(what, &topics, |out, partitions| {
        out.string(what, &partitions[0].topic);
        out.array(what, partitions, |out, it| out.i32(it.partition));
    });
}
