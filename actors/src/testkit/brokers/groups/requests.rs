//! Decodes group requests, applies the coordinator's faults to them and encodes the responses.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages as wire;
use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use kafka_troupe_proto::kafka::frame::ApiKey;
use tokio::time::{sleep, timeout};

use super::super::TopicAccess;
use super::super::answers::uuid;
use super::super::{Fate, Generation, MemoryBrokers, pause_until};
use super::classic::Delayed;
use super::consumer::{Heartbeat, JOIN, Partitions, by_topic};
use super::{Error, Groups, Sender, require};

/// `offsets.commit.timeout.ms`: how long a coordinator waits for a write to be replicated.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a waiting request applies the groups' timeouts.
const TICK: Duration = Duration::from_millis(100);

/// A group request at one broker.
pub(super) struct Call<'a> {
    pub(super) brokers: &'a MemoryBrokers,
    broker: i32,
    generation: Generation,
    pub(super) version: i16,
    pub(super) sender: Sender,
    fate: Fate,
}

/// Splits a result into a response and its error code.
fn split<T: Default>(result: Result<T, Error>) -> (T, i16) {
    result.map_or_else(|error| (T::default(), error.code()), |response| (response, 0))
}

/// The response with a member's epoch and assignment, in a KIP-848 group or a share group.
pub(super) fn heartbeat_response(
    member: StrBytes,
    interval: Duration,
    result: Result<(i32, Option<Partitions>), Error>,
) -> wire::ConsumerGroupHeartbeatResponse {
    let (response, code) = split(result.map(|(epoch, assigned)| {
        let topic = |(id, all)| TopicPartitions::default().with_topic_id(uuid(id)).with_partitions(all);
        let topics = assigned.map(|it| by_topic(&it).into_iter().map(topic).collect());
        wire::ConsumerGroupHeartbeatResponse::default()
            .with_member_id(Some(member))
            .with_member_epoch(epoch)
            .with_heartbeat_interval_ms(interval.as_millis() as i32)
            .with_assignment(topics.map(|it| Assignment::default().with_topic_partitions(it)))
    }));
    response.with_error_code(code)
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
        Ok(match api {
            ApiKey::JoinGroup => call.join(Decodable::decode(body, version)?).await.encode(out, version),
            ApiKey::SyncGroup => call.sync(Decodable::decode(body, version)?).await.encode(out, version),
            ApiKey::Heartbeat => call.heartbeat(&Decodable::decode(body, version)?).encode(out, version),
            ApiKey::LeaveGroup => call.leave(&Decodable::decode(body, version)?).encode(out, version),
            // the responses of versions 0 and 1 have the same fields
            ApiKey::ConsumerGroupHeartbeat => {
                call.reconcile(Heartbeat::decode(body.clone())?).await.encode(out, 0)
            }
            ApiKey::DescribeGroups => {
                call.describe_classic(Decodable::decode(body, version)?).encode(out, version)
            }
            ApiKey::ConsumerGroupDescribe => {
                call.describe_consumer(Decodable::decode(body, version)?).encode(out, version)
            }
            ApiKey::ListGroups => call.list().encode(out, version),
            #[cfg(feature = "share")]
            ApiKey::ShareGroupHeartbeat => call.share_heartbeat(body.clone()).await?.encode(out, 0),
            #[cfg(feature = "share")]
            ApiKey::ShareGroupDescribe => Ok(call.describe_share(body.clone(), out)?),
            #[cfg(feature = "share")]
            ApiKey::DescribeShareGroupOffsets => Ok(call.describe_share_offsets(body.clone(), out)?),
            _ => call.describe_configs(Decodable::decode(body, version)?).encode(out, version),
        }?)
    }
}

impl Call<'_> {
    fn scripted(&self) -> Result<(), Error> {
        match self.fate {
            Fate::Refuse(code) | Fate::RefuseGroup(code) => Error::from(code).ok(),
            _ => Ok(()),
        }
    }

    /// Runs `apply` if this broker is the coordinator and has loaded its groups.
    pub(super) fn with<T>(&self, apply: impl FnOnce(&mut Groups) -> Result<T, Error>) -> Result<T, Error> {
        self.scripted()?;
        let coordinator = &mut self.brokers.state().coordinator;
        coordinator.check_active(self.broker)?;
        apply(coordinator.groups())
    }

    /// Like `with`, for a request that needs a write, which times out on an isolated coordinator.
    pub(super) async fn write<T>(
        &self,
        apply: impl FnOnce(&mut Groups) -> Result<T, Error>,
    ) -> Result<T, Error> {
        if self.brokers.state().coordinator.isolated(self.broker).is_some() {
            sleep(WRITE_TIMEOUT).await;
            return Err(Error::CoordinatorNotAvailable);
        }
        self.with(apply)
    }

    /// Whether this broker is an isolated coordinator that knows the member with this epoch.
    pub(super) fn remembers(&self, member: &str, epoch: i32) -> bool {
        let coordinator = &self.brokers.state().coordinator;
        coordinator.isolated(self.broker).is_some_and(|it| it.epochs.get(member) == Some(&epoch))
    }

    /// Whether an error comes from a loading coordinator, and not from the script.
    fn is_loading(&self, error: Error) -> bool {
        error == Error::CoordinatorLoadInProgress && self.scripted().is_ok()
    }

    async fn wait<T>(&self, delayed: Result<Delayed<T>, Error>) -> Result<T, Error> {
        let mut delayed = delayed?;
        loop {
            match timeout(TICK, &mut delayed).await {
                Ok(response) => return response.unwrap_or(Err(Error::NotCoordinator)),
                Err(_) => _ = self.brokers.state().coordinator.groups(),
            }
        }
    }

    async fn join(&self, mut join: wire::JoinGroupRequest) -> wire::JoinGroupResponse {
        if join.rebalance_timeout_ms <= 0 {
            join.rebalance_timeout_ms = join.session_timeout_ms;
        }
        let (sent_id, mut id) = (join.member_id.clone(), join.member_id.clone());
        let delayed = self.write(|groups| {
            let is_allowed = self.generation.session_timeouts().contains(&join.session_timeout_ms);
            require(is_allowed, Error::InvalidSessionTimeout)?;
            if id.is_empty() {
                groups.joins += 1;
                let prefix = join.group_instance_id.as_ref().unwrap_or(&self.sender.client_id);
                id = format!("{prefix}-00000000-0000-0000-0000-{:012x}", groups.joins).into();
            }
            groups.classic(&join.group_id, sent_id.is_empty())?.join(
                &id,
                join,
                self.version,
                self.sender.clone(),
            )
        });
        self.wait(delayed.await).await.unwrap_or_else(|error| {
            wire::JoinGroupResponse::default()
                .with_error_code(error.code())
                .with_protocol_name((self.version < 7).then(Default::default))
                .with_member_id(if error == Error::MemberIdRequired { id } else { sent_id })
        })
    }

    async fn sync(&self, sync: wire::SyncGroupRequest) -> wire::SyncGroupResponse {
        let delayed = self.write(|groups| groups.classic(&sync.group_id, false)?.sync(&sync)).await;
        let delayed = delayed.map_err(|it| if self.is_loading(it) { Error::RebalanceInProgress } else { it });
        let (assignment, code) = split(self.wait(delayed).await);
        wire::SyncGroupResponse::default().with_assignment(assignment).with_error_code(code)
    }

    fn heartbeat(&self, beat: &wire::HeartbeatRequest) -> wire::HeartbeatResponse {
        let is_old =
            !matches!(self.generation, Generation::Latest | Generation::Kafka4 | Generation::Kafka4_1);
        let error = self.with(|groups| groups.classic(&beat.group_id, false)?.heartbeat(beat, is_old)).err();
        // a loading coordinator accepts every heartbeat unchecked
        let error =
            error.filter(|it| !self.is_loading(*it) && !self.remembers(&beat.member_id, beat.generation_id));
        wire::HeartbeatResponse::default().with_error_code(error.map_or(0, Error::code))
    }

    fn leave(&self, leave: &wire::LeaveGroupRequest) -> wire::LeaveGroupResponse {
        let ((), code) =
            split(self.with(|groups| groups.classic(&leave.group_id, false)?.leave(&leave.member_id)));
        wire::LeaveGroupResponse::default().with_error_code(code)
    }

    async fn reconcile(&self, beat: Heartbeat) -> wire::ConsumerGroupHeartbeatResponse {
        let topics = self.brokers.state().topic_table();
        let interval = self.brokers.state().coordinator.groups().heartbeat_interval;
        // only a heartbeat that lists its topics is checked
        let is_allowed = beat
            .topics
            .iter()
            .flatten()
            .all(|it| self.brokers.state().authorize(it, TopicAccess::Describe).is_ok());
        let apply = |groups: &mut Groups| {
            require(is_allowed, Error::TopicAuthorizationFailed)?;
            beat.validate()?;
            let (sender, session_timeout) = (self.sender.clone(), groups.session_timeout);
            groups.consumer(&beat.group, beat.epoch == JOIN)?.heartbeat(
                &beat,
                sender,
                session_timeout,
                topics,
            )
        };
        let result = match self.remembers(&beat.member, beat.epoch) {
            true => Ok((beat.epoch, None)),
            false => self.write(apply).await,
        };
        heartbeat_response(beat.member, interval, result)
    }

    /// Ignores the request's filters. Brokers other than the coordinator have no groups.
    fn list(&self) -> wire::ListGroupsResponse {
        let (groups, code) = split(match self.with(|_| Ok(())) {
            Err(Error::NotCoordinator) => Ok(Vec::new()),
            checked => checked.map(|()| self.brokers.state().list_groups()),
        });
        wire::ListGroupsResponse::default().with_groups(groups).with_error_code(code)
    }

    fn describe_classic(&self, request: wire::DescribeGroupsRequest) -> wire::DescribeGroupsResponse {
        let groups = request.groups.into_iter().map(|id| {
            let (group, code) = split(self.with(|groups| Ok(groups.describe_classic(&id))));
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
            let (group, code) = split(self.with(|groups| groups.describe_consumer(&id, &topics)));
            group.with_group_id(id).with_error_code(code)
        });
        wire::ConsumerGroupDescribeResponse::default().with_groups(groups.collect())
    }

    fn describe_configs(&self, request: wire::DescribeConfigsRequest) -> wire::DescribeConfigsResponse {
        let results = request.resources.into_iter().map(|asked| {
            let described = self.brokers.state().describe_config(&asked);
            let (result, code) = split(self.scripted().and(described));
            result
                .with_resource_type(asked.resource_type)
                .with_resource_name(asked.resource_name)
                .with_error_code(code)
        });
        wire::DescribeConfigsResponse::default().with_results(results.collect())
    }
}
