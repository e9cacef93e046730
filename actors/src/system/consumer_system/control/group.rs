//! Serves requests for a view of the whole group.

use actix::prelude::*;
use kafka_troupe_proto::collections::SharedSort;
use kafka_troupe_proto::schemas::group::v1::{GroupMember, GroupPartition, GroupView};

use super::reporting::GetStatus;
use crate::services::admin::group::assembled::with_own;
use crate::system::consumer_system::{ConsumerSystem, Status};
use crate::system::group_view::{GroupViewError, ReadGroup};

/// Asks for a [`GroupView`]; see
/// [`ConsumerHandle::group`](crate::system::consumer_system::ConsumerHandle::group).
#[derive(Message)]
#[rtype(result = "Result<GroupView, GroupViewError>")]
pub struct Group;

impl Handler<Group> for ConsumerSystem {
    type Result = ResponseFuture<Result<GroupView, GroupViewError>>;

    fn handle(&mut self, _: Group, ctx: &mut Self::Context) -> Self::Result {
        let system = ctx.address();
        let reader = self.parts.group_reader.clone();
        let group = self.parts.config.group_id.clone();
        let has_group = self.parts.config.has_group();

        Box::pin(async move {
            let error = |why| GroupViewError::new(&group, why);
            let read_status =
                async || system.send(GetStatus).await.map_err(|_| error("the consumer system has shut down"));

            if !has_group {
                let status = read_status().await?;
                return Ok(own_view(&status));
            }

            let reply = reader.send(ReadGroup { own: Vec::new() }).await;
            let view = reply.map_err(|_| error("the group reader is being restarted; try again"))??;

            // after the read, because a member that joins meanwhile learns its member id only then
            let status = read_status().await?;
            Ok(with_own(view, &own_ids(&status)))
        })
    }
}

/// Every id under which a view can list the member or one of its added members.
fn own_ids(status: &Status) -> Vec<String> {
    let mut ids = Vec::new();

    for member in status.members() {
        if let Some(share) = &member.share {
            ids.extend(share.member_ids.clone());
        }
        ids.push(member.consumer_id.clone());
        if let Some(membership) = &member.membership {
            ids.extend(membership.member_id.clone());
        }
    }

    ids
}

/// The view of a member without a group: itself and its added members, with no committed offsets.
fn own_view(status: &Status) -> GroupView {
    let mut view = GroupView {
        consumer_id: status.consumer_id.clone(),
        taken_ms: status.taken_ms,
        ..GroupView::default()
    };

    for member in status.members() {
        view.members.push(GroupMember {
            id: member.consumer_id.clone(),
            is_own: true,
            streams: member.streams.len() as u32,
            owned: member.partitions.len() as u32,
            ..GroupMember::default()
        });

        view.partitions.extend(member.partitions.iter().map(|owned| GroupPartition {
            topic: owned.topic.clone(),
            partition: owned.partition,
            owner_thread: Some(owned.thread.clone()),
            owner_member: member.consumer_id.clone(),
            is_own: true,
            since_ms: Some(owned.owned_since_ms),
            log_end: owned.high_watermark,
            lag: owned.lag,
            exists: Some(true),
            is_subscribed: true,
            ..GroupPartition::default()
        }));
    }

    view.members.shared_sort_by(|a, b| a.id.cmp(&b.id));
    view.partitions.shared_sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    view
}
