//! Serves requests for a view of the whole group.

use actix::prelude::*;
use kafka_troupe_proto::collections::SharedSort;
use kafka_troupe_proto::schemas::group::v1::{GroupMember, GroupPartition, GroupView};

use crate::services::admin::group::assembled::with_own;
use crate::system::consumer_system::{ConsumerSystem, GetStatus, Status};
use crate::system::group_view::{GroupViewError, ReadGroup};

/// Asks for a [`GroupView`]; see [`ConsumerHandle::group`](crate::system::consumer_system::ConsumerHandle::group).
#[derive(Message)]
#[rtype(result = "Result<GroupView, GroupViewError>")]
pub struct Group;

impl Handler<Group> for ConsumerSystem {
    type Result = ResponseFuture<Result<GroupView, GroupViewError>>;

    fn handle(&mut self, _: Group, ctx: &mut Self::Context) -> Self::Result {
        let (system, reader) = (ctx.address(), self.parts.group_reader.clone());
        let group = self.parts.config.group_id.clone();
        let has_group = self.parts.config.has_group();
        Box::pin(async move {
            let error = |why| GroupViewError::new(&group, why);
            let status =
                async || system.send(GetStatus).await.map_err(|_| error("the consumer system has shut down"));
            if !has_group {
                return Ok(own_view(&status().await?));
            }
            let read = reader.send(ReadGroup { own: Vec::new() }).await;
            let view = read.map_err(|_| error("the group reader is being restarted; try again"))??;
            // after the read, because a member that joins meanwhile learns its member id only then
            let status = status().await?;
            let ids = status.members().into_iter().flat_map(|it| {
                let shares = it.share.iter().flat_map(|share| share.member_ids.clone());
                shares
                    .chain([it.consumer_id.clone()])
                    .chain(it.membership.as_ref().and_then(|it| it.member_id.clone()))
            });
            Ok(with_own(view, &Vec::from_iter(ids)))
        })
    }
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
        view.partitions.extend(member.partitions.iter().map(|it| GroupPartition {
            topic: it.topic.clone(),
            partition: it.partition,
            owner_thread: Some(it.thread.clone()),
            owner_member: member.consumer_id.clone(),
            is_own: true,
            since_ms: Some(it.owned_since_ms),
            log_end: it.high_watermark,
            lag: it.lag,
            exists: Some(true),
            is_subscribed: true,
            ..GroupPartition::default()
        }));
    }
    view.members.shared_sort_by(|a, b| a.id.cmp(&b.id));
    view.partitions.shared_sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    view
}
