//! The figures that complement a member's status snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use futures_util::future::join_all;
use kafka_troupe_proto::TopicPartition;
use tokio::time::timeout;

use super::metrics::DESCRIBE;
use super::{ConsumerHandle, ConsumerSystem, GroupMembership};
use crate::actors::group_session::DescribeMembership;

/// Figures of one member that its [`StatusSnapshot`](super::StatusSnapshot) has no fields for. Returned by
/// [`ConsumerHandle::details`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StatusDetails {
    /// The consumer group.
    pub group: String,
    /// The member's id, as in its snapshot.
    pub consumer_id: String,
    /// Offset resets that skipped records, since the member started. The log names each partition and range.
    pub skipping_resets: u64,
    /// Records that offset resets skipped, since the member started.
    pub records_skipped_by_reset: u64,
    /// For each owned partition whose lag is known, the age of the end offset that the lag is computed from. At most
    /// 10 s while the partition's leader responds.
    pub lag_ages: BTreeMap<TopicPartition, Duration>,
    /// The member's place in the broker group. `None` with `troupe.coordination=zookeeper`, or while the actor that
    /// keeps the membership is not responding.
    pub membership: Option<GroupMembership>,
}

#[derive(Message)]
#[rtype(result = "Vec<StatusDetails>")]
pub(super) struct Details;

impl ConsumerHandle {
    /// The figures that complement [`metrics`](Self::metrics): first this member's, then those of each member that was
    /// [added](Self::subscribe) to it.
    ///
    /// # Errors
    /// [`MailboxError`] when the system has shut down.
    pub async fn details(&self) -> Result<Vec<StatusDetails>, MailboxError> {
        self.system.send(Details).await
    }
}

impl Handler<Details> for ConsumerSystem {
    type Result = ResponseFuture<Vec<StatusDetails>>;

    fn handle(&mut self, _: Details, _: &mut Self::Context) -> Self::Result {
        let (skipping_resets, records_skipped_by_reset) = self.parts.registry.skipped.totals();
        let with_lag = self.parts.registry.all().into_iter().filter(|claim| claim.lag().is_some());
        let mut own = StatusDetails {
            group: self.parts.config.group_id.clone(),
            consumer_id: self.parts.consumer_id.as_str().to_owned(),
            skipping_resets,
            records_skipped_by_reset,
            lag_ages: with_lag
                .map(|claim| (claim.topic_partition.clone(), claim.log.high_watermark_age()))
                .collect(),
            membership: None,
        };
        let added =
            join_all(self.added.iter().map(|member| timeout(2 * DESCRIBE, member.system.send(Details))));
        let membership = timeout(DESCRIBE, self.parts.group_session.send(DescribeMembership));
        let config = Arc::clone(&self.parts.config);
        Box::pin(async move {
            let (membership, added) = tokio::join!(membership, added);
            own.membership = membership.ok().and_then(Result::ok).map(|it| GroupMembership::new(&config, it));
            let added = added.into_iter().filter_map(|answer| answer.ok()?.ok());
            std::iter::once(own).chain(added.flatten()).collect()
        })
    }
}
