//! Responds to ShareGroupHeartbeat 1, ShareGroupDescribe 1 and DescribeShareGroupOffsets 1, which
//! `kafka-protocol` 0.15 lacks.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages as wire;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::wire::{Reader, WireError, Writer};

use super::super::consumer::{JOIN, LEAVE};
use super::super::describing::CLIENT_HOST;
use super::super::requests::{Call, heartbeat_response};
use super::super::topics::{Partitions, Topics, by_topic, name_of};
use super::super::{Error, Groups, HeartbeatReply, require, text};
use super::{ASSIGNOR, Heartbeat, Share};
use crate::testkit::brokers::share::{ShareSupport, write_error, write_flexible};
use crate::testkit::brokers::{State, TopicAccess};

/// The start offset or the lag of a partition whose state was never stored.
const UNKNOWN: i64 = -1;

/// Some partitions of a topic.
#[derive(Clone)]
struct TopicPartitions {
    name: Arc<str>,
    numbers: Vec<i32>,
}

/// One group of a DescribeShareGroupOffsets request.
struct OffsetsQuery {
    group: Arc<str>,
    /// `None` asks for all partitions that the group has in the state topic.
    topics: Option<Vec<TopicPartitions>>,
}

impl Heartbeat {
    fn decode(body: Bytes) -> Result<Self, WireError> {
        let mut body = Reader::new(body).flexible(true);
        let group = body.string("group id")?;
        let member = body.string("member id")?;
        let epoch = body.i32("epoch")?;
        body.nullable_string("rack id")?;
        let topics = body.nullable_array("topics", 1, |topic| topic.string("topic"))?;
        body.tagged_fields("heartbeat")?;
        body.finish("heartbeat")?;
        Ok(Self { group, member, epoch, topics })
    }
}

impl OffsetsQuery {
    fn decode(body: &mut Reader) -> Result<Self, WireError> {
        let group = body.string("group id")?;
        let topics = body.nullable_array("topics", 3, |topic| {
            let name = topic.string("topic")?;
            let numbers = topic.array("partitions", 4, |partition| partition.i32("partition"))?;
            topic.tagged_fields("topic")?;
            Ok(TopicPartitions { name, numbers })
        })?;
        body.tagged_fields("group")?;
        Ok(Self { group, topics })
    }
}

impl Call<'_> {
    /// Handles ShareGroupHeartbeat, whose response has the same fields as a ConsumerGroupHeartbeat response.
    pub(in super::super) async fn share_heartbeat(
        &self,
        body: Bytes,
    ) -> Result<wire::ConsumerGroupHeartbeatResponse, WireError> {
        let beat = Heartbeat::decode(body)?;
        let interval = self.brokers.state().shares.settings(&beat.group).heartbeat_interval;
        let result = self.apply_heartbeat(&beat).await;
        Ok(heartbeat_response(text(&beat.member), interval, result))
    }

    async fn apply_heartbeat(&self, beat: &Heartbeat) -> Result<HeartbeatReply, Error> {
        let subscribed = beat.topics.as_deref().unwrap_or_default();
        let (topics, support, settings) = {
            let state = self.brokers.state();
            state.shares.check_support()?;
            for topic in subscribed {
                state.authorize(topic, TopicAccess::Describe)?;
            }
            (state.topic_table(), state.shares.support, state.shares.settings(&beat.group))
        };

        // A member must subscribe when it joins
        // (`GroupMetadataManager.throwIfShareGroupHeartbeatRequestIsInvalid`).
        let suits_epoch = if beat.epoch == JOIN { !subscribed.is_empty() } else { beat.epoch >= LEAVE };
        require(suits_epoch && !beat.member.is_empty(), Error::InvalidRequest)?;

        if self.remembers(&beat.member, beat.epoch) {
            return Ok(HeartbeatReply::without_assignment(beat.epoch));
        }

        let apply = |groups: &mut Groups| {
            let group = match beat.epoch {
                JOIN => groups.share_to_join(&beat.group)?,
                _ => groups.share(&beat.group)?,
            };
            group.session_timeout = settings.session_timeout;

            let result = group.heartbeat(beat, &self.sender, &topics);
            if support == ShareSupport::On {
                group.initialize(&topics);
            }
            result
        };
        self.write(apply).await
    }

    pub(in super::super) fn describe_share(&self, body: Bytes, out: &mut BytesMut) -> Result<(), WireError> {
        let ids = Reader::new(body).flexible(true).array("group ids", 1, |id| id.string("group id"))?;
        let topics = self.brokers.state().topic_table();
        let supported = self.brokers.state().shares.check_support();

        let describe = |id: &str, out: &mut Writer| {
            supported?;
            self.with_groups(|groups| {
                groups.share(id)?.describe(id, None, &topics, out);
                Ok(())
            })
        };
        write_flexible(out, |out| {
            out.i32(0); // throttle time
            out.array("groups", &ids, |out, id| {
                if let Err(error) = describe(id, out) {
                    Share::default().describe(id, Some(error), &topics, out);
                }
            });
        })
    }

    pub(in super::super) fn describe_share_offsets(
        &self,
        body: Bytes,
        out: &mut BytesMut,
    ) -> Result<(), WireError> {
        let queries = Reader::new(body).flexible(true).array("groups", 3, OffsetsQuery::decode)?;
        write_flexible(out, |out| {
            out.i32(0); // throttle time
            out.array("groups", &queries, |out, query| self.write_offsets(query, out));
        })
    }

    /// Writes one group of a DescribeShareGroupOffsets response. An unknown group has no partitions, and no
    /// error.
    fn write_offsets(&self, query: &OffsetsQuery, out: &mut Writer) {
        let group = &*query.group;
        let topics = self.brokers.state().topic_table();
        let initialized = self.with_groups(|groups| match groups.share(group) {
            Ok(share) => Ok(named(&share.initialized, &topics)),
            Err(_) => Ok(Vec::new()),
        });

        let mut state = self.brokers.state();
        let initialized = state.shares.check_support().and(initialized);
        let listed = initialized.map(|initialized| query.topics.clone().unwrap_or(initialized));

        out.string("group id", group);
        out.array("topics", listed.as_deref().unwrap_or_default(), |out, topic| {
            let id = topics.get(&topic.name).map_or(0, |known| known.id);
            out.string("topic", &topic.name);
            out.uuid(id.to_be_bytes());
            out.array("partitions", &topic.numbers, |out, number| {
                self.write_progress(&mut state, group, &TopicPartition::new(&*topic.name, *number), out);
            });
            out.no_tagged_fields();
        });
        write_error(out, listed.err());
        out.no_tagged_fields();
    }

    /// Writes one partition of a DescribeShareGroupOffsets response. Version 1 adds the lag (KIP-1226).
    fn write_progress(&self, state: &mut State, group: &str, partition: &TopicPartition, out: &mut Writer) {
        let (start, lag) = state.share_progress(group, partition).unwrap_or((UNKNOWN, UNKNOWN));

        out.i32(partition.partition);
        out.i64(start);
        out.i32(0); // leader epoch
        if self.version >= 1 {
            out.i64(lag);
        }
        write_error(out, None);
        out.no_tagged_fields();
    }
}

impl Share {
    /// Writes one group of a ShareGroupDescribe response. With an error, it has no state and no assignor.
    fn describe(&self, id: &str, error: Option<Error>, topics: &Topics, out: &mut Writer) {
        write_error(out, error);
        out.string("group id", id);
        out.string("state", if error.is_none() { self.state() } else { "" });
        out.i32(self.epoch); // group epoch
        out.i32(self.epoch); // assignment epoch
        out.string("assignor", if error.is_none() { ASSIGNOR } else { "" });

        out.array("members", &Vec::from_iter(&self.members), |out, (id, member)| {
            out.string("member id", id);
            out.nullable_string("rack id", None);
            out.i32(member.epoch);
            out.string("client id", &member.sender.client_id);
            out.string("client host", CLIENT_HOST);
            out.array("topics", &member.topics, |out, topic| out.string("topic", topic));
            out.array("assignment", &named(&member.assigned, topics), |out, topic| {
                out.uuid(topics[&topic.name].id.to_be_bytes());
                out.string("topic", &topic.name);
                out.array("partitions", &topic.numbers, |out, number| out.i32(*number));
                out.no_tagged_fields();
            });
            out.no_tagged_fields(); // of the assignment
            out.no_tagged_fields();
        });

        out.i32(i32::MIN); // no authorized operations
        out.no_tagged_fields();
    }
}

/// Groups partitions by the names of their topics. Deleted topics are omitted.
fn named(partitions: &Partitions, topics: &Topics) -> Vec<TopicPartitions> {
    let with_name = |(id, numbers)| Some(TopicPartitions { name: Arc::clone(name_of(id, topics)?), numbers });
    by_topic(partitions).into_iter().filter_map(with_name).collect()
}
