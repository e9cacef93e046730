//! Responds to ShareGroupHeartbeat 1, ShareGroupDescribe 1 and DescribeShareGroupOffsets 1, which `kafka-protocol` 0.15 lacks.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages as wire;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::wire::{Reader, WireError, Writer};

use super::super::consumer::{JOIN, LEAVE, Partitions, by_topic, name_of};
use super::super::describing::CLIENT_HOST;
use super::super::requests::{Call, heartbeat_response};
use super::super::{Error, Topics, require, text};
use super::{ASSIGNOR, Heartbeat, Share};
use crate::testkit::brokers::TopicAccess;
use crate::testkit::brokers::share::{ShareSupport, write_error, write_flexible};

/// The name of each topic, with partition numbers.
type Named = Vec<(Arc<str>, Vec<i32>)>;

impl Call<'_> {
    /// The response has the fields of that to a ConsumerGroupHeartbeat.
    pub(in super::super) async fn share_heartbeat(
        &self,
        body: Bytes,
    ) -> Result<wire::ConsumerGroupHeartbeatResponse, WireError> {
        let mut body = Reader::new(body).flexible(true);
        let (group, member, epoch) =
            (body.string("group id")?, body.string("member id")?, body.i32("epoch")?);
        body.nullable_string("rack id")?;
        let topics = body.nullable_array("topics", 1, |it| it.string("topic"))?;
        body.tagged_fields("heartbeat")?;
        body.finish("heartbeat")?;
        let beat = Heartbeat { group, member, epoch, topics };
        let interval = self.brokers.state().shares.settings(&beat.group).heartbeat_interval;
        Ok(heartbeat_response(text(&beat.member), interval, self.apply_heartbeat(&beat).await))
    }

    async fn apply_heartbeat(&self, beat: &Heartbeat) -> Result<(i32, Option<Partitions>), Error> {
        let subscribed = beat.topics.as_deref().unwrap_or_default();
        let (topics, support, settings) = {
            let state = self.brokers.state();
            state.shares.check_support()?;
            subscribed.iter().try_for_each(|it| state.authorize(it, TopicAccess::Describe))?;
            (state.topic_table(), state.shares.support, state.shares.settings(&beat.group))
        };
        let is_valid = if beat.epoch == JOIN { !subscribed.is_empty() } else { beat.epoch >= LEAVE };
        require(is_valid && !beat.member.is_empty(), Error::InvalidRequest)?;
        if self.remembers(&beat.member, beat.epoch) {
            return Ok((beat.epoch, None));
        }
        let written = self.write(|groups| {
            let group = groups.share(&beat.group, beat.epoch == JOIN)?;
            group.session_timeout = settings.session_timeout;
            let result = group.heartbeat(beat, &self.sender, &topics);
            if support == ShareSupport::On {
                group.initialize(&topics);
            }
            result
        });
        written.await
    }

    pub(in super::super) fn describe_share(&self, body: Bytes, out: &mut BytesMut) -> Result<(), WireError> {
        let ids = Reader::new(body).flexible(true).array("group ids", 1, |it| it.string("group id"))?;
        let topics = self.brokers.state().topic_table();
        let supported = self.brokers.state().shares.check_support();
        write_flexible(out, |out| {
            out.i32(0); // throttle time
            out.array("groups", &ids, |out, id| {
                let described = supported.and_then(|()| {
                    self.with(|groups| groups.share(id, false).map(|it| it.describe(id, None, &topics, out)))
                });
                if let Err(error) = described {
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
        let groups = Reader::new(body).flexible(true).array("groups", 3, |group| {
            let id = group.string("group id")?;
            let asked = group.nullable_array("topics", 3, |topic| {
                let asked = (topic.string("topic")?, topic.array("partitions", 4, |it| it.i32("partition"))?);
                topic.tagged_fields("topic").map(|()| asked)
            })?;
            group.tagged_fields("group").map(|()| (id, asked))
        })?;
        write_flexible(out, |out| {
            out.i32(0); // throttle time
            out.array("groups", &groups, |out, (id, asked)| self.write_offsets(id, asked.clone(), out));
        })
    }

    /// An unknown group has no partitions, and no error.
    fn write_offsets(&self, group: &str, asked: Option<Named>, out: &mut Writer) {
        let topics = self.brokers.state().topic_table();
        let all =
            self.with(|groups| Ok(groups.share(group, false).map(|it| named(&it.initialized, &topics))));
        let mut state = self.brokers.state();
        let listed = state.shares.check_support().and(all).map(|all| asked.or(all.ok()).unwrap_or_default());
        out.string("group id", group);
        out.array("topics", listed.as_deref().unwrap_or_default(), |out, (topic, partitions)| {
            out.string("topic", topic);
            out.uuid(topics.get(topic).map_or(0, |(id, _)| *id).to_be_bytes());
            out.array("partitions", partitions, |out, number| {
                let progress = state.share_progress(group, &TopicPartition::new(&**topic, *number));
                let (start, lag) = progress.unwrap_or((-1, -1));
                out.i32(*number);
                out.i64(start);
                out.i32(0); // leader epoch
                if self.version >= 1 {
                    out.i64(lag);
                }
                write_error(out, None);
                out.no_tagged_fields();
            });
            out.no_tagged_fields();
        });
        write_error(out, listed.err());
        out.no_tagged_fields();
    }
}

impl Share {
    fn describe(&self, id: &str, error: Option<Error>, topics: &Topics, out: &mut Writer) {
        write_error(out, error);
        out.string("group id", id);
        out.string("state", error.map_or(self.state(), |_| ""));
        out.i32(self.epoch);
        out.i32(self.epoch); // of the assignment
        out.string("assignor", error.map_or(ASSIGNOR, |_| ""));
        out.array("members", &Vec::from_iter(&self.members), |out, (id, member)| {
            out.string("member id", id);
            out.nullable_string("rack id", None);
            out.i32(member.epoch);
            out.string("client id", &member.sender.client_id);
            out.string("client host", CLIENT_HOST);
            out.array("topics", &member.topics, |out, topic| out.string("topic", topic));
            out.array("assignment", &named(&member.assigned, topics), |out, (topic, partitions)| {
                out.uuid(topics[topic].0.to_be_bytes());
                out.string("topic", topic);
                out.array("partitions", partitions, |out, number| out.i32(*number));
                out.no_tagged_fields();
            });
            out.no_tagged_fields(); // of the assignment
            out.no_tagged_fields();
        });
        out.i32(i32::MIN); // no authorized operations
        out.no_tagged_fields();
    }
}

/// Omits deleted topics.
fn named(partitions: &Partitions, topics: &Topics) -> Named {
    let name = |(id, numbers)| Some((Arc::clone(name_of(id, topics)?), numbers));
    by_topic(partitions).into_iter().filter_map(name).collect()
}
