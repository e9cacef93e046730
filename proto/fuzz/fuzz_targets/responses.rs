#![no_main]
//! A response of any API in any supported version, or a subscription or assignment inside one.

use bytes::Bytes;
use kafka_troupe_proto::kafka::api_versions::NamedApiVersionsRequest;
use kafka_troupe_proto::kafka::consumer_group_describe::ConsumerGroupDescribeRequest;
use kafka_troupe_proto::kafka::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use kafka_troupe_proto::kafka::consumer_protocol::ConsumerSubscription;
use kafka_troupe_proto::kafka::create_topics::CreateTopicsRequest;
use kafka_troupe_proto::kafka::delete_groups::DeleteGroupsRequest;
use kafka_troupe_proto::kafka::describe_configs::DescribeConfigsRequest;
use kafka_troupe_proto::kafka::describe_groups::DescribeGroupsRequest;
use kafka_troupe_proto::kafka::describe_share_group_offsets::DescribeShareGroupOffsetsRequest;
use kafka_troupe_proto::kafka::fetch::FetchRequest;
use kafka_troupe_proto::kafka::find_coordinator::{CoordinatorKey, FindCoordinatorRequest};
use kafka_troupe_proto::kafka::frame::{Request, Response};
use kafka_troupe_proto::kafka::heartbeat::HeartbeatRequest;
use kafka_troupe_proto::kafka::join_group::JoinGroupRequest;
use kafka_troupe_proto::kafka::leave_group::LeaveGroupRequest;
use kafka_troupe_proto::kafka::list_groups::ListGroupsRequest;
use kafka_troupe_proto::kafka::list_offsets::ListOffsetsRequest;
use kafka_troupe_proto::kafka::metadata::MetadataRequest;
use kafka_troupe_proto::kafka::offset_commit::MemberCommitRequest;
use kafka_troupe_proto::kafka::offset_delete::OffsetDeleteRequest;
use kafka_troupe_proto::kafka::offset_fetch::StableOffsetFetchRequest;
use kafka_troupe_proto::kafka::offset_for_leader_epoch::OffsetForLeaderEpochRequest;
use kafka_troupe_proto::kafka::offsets_topic::ConsumerAssignment;
use kafka_troupe_proto::kafka::produce::ProduceRequest;
use kafka_troupe_proto::kafka::sasl::{SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_troupe_proto::kafka::share_fetch::{ShareAcknowledgeRequest, ShareFetchRequest};
use kafka_troupe_proto::kafka::share_group_describe::ShareGroupDescribeRequest;
use kafka_troupe_proto::kafka::share_group_heartbeat::ShareGroupHeartbeatRequest;
use kafka_troupe_proto::kafka::sync_group::SyncGroupRequest;
use libfuzzer_sys::fuzz_target;

const DECODERS: [fn(u8, Bytes); 31] = [
    decode::<NamedApiVersionsRequest>,
    decode::<ConsumerGroupDescribeRequest>,
    decode::<CreateTopicsRequest>,
    decode::<DeleteGroupsRequest>,
    decode::<DescribeGroupsRequest>,
    decode::<FetchRequest>,
    decode::<FindCoordinatorRequest>,
    decode::<CoordinatorKey>,
    decode::<ListGroupsRequest>,
    decode::<ListOffsetsRequest>,
    decode::<MetadataRequest>,
    decode::<MemberCommitRequest>,
    decode::<OffsetDeleteRequest>,
    decode::<StableOffsetFetchRequest>,
    decode::<OffsetForLeaderEpochRequest>,
    decode::<ProduceRequest>,
    decode::<SaslAuthenticateRequest>,
    decode::<SaslHandshakeRequest>,
    decode::<ConsumerGroupHeartbeatRequest>,
    decode::<DescribeConfigsRequest>,
    decode::<HeartbeatRequest>,
    decode::<JoinGroupRequest>,
    decode::<LeaveGroupRequest>,
    decode::<SyncGroupRequest>,
    decode::<ShareGroupHeartbeatRequest>,
    decode::<ShareGroupDescribeRequest>,
    decode::<ShareFetchRequest>,
    decode::<ShareAcknowledgeRequest>,
    decode::<DescribeShareGroupOffsetsRequest>,
    |_, bytes| drop(ConsumerSubscription::decode(bytes)),
    |_, bytes| drop(ConsumerAssignment::decode(bytes)),
];

fn decode<R: Request>(version: u8, body: Bytes) {
    let (min, max) = (R::VERSIONS.min, R::VERSIONS.max);
    let _ = R::Response::decode(min + i16::from(version) % (max - min + 1), body);
}

fuzz_target!(|input: (u8, u8, Vec<u8>)| {
    let (api, version, body) = input;
    DECODERS[usize::from(api) % DECODERS.len()](version, Bytes::from(body));
});
