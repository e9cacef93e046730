//! Responds to CreateTopics, CreatePartitions and DeleteTopics. A topic's replicas are ignored, and its
//! settings are only reported.

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages as wire;
use wire::create_partitions_response::CreatePartitionsTopicResult;
use wire::create_topics_response::CreatableTopicResult;
use wire::delete_topics_response::DeletableTopicResult;

use super::MemoryBrokers;

/// The partition count with which a request asks for the brokers' default.
const DEFAULT_COUNT: i32 = -1;

impl MemoryBrokers {
    pub(super) fn create_topics(&self, request: wire::CreateTopicsRequest) -> wire::CreateTopicsResponse {
        let mut response = wire::CreateTopicsResponse::default();

        for topic in request.topics {
            let count = if topic.num_partitions == DEFAULT_COUNT { 1 } else { topic.num_partitions };
            let outcome = match self.partition_count(&topic.name) {
                Some(_) => Err(ResponseError::TopicAlreadyExists),
                None => self.grow(&topic.name, 0, count),
            };

            if outcome.is_ok() {
                for config in &topic.configs {
                    let value = config.value.as_deref().unwrap_or_default();
                    self.set_topic_config(&topic.name, &config.name, value);
                }
            }

            let result = CreatableTopicResult::default().with_name(topic.name).with_error_message(None);
            response.topics.push(result.with_error_code(code(outcome)));
        }
        response
    }

    pub(super) fn create_partitions(
        &self,
        request: wire::CreatePartitionsRequest,
    ) -> wire::CreatePartitionsResponse {
        let mut response = wire::CreatePartitionsResponse::default();

        for topic in request.topics {
            let outcome = match self.partition_count(&topic.name) {
                Some(current) => self.grow(&topic.name, current, topic.count),
                None => Err(ResponseError::UnknownTopicOrPartition),
            };

            let result = CreatePartitionsTopicResult::default().with_name(topic.name);
            response.results.push(result.with_error_code(code(outcome)));
        }
        response
    }

    pub(super) fn delete_topics(&self, request: wire::DeleteTopicsRequest) -> wire::DeleteTopicsResponse {
        let mut response = wire::DeleteTopicsResponse::default();

        for name in request.topic_names {
            let outcome = match self.partition_count(&name) {
                Some(_) => {
                    self.delete_topic(&name);
                    Ok(())
                }
                None => Err(ResponseError::UnknownTopicOrPartition),
            };

            let result = DeletableTopicResult::default().with_name(Some(name));
            response.responses.push(result.with_error_code(code(outcome)));
        }
        response
    }

    fn partition_count(&self, topic: &str) -> Option<usize> {
        self.state().topics.get(topic).map(Vec::len)
    }

    /// Creates or grows a topic. The count must rise, because Kafka cannot remove partitions (KIP-195).
    fn grow(&self, topic: &str, current: usize, wanted: i32) -> Result<(), ResponseError> {
        let wanted = usize::try_from(wanted).ok().filter(|wanted| *wanted > current);
        self.create_topic(topic, wanted.ok_or(ResponseError::InvalidPartitions)?);
        Ok(())
    }
}

fn code(outcome: Result<(), ResponseError>) -> i16 {
    outcome.err().map_or(0, |error| error.code())
}
