//! Finds out how far another group reads a partition, for a stream that has found one of its retries.
//!
//! A group lists a killed or static member until its session expires. If `billing` ends and its successor
//! `invoicing` starts at once, `billing` seems to have members for 45 s. So members count only once they have
//! been listed for longer than a session.

use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::zk::offset::parse_offset;
use tokio::time::Instant;

use super::Ctx;
use crate::actors::stream_queue::{Reach, ReachOfGroup};
use crate::actors::zk_session::{ReadChildren, ReadData, ZkSession};
use crate::base::supervise::Slot;
use crate::services::admin::{KafkaAdmin, group_paths};
use crate::system::consumer_system::ConsumerSystem;

/// The longest session under KIP-848 that brokers allow by default, which exceeds the other defaults.
const USUAL_SESSION: Duration = Duration::from_secs(60);
/// The time that a server may need to notice an expired session.
const EXPIRY_DELAY: Duration = Duration::from_secs(5);

/// Since when each other group has listed members, whenever it was asked.
#[derive(Default)]
pub(super) struct OtherGroups(OrderedMap<String, Instant>);

/// What ZooKeeper or the brokers show of a group.
#[derive(Default)]
struct Shown {
    has_members: bool,
    committed: Option<i64>,
}

impl OtherGroups {
    fn reach(&mut self, group: String, shown: &Shown, config: &ConsumerConfig) -> Reach {
        let committed = shown.committed.unwrap_or(0);
        if !shown.has_members {
            self.0.remove(&group);
            return Reach { end: committed, has_unconfirmed_members: false };
        }

        let listed_since = self.0.get(&group).copied().unwrap_or_else(Instant::now);
        self.0.insert(group, listed_since);

        // A former name of this group has this group's settings.
        let own_session = config.session_timeout.unwrap_or_default().max(config.zookeeper_session_timeout);
        let is_confirmed = listed_since.elapsed() > own_session.max(USUAL_SESSION) + EXPIRY_DELAY;

        Reach { end: if is_confirmed { i64::MAX } else { committed }, has_unconfirmed_members: !is_confirmed }
    }
}

impl Handler<ReachOfGroup> for ConsumerSystem {
    type Result = ResponseActFuture<Self, Reach>;

    fn handle(&mut self, question: ReachOfGroup, _: &mut Ctx) -> Self::Result {
        let session = self.parts.session.clone();
        let brokers = KafkaAdmin::with(self.parts.client());
        let group = question.group.clone();

        let shown = async move {
            let in_zookeeper = shown_in_zookeeper(&session, &question).await.unwrap_or_default();
            let in_kafka = shown_in_kafka(&brokers, &question).await;

            Shown {
                has_members: in_zookeeper.has_members || in_kafka.has_members,
                committed: in_zookeeper.committed.max(in_kafka.committed),
            }
        };

        Box::pin(shown.into_actor(self).map(move |shown, member, _| {
            member.monitor.other_groups.reach(group, &shown, &member.parts.config)
        }))
    }
}

/// `None` if the member has no session.
async fn shown_in_zookeeper(session: &Slot<ZkSession>, question: &ReachOfGroup) -> Option<Shown> {
    let paths = group_paths(&question.group).ok()?;
    let members = session.send(ReadChildren { path: paths.ids(), watch: false }).await.ok()?;

    let path = paths.offset(&question.partition);
    let node = session.send(ReadData { path: path.clone(), watch: false }).await.ok()?;

    Some(Shown {
        has_members: members.is_ok_and(|members| !members.is_empty()),
        committed: node.ok().and_then(|(data, _)| parse_offset(&path, &data).ok()?),
    })
}

async fn shown_in_kafka(brokers: &KafkaAdmin, question: &ReachOfGroup) -> Shown {
    let ReachOfGroup { group, partition } = question;

    let described = brokers.consumers(group).await.ok().flatten();
    let offsets = brokers.committed(group, Some(std::slice::from_ref(partition))).await.ok();

    Shown {
        has_members: described.is_some_and(|described| !described.members.is_empty()),
        committed: offsets.and_then(|offsets| Some(offsets.get(partition)?.offset)),
    }
}
