//! Creates and lists topics for the `troupe` program.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use kafka_troupe_proto::kafka::create_topics::{CreateTopicsRequest, DEFAULTS_FROM, NewTopic};
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::metadata::Topic;

use super::kafka::AttemptError;
use super::{AdminError, KafkaAdmin};
use crate::base::tasks;
use crate::clients::brokers::{Acl, BrokerAddress, Topics};

/// The replication factor for brokers that cannot supply their default, if there are that many.
const USUAL_REPLICAS: usize = 3;
const GRANT_CREATE: &str =
    "; grant Create on the cluster or, from Kafka 2.0, on the topic to this client's principal";

#[doc(hidden)]
impl KafkaAdmin {
    /// The metadata of all topics that the client may describe.
    pub async fn topic_metadata(&self) -> Result<Vec<Topic>, AdminError> {
        self.retry("topics", async || Ok(self.client.metadata(None).await?.topics)).await
    }

    /// Creates a topic, or returns `false` if it exists already.
    pub async fn create_topic(&self, topic: &NewTopic) -> Result<bool, AdminError> {
        let may_have_created = AtomicBool::new(false);
        let what = format!("cannot create topic {}", topic.name);
        self.retry(what, async || self.try_create(topic.clone(), &may_have_created).await).await
    }

    async fn try_create(
        &self,
        mut topic: NewTopic,
        may_have_created: &AtomicBool,
    ) -> Result<bool, AttemptError> {
        // brokers that are too old name no controller either
        let any = self.client.ask_any(self.client.candidates(), |connection| async move { Ok(connection) });
        any.await?.1.version_of::<CreateTopicsRequest>()?;
        let metadata = self.client.metadata(Some(&Topics::new())).await?;
        let brokers = BrokerAddress::listed(&metadata);
        let controller = brokers.iter().find(|it| it.id == metadata.controller_id);
        let controller =
            controller.ok_or_else(|| AttemptError::Retriable("the cluster has no controller".to_owned()))?;
        let mut connection = self.client.connect_checked(controller).await?;
        if connection.version_of::<CreateTopicsRequest>()? < DEFAULTS_FROM {
            topic.partitions.get_or_insert(1);
            topic.replication_factor.get_or_insert(brokers.len().min(USUAL_REPLICAS) as i16);
        }
        let timeout_ms = i32::try_from((self.limit / 2).as_millis()).unwrap_or(i32::MAX);
        let request = CreateTopicsRequest { topic, timeout_ms };
        let response = connection.call(&request).await.inspect_err(|_| may_have_created.store(true, Relaxed));
        let missing = || AttemptError::Permanent("the topic is missing from the response".to_owned());
        let (error, message) = response?.results.pop().ok_or_else(missing)?;
        may_have_created.fetch_or(error == ErrorCode::RequestTimedOut, Relaxed);
        let message = message.filter(|it| !it.is_empty()).map_or(String::new(), |it| format!(" ({it})"));
        let remedy = match error {
            ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed => GRANT_CREATE,
            _ => "",
        };
        let why = format!("{error}{message}{remedy}");
        match error {
            ErrorCode::None => Ok(true),
            ErrorCode::TopicAlreadyExists => Ok(may_have_created.load(Relaxed)),
            // old brokers report an invalid value of a setting in this way
            ErrorCode::UnknownServerError => Err(AttemptError::Permanent(why)),
            _ => Err(AttemptError::refused(error, why)),
        }
    }

    /// Waits until every broker that responds reports a leader for each partition of a new topic.
    pub async fn topic_when_ready(&self, name: &Arc<str>) -> Result<Topic, AdminError> {
        let names = Topics::from([Arc::clone(name)]);
        self.retry(format!("topic {name}"), async || {
            let ask = async |broker: BrokerAddress| {
                self.client.connect_checked(&broker).await?.metadata(Some(&names)).await
            };
            let mut ready = Err(ErrorCode::BrokerNotAvailable.into());
            for response in tasks::join_all(self.brokers().into_iter().filter(|it| it.id >= 0).map(ask))
                .await
                .into_iter()
                .flatten()
            {
                let topic = response.topics.into_iter().find(|it| it.name == *name);
                let topic = topic.ok_or(ErrorCode::UnknownTopicOrPartition)?;
                topic.error.ok().map_err(|error| AttemptError::needing(Acl::Describe, name, error))?;
                if topic.partitions.iter().any(|it| it.leader.is_none()) {
                    return Err(ErrorCode::LeaderNotAvailable.into());
                }
                ready = Ok(topic);
            }
            ready
        })
        .await
    }
}
