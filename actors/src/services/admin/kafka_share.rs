//! The members and the progress of share groups.

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, ShareProgress,
};
use kafka_troupe_proto::kafka::share_fetch::Refusal;

use super::kafka::AttemptError;
use super::kafka_describe::describe_share_group;
use super::{AdminError, KafkaAdmin, KafkaGroup};
use crate::clients::brokers::Acl;

impl KafkaAdmin {
    /// Describes a share group without listing groups. `None` if the coordinator has no such group.
    pub(crate) async fn share_group(&self, group: &str) -> Result<Option<KafkaGroup>, AdminError> {
        let attempt = async || {
            let mut coordinator = self.coordinator(group).await?;
            describe_share_group(&mut coordinator, group).await
        };
        self.retry_for_group(format!("members of share group {group:?}"), group, attempt).await
    }

    /// Reads a share group's start offset and lag in each partition for which the group has a state. The
    /// error of a single partition is not retried.
    #[doc(hidden)]
    pub async fn share_progress(
        &self,
        group: &str,
    ) -> Result<Vec<(TopicPartition, Result<ShareProgress, Refusal>)>, AdminError> {
        let request = DescribeShareGroupOffsetsRequest { group: group.into() };
        let attempt = async || {
            let response = self.coordinator(group).await?.call(&request).await?;
            response.result.map_err(|refusal| AttemptError::needing(Acl::Describe, group, refusal.error))?;
            Ok(response.partitions)
        };
        self.retry_for_group(format!("offsets of share group {group:?}"), group, attempt).await
    }
}
