//! Checks that the brokers support what the subscriptions need, before the member first registers. Otherwise the member would
//! take partitions, and block one at its first failed record.

use std::sync::OnceLock;
use std::time::Duration;

use kafka_troupe_proto::kafka::produce::{ProduceRequest, magic_of};
use tokio::time::timeout;

use super::{CoordinatorParts, TopicSource};
use crate::actors::zk_session::NO_WATCH;
use crate::clients::brokers::{BrokerAddress, ClusterClient, Connection};

/// The time limit for learning one broker's version. The check asks up to twice. Detecting Kafka 0.9 takes a second.
const VERSION_TIMEOUT: Duration = Duration::from_secs(4);

/// The first record format that has headers.
const MAGIC_WITH_HEADERS: i8 = 2;

/// What a member needs from its brokers, and whether they have it.
#[derive(Default)]
pub(crate) struct Requirements {
    /// Why the start must be refused if the brokers have no record headers. `None` if the member needs none.
    refusal_without_headers: Option<String>,
    outcome: OnceLock<Result<(), String>>,
}

impl Requirements {
    pub(crate) fn new(refusal_without_headers: Option<String>) -> Self {
        Self { refusal_without_headers, outcome: OnceLock::new() }
    }

    /// Why the check has failed, if it has.
    pub(crate) fn refusal(&self) -> Option<String> {
        self.outcome.get()?.clone().err()
    }
}

/// Runs the check, or repeats its outcome. Only a response fails it, because a broker that is down may be of any version.
pub(super) async fn check(parts: &CoordinatorParts, source: &TopicSource) -> Result<(), String> {
    let Requirements { refusal_without_headers, outcome } = &*parts.requirements;
    let Some(refusal) = refusal_without_headers else { return Ok(()) };
    if let Some(outcome) = outcome.get() {
        return outcome.clone();
    }

    let brokers = match source {
        TopicSource::Metadata { .. } => parts.client.candidates(),
        // ZooKeeper's errors are reported when the member registers.
        TopicSource::ZooKeeper { znodes, protocol } => {
            znodes.brokers(*protocol, NO_WATCH).await.unwrap_or_default().usable
        }
    };
    let checked = match broker_without_headers(&parts.client, brokers).await {
        Some(old) => Err(format!("{refusal} (broker {} at {} is older)", old.id, old.address())),
        None => Ok(()),
    };

    outcome.get_or_init(|| checked).clone()
}

/// Returns a broker that has no record headers, unless another that responds has them. A cluster may be in the middle of an
/// upgrade, and a broker that has dropped two connections can look as if it were old.
async fn broker_without_headers(
    client: &ClusterClient,
    mut brokers: Vec<BrokerAddress>,
) -> Option<BrokerAddress> {
    let has_headers = |connection: Connection| async move {
        let version = connection.version_of::<ProduceRequest>()?;
        Ok(magic_of(version) >= MAGIC_WITH_HEADERS)
    };

    let first_answer = timeout(VERSION_TIMEOUT, client.ask_any(brokers.clone(), has_headers)).await;
    let Ok(Ok((first, first_has_headers))) = first_answer else { return None };
    if first_has_headers {
        return None;
    }

    brokers.retain(|broker| !broker.is_at(&first));
    let second_answer = timeout(VERSION_TIMEOUT, client.ask_any(brokers, has_headers)).await;
    let second_has_headers = matches!(second_answer, Ok(Ok((_, true))));
    if second_has_headers { None } else { Some(first) }
}
