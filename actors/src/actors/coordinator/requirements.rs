//! Warns once, before the member first registers, if the brokers lack what its subscriptions may need. The
//! member still starts, because that need arises only when a record fails.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use kafka_troupe_proto::kafka::produce::{ProduceRequest, magic_of};
use tokio::time::timeout;

use super::{CoordinatorParts, TopicSource};
use crate::actors::zk_session::NO_WATCH;
use crate::clients::brokers::{BrokerAddress, ClusterClient, Connection};

/// The time limit for learning one broker's version. The check asks up to twice. Detecting Kafka 0.9 takes a
/// second.
const VERSION_TIMEOUT: Duration = Duration::from_secs(4);

/// The first record format that has headers.
const MAGIC_WITH_HEADERS: i8 = 2;

/// What a member needs from its brokers.
pub(crate) struct Requirements {
    /// Which setting needs record headers, and what to do without them. `None` if the member needs none.
    need_for_headers: Option<String>,
    is_checked: AtomicBool,
}

impl Requirements {
    pub(crate) fn new(need_for_headers: Option<String>) -> Self {
        Self { need_for_headers, is_checked: false.into() }
    }
}

/// Runs the check, unless it has run. Only a response leads to a warning, because a broker that is down may
/// be of any version.
pub(super) async fn check(parts: &CoordinatorParts, source: &TopicSource) {
    let Requirements { need_for_headers, is_checked } = &*parts.requirements;
    let Some(why) = need_for_headers else { return };
    if is_checked.load(Relaxed) {
        return;
    }

    let brokers = match source {
        TopicSource::Metadata { .. } => parts.client.candidates(),
        // ZooKeeper's errors are reported when the member registers.
        TopicSource::ZooKeeper { znodes, protocol } => {
            znodes.brokers(*protocol, NO_WATCH).await.unwrap_or_default().usable
        }
    };
    let old_broker = broker_without_headers(&parts.client, brokers).await;
    is_checked.store(true, Relaxed);

    if let Some(old) = old_broker {
        tracing::warn!(
            broker = old.id,
            address = %old.address(),
            why,
            "the broker has no record headers, so a record that fails will hold up its partition"
        );
    }
}

/// Returns a broker that has no record headers, unless another that responds has them. A cluster may be in
/// the middle of an upgrade, and a broker that has dropped two connections can look as if it were old.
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
