//! Decodes group requests, applies the coordinator's faults to them and encodes the responses.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages as wire;
use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup;
use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use kafka_troupe_proto::kafka::frame::ApiKey;
use tokio::time::{sleep, timeout};

use super::super::TopicAccess;
use super::super::answers::uuid;
use super::super::{Fate, Generation, MemoryBrokers, pause_until};
use super::classic::Delayed;
use super::consumer::{Heartbeat, JOIN};
use super::topics::{Partitions, by_topic};
use super::{Error, Groups, HeartbeatReply, Sender, require};

/// `offsets.commit.timeout.ms`: how long a coordinator waits for a write to be replicated.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a waiting request applies the groups' timeouts.
const TICK: Duration = Duration::from_millis(100);
/// The first version of JoinGroup whose response may have a null protocol name (KIP-559).
const JOIN_WITH_NULLABLE_PROTOCOL: i16 = 7;

/// A group request at one broker.
pub(super) struct Call<'a> {
    pub(super) brokers: &'a MemoryBrokers,
    broker: i32,
    generation: Generation,
    pub(super) version: i16,
    pub(super) sender: Sender,
    fate: Fate,
}

/// Splits a result into a response and its error code. The response of an error is empty.
fn split<T: Default>(result: Result<T, Error>) -> (T, i16) {
    match result {
        Ok(response) => (response, 0),
        Err(error) => (T::default(), error.code()),
    }
}

/// The response with a member's epoch and assignment, in a KIP-848 group or a share group.
pub(super) fn heartbeat_response(
    member: StrBytes,
    interval: Duration,
    result: Result<HeartbeatReply, Error>,
) -> wire::ConsumerGroupHeartbeatResponse {
    let response = wire::ConsumerGroupHeartbeatResponse::default();
    match result {
        Ok(reply) => response
            .with_member_id(Some(member))
            .with_member_epoch(reply.epoch)
            .with_heartbeat_interval_ms(interval.as_millis() as i32)
            .with_assignment(reply.assignment.as_ref().map(assignment)),
        Err(error) => response.with_error_code(error.code()),
    }
}

fn assignment(partitions: &Partitions) -> Assignment {
    let topics = by_topic(partitions)
        .into_iter()
        .map(|(id, numbers)| TopicPartitions::default().with_topic_id(uuid(id)).with_partitions(numbers));
    Assignment::default().with_topic_partitions(topics.collect())
}

impl MemoryBrokers {
    /// Appends the response to a group request to `out`.
    pub(in super::super) async fn answer_group(
        &self,
        broker: i32,
        (api, version, mut body): (ApiKey, i16, Bytes),
        sender: Sender,
        fate: Fate,
        out: &mut BytesMut,
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let arrival = self.state().arrival();
        pause_until(arrival).await;

        let generation = self.state().generations.get(&broker).copied().unwrap_or_default();
        let call = Call { brokers: self, broker, generation, version, sender, fate };
        let body = &mut body;

        let encoded = match api {
            ApiKey::JoinGroup => call.join(Decodable::decode(body, version)?).await.encode(out, version),
            ApiKey::SyncGroup => call.sync(Decodable::decode(body, version)?).await.encode(out, version),
            ApiKey::Heartbeat => call.heartbeat(&Decodable::decode(body, version)?).encode(out, version),
            ApiKey::LeaveGroup => call.leave(&Decodable::decode(body, version)?).encode(out, version),
            // `kafka-protocol` lacks version 1, whose response has the same fields as that of version 0.
            ApiKey::ConsumerGroupHeartbeat => {
                call.consumer_heartbeat(Heartbeat::decode(body.clone())?).await.encode(out, 0)
            }
            ApiKey::DescribeGroups => {
                call.describe_classic(Decodable::decode(body, version)?).encode(out, version)
            }
            ApiKey::ConsumerGroupDescribe => {
                call.describe_consumer(Decodable::decode(body, version)?).encode(out, version)
            }
            ApiKey::ListGroups => call.list().encode(out, version),
            ApiKey::ShareGroupHeartbeat => call.share_heartbeat(body.clone()).await?.encode(out, 0),
            ApiKey::ShareGroupDescribe => Ok(call.describe_share(body.clone(), out)?),
            ApiKey::DescribeShareGroupOffsets => Ok(call.describe_share_offsets(body.clone(), out)?),
            _ => call.describe_configs(Decodable::decode(body, version)?).encode(out, version),
        };
        Ok(encoded?)
    }
}

impl Call<'_> {
    /// Fails with the error that the test's script has chosen for this request, if any.
    fn check_script(&self) -> Result<(), Error> {
        match self.fate {
            Fate::Refuse(code) | Fate::RefuseGroup(code) => Error::from(code).ok(),
            _ => Ok(()),
        }
    }

    /// Runs `apply` if this broker is the coordinator and has loaded its groups.
    pub(super) fn with_groups<T>(
        &self,
        apply: impl FnOnce(&mut Groups) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.check_script()?;

        let coordinator = &mut self.brokers.state().coordinator;
        coordinator.check_active(self.broker)?;
        apply(coordinator.groups())
    }

    /// Like [`Self::with_groups`], for a request that needs a write, which times out on an isolated
    /// coordinator.
    pub(super) async fn write<T>(
        &self,
        apply: impl FnOnce(&mut Groups) -> Result<T, Error>,
    ) -> Result<T, Error> {
        if self.brokers.state().coordinator.isolated(self.broker).is_some() {
            sleep(WRITE_TIMEOUT).await;
            return Err(Error::CoordinatorNotAvailable);
        }
        self.with_groups(apply)
    }

    /// Whether this broker is an isolated coordinator that knows the member with this epoch. It then accepts
    /// the member's heartbeats, although it has been replaced.
    pub(super) fn remembers(&self, member: &str, epoch: i32) -> bool {
        let coordinator = &self.brokers.state().coordinator;
        coordinator.isolated(self.broker).is_some_and(|isolated| isolated.epochs.get(member) == Some(&epoch))
    }

    /// Whether an error comes from a loading coordinator, and not from the script.
    fn is_loading(&self, error: Error) -> bool {
        error == Error::CoordinatorLoadInProgress && self.check_script().is_ok()
    }

    /// Waits for a delayed response. A coordinator that moves fails it (`GroupCoordinator.onGroupUnloaded`).
    async fn wait<T>(&self, delayed: Result<Delayed<T>, Error>) -> Result<T, Error> {
        let mut delayed = delayed?;
        loop {
            if let Ok(response) = timeout(TICK, &mut delayed).await {
                return response.unwrap_or(Err(Error::NotCoordinator));
            }

            // Accessing the groups applies the timeouts that have passed, which may complete the response.
            self.brokers.state().coordinator.groups();
        }
    }

    /// Handles JoinGroup (`GroupCoordinator.handleJoinGroup`).
    async fn join(&self, mut join: wire::JoinGroupRequest) -> wire::JoinGroupResponse {
        // Version 0 has no rebalance timeout, and uses the session timeout instead (KIP-62).
        if join.rebalance_timeout_ms <= 0 {
            join.rebalance_timeout_ms = join.session_timeout_ms;
        }

        let sent_id = join.member_id.clone();
        let mut id = sent_id.clone();
        let apply = |groups: &mut Groups| {
            let is_allowed = self.generation.session_timeouts().contains(&join.session_timeout_ms);
            require(is_allowed, Error::InvalidSessionTimeout)?;

            let group = if sent_id.is_empty() {
                id = self.new_member_id(groups, &join);
                groups.classic_to_join(&join.group_id)?
            } else {
                groups.classic(&join.group_id)?
            };
            group.join(&id, join, self.version, self.sender.clone())
        };
        let delayed = self.write(apply).await;

        match self.wait(delayed).await {
            Ok(response) => response,
            Err(error) => wire::JoinGroupResponse::default()
                .with_error_code(error.code())
                .with_protocol_name((self.version < JOIN_WITH_NULLABLE_PROTOCOL).then(StrBytes::default))
                .with_member_id(if error == Error::MemberIdRequired { id } else { sent_id }),
        }
    }

    /// A member id is the instance id or the client id, and a UUID (`GroupMetadata.generateMemberId`). Here
    /// the UUID is a counter, so that simulations repeat.
    fn new_member_id(&self, groups: &mut Groups, join: &wire::JoinGroupRequest) -> StrBytes {
        groups.issued_ids += 1;
        let prefix = join.group_instance_id.as_ref().unwrap_or(&self.sender.client_id);
        format!("{prefix}-00000000-0000-0000-0000-{:012x}", groups.issued_ids).into()
    }

    async fn sync(&self, sync: wire::SyncGroupRequest) -> wire::SyncGroupResponse {
        let delayed = match self.write(|groups| groups.classic(&sync.group_id)?.sync(&sync)).await {
            // A loading coordinator has lost the rebalance, so the member must rejoin
            // (`GroupCoordinator.handleSyncGroup`).
            Err(error) if self.is_loading(error) => Err(Error::RebalanceInProgress),
            delayed => delayed,
        };

        let (assignment, code) = split(self.wait(delayed).await);
        wire::SyncGroupResponse::default().with_assignment(assignment).with_error_code(code)
    }

    fn heartbeat(&self, beat: &wire::HeartbeatRequest) -> wire::HeartbeatResponse {
        let is_old_broker = !matches!(
            self.generation,
            Generation::Latest | Generation::Kafka3_0 | Generation::Kafka4 | Generation::Kafka4_1
        );

        let code =
            match self.with_groups(|groups| groups.classic(&beat.group_id)?.heartbeat(beat, is_old_broker)) {
                Ok(()) => 0,
                // A loading coordinator accepts every heartbeat unchecked
                // (`GroupCoordinator.handleHeartbeat`).
                Err(error) if self.is_loading(error) => 0,
                Err(_) if self.remembers(&beat.member_id, beat.generation_id) => 0,
                Err(error) => error.code(),
            };
        wire::HeartbeatResponse::default().with_error_code(code)
    }

    fn leave(&self, leave: &wire::LeaveGroupRequest) -> wire::LeaveGroupResponse {
        let left = self.with_groups(|groups| groups.classic(&leave.group_id)?.leave(&leave.member_id));
        let ((), code) = split(left);
        wire::LeaveGroupResponse::default().with_error_code(code)
    }

    async fn consumer_heartbeat(&self, beat: Heartbeat) -> wire::ConsumerGroupHeartbeatResponse {
        let topics = self.brokers.state().topic_table();
        let interval = self.brokers.state().coordinator.groups().heartbeat_interval;

        // Access to the topics is checked only for a heartbeat that lists them.
        let may_describe = |topic: &str| self.brokers.state().authorize(topic, TopicAccess::Describe).is_ok();
        let is_allowed = beat.topics.iter().flatten().all(|topic| may_describe(topic));

        let apply = |groups: &mut Groups| {
            require(is_allowed, Error::TopicAuthorizationFailed)?;
            beat.validate()?;

            let Groups { session_timeout, assignment_interval, .. } = *groups;
            let group = match beat.epoch {
                JOIN => groups.consumer_to_join(&beat.group)?,
                _ => groups.consumer(&beat.group)?,
            };
            group.heartbeat(&beat, self.sender.clone(), session_timeout, assignment_interval, topics)
        };

        let result = if self.remembers(&beat.member, beat.epoch) {
            Ok(HeartbeatReply::without_assignment(beat.epoch))
        } else {
            self.write(apply).await
        };
        heartbeat_response(beat.member, interval, result)
    }

    /// Handles ListGroups, and ignores its filters. Brokers other than the coordinator have no groups.
    fn list(&self) -> wire::ListGroupsResponse {
        let listed = match self.with_groups(|_| Ok(())) {
            Ok(()) => Ok(self.brokers.state().list_groups()),
            Err(Error::NotCoordinator) => Ok(Vec::new()),
            Err(error) => Err(error),
        };

        let (groups, code) = split(listed);
        wire::ListGroupsResponse::default().with_groups(groups).with_error_code(code)
    }

    fn describe_classic(&self, request: wire::DescribeGroupsRequest) -> wire::DescribeGroupsResponse {
        let groups = request.groups.into_iter().map(|id| {
            let (group, code) = split(self.with_groups(|groups| Ok(groups.describe_classic(&id))));
            group.with_group_id(id).with_error_code(code)
        });
        wire::DescribeGroupsResponse::default().with_groups(groups.collect())
    }

    fn describe_consumer(
        &self,
        request: wire::ConsumerGroupDescribeRequest,
    ) -> wire::ConsumerGroupDescribeResponse {
        let topics = self.brokers.state().topic_table();
        let groups = request.group_ids.into_iter().map(|id| {
            let described = self.with_groups(|groups| groups.describe_consumer(&id, &topics));
            let (group, code) = split(described.and_then(|group| self.hide_denied_group(group)));
            group.with_group_id(id).with_error_code(code)
        });
        wire::ConsumerGroupDescribeResponse::default().with_groups(groups.collect())
    }

    /// A group is described only to those who may describe all its assigned topics
    /// (`KafkaApis.handleConsumerGroupDescribe`).
    fn hide_denied_group(&self, group: DescribedGroup) -> Result<DescribedGroup, Error> {
        let assignments =
            group.members.iter().flat_map(|member| [&member.assignment, &member.target_assignment]);
        let is_allowed = assignments
            .flat_map(|assignment| &assignment.topic_partitions)
            .all(|topic| self.brokers.state().authorize(&topic.topic_name, TopicAccess::Describe).is_ok());

        require(is_allowed, Error::TopicAuthorizationFailed)?;
        Ok(group)
    }

    fn describe_configs(&self, request: wire::DescribeConfigsRequest) -> wire::DescribeConfigsResponse {
        let results = request.resources.into_iter().map(|asked| {
            let described = self.brokers.state().describe_config(&asked);
            let (result, code) = split(self.check_script().and(described));
            result
                .with_resource_type(asked.resource_type)
                .with_resource_name(asked.resource_name)
                .with_error_code(code)
        });
        wire::DescribeConfigsResponse::default().with_results(results.collect())
    }
}
