//! Finds out how far another group reads a partition, for a stream that has found one of its retries.
//!
//! A group lists a killed or static member until its session expires. If `billing` ends and its successor
//! `invoicing` starts at once, `billing` seems to have members for 45 s, or for up to 30 minutes. So a group
//! counts as a reader only once the partition has had an owner there for a minute, and that owner has
//! committed meanwhile. Without a commit, the owner must outlast the longest session.

use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::zk::offset::parse_offset;
use tokio::time::Instant;

use super::Ctx;
use crate::actors::stream_queue::{Reach, ReachOfGroup};
use crate::actors::zk_session::{ReadData, ZkSession};
use crate::base::supervise::Slot;
use crate::services::admin::{KafkaAdmin, group_paths};
use crate::system::consumer_system::ConsumerSystem;

/// How long a renamed group and its successor may both run, as in a rolling deployment.
const OVERLAP: Duration = Duration::from_secs(60);
/// The default of the brokers' `group.max.session.timeout.ms`, and a margin for noticing the expiry.
const LONGEST_SESSION: Duration = Duration::from_secs(30 * 60 + 5);

/// The partitions that have had an owner in another group, whenever that group was asked.
#[derive(Default)]
pub(super) struct OtherGroups(OrderedMap<(String, TopicPartition), FirstSeen>);

/// When an owner was first seen, and the first offset of its group that could be read since then.
#[derive(Clone, Copy)]
struct FirstSeen {
    at: Instant,
    committed: Option<i64>,
}

/// What ZooKeeper or the brokers show of a partition in a group.
#[derive(Default)]
struct Shown {
    ownership: Ownership,
    committed: Option<i64>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Ownership {
    #[default]
    Unowned,
    /// The group has members, but shows no assignment, as a classic group does while it rebalances.
    Hidden,
    Owned,
}

impl OtherGroups {
    fn reach(&mut self, question: ReachOfGroup, shown: &Shown) -> Reach {
        let key = (question.group, question.partition);
        let committed = shown.committed.unwrap_or(0);

        match shown.ownership {
            Ownership::Unowned => {
                self.0.remove(&key);
                Reach { end: committed, has_unconfirmed_owner: false }
            }
            Ownership::Owned if self.confirms_owner(key, shown.committed) => {
                Reach { end: i64::MAX, has_unconfirmed_owner: false }
            }
            Ownership::Owned | Ownership::Hidden => Reach { end: committed, has_unconfirmed_owner: true },
        }
    }

    /// Notes that the partition has an owner now, and returns whether that owner is known to be running.
    fn confirms_owner(&mut self, key: (String, TopicPartition), committed: Option<i64>) -> bool {
        let mut first = self.0.get(&key).copied().unwrap_or(FirstSeen { at: Instant::now(), committed });
        first.committed = first.committed.or(committed);
        self.0.insert(key, first);

        // `None` may be a failed lookup, so only a step from one offset to a larger one is a commit.
        let has_committed = committed > first.committed;
        let required = if has_committed { OVERLAP } else { LONGEST_SESSION };
        first.at.elapsed() > required
    }
}

impl Handler<ReachOfGroup> for ConsumerSystem {
    type Result = ResponseActFuture<Self, Reach>;

    fn handle(&mut self, question: ReachOfGroup, _: &mut Ctx) -> Self::Result {
        let session = self.kind.claiming().map(|claiming| claiming.session.clone()).unwrap_or_default();
        let brokers = KafkaAdmin::with(self.parts.client());

        let asking = async move {
            let in_zookeeper = shown_in_zookeeper(&session, &question).await.unwrap_or_default();
            let in_kafka = shown_in_kafka(&brokers, &question).await;

            let shown = Shown {
                ownership: in_zookeeper.ownership.max(in_kafka.ownership),
                committed: in_zookeeper.committed.max(in_kafka.committed),
            };
            (question, shown)
        };

        Box::pin(
            asking
                .into_actor(self)
                .map(|(question, shown), member, _| member.monitor.other_groups.reach(question, &shown)),
        )
    }
}

/// `None` if the member has no session.
async fn shown_in_zookeeper(session: &Slot<ZkSession>, question: &ReachOfGroup) -> Option<Shown> {
    let paths = group_paths(&question.group).ok()?;
    let owner = session.send(ReadData { path: paths.owner(&question.partition), watch: false }).await.ok()?;

    let path = paths.offset(&question.partition);
    let node = session.send(ReadData { path: path.clone(), watch: false }).await.ok()?;

    Some(Shown {
        ownership: if owner.is_ok() { Ownership::Owned } else { Ownership::Unowned },
        committed: node.ok().and_then(|(data, _)| parse_offset(&path, &data).ok()?),
    })
}

async fn shown_in_kafka(brokers: &KafkaAdmin, question: &ReachOfGroup) -> Shown {
    let ReachOfGroup { group, partition } = question;

    let described = brokers.consumers(group).await.ok().flatten();
    let members = described.map(|described| described.members).unwrap_or_default();
    let ownership = if members.iter().any(|member| member.partitions.contains(partition)) {
        Ownership::Owned
    } else if !members.is_empty() && members.iter().all(|member| member.partitions.is_empty()) {
        Ownership::Hidden
    } else {
        Ownership::Unowned
    };

    let offsets = brokers.committed(group, Some(std::slice::from_ref(partition))).await.ok();

    Shown { ownership, committed: offsets.and_then(|offsets| Some(offsets.get(partition)?.offset)) }
}
