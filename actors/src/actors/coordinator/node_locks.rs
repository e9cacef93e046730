//! Serializes the operations on each owner node.

use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;

use actix::prelude::*;
use futures_util::FutureExt;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::{ClaimAnswer, Input};
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::RebalanceCoordinator;

impl RebalanceCoordinator {
    /// Returns the lock of an owner node. It makes results reach the machine in ZooKeeper's order: a read that preceded
    /// a create must not be reported after it.
    pub(super) fn node_lock(&mut self, partition: &TopicPartition) -> Arc<Mutex<()>> {
        Arc::clone(self.node_locks.entry(partition.clone()).or_default())
    }

    pub(super) fn spawn_locked(
        &mut self,
        node_lock: Arc<Mutex<()>>,
        io: impl Future<Output = Input> + 'static,
        ctx: &mut Context<Self>,
    ) {
        while self.operations.try_join_next().is_some() {}
        let actor = ctx.address();
        self.operations.spawn_local(async move {
            let node_lock = node_lock.lock_owned().await;
            let result = AssertUnwindSafe(io).catch_unwind().await;
            actor.do_send(OperationDone { result, _guard: node_lock });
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
        self.messages += 1;
        // propagate a panic, or the machine would wait for the result forever
        let input = result.unwrap_or_else(|panic| resume_unwind(panic));
        if let Input::Claimed { partition, answer: ClaimAnswer::Held(_), .. } = &input {
            self.watched = Some(partition.clone());
        }
        self.step(input, ctx);
        self.watched = None;
    }
}
