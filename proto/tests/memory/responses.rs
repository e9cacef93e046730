use crate::samples::bodies;
use crate::{SLACK, alone, arbitrary, changed, peak_of};
use bytes::Bytes;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::api_versions::NamedApiVersionsRequest;
use kafka_troupe_proto::kafka::consumer_group_describe::ConsumerGroupDescribeRequest;
use kafka_troupe_proto::kafka::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use kafka_troupe_proto::kafka::consumer_protocol::ConsumerSubscription;
use kafka_troupe_proto::kafka::create_topics::CreateTopicsRequest;
use kafka_troupe_proto::kafka::delete_groups::DeleteGroupsRequest;
use kafka_troupe_proto::kafka::describe_configs::DescribeConfigsRequest;
use kafka_troupe_proto::kafka::describe_groups::DescribeGroupsRequest;
use kafka_troupe_proto::kafka::describe_share_group_offsets::DescribeShareGroupOffsetsRequest;
use kafka_troupe_proto::kafka::fetch::{FetchDecoder, FetchPart, FetchRequest, TopicIds};
use kafka_troupe_proto::kafka::find_coordinator::{CoordinatorKey, FindCoordinatorRequest};
use kafka_troupe_proto::kafka::frame::{ApiKey, Request, Response};
use kafka_troupe_proto::kafka::heartbeat::HeartbeatRequest;
use kafka_troupe_proto::kafka::join_group::JoinGroupRequest;
use kafka_troupe_proto::kafka::leave_group::LeaveGroupRequest;
use kafka_troupe_proto::kafka::list_groups::ListGroupsRequest;
use kafka_troupe_proto::kafka::list_offsets::ListOffsetsRequest;
use kafka_troupe_proto::kafka::metadata::{MetadataRequest, TopicId};
use kafka_troupe_proto::kafka::offset_commit::MemberCommitRequest;
use kafka_troupe_proto::kafka::offset_delete::OffsetDeleteRequest;
use kafka_troupe_proto::kafka::offset_fetch::StableOffsetFetchRequest;
use kafka_troupe_proto::kafka::offset_for_leader_epoch::OffsetForLeaderEpochRequest;
use kafka_troupe_proto::kafka::produce::ProduceRequest;
use kafka_troupe_proto::kafka::sasl::{SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_troupe_proto::kafka::share_fetch::{ShareAcknowledgeRequest, ShareFetchRequest};
use kafka_troupe_proto::kafka::share_group_describe::ShareGroupDescribeRequest;
use kafka_troupe_proto::kafka::share_group_heartbeat::ShareGroupHeartbeatRequest;
use kafka_troupe_proto::kafka::sync_group::SyncGroupRequest;
use std::sync::Arc;

/// The stated limit: a decoded response, while it is built, takes at most this much per byte of its frame.
const PER_BYTE: usize = 24;

/// The decoder of one API version; `decode` returns whether it succeeded.
struct Decoder {
    api: ApiKey,
    version: i16,
    decode: fn(i16, Bytes) -> bool,
}

fn of<R: Request>() -> impl Iterator<Item = Decoder> {
    (R::VERSIONS.min..=R::VERSIONS.max).map(|version| Decoder {
        api: R::API,
        version,
        decode: |version, body| std::hint::black_box(R::Response::decode(version, body)).is_ok(),
    })
}

fn decoders() -> impl Iterator<Item = Decoder> {
    of::<FetchRequest>()
        .chain(of::<ListOffsetsRequest>())
        .chain(of::<MetadataRequest>())
        .chain(of::<MemberCommitRequest>())
        .chain(of::<StableOffsetFetchRequest>())
        .chain(of::<FindCoordinatorRequest>())
        .chain(of::<CoordinatorKey>())
        .chain(of::<NamedApiVersionsRequest>())
        .chain(of::<OffsetForLeaderEpochRequest>())
        .chain(of::<ListGroupsRequest>())
        .chain(of::<DescribeGroupsRequest>())
        .chain(of::<CreateTopicsRequest>())
        .chain(of::<DeleteGroupsRequest>())
        .chain(of::<OffsetDeleteRequest>())
        .chain(of::<ConsumerGroupDescribeRequest>())
        .chain(of::<SaslHandshakeRequest>())
        .chain(of::<SaslAuthenticateRequest>())
        .chain(of::<ProduceRequest>())
        .chain(of::<ConsumerGroupHeartbeatRequest>())
        .chain(of::<DescribeConfigsRequest>())
        .chain(of::<HeartbeatRequest>())
        .chain(of::<JoinGroupRequest>())
        .chain(of::<LeaveGroupRequest>())
        .chain(of::<SyncGroupRequest>())
        .chain(of::<ShareGroupHeartbeatRequest>())
        .chain(of::<ShareGroupDescribeRequest>())
        .chain(of::<ShareFetchRequest>())
        .chain(of::<ShareAcknowledgeRequest>())
        .chain(of::<DescribeShareGroupOffsetsRequest>())
}

fn stays_within(decoder: &Decoder, body: Vec<u8>, what: &dyn std::fmt::Display) -> bool {
    let per_byte = match (decoder.api, decoder.version) {
        // an empty entry takes only three or four bytes in these flexible versions
        (ApiKey::JoinGroup | ApiKey::OffsetFetch, 6..) | (ApiKey::OffsetCommit, 8..) => 2 * PER_BYTE,
        _ => PER_BYTE,
    };
    let (limit, body) = (per_byte * body.len() + SLACK, Bytes::from(body));
    let mut decoded = false;
    let peak = peak_of(|| decoded = (decoder.decode)(decoder.version, body));
    let Decoder { api, version, .. } = decoder;
    assert!(peak <= limit, "{api:?} {version}, {what}: took {peak} of {limit} bytes");
    decoded
}

#[test]
fn every_response_decoder_bounds_its_memory_on_changed_bytes() {
    let _alone = alone();
    for decoder in decoders() {
        let valid = bodies(decoder.api, decoder.version, 2);
        assert!(stays_within(&decoder, valid.clone(), &"as it is"), "{:?} is not valid", decoder.api);
        for (at, body) in changed(&valid) {
            stays_within(&decoder, body, &format_args!("byte {at} changed"));
        }
    }
}

#[test]
fn every_response_decoder_bounds_its_memory_on_arbitrary_bytes() {
    let _alone = alone();
    // Include unsupported versions.
    let beside = |it: Decoder| [-1, 0, 1].map(|step| Decoder { version: it.version + step, ..it });
    for decoder in decoders().flat_map(beside) {
        for body in arbitrary(500) {
            stays_within(&decoder, body, &"arbitrary");
        }
    }
}

#[test]
fn every_response_decoder_bounds_its_memory_on_many_small_entries() {
    let _alone = alone();
    for decoder in decoders() {
        let valid = bodies(decoder.api, decoder.version, 3000);
        assert!(stays_within(&decoder, valid, &"many small entries"));
    }
}

#[test]
fn the_subscription_of_another_member_bounds_its_memory() {
    let _alone = alone();
    let valid = |topic: &str, count: i32| {
        let owned = (0..count).map(|partition| TopicPartition::new(topic, partition)).collect();
        let topics = vec!["t".into(); count as usize];
        ConsumerSubscription { topics, owned, generation: 1, rack: None }
            .encode(true)
            .expect("short names")
            .to_vec()
    };
    let decode = |_, bytes| std::hint::black_box(ConsumerSubscription::decode(bytes)).is_ok();
    let decoder = Decoder { api: ApiKey::JoinGroup, version: 0, decode };
    assert!(stays_within(&decoder, valid(&"t".repeat(1000), 3000), &"a large subscription"));
    for bytes in changed(&valid("t", 2)).map(|(_, bytes)| bytes).chain(arbitrary(500)) {
        stays_within(&decoder, bytes, &"an invalid subscription");
    }
}

/// The version of Fetch with topic ids.
const BY_ID: i16 = 13;

/// Feeds `body` in two pieces, until an error, the end of the response or the end of the input.
fn walk(version: i16, body: &[u8], split: usize) {
    let mut decoder = if version == BY_ID {
        // The topics of the sample have the nil id.
        let ids = TopicIds::of([(&Arc::from("topic"), Some(TopicId([0; 16])))]).expect("one id");
        FetchDecoder::by_id(Arc::new(ids), body.len())
    } else {
        FetchDecoder::new(version, body.len()).expect("a supported version")
    };
    let (mut at, mut arrived, mut steps) = (0, split, 0);
    loop {
        steps += 1;
        assert!(steps <= body.len() + 3, "an endless walk");
        match decoder.next(&body[at.min(arrived)..arrived]) {
            Err(_) | Ok(Some((FetchPart::End, _))) => return,
            Ok(None) if arrived == body.len() => return,
            Ok(None) => arrived = body.len(),
            Ok(Some((part, consumed))) => {
                at += consumed;
                if let FetchPart::Partition { records_size, .. } = part {
                    at += records_size;
                    assert!(at <= body.len(), "records beyond the body");
                    arrived = arrived.max(at);
                }
            }
        }
    }
}

#[test]
fn a_fetch_response_that_arrives_in_pieces_bounds_its_memory() {
    let _alone = alone();
    for version in (FetchRequest::VERSIONS.min..=FetchRequest::VERSIONS.max).chain([BY_ID]) {
        let valid = bodies(ApiKey::Fetch, version, 2);
        let all = changed(&valid).map(|(_, body)| body).chain(arbitrary(300));
        for (index, body) in all.enumerate() {
            let split = index % (body.len() + 1);
            let peak = peak_of(|| walk(version, &body, split));
            assert!(peak <= PER_BYTE * body.len() + SLACK, "version {version}: took {peak} bytes");
        }
    }
}
