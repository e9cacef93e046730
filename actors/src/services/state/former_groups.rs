//! Finds out whether the group's former name still owns a partition, and so may still write to its changelog.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use tokio::time::Instant;

use crate::base::shared_request::SharedRequest;
use crate::base::sync::lock;
use crate::clients::brokers::ClusterClient;
use crate::services::admin::{AdminError, KafkaAdmin, KafkaGroup};

/// The least time between two descriptions of one group.
const DESCRIBE_INTERVAL: Duration = Duration::from_secs(1);

/// Whether a former group owns a partition.
pub(super) enum Ownership {
    /// One of its members has the partition, or may get it in a running rebalance.
    Owned,
    Released,
    /// The brokers have not answered, for this reason.
    Unknown(String),
    /// The brokers refuse to describe the group, for this reason.
    Hidden(String),
}

/// `None` if there is no such group.
type Description = Arc<Result<Option<KafkaGroup>, AdminError>>;

/// The requests for each former group, which all partitions share.
#[derive(Default)]
pub(super) struct FormerGroups(Mutex<BTreeMap<String, Arc<SharedRequest<Description>>>>);

impl FormerGroups {
    /// Asks the coordinator of `group`, at most once in [`DESCRIBE_INTERVAL`].
    pub(super) async fn ownership(
        &self,
        client: &ClusterClient,
        group: &str,
        input: &TopicPartition,
    ) -> Ownership {
        let new_request = || Arc::new(SharedRequest::new(DESCRIBE_INTERVAL));
        let request = Arc::clone(lock(&self.0).entry(group.to_owned()).or_insert_with(new_request));

        let admin = KafkaAdmin::with(client.clone()).asking_once();
        let describe = async { Arc::new(admin.consumers(group).await) };

        match &*request.response(Instant::now(), describe).await {
            Ok(Some(described)) if may_own(described, input) => Ownership::Owned,
            Ok(_) => Ownership::Released,
            Err(error @ AdminError::Refused { .. }) => Ownership::Hidden(error.to_string()),
            Err(error) => Ownership::Unknown(error.to_string()),
        }
    }
}

fn may_own(group: &KafkaGroup, input: &TopicPartition) -> bool {
    group.members.iter().any(|member| !group.is_stable() || member.partitions.contains(input))
}
