//! Translates the membership machine's requests to Kafka's, and Kafka's responses back.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::config::{Assignor, ConsumerConfig, GroupProtocol};
use kafka_troupe_proto::group::broker_assignor::Subscriber;
use kafka_troupe_proto::group::membership::{
    Capabilities, PartitionIds, Partitions, Request, Response, Round, TopicInfo, Topics,
};
use kafka_troupe_proto::kafka::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use kafka_troupe_proto::kafka::consumer_protocol::{ConsumerSubscription, NO_GENERATION, encode_assignment};
use kafka_troupe_proto::kafka::describe_configs::DescribeConfigsRequest;
use kafka_troupe_proto::kafka::describe_groups::DescribeGroupsRequest;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::frame;
use kafka_troupe_proto::kafka::heartbeat::HeartbeatRequest;
use kafka_troupe_proto::kafka::join_group::{JoinGroupRequest, JoinedMember};
use kafka_troupe_proto::kafka::leave_group::LeaveGroupRequest;
use kafka_troupe_proto::kafka::metadata::{MetadataRequest, TopicId};
use kafka_troupe_proto::kafka::offsets_topic::ConsumerAssignment;
use kafka_troupe_proto::kafka::sync_group::SyncGroupRequest;
use kafka_troupe_proto::kafka::wire::WireError;

use crate::clients::broker_connection::{BrokerConnection, ConnectionError};
use crate::clients::brokers::metadata_request;

/// The group's setting for the session timeout of KIP-848 members.
const SESSION_TIMEOUT_KEY: &str = "consumer.session.timeout.ms";

type Outcome = Result<Response, ConnectionError>;

/// One request on a connection to the group coordinator.
pub(super) struct Exchange<'a> {
    pub connection: &'a mut BrokerConnection,
    pub config: &'a ConsumerConfig,
    pub timeout: Duration,
}

impl Exchange<'_> {
    pub async fn perform(mut self, request: Request) -> Outcome {
        let group = self.group();
        let instance = self.instance_id();

        match request {
            Request::Capabilities => self.capabilities().await,
            Request::Metadata(topics) => self.metadata(&topics).await,
            Request::Describe => self.describe().await,
            Request::Join { member, assignors, session_timeout, rebalance_timeout } => {
                self.join(member, &assignors, session_timeout, rebalance_timeout).await
            }
            Request::Sync { member_id, generation, assignments } => {
                self.sync(member_id, generation, assignments).await
            }
            Request::Heartbeat { member_id: member, generation } => {
                let response = self.call(&HeartbeatRequest { group, generation, member, instance }).await?;
                Ok(response.error.into())
            }
            Request::Leave { member_id: member } => {
                let response = self.call(&LeaveGroupRequest { group, member }).await?;
                Ok(response.error.into())
            }
            Request::ConsumerHeartbeat { member_id: member, epoch, rebalance_timeout, topics, owned } => {
                // A full heartbeat has the rebalance timeout. The others omit the settings that do not
                // change.
                let is_full = rebalance_timeout.is_some();
                let if_full =
                    |setting: &Option<String>| if is_full { setting.as_deref().map(Arc::from) } else { None };

                let request = ConsumerGroupHeartbeatRequest {
                    group,
                    member,
                    epoch,
                    instance,
                    rack: if_full(&self.config.client_rack),
                    rebalance_timeout_ms: rebalance_timeout.map(wire_millis),
                    topics: topics.map(Vec::from_iter),
                    assignor: if_full(&self.config.group_remote_assignor),
                    owned: owned.map(by_topic),
                };
                self.consumer_heartbeat(&request).await
            }
        }
    }

    fn group(&self) -> Arc<str> {
        self.config.group_id.as_str().into()
    }

    fn instance_id(&self) -> Option<Arc<str>> {
        self.config.group_instance_id.as_deref().map(Arc::from)
    }

    async fn call<R: frame::Request>(&mut self, request: &R) -> Result<R::Response, ConnectionError> {
        self.connection.call_with_timeout(request, self.timeout).await
    }

    /// Turns a failure to encode or decode into an error of this connection.
    fn or_connection_error<T>(&self, result: Result<T, WireError>) -> Result<T, ConnectionError> {
        result.map_err(|error| ConnectionError::new(self.connection.address(), error.into()))
    }

    /// Finds out which group protocols the broker supports and, under KIP-848, the group's session timeout.
    async fn capabilities(&mut self) -> Outcome {
        let join_version = self.connection.version_of::<JoinGroupRequest>().ok();
        let has_consumer_protocol = self.connection.version_of::<ConsumerGroupHeartbeatRequest>().is_ok();

        // Under KIP-848 the group sets the session timeout, and not the member.
        let uses_group_timeout =
            has_consumer_protocol && self.config.group_protocol == GroupProtocol::Consumer;
        let session_timeout = if uses_group_timeout { self.session_timeout().await? } else { None };

        Ok(Response::Capabilities(Capabilities { join_version, has_consumer_protocol, session_timeout }))
    }

    /// Reads the group's session timeout in milliseconds. Warns and returns `None` if the broker does not
    /// tell it.
    async fn session_timeout(&mut self) -> Result<Option<u64>, ConnectionError> {
        let mut error = ErrorCode::UnsupportedVersion;
        if self.connection.version_of::<DescribeConfigsRequest>().is_ok() {
            let request = DescribeConfigsRequest {
                resource_type: DescribeConfigsRequest::GROUP,
                name: self.group(),
                keys: Some(vec![SESSION_TIMEOUT_KEY.into()]),
            };
            let response = self.call(&request).await?;

            if let Some(Ok(timeout @ 1..)) = response.value(SESSION_TIMEOUT_KEY).map(str::parse::<u32>) {
                return Ok(Some(timeout.into()));
            }
            error = response.results.first().map_or(ErrorCode::None, |result| result.error);
        }

        let error = if error.is_ok() { "the broker reports no value".to_owned() } else { error.to_string() };
        tracing::warn!(
            group = self.config.group_id,
            %error,
            "cannot read the group's {SESSION_TIMEOUT_KEY}, so the lease assumes session.timeout.ms; grant \
             DescribeConfigs on the group, or set session.timeout.ms no higher than the group's timeout"
        );
        Ok(None)
    }

    async fn metadata(&mut self, topics: &Topics) -> Outcome {
        let version = self.connection.version_of::<MetadataRequest>()?;
        let request = metadata_request(version, Some(topics));
        let response = self.call(&request).await?;
        self.connection.check_cluster(&response)?;

        if response.brokers.is_empty() {
            // The broker has not heard from its controller, and would report every topic as missing.
            return Ok(ErrorCode::CoordinatorNotAvailable.into());
        }

        let mut existing = BTreeMap::new();
        let mut denied = Topics::new();
        for topic in response.topics.into_iter().filter(|topic| topics.contains(&topic.name)) {
            if topic.error == ErrorCode::TopicAuthorizationFailed {
                denied.insert(topic.name);
            } else if let Ok(partitions @ 1..) = i32::try_from(topic.partitions.len()) {
                existing.insert(topic.name, TopicInfo { id: topic.id, partitions });
            }
        }
        Ok(Response::Metadata { existing, denied })
    }

    /// Reads which partitions are assigned to any member. The response has none unless the group is stable.
    async fn describe(&mut self) -> Outcome {
        let request = DescribeGroupsRequest { groups: vec![self.group()] };
        let response = self.call(&request).await?;

        Ok(match response.groups.into_iter().next() {
            Some(group) if !group.error.is_ok() => group.error.into(),
            Some(group) if &*group.state == "Stable" => {
                let assignments = group
                    .members
                    .into_iter()
                    .filter_map(|member| ConsumerAssignment::decode(member.assignment).ok());
                let assigned = assignments.flat_map(|assignment| assignment.partitions).collect_tree();
                Response::Described(Some(assigned))
            }
            _ => Response::Described(None),
        })
    }

    async fn join(
        &mut self,
        member: Subscriber,
        assignors: &[Assignor],
        session_timeout: u64,
        rebalance_timeout: u64,
    ) -> Outcome {
        let subscription = ConsumerSubscription {
            topics: member.topics.into_iter().collect(),
            owned: member.owned.into_iter().collect(),
            generation: member.generation,
            rack: self.config.client_rack.as_deref().map(Arc::from),
        };
        let protocols = assignors.iter().map(|assignor| {
            let name = assignor.protocol_name().into();
            let is_cooperative = !assignor.is_eager();
            let metadata = subscription.encode(is_cooperative)?;
            Ok((name, metadata))
        });

        let request = JoinGroupRequest {
            group: self.group(),
            session_timeout_ms: wire_millis(session_timeout),
            rebalance_timeout_ms: wire_millis(rebalance_timeout),
            member: member.id,
            instance: member.instance_id,
            protocols: self.or_connection_error(protocols.collect())?,
            reason: None,
        };
        let response = self.call(&request).await?;

        Ok(match response.error {
            ErrorCode::None => Response::Joined(Round {
                is_leader: response.leader == response.member,
                member_id: response.member,
                generation: response.generation,
                assignor: response.protocol,
                skip_assignment: response.skip_assignment,
                members: response.members.into_iter().map(subscriber).collect(),
            }),
            ErrorCode::MemberIdRequired if request.member.is_empty() && !response.member.is_empty() => {
                Response::MemberIdRequired(response.member)
            }
            error => error.into(),
        })
    }

    async fn sync(
        &mut self,
        member: Arc<str>,
        generation: i32,
        assignments: BTreeMap<Arc<str>, Partitions>,
    ) -> Outcome {
        let encoded = assignments.into_iter().map(|(member, share)| Ok((member, encode_assignment(&share)?)));
        let assignments = self.or_connection_error(encoded.collect())?;

        let request = SyncGroupRequest {
            group: self.group(),
            generation,
            member,
            instance: self.instance_id(),
            assignments,
        };
        let response = self.call(&request).await?;

        Ok(match response.error {
            ErrorCode::None => {
                let assignment = self.or_connection_error(ConsumerAssignment::decode(response.assignment))?;
                Response::Synced(assignment.partitions.into_iter().collect_tree())
            }
            error => error.into(),
        })
    }

    async fn consumer_heartbeat(&mut self, request: &ConsumerGroupHeartbeatRequest) -> Outcome {
        let response = self.call(request).await?;

        Ok(match response.error {
            ErrorCode::None => Response::ConsumerHeartbeat {
                epoch: response.epoch,
                interval: u64::try_from(response.heartbeat_interval_ms).unwrap_or(0),
                assignment: response.assignment.map(partition_ids),
            },
            code => Response::Error { code, message: response.message },
        })
    }
}

fn wire_millis(millis: u64) -> i32 {
    i32::try_from(millis).unwrap_or(i32::MAX)
}

/// Groups partitions by their topic, as ConsumerGroupHeartbeat lists them.
fn by_topic(partitions: PartitionIds) -> Vec<(TopicId, Vec<i32>)> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for (topic, partition) in partitions {
        topics.entry(topic).or_default().push(partition);
    }
    topics.into_iter().collect()
}

/// The inverse of [`by_topic`].
fn partition_ids(topics: Vec<(TopicId, Vec<i32>)>) -> PartitionIds {
    let ids = topics
        .into_iter()
        .flat_map(|(topic, partitions)| partitions.into_iter().map(move |partition| (topic, partition)));
    ids.collect_tree()
}

/// Decodes a member of a JoinGroup response.
///
/// A member with an invalid subscription receives nothing, so that it cannot block the group.
fn subscriber(JoinedMember { member: id, instance, metadata }: JoinedMember) -> Subscriber {
    let subscription = match ConsumerSubscription::decode(metadata) {
        Ok(subscription) => subscription,
        Err(error) => {
            tracing::warn!(
                member = ?id,
                %error,
                "a member's subscription is invalid; assigning it no partitions"
            );
            ConsumerSubscription {
                topics: Vec::new(),
                owned: Vec::new(),
                generation: NO_GENERATION,
                rack: None,
            }
        }
    };

    Subscriber {
        id,
        instance_id: instance,
        topics: subscription.topics.into_iter().collect_tree(),
        owned: subscription.owned.into_iter().collect_tree(),
        generation: subscription.generation,
    }
}
