//! Fetch 13 must carry the same as Fetch 11, with ids in place of names.

use std::sync::Arc;

use kafka_protocol::messages as judge;
use proptest::collection::vec;
use proptest::prelude::*;

use super::responses::{FetchedTuple, decode_arriving_with, fetched, partition_data};
use super::{judge_decode, judge_encode, judge_tags, judge_topic};
use crate::kafka::fetch::{
    FetchByIdRequest, FetchDecoder, FetchPartition, FetchRequest, FetchResponse, FetchTopic, ForgottenTopic,
    TopicIds,
};
use crate::kafka::frame::Response;
use crate::kafka::metadata::TopicId;
use crate::kafka::wire::WireProblem;

/// The topic at index `n` has the id `n + 1`.
const NAMES: [&str; 3] = ["a", "b", "c"];

fn ids(count: usize) -> Arc<TopicIds> {
    let names = NAMES.map(Arc::<str>::from);
    let ids = (1_u128..).map(|id| Some(TopicId(id.to_be_bytes())));
    Arc::new(TopicIds::of(names.iter().zip(ids).take(count)).expect("each has one id"))
}

fn judge_id<Uuid: std::str::FromStr>(index: usize) -> Uuid {
    format!("{:032x}", index + 1).parse().ok().expect("a UUID")
}

fn request() -> FetchRequest {
    let partition = |partition| FetchPartition { partition, leader_epoch: 5, offset: 6, max_bytes: 7 };
    let topic = |name: &str| FetchTopic { topic: name.into(), partitions: vec![partition(0), partition(3)] };
    FetchRequest {
        max_wait_ms: 1,
        min_bytes: 2,
        max_bytes: 3,
        read_committed: true,
        session_id: 8,
        session_epoch: 9,
        topics: vec![topic("a"), topic("b")],
        forgotten: vec![ForgottenTopic { topic: "c".into(), partitions: vec![1, 2] }],
        rack: "rack".into(),
    }
}

/// A response with these partitions for each topic of [`NAMES`]. In version 13, each struct has unknown tagged fields.
fn response(version: i16, topics: &[Vec<FetchedTuple>]) -> bytes::Bytes {
    let tags = || if version == 13 { judge_tags() } else { Default::default() };
    let partition = |fetched| {
        let mut data = partition_data(version, fetched).with_unknown_tagged_fields(tags());
        for aborted in data.aborted_transactions.iter_mut().flatten() {
            aborted.unknown_tagged_fields = tags();
        }
        data
    };
    let topics = topics.iter().enumerate().map(|(index, partitions)| {
        judge::fetch_response::FetchableTopicResponse::default()
            .with_topic(judge_topic(NAMES[index]))
            .with_topic_id(judge_id(index))
            .with_partitions(partitions.iter().map(partition).collect())
            .with_unknown_tagged_fields(tags())
    });

    let response =
        judge::FetchResponse::default().with_throttle_time_ms(1).with_error_code(2).with_session_id(3);
    judge_encode(&response.with_responses(topics.collect()).with_unknown_tagged_fields(tags()), version)
}

#[test]
fn a_request_has_ids_in_place_of_names() {
    let request = request();
    let mut expected: judge::FetchRequest = judge_decode(&request, 11);
    for (index, topic) in expected.topics.iter_mut().enumerate() {
        topic.topic = judge_topic("");
        topic.topic_id = judge_id(index);
    }
    expected.forgotten_topics_data[0].topic = judge_topic("");
    expected.forgotten_topics_data[0].topic_id = judge_id(2);

    let ids = ids(3);
    let by_id = FetchByIdRequest::new(&request, &ids).expect("all topics have ids");
    assert_eq!(judge_decode::<judge::FetchRequest>(&by_id, 13), expected);
}

#[test]
fn each_requested_and_forgotten_topic_needs_exactly_one_id() {
    assert!(FetchByIdRequest::new(&request(), &ids(1)).is_none());
    assert!(FetchByIdRequest::new(&request(), &ids(2)).is_none());

    let name = Arc::<str>::from("a");
    let [one, other] = [1, 2].map(|byte| Some(TopicId([byte; 16])));
    assert!(TopicIds::of([(&name, one), (&name, one)]).is_some());
    assert!(TopicIds::of([(&name, one), (&name, other)]).is_none());
    assert!(TopicIds::of([(&name, one), (&name, None)]).is_none());
}

#[test]
fn a_response_with_an_id_that_was_not_requested_is_refused() {
    let body = response(13, &[Vec::new()]);
    let mut decoder = FetchDecoder::by_id(ids(0), body.len());

    let (_, head_size) = decoder.next(&body).expect("a valid head").expect("the whole head");
    let error = decoder.next(&body[head_size..]).expect_err("an unknown id");
    assert_eq!(error.problem, WireProblem::UnrequestedTopicId);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(48) })]

    #[test]
    fn a_response_decodes_like_one_with_names_however_it_arrives(topics in vec(vec(fetched(), 0..4), 0..=3)) {
        let expected = FetchResponse::decode(11, response(11, &topics)).expect("we decode");
        let body = response(13, &topics);

        for step in [1, 7, body.len()] {
            let decoder = FetchDecoder::by_id(ids(3), body.len());
            prop_assert_eq!(&decode_arriving_with(decoder, &body, |arrived| arrived + step), &expected);
        }
    }
}
