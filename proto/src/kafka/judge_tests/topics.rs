use super::{decodes, judge_decode, judge_encode, judge_text, judge_topic};
use crate::kafka::create_partitions::{CreatePartitionsRequest, CreatePartitionsResponse};
use crate::kafka::create_topics::{CreateTopicsRequest, CreateTopicsResponse, NewTopic};
use crate::kafka::delete_topics::{DeleteTopicsRequest, DeleteTopicsResponse};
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

#[test]
fn create_partitions() {
    let request = CreatePartitionsRequest { topic: "t".into(), count: 5, timeout_ms: 7 };
    let topic = judge::create_partitions_request::CreatePartitionsTopic::default()
        .with_name(judge_topic("t"))
        .with_count(5)
        .with_assignments(None);
    let their_request = judge::CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(7);

    let results = vec![(ErrorCode::InvalidPartitions, Some("fewer".into()))];
    let response = CreatePartitionsResponse { throttle_ms: 7, results };
    let result = judge::create_partitions_response::CreatePartitionsTopicResult::default()
        .with_name(judge_topic("t"))
        .with_error_code(37)
        .with_error_message(Some(judge_text("fewer")));
    let their_response =
        judge::CreatePartitionsResponse::default().with_throttle_time_ms(7).with_results(vec![result]);

    for version in 0..=CreatePartitionsRequest::VERSIONS.max {
        assert_eq!(judge_decode::<judge::CreatePartitionsRequest>(&request, version), their_request);
        decodes(version, &judge_encode(&their_response, version), &response);
    }
}

#[test]
fn delete_topics() {
    let request = DeleteTopicsRequest { topic: "t".into(), timeout_ms: 7 };
    let their_request =
        judge::DeleteTopicsRequest::default().with_topic_names(vec![judge_topic("t")]).with_timeout_ms(7);

    let result = judge::delete_topics_response::DeletableTopicResult::default()
        .with_name(Some(judge_topic("t")))
        .with_error_code(3);
    let their_response =
        judge::DeleteTopicsResponse::default().with_throttle_time_ms(7).with_responses(vec![result]);

    for version in 0..=DeleteTopicsRequest::VERSIONS.max {
        assert_eq!(judge_decode::<judge::DeleteTopicsRequest>(&request, version), their_request);

        let throttle_ms = if version >= 1 { 7 } else { 0 };
        let response =
            DeleteTopicsResponse { throttle_ms, results: vec![ErrorCode::UnknownTopicOrPartition] };
        decodes(version, &judge_encode(&their_response, version), &response);
    }
}
