//! Members that [`ConsumerHandle::subscribe`] adds at runtime. They share this member's group,
//! [commits](super::offsets) and shutdown.

use std::future::Future;

use actix::prelude::*;
use tokio::time::timeout;

use crate::base::tasks;
use crate::system::consumer_system::start::first_join::has_shut_down;
use crate::system::consumer_system::status::collecting::DESCRIBE_TIMEOUT;
use crate::system::consumer_system::{ConsumerHandle, ConsumerSystem, StartError, Status};

/// Attaches a second member before it registers, so before its handlers can request a commit.
#[derive(Message)]
#[rtype(result = "Result<(), StartError>")]
pub(crate) struct Added(pub(crate) ConsumerHandle);

impl Handler<Added> for ConsumerSystem {
    type Result = Result<(), StartError>;

    fn handle(&mut self, Added(member): Added, _: &mut Self::Context) -> Self::Result {
        if self.parts.is_stopping() {
            return Err(has_shut_down(&self.parts.config));
        }

        self.remove_ended_members();

        // inherit the paused topics; the member owns no partition until it has joined
        member.registry.pause_as(&self.parts.registry);
        self.added_members.push(member);

        Ok(())
    }
}

/// Requests the handles of the added members.
#[derive(Message)]
#[rtype(result = "Vec<ConsumerHandle>")]
pub(crate) struct ListAdded;

impl Handler<ListAdded> for ConsumerSystem {
    type Result = Vec<ConsumerHandle>;

    fn handle(&mut self, _: ListAdded, _: &mut Self::Context) -> Self::Result {
        self.remove_ended_members();
        self.added_members.clone()
    }
}

impl ConsumerSystem {
    /// Removes added members that were shut down separately.
    pub(super) fn remove_ended_members(&mut self) {
        self.added_members.retain(|member| member.address().connected());
    }

    /// Collects the status of each added member, omitting any that time out.
    pub(crate) fn describe_added(&mut self) -> impl Future<Output = Vec<Status>> + use<> {
        self.remove_ended_members();
        let added = self.added_members.clone();

        async move {
            // each member first waits for its own actors
            let asked = added.iter().map(|member| timeout(2 * DESCRIBE_TIMEOUT, member.status()));
            let answers = tasks::join_all(asked).await;

            answers.into_iter().filter_map(|answer| answer.ok()?.ok()).collect()
        }
    }
}
