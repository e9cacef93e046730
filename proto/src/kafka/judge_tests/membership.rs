//! The APIs of group members in every version. All fields of a message have different values, so a swap shows.

use super::{decodes, judge_decode, judge_encode, judge_group, judge_tags, judge_text};
use crate::kafka::api_versions::ApiVersions;
use crate::kafka::consumer_group_heartbeat::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use crate::kafka::describe_configs::{DescribeConfigsRequest, DescribeConfigsResponse, DescribedConfigs};
use crate::kafka::error_code::ErrorCode;
use crate::kafka::frame::{Request, VersionRange, encode_request};
use crate::kafka::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use crate::kafka::join_group::{JoinGroupRequest, JoinGroupResponse, JoinedMember};
use crate::kafka::leave_group::{LeaveGroupRequest, LeaveGroupResponse};
use crate::kafka::metadata::TopicId;
use crate::kafka::offset_commit::{MemberCommitRequest, OffsetCommitRequest};
use crate::kafka::offset_fetch::{OffsetFetchRequest, StableOffsetFetchRequest};
use crate::kafka::sync_group::{SyncGroupRequest, SyncGroupResponse};
use crate::kafka::unhex;
use kafka_protocol::messages as judge;
use std::fmt::Debug;
use std::sync::Arc;

/// Each version, with and without an optional string.
fn variants<R: Request>() -> impl Iterator<Item = (i16, Option<&'static str>)> {
    (R::VERSIONS.min..=R::VERSIONS.max).flat_map(|version| [(version, None), (version, Some("größe"))])
}

#[track_caller]
fn encodes<R: Request, J: kafka_protocol::protocol::Request + PartialEq + Debug>(
    version: i16,
    ours: &R,
    expected: &J,
) {
    assert_eq!(R::API.code(), J::KEY);
    assert_eq!(&judge_decode::<J>(ours, version), expected, "version {version}");
}

#[test]
fn join_group_request() {
    use judge::join_group_request::JoinGroupRequestProtocol;
    let protocols = [("sticky", "one"), ("range", "")];
    for (version, instance) in variants::<JoinGroupRequest>() {
        let reason = instance.xor(Some("why"));
        let ours = JoinGroupRequest {
            group: "g".into(),
            session_timeout_ms: 45,
            rebalance_timeout_ms: 300,
            member: "m".into(),
            instance: instance.map(Arc::from),
            protocols: protocols.map(|(name, bytes)| (name.into(), bytes.into())).into(),
            reason: reason.map(Arc::from),
        };
        let protocols = protocols.map(|(name, bytes)| {
            JoinGroupRequestProtocol::default().with_name(judge_text(name)).with_metadata(bytes.into())
        });
        let expected = judge::JoinGroupRequest::default()
            .with_group_id(judge_group("g"))
            .with_session_timeout_ms(45)
            .with_rebalance_timeout_ms(if version >= 1 { 300 } else { -1 })
            .with_member_id(judge_text("m"))
            .with_group_instance_id(instance.filter(|_| version >= 5).map(judge_text))
            .with_protocol_type(judge_text("consumer"))
            .with_protocols(protocols.into())
            .with_reason(reason.filter(|_| version >= 8).map(judge_text));
        encodes(version, &ours, &expected);
    }
}

#[test]
fn join_group_response() {
    for (version, optional) in variants::<JoinGroupRequest>() {
        let instance = optional.filter(|_| version >= 5);
        let protocol = (version < 7 || optional.is_some()).then_some("range");
        let protocol_type = (version >= 7 && optional.is_some()).then_some("consumer");
        let skip_assignment = version >= 9 && optional.is_some();
        let member = judge::join_group_response::JoinGroupResponseMember::default()
            .with_member_id(judge_text("other"))
            .with_group_instance_id(instance.map(judge_text))
            .with_metadata("one".into())
            .with_unknown_tagged_fields(judge_tags());
        let theirs = judge::JoinGroupResponse::default()
            .with_throttle_time_ms(7)
            .with_error_code(79)
            .with_generation_id(5)
            .with_protocol_type(protocol_type.map(judge_text))
            .with_protocol_name(protocol.map(judge_text))
            .with_leader(judge_text("l"))
            .with_skip_assignment(skip_assignment)
            .with_member_id(judge_text("m"))
            .with_members(vec![member; 2])
            .with_unknown_tagged_fields(judge_tags());
        let member = JoinedMember {
            member: "other".into(),
            instance: instance.map(Arc::from),
            metadata: "one".into(),
        };
        let expected = JoinGroupResponse {
            throttle_ms: if version >= 2 { 7 } else { 0 },
            error: ErrorCode::MemberIdRequired,
            generation: 5,
            protocol_type: protocol_type.map(Arc::from),
            protocol: protocol.unwrap_or("").into(),
            leader: "l".into(),
            skip_assignment,
            member: "m".into(),
            members: vec![member; 2],
        };
        decodes(version, &judge_encode(&theirs, version), &expected);
    }
}

#[test]
fn sync_group() {
    for (version, instance) in variants::<SyncGroupRequest>() {
        let ours = SyncGroupRequest {
            group: "g".into(),
            generation: 5,
            member: "m".into(),
            instance: instance.map(Arc::from),
            assignments: vec![("other".into(), "one".into()); 2],
        };
        let assignment = judge::sync_group_request::SyncGroupRequestAssignment::default()
            .with_member_id(judge_text("other"))
            .with_assignment("one".into());
        let expected = judge::SyncGroupRequest::default()
            .with_group_id(judge_group("g"))
            .with_generation_id(5)
            .with_member_id(judge_text("m"))
            .with_group_instance_id(instance.filter(|_| version >= 3).map(judge_text))
            .with_assignments(vec![assignment; 2]);
        encodes(version, &ours, &expected);

        let throttle_ms = if version >= 1 { 7 } else { 0 };
        let theirs = judge::SyncGroupResponse::default()
            .with_throttle_time_ms(7)
            .with_error_code(22)
            .with_assignment("two".into());
        let expected =
            SyncGroupResponse { throttle_ms, error: ErrorCode::IllegalGeneration, assignment: "two".into() };
        decodes(version, &judge_encode(&theirs, version), &expected);
    }
}

#[test]
fn heartbeat() {
    for (version, instance) in variants::<HeartbeatRequest>() {
        let ours = HeartbeatRequest {
            group: "g".into(),
            generation: 5,
            member: "m".into(),
            instance: instance.map(Arc::from),
        };
        let expected = judge::HeartbeatRequest::default()
            .with_group_id(judge_group("g"))
            .with_generation_id(5)
            .with_member_id(judge_text("m"))
            .with_group_instance_id(instance.filter(|_| version >= 3).map(judge_text));
        encodes(version, &ours, &expected);

        let throttle_ms = if version >= 1 { 7 } else { 0 };
        let theirs = judge::HeartbeatResponse::default().with_throttle_time_ms(7).with_error_code(27);
        let expected = HeartbeatResponse { throttle_ms, error: ErrorCode::RebalanceInProgress };
        decodes(version, &judge_encode(&theirs, version), &expected);
    }
}

#[test]
fn leave_group() {
    for version in 0..=2 {
        let expected = judge::LeaveGroupRequest::default()
            .with_group_id(judge_group("g"))
            .with_member_id(judge_text("m"));
        encodes(version, &LeaveGroupRequest { group: "g".into(), member: "m".into() }, &expected);

        let throttle_ms = if version >= 1 { 7 } else { 0 };
        let theirs = judge::LeaveGroupResponse::default().with_throttle_time_ms(7).with_error_code(25);
        let expected = LeaveGroupResponse { throttle_ms, error: ErrorCode::UnknownMemberId };
        decodes(version, &judge_encode(&theirs, version), &expected);
    }
}

#[test]
fn describe_configs() {
    use judge::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult};
    for (version, text) in variants::<DescribeConfigsRequest>() {
        let keys = text.map(|key| vec![key.into()]);
        let ours =
            DescribeConfigsRequest { resource_type: DescribeConfigsRequest::GROUP, name: "g".into(), keys };
        let resource = judge::describe_configs_request::DescribeConfigsResource::default()
            .with_resource_type(32)
            .with_resource_name(judge_text("g"))
            .with_configuration_keys(text.map(|key| vec![judge_text(key)]));
        encodes(version, &ours, &judge::DescribeConfigsRequest::default().with_resources(vec![resource]));

        let config = DescribeConfigsResourceResult::default()
            .with_name(judge_text("key"))
            .with_value(text.map(judge_text))
            .with_synonyms(vec![Default::default(); 2]);
        let result = DescribeConfigsResult::default()
            .with_error_code(30)
            .with_error_message(Some(judge_text("why")))
            .with_configs(vec![config; 2]);
        let theirs =
            judge::DescribeConfigsResponse::default().with_throttle_time_ms(7).with_results(vec![result]);
        let result = DescribedConfigs {
            error: ErrorCode::GroupAuthorizationFailed,
            message: Some("why".into()),
            configs: vec![("key".into(), text.map(Arc::from)); 2],
        };
        let expected = DescribeConfigsResponse { throttle_ms: 7, results: vec![result] };
        decodes(version, &judge_encode(&theirs, version), &expected);
        assert_eq!((expected.value("key"), expected.value("other")), (text, None));
    }
}

/// `kafka-protocol` lacks version 1, so the bytes come from the message classes of kafka-clients 4.1.1.
#[test]
fn consumer_group_heartbeat_request() {
    let unchanged = ConsumerGroupHeartbeatRequest {
        group: "g".into(),
        member: "m".into(),
        epoch: 5,
        instance: None,
        rack: None,
        rebalance_timeout_ms: None,
        topics: None,
        assignor: None,
        owned: None,
    };
    let empty =
        ConsumerGroupHeartbeatRequest { topics: Some(vec![]), owned: Some(vec![]), ..unchanged.clone() };
    let full = ConsumerGroupHeartbeatRequest {
        instance: Some("i".into()),
        rack: Some("r".into()),
        rebalance_timeout_ms: Some(300),
        topics: Some(vec!["a".into(), "b".into()]),
        assignor: Some("u".into()),
        owned: Some(vec![(TopicId(9_u128.to_be_bytes()), vec![1, 2])]),
        ..unchanged.clone()
    };
    for (request, body) in [
        (unchanged, "0267026d000000050000ffffffff0000000000"),
        (empty, "0267026d000000050000ffffffff0100000100"),
        (
            full,
            "0267026d00000005026902720000012c030261026200027502000000000000000000000000000000090300000001000000020000",
        ),
    ] {
        let frame = encode_request(&request, 1, 77, "c").expect("we encode");
        assert_eq!(frame[4..], [unhex("004400010000004d00016300"), unhex(body)].concat());
    }
}

/// The bytes come from the message classes of kafka-clients 4.1.1, after the header's empty tagged fields.
#[test]
fn consumer_group_heartbeat_response() {
    let unchanged = ConsumerGroupHeartbeatResponse {
        throttle_ms: 7,
        error: ErrorCode::UnreleasedInstanceId,
        message: None,
        member: None,
        epoch: 5,
        heartbeat_interval_ms: 300,
        assignment: None,
    };
    let empty = ConsumerGroupHeartbeatResponse { assignment: Some(vec![]), ..unchanged.clone() };
    let full = ConsumerGroupHeartbeatResponse {
        error: ErrorCode::UnsupportedAssignor,
        message: Some("e".into()),
        member: Some("m".into()),
        assignment: Some(vec![(TopicId(9_u128.to_be_bytes()), vec![1, 2])]),
        ..unchanged.clone()
    };
    for (response, body) in [
        (unchanged, "00 00000007006f0000000000050000012cff00"),
        (empty, "00 00000007006f0000000000050000012c01010000"),
        (
            full,
            "00 0000000700700265026d000000050000012c010200000000000000000000000000000009030000000100000002000000",
        ),
    ] {
        decodes(1, &unhex(body), &response);
    }
}

#[test]
fn members_need_kafka_0_9_and_only_they_use_newer_offset_versions() {
    let chosen = |broker: ApiVersions| {
        [
            broker.choose_for::<JoinGroupRequest>(),
            broker.choose_for::<SyncGroupRequest>(),
            broker.choose_for::<HeartbeatRequest>(),
            broker.choose_for::<LeaveGroupRequest>(),
            broker.choose_for::<MemberCommitRequest>(),
            broker.choose_for::<StableOffsetFetchRequest>(),
            broker.choose_for::<OffsetCommitRequest>(),
            broker.choose_for::<OffsetFetchRequest>(),
        ]
    };
    assert_eq!(chosen(ApiVersions::for_0_8())[..4], [None; 4]);
    assert_eq!(chosen(ApiVersions::for_0_9()), [0, 0, 0, 0, 1, 1, 1, 1].map(Some));
    let future = (0..99).map(|api| (api, VersionRange::new(2, 99))).collect();
    assert_eq!(chosen(future), [9, 3, 3, 2, 9, 7, 2, 2].map(Some));
}
