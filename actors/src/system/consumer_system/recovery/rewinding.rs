//! The system's part in transactions: it replaces the claims of an aborted one, and stops a member that is refused.

use std::sync::Arc;

use actix::prelude::*;

use super::{Reason, Recovery};
use crate::actors::offset_committer::Rewind;
use crate::system::consumer_system::{ConsumerSystem, Parts, Shutdown};

impl Handler<Rewind> for ConsumerSystem {
    type Result = ();

    fn handle(&mut self, Rewind(claims): Rewind, ctx: &mut Self::Context) {
        for claim in claims {
            let parts = Arc::clone(&self.parts);
            ctx.spawn(fut::wrap_future(async move {
                Recovery::new(&parts, claim, Reason::Abort).run().await;
            }));
        }
    }
}

impl Parts {
    /// Waits until the transaction coordinator's verdict on the member `is_awaited`, if it has such a coordinator.
    pub(crate) fn verdict(
        &self,
        is_awaited: fn(&Result<(), String>) -> bool,
    ) -> impl Future<Output = Result<(), String>> + use<> {
        let verdicts = self.writing.transactions.as_ref().map(|it| it.verdict.subscribe());
        async move {
            let Some(mut verdicts) = verdicts else { return Ok(()) };
            let verdict = verdicts.wait_for(|it| it.as_ref().is_some_and(is_awaited)).await;
            verdict.ok().and_then(|it| it.clone()).unwrap_or(Ok(()))
        }
    }
}

impl ConsumerSystem {
    pub(crate) fn stop_if_refused(&self, ctx: &mut Context<Self>) {
        ctx.spawn(self.parts.verdict(Result::is_err).into_actor(self).map(|verdict, this, ctx| {
            if let Err(why) = verdict {
                this.alive.life().cut_off(why);
                // nothing can commit any more, so the shutdown must not wait for output
                this.parts.registry.all().iter().for_each(|claim| claim.gate.close());
                ctx.notify(Shutdown { within: None, why: "the transaction coordinator refused the member" });
            }
        }));
    }
}
