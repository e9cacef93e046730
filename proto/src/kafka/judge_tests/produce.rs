use super::{decodes, judge_decode, judge_encode, judge_topic, text};
use crate::kafka::produce::{
    ProduceRequest, ProduceResponse, ProduceTopic, ProducedBatch, ProducedTopic, RecordError,
};
use kafka_protocol::messages as judge;
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, PartitionProduceResponse, TopicProduceResponse,
};
use proptest::collection::vec;
use proptest::prelude::*;
use std::sync::Arc;

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(128) })]

    #[test]
    fn produce_request(
        version in 0..=8i16,
        (acks, timeout_ms) in any::<(i16, i32)>(),
        topics in vec((text(), vec((any::<i32>(), vec(any::<u8>(), 0..40)), 0..4)), 0..4),
    ) {
        let topics = topics.into_iter().map(|(topic, partitions)| ProduceTopic {
            topic,
            partitions: partitions.into_iter().map(|(partition, batch)| (partition, batch.into())).collect(),
        });
        let request = ProduceRequest { acks, timeout_ms, topics: topics.collect() };
        let judged: judge::ProduceRequest = judge_decode(&request, version);
        prop_assert_eq!(judged.transactional_id, None);
        prop_assert_eq!((judged.acks, judged.timeout_ms), (acks, timeout_ms));
        let topics: Vec<_> = judged.topic_data.iter().map(|topic| ProduceTopic {
            topic: Arc::from(topic.name.as_str()),
            partitions: topic.partition_data.iter()
                .map(|data| (data.index, data.records.clone().unwrap_or_default()))
                .collect(),
        }).collect();
        prop_assert_eq!(topics, request.topics);
    }

    #[test]
    fn produce_response(
        version in 0..=8i16,
        throttle_ms: i32,
        topics in vec((text(), vec(any::<(i32, i16, i64, i64)>(), 0..4)), 0..4),
    ) {
        let throttle_ms = if version >= 1 { throttle_ms } else { 0 };
        let encoded = judge::ProduceResponse::default().with_throttle_time_ms(throttle_ms).with_responses(
            topics.iter().map(|(topic, partitions)| {
                TopicProduceResponse::default().with_name(judge_topic(topic)).with_partition_responses(
                    partitions.iter().map(|(partition, error, offset, time)| {
                        PartitionProduceResponse::default()
                            .with_index(*partition)
                            .with_error_code(*error)
                            .with_base_offset(*offset)
                            .with_log_append_time_ms(*time)
                            .with_error_message((version >= 8).then(|| "of the batch".into()))
                            .with_record_errors(Vec::from_iter((version >= 8 && *time < 0).then(|| {
                                BatchIndexAndErrorMessage::default().with_batch_index(7)
                                    .with_batch_index_error_message(Some("of a record".into()))
                            })))
                    }).collect(),
                )
            }).collect(),
        );
        let topics = topics.into_iter().map(|(topic, partitions)| ProducedTopic {
            topic,
            messages: partitions.iter().filter(|_| version >= 8)
                .map(|it| (it.0, "of the batch".into())).collect(),
            record_errors: partitions.iter().filter(|it| version >= 8 && it.3 < 0)
                .map(|it| RecordError { partition: it.0, index: 7, message: Some("of a record".into()) })
                .collect(),
            partitions: partitions.into_iter().map(|(partition, error, offset, time)| ProducedBatch {
                partition,
                error: error.into(),
                base_offset: Some(offset).filter(|offset| *offset >= 0),
                log_append_time: Some(time).filter(|time| version >= 2 && *time >= 0),
            }).collect(),
        });
        decodes(version, &judge_encode(&encoded, version), &ProduceResponse { topics: topics.collect(), throttle_ms });
    }
}
