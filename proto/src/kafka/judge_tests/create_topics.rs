use super::{decodes, judge_decode, judge_encode, judge_text, judge_topic};
use crate::kafka::create_topics::{CreateTopicsRequest, CreateTopicsResponse, NewTopic};
use crate::kafka::error_code::ErrorCode;
use crate::kafka::frame::Request;
use kafka_protocol::messages as judge;

#[test]
fn create_topics_request() {
    use judge::create_topics_request::{CreatableTopic, CreatableTopicConfig};
    let configs = vec![("retention.ms".to_owned(), "5".to_owned())];
    let topic = NewTopic { name: "t".into(), partitions: Some(3), replication_factor: None, configs };
    let ours = CreateTopicsRequest { topic, timeout_ms: 7 };
    let config = CreatableTopicConfig::default()
        .with_name(judge_text("retention.ms"))
        .with_value(Some(judge_text("5")));
    let topic = CreatableTopic::default()
        .with_name(judge_topic("t"))
        .with_num_partitions(3)
        .with_replication_factor(-1)
        .with_configs(vec![config]);
    let expected = judge::CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(7);
    for version in 0..=CreateTopicsRequest::VERSIONS.max {
        assert_eq!(judge_decode::<judge::CreateTopicsRequest>(&ours, version), expected, "version {version}");
    }
}

#[test]
fn create_topics_response() {
    let result = judge::create_topics_response::CreatableTopicResult::default()
        .with_name(judge_topic("t"))
        .with_error_code(36)
        .with_error_message(Some(judge_text("exists")));
    let theirs = judge::CreateTopicsResponse::default().with_throttle_time_ms(7).with_topics(vec![result]);
    for version in 0..=CreateTopicsRequest::VERSIONS.max {
        let expected = CreateTopicsResponse {
            throttle_ms: if version >= 2 { 7 } else { 0 },
            results: vec![(ErrorCode::TopicAlreadyExists, (version >= 1).then(|| "exists".into()))],
        };
        decodes(version, &judge_encode(&theirs, version), &expected);
    }
}
