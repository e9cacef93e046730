//! Finds out how far another group reads a partition, for a stream that has found one of its retries.

use actix::prelude::*;
use kafka_troupe_proto::zk::offset::parse_offset;

use super::Ctx;
use crate::actors::stream_queue::ReachOfGroup;
use crate::actors::zk_session::{ReadChildren, ReadData, ZkSession};
use crate::base::supervise::Slot;
use crate::services::admin::{KafkaAdmin, group_paths};
use crate::system::consumer_system::ConsumerSystem;

/// The reach of a group that has members.
const WHOLE_LOG: i64 = i64::MAX;

impl Handler<ReachOfGroup> for ConsumerSystem {
    type Result = ResponseFuture<i64>;

    fn handle(&mut self, question: ReachOfGroup, _: &mut Ctx) -> Self::Result {
        let session = self.parts.session.clone();
        let brokers = KafkaAdmin::with(self.parts.client());

        Box::pin(async move {
            let in_zookeeper = reach_in_zookeeper(&session, &question).await;
            if in_zookeeper == Some(WHOLE_LOG) {
                return WHOLE_LOG;
            }

            let in_kafka = reach_in_kafka(&brokers, &question).await;
            in_zookeeper.max(in_kafka).unwrap_or(0)
        })
    }
}

/// `None` if the member has no session, or ZooKeeper shows neither members nor an offset.
async fn reach_in_zookeeper(session: &Slot<ZkSession>, question: &ReachOfGroup) -> Option<i64> {
    let paths = group_paths(&question.group).ok()?;

    let members = session.send(ReadChildren { path: paths.ids(), watch: false }).await.ok()?;
    if members.is_ok_and(|members| !members.is_empty()) {
        return Some(WHOLE_LOG);
    }

    let path = paths.offset(&question.partition);
    let (data, _) = session.send(ReadData { path: path.clone(), watch: false }).await.ok()?.ok()?;
    parse_offset(&path, &data).ok()?
}

/// `None` if the brokers show neither members nor an offset.
async fn reach_in_kafka(brokers: &KafkaAdmin, question: &ReachOfGroup) -> Option<i64> {
    let ReachOfGroup { group, partition } = question;

    let described = brokers.consumers(group).await.ok().flatten();
    if described.is_some_and(|described| !described.members.is_empty()) {
        return Some(WHOLE_LOG);
    }

    let offsets = brokers.committed(group, Some(std::slice::from_ref(partition))).await.ok()?;
    Some(offsets.get(partition)?.offset)
}
