//! The writer's requests for leaders, a topic's settings and a producer id.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::kafka::init_producer_id::InitProducerIdRequest;
use kafka_troupe_proto::producer::Leaders;
use kafka_troupe_proto::{ErrorCode, OutputProblem as Problem, TopicPartition};
use tokio::time::timeout;

use crate::clients::brokers::topic_settings::Keeping;
use crate::clients::brokers::{self, ClusterClient, Connection};

/// How long other brokers may take to give the producer id that an old one cannot.
const SECOND_BROKER_WAIT: Duration = Duration::from_secs(2);

/// The leaders of a topic's partitions, from the result of a lookup.
pub(super) fn leaders_of(topic: &Arc<str>, found: &Result<Arc<brokers::Leaders>, String>) -> Leaders {
    let found = found.as_ref().map_err(|why| Problem::Unreached { why: why.clone() })?;
    let broker = format!("broker {} at {}", found.source.id, found.source.address());

    let leader_of = |number| {
        let partition = TopicPartition::new(Arc::clone(topic), number as i32);
        found
            .broker_of(&partition)
            .map(|(leader, _)| leader.broker)
            .map_err(|why| format!("{partition}: {why}"))
    };

    match (found.refusal(topic), found.partitions_of(topic)) {
        (Some(ErrorCode::UnknownTopicOrPartition), _) | (None, 0) => Err(Problem::UnknownTopic { broker }),
        (Some(error), 0) => Err(Problem::refused(&broker, error)),
        (_, count) => Ok((0..count).map(leader_of).collect()),
    }
}

/// Fails if a dead-letter or retry topic could delete a letter before it is used.
pub(super) async fn check_keeping(
    client: &ClusterClient,
    topic: &str,
    delay: Option<Duration>,
) -> Result<(), Problem> {
    match client.keeping(topic, delay).await {
        Ok(Keeping::Safe | Keeping::Unknown) => Ok(()),
        Ok(Keeping::Unsafe { why }) => Err(Problem::UnsafeTopic { why }),
        Err(why) => Err(Problem::Unreached { why: why.into() }),
    }
}

/// The cluster's final answer to a request for a producer id.
pub(super) enum ProducerIdAnswer {
    Granted {
        id: i64,
        epoch: i16,
    },
    /// The cluster gives this client no id, so it has to write without idempotence.
    Refused {
        why: String,
    },
}

/// Requests a producer id and its epoch. After an error, the request should be repeated.
pub(super) async fn identify(client: ClusterClient) -> Result<ProducerIdAnswer, Problem> {
    // Yields `None` if the broker does not know the request.
    let request = |mut connection: Connection| async move {
        let no_transactional_id = None;
        match connection.version_of::<InitProducerIdRequest>() {
            Ok(_) => connection.call(&InitProducerIdRequest(no_transactional_id)).await.map(Some),
            Err(_) => Ok(None),
        }
    };
    let asked = client.ask_any(client.candidates(), request).await;
    let (mut broker, mut response) = asked.map_err(|why| Problem::Unreached { why: why.into() })?;

    // A broker that has dropped two connections can look as if it were old, so the others are asked too.
    let others = Vec::from_iter(client.candidates().into_iter().filter(|other| !other.is_at(&broker)));
    if response.is_none()
        && let Ok(Ok((other_broker, other_response))) =
            timeout(SECOND_BROKER_WAIT, client.ask_any(others, request)).await
    {
        broker = other_broker;
        response = other_response;
    }
    let Some(response) = response else {
        return Ok(ProducerIdAnswer::Refused { why: "the broker is older than Kafka 0.11".to_owned() });
    };

    let error = response.error;
    if error == ErrorCode::None {
        return Ok(ProducerIdAnswer::Granted { id: response.producer_id, epoch: response.epoch });
    }

    let problem = Problem::refused(&broker.address().to_string(), error);
    if matches!(problem, Problem::NotAuthorized { .. }) {
        let why =
            format!("{error}; grant IdempotentWrite on the cluster, or from Kafka 2.8 Write on a topic");
        return Ok(ProducerIdAnswer::Refused { why });
    }
    if problem.is_lasting() || error == ErrorCode::UnsupportedVersion {
        return Ok(ProducerIdAnswer::Refused { why: problem.to_string() });
    }

    // A broker that is loading its ids will have them sooner than another one, so it is asked again.
    if error != ErrorCode::CoordinatorLoadInProgress {
        client.rotate();
    }
    Err(problem)
}
