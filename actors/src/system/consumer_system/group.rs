//! Serves requests for a view of the whole group.

use actix::prelude::*;
use kafka_troupe_proto::schemas::group::v1::GroupView;

use super::{ConsumerSystem, GetStatus};
use crate::services::admin::group::assembled::with_own;
use crate::system::group_view::{GroupViewError, ReadGroup};

/// Asks for a [`GroupView`]; see [`ConsumerHandle::group`](super::ConsumerHandle::group).
#[derive(Message)]
#[rtype(result = "Result<GroupView, GroupViewError>")]
pub struct Group;

impl Handler<Group> for ConsumerSystem {
    type Result = ResponseFuture<Result<GroupView, GroupViewError>>;

    fn handle(&mut self, _: Group, ctx: &mut Self::Context) -> Self::Result {
        let (system, reader) = (ctx.address(), self.parts.group_reader.clone());
        let group = self.parts.config.group_id.clone();
        Box::pin(async move {
            let error = |why| GroupViewError::new(&group, why);
            let read = reader.send(ReadGroup { own: Vec::new() }).await;
            let view = read.map_err(|_| error("the group reader is being restarted; try again"))??;
            // after the read, because a member that joins meanwhile learns its member id only then
            let status =
                system.send(GetStatus).await.map_err(|_| error("the consumer system has shut down"))?;
            let ids = status.members().into_iter().flat_map(|it| {
                [Some(it.consumer_id.clone()), it.membership.as_ref().and_then(|it| it.member_id.clone())]
            });
            Ok(with_own(view, &Vec::from_iter(ids.flatten())))
        })
    }
}
