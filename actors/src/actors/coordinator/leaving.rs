//! Leaves the group on shutdown.

use actix::prelude::*;
use kafka_troupe_proto::group::Input;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{RebalanceCoordinator, Shutdown};

impl Handler<Shutdown> for RebalanceCoordinator {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, Shutdown { drain }: Shutdown, ctx: &mut Self::Context) -> Self::Result {
        self.messages += 1;
        self.stopped_by.bring_forward(Instant::now() + drain);
        let (answer, done) = oneshot::channel();
        self.leaving.push(answer);
        self.step(Input::Shutdown, ctx);
        // an error means that this actor has exited, so there is nothing to wait for
        Box::pin(async { done.await.unwrap_or(()) })
    }
}
