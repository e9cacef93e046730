//! Group membership, in the classic protocol and in KIP-848. Requires Kafka 4.

use bytes::Bytes;
use kafka_troupe_proto::kafka::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest as Beat;
use kafka_troupe_proto::kafka::heartbeat::HeartbeatRequest;
use kafka_troupe_proto::kafka::join_group::{JoinGroupRequest, JoinGroupResponse};
use kafka_troupe_proto::kafka::leave_group::LeaveGroupRequest;
use kafka_troupe_proto::kafka::metadata::TopicId;
use kafka_troupe_proto::kafka::offset_commit::{
    CommitPartition, CommitTopic, MemberCommitRequest, OffsetCommitRequest,
};
use kafka_troupe_proto::kafka::sync_group::SyncGroupRequest;

use super::ErrorCode::{
    FencedInstanceId, FencedMemberEpoch, IllegalGeneration, InconsistentGroupProtocol, MemberIdRequired,
    None as Accepted, RebalanceInProgress, StaleMemberEpoch, UnknownMemberId,
};
use super::*;

const TOPIC: &str = "conformance-groups";

pub async fn conform(brokers: &Brokers<'_>) {
    brokers.create_topic(TOPIC, 2);
    a_join_waits_for_all_members(brokers).await;
    a_static_member_replaces_its_predecessor(brokers).await;
    a_partition_moves_after_its_revocation(brokers).await;
    an_instance_id_is_reusable_after_a_static_leave(brokers).await;
}

struct Member {
    connection: BrokerConnection,
    group: Arc<str>,
    id: Arc<str>,
    instance: Option<Arc<str>>,
    epoch: i32,
    /// The latest KIP-848 assignment, which the next heartbeat reports as owned.
    assigned: Vec<(TopicId, Vec<i32>)>,
}

impl Member {
    async fn new(brokers: &Brokers<'_>, group: &str, id: &str, instance: Option<&str>) -> Self {
        let (mut connection, instance) = (brokers.coordinator(group).await, instance.map(Arc::from));
        // waits until the coordinator has loaded
        offsets::fetched(&mut connection, group, &[0]).await;
        Self { connection, group: group.into(), id: id.into(), instance, epoch: 0, assigned: Vec::new() }
    }

    fn names(&self) -> (Arc<str>, Arc<str>, Option<Arc<str>>) {
        (self.group.clone(), self.id.clone(), self.instance.clone())
    }

    async fn join(&mut self, protocols: &[&str]) -> JoinGroupResponse {
        let (group, member, instance) = self.names();
        let no_topics = Bytes::from_static(&[0; 10]);
        let request = JoinGroupRequest {
            group,
            member,
            instance,
            session_timeout_ms: 60_000,
            rebalance_timeout_ms: 60_000,
            protocols: protocols.iter().map(|name| (Arc::from(*name), no_topics.clone())).collect(),
            reason: None,
        };
        let joined = self.connection.call(&request).await.unwrap();
        (self.id, self.epoch) = (joined.member.clone(), joined.generation);
        joined
    }

    /// Assigns `share` to this member only, and returns the assignment that it receives.
    async fn sync(&mut self, share: &'static str) -> Bytes {
        let (group, member, instance) = self.names();
        let assignments = vec![(member.clone(), share.into())];
        let request = SyncGroupRequest { group, member, instance, generation: self.epoch, assignments };
        let synced = self.connection.call(&request).await.unwrap();
        assert_eq!(synced.error, Accepted);
        synced.assignment
    }

    async fn heartbeat(&mut self) -> ErrorCode {
        let (group, member, instance) = self.names();
        self.connection
            .call(&HeartbeatRequest { group, member, instance, generation: self.epoch })
            .await
            .unwrap()
            .error
    }

    async fn leave(&mut self) -> ErrorCode {
        let (group, member, _) = self.names();
        self.connection.call(&LeaveGroupRequest { group, member }).await.unwrap().error
    }

    /// Commits as this member, or as no member with generation -1.
    async fn commit(&mut self, generation: i32) -> ErrorCode {
        let (group, member, instance) = self.names();
        let member = if generation < 0 { "".into() } else { member };
        let partitions = vec![CommitPartition { partition: 0, offset: 0, metadata: "".into() }];
        let topics = vec![CommitTopic { topic: TOPIC.into(), partitions }];
        let request = MemberCommitRequest {
            commit: OffsetCommitRequest { group, generation, member, topics },
            instance,
            epochs: [].into(),
        };
        self.connection.call(&request).await.unwrap().topics[0].partitions[0].1
    }

    /// Sends a full KIP-848 heartbeat, and returns the number of assigned partitions.
    async fn beat(&mut self, epoch: i32) -> Result<usize, ErrorCode> {
        let (group, member, instance) = self.names();
        let request = Beat {
            group,
            member,
            instance,
            epoch,
            rack: None,
            rebalance_timeout_ms: Some(60_000),
            topics: Some(vec![TOPIC.into()]),
            assignor: None,
            owned: Some(self.assigned.clone()),
        };
        let response = self.connection.call(&request).await.unwrap();
        response.error.ok()?;
        (self.epoch, self.assigned) = (response.epoch, response.assignment.unwrap_or_default());
        Ok(self.assigned.iter().map(|(_, partitions)| partitions.len()).sum())
    }

    /// Repeats heartbeats until the assignment has `count` partitions, because a broker may compute it later.
    async fn until_assigned(&mut self, count: usize) {
        let began = Instant::now();
        while self.beat(self.epoch).await.unwrap() != count {
            assert!(began.elapsed() < PATIENCE, "expected {count} partitions in {:?}", self.assigned);
            sleep(Duration::from_millis(20)).await;
        }
    }
}

async fn a_join_waits_for_all_members(brokers: &Brokers<'_>) {
    let member = || Member::new(brokers, "conformance-classic", "", None);
    let (mut a, mut b) = (member().await, member().await);
    assert_eq!(a.join(&["x", "y"]).await.error, MemberIdRequired);
    let joined = a.join(&["x", "y"]).await;
    assert_eq!((joined.generation, &*joined.protocol, &joined.leader), (1, "x", &a.id));
    assert_eq!((a.heartbeat().await, a.commit(1).await), (Accepted, RebalanceInProgress));
    assert_eq!(a.sync("all").await, "all");
    assert_eq!((a.commit(2).await, a.commit(-1).await), (IllegalGeneration, UnknownMemberId));

    assert_eq!(b.join(&["z"]).await.error, InconsistentGroupProtocol);
    assert_eq!(b.join(&["y"]).await.error, MemberIdRequired);
    let (follower, leader) = tokio::join!(b.join(&["y"]), async {
        while a.heartbeat().await == Accepted {
            sleep(Duration::from_millis(20)).await;
        }
        assert_eq!((a.heartbeat().await, a.commit(1).await), (RebalanceInProgress, Accepted));
        a.join(&["x", "y"]).await
    });
    assert_eq!(
        (leader.generation, &*leader.protocol, leader.members.len(), follower.members.len()),
        (2, "y", 2, 0)
    );
    assert_eq!(tokio::join!(b.sync("ignored"), a.sync("half")), ("".into(), "half".into()));
    assert_eq!(b.join(&["y"]).await.generation, 2, "an unchanged follower starts no rebalance");

    assert_eq!((b.leave().await, b.heartbeat().await), (Accepted, UnknownMemberId));
    assert_eq!((a.heartbeat().await, a.leave().await), (RebalanceInProgress, Accepted));
    assert_eq!((a.commit(2).await, a.commit(-1).await), (UnknownMemberId, Accepted));
}

async fn a_static_member_replaces_its_predecessor(brokers: &Brokers<'_>) {
    let member = || Member::new(brokers, "conformance-classic-static", "", Some("one"));
    let (mut old, mut new) = (member().await, member().await);
    assert_eq!(old.join(&["x"]).await.generation, 1);
    old.sync("all").await;
    let joined = new.join(&["x"]).await;
    assert_eq!((joined.generation, joined.skip_assignment, &joined.leader), (1, true, &new.id));
    assert_eq!(new.sync("ignored").await, "all");
    assert_eq!((old.heartbeat().await, old.commit(1).await), (FencedInstanceId, FencedInstanceId));
}

async fn a_partition_moves_after_its_revocation(brokers: &Brokers<'_>) {
    let member = |id| Member::new(brokers, "conformance-consumer", id, None);
    let (mut a, mut b) = (member("a").await, member("b").await);
    a.until_assigned(2).await;
    let first = a.epoch;
    assert_eq!(b.beat(Beat::JOIN).await, Ok(0));
    a.until_assigned(1).await;
    assert_eq!((a.epoch, a.commit(first).await, b.beat(b.epoch).await), (first, Accepted, Ok(0)));
    assert_eq!((a.beat(first).await, b.beat(b.epoch).await), (Ok(1), Ok(1)));
    assert_eq!((a.commit(first).await, a.commit(-1).await), (StaleMemberEpoch, UnknownMemberId));
    assert_eq!(a.beat(first).await, Ok(1), "the previous epoch is accepted after a lost response");
    assert_eq!(a.beat(a.epoch + 1).await, Err(FencedMemberEpoch));
    assert_eq!((a.beat(Beat::LEAVE).await, a.beat(first).await), (Ok(0), Err(UnknownMemberId)));
    b.until_assigned(2).await;
}

async fn an_instance_id_is_reusable_after_a_static_leave(brokers: &Brokers<'_>) {
    let member = |id| Member::new(brokers, "conformance-consumer-static", id, Some("one"));
    let (mut old, mut new) = (member("old").await, member("new").await);
    old.until_assigned(2).await;
    let epoch = old.epoch;
    assert_eq!(new.beat(Beat::JOIN).await, Err(ErrorCode::UnreleasedInstanceId));
    assert_eq!(new.beat(Beat::LEAVE_STATIC).await, Err(FencedInstanceId));

    // The holder itself joins again after a static leave.
    assert_eq!((old.beat(Beat::LEAVE_STATIC).await, old.beat(Beat::JOIN).await), (Ok(0), Ok(2)));
    assert_eq!((old.beat(Beat::LEAVE_STATIC).await, new.beat(Beat::JOIN).await), (Ok(0), Ok(2)));
    assert_eq!((new.epoch, old.beat(epoch).await), (epoch, Err(FencedInstanceId)));
}
