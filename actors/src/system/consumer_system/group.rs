//! Serves requests for a view of the whole group.

use actix::prelude::*;
use kafka_troupe_proto::schemas::group::v1::GroupView;

use super::{ConsumerSystem, GetStatus};
use crate::system::group_view::{GroupViewError, ReadGroup};

/// Asks for a [`GroupView`]; see [`ConsumerHandle::group`](super::ConsumerHandle::group).
#[derive(Message)]
#[rtype(result = "Result<GroupView, GroupViewError>")]
pub struct Group;

impl Handler<Group> for ConsumerSystem {
    type Result = ResponseFuture<Result<GroupView, GroupViewError>>;

    fn handle(&mut self, _: Group, ctx: &mut Self::Context) -> Self::Result {
        self.forget_ended();
        let added = self.added.iter().map(|member| &member.consumer_id);
        let mut own: Vec<_> = added.chain([&self.parts.consumer_id]).map(ToString::to_string).collect();
        let (status, reader) = (self.handle(GetStatus, ctx), self.parts.group_reader.clone());
        let group = self.parts.config.group_id.clone();
        Box::pin(async move {
            own.extend(status.await.members().iter().filter_map(|it| it.membership.clone()?.member_id));
            let why = "the group reader is being restarted; try again";
            reader.send(ReadGroup { own }).await.unwrap_or_else(|_| Err(GroupViewError::new(&group, why)))
        })
    }
}
