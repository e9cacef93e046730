//! Runs the operations on owner nodes, one at a time for each node.

use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;

use actix::prelude::*;
use futures_util::FutureExt;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::{ClaimAnswer, Input};
use tokio::sync::OwnedMutexGuard;

use super::{Znodes, ZooKeeperGroup};
use crate::actors::coordinator::backend::find;
use crate::actors::coordinator::{Core, Ctx, RebalanceCoordinator};
use crate::actors::zk_session::WATCH;
use crate::base::mailbox::Address;

impl ZooKeeperGroup {
    /// Runs `operation` under the lock of the partition's node. The lock makes results reach the machine in
    /// ZooKeeper's order: a read that preceded a create must not be reported after it.
    pub(super) fn on_owner_node(
        &mut self,
        core: &mut Core,
        partition: TopicPartition,
        ctx: &mut Ctx,
        operation: impl AsyncFnOnce(Znodes, TopicPartition) -> Input + Send + 'static,
    ) {
        let node_lock = Arc::clone(self.node_locks.entry(partition.clone()).or_default());
        let znodes = self.znodes.in_session(core.session);
        let actor = Address::of(ctx);

        core.owner_nodes.spawn(move || async move {
            let node_lock = node_lock.lock_owned().await;
            let result = AssertUnwindSafe(operation(znodes, partition)).catch_unwind().await;
            actor.do_send(OperationDone { result, _guard: node_lock });
        });
    }

    /// Reads and watches an owner node, unless a failed claim has just done so.
    pub(super) fn read_owner(&mut self, core: &mut Core, partition: TopicPartition, ctx: &mut Ctx) {
        let Some(session) = core.machine.session() else { return };
        if self.just_watched.as_ref() == Some(&partition) {
            return;
        }

        self.on_owner_node(core, partition, ctx, async move |znodes, partition| {
            let outcome = znodes.owner(&partition, WATCH).await.map_err(|error| error.to_string());
            Input::OwnerRead { session, partition, outcome }
        });
    }
}

/// The result of an operation on an owner node. The node stays locked until the machine has handled it.
#[derive(Message)]
#[rtype(result = "()")]
struct OperationDone {
    result: std::thread::Result<Input>,
    _guard: OwnedMutexGuard<()>,
}

impl Handler<OperationDone> for RebalanceCoordinator {
    type Result = ();

    fn handle(&mut self, OperationDone { result, _guard }: OperationDone, ctx: &mut Self::Context) {
        let input = match result {
            Ok(input) => input,
            // If the panic stayed in the task, the machine would wait for the result forever.
            Err(panic) => resume_unwind(panic),
        };

        if let Input::Claimed { partition, answer: ClaimAnswer::Held(_), .. } = &input {
            self.set_just_watched(Some(partition.clone()));
        }
        self.step(input, ctx);
        self.set_just_watched(None);
    }
}

impl RebalanceCoordinator {
    fn set_just_watched(&mut self, partition: Option<TopicPartition>) {
        if let Some(zookeeper) = find::<ZooKeeperGroup>(&mut *self.backend) {
            zookeeper.just_watched = partition;
        }
    }
}
