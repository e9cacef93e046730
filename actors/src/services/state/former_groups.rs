//! Finds out whether the group's former name still owns a partition, and so may still write to its changelog.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use tokio::time::Instant;

use crate::base::shared_request::SharedRequests;
use crate::clients::brokers::ClusterClient;
use crate::services::admin::{AdminError, KafkaAdmin, KafkaGroup, KafkaMember};

/// The least time between two descriptions of one group.
const DESCRIBE_INTERVAL: Duration = Duration::from_secs(1);

/// Whether a former group owns a partition.
pub(super) enum Ownership {
    /// One of its members subscribes to the topic, or may do so after a running rebalance.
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
pub(super) struct FormerGroups(SharedRequests<String, Description>);

impl FormerGroups {
    pub(super) fn new() -> Self {
        Self(SharedRequests::new(DESCRIBE_INTERVAL))
    }

    /// Asks the coordinator of `group`, at most once in [`DESCRIBE_INTERVAL`].
    pub(super) async fn ownership(
        &self,
        client: &ClusterClient,
        group: &str,
        input: &TopicPartition,
    ) -> Ownership {
        let admin = KafkaAdmin::with(client.clone()).asking_once();
        let describe = async { Arc::new(admin.consumers(group).await) };

        match &*self.0.of(group.to_owned()).response(Instant::now(), describe).await {
            Ok(Some(described)) if may_own(described, input) => Ownership::Owned,
            Ok(_) => Ownership::Released,
            Err(error @ AdminError::Refused { .. }) => Ownership::Hidden(error.to_string()),
            Err(error) => Ownership::Unknown(error.to_string()),
        }
    }
}

/// The assignments do not show this. Between the two rounds of a cooperative rebalance, the group is stable
/// and a moving partition is in no assignment, while its old owner still commits.
fn may_own(group: &KafkaGroup, input: &TopicPartition) -> bool {
    let reads_topic =
        |member: &KafkaMember| member.topics.contains(&input.topic) || member.partitions.contains(input);
    group.members.iter().any(|member| !group.is_stable() || reads_topic(member))
}

/// The offset that `group` has committed. `None` if it has none, or the brokers refuse to say.
pub(super) async fn committed_offset(
    client: &ClusterClient,
    group: &str,
    input: &TopicPartition,
) -> Result<Option<i64>, String> {
    let admin = KafkaAdmin::with(client.clone()).of_groups_in_kafka().asking_once();

    match admin.committed(group, Some(std::slice::from_ref(input))).await {
        Ok(offsets) => Ok(offsets.get(input).map(|committed| committed.offset)),
        Err(AdminError::Refused { .. }) => Ok(None),
        Err(error) => Err(error.to_string()),
    }
}
