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
    /// Waits until the transaction coordinator has accepted or refused the member, and `is_awaited` holds for that verdict.
    /// Returns `Ok` at once if the member has no transactions.
    pub(crate) fn transaction_verdict(
        &self,
        is_awaited: fn(&Result<(), String>) -> bool,
    ) -> impl Future<Output = Result<(), String>> + use<> {
        let transactions = self.writing.transactions.as_ref();
        let verdicts = transactions.map(|transactions| transactions.verdict.subscribe());

        async move {
            let Some(mut verdicts) = verdicts else { return Ok(()) };

            let awaited = verdicts.wait_for(|verdict| verdict.as_ref().is_some_and(is_awaited)).await;
            awaited.ok().and_then(|verdict| verdict.clone()).unwrap_or(Ok(()))
        }
    }
}

impl ConsumerSystem {
    /// Shuts the member down if the transaction coordinator ever refuses it.
    pub(crate) fn stop_if_refused(&self, ctx: &mut Context<Self>) {
        let refusal = self.parts.transaction_verdict(Result::is_err);

        ctx.spawn(refusal.into_actor(self).map(|verdict, this, ctx| {
            let Err(why) = verdict else { return };
            this.alive.life().cut_off(why);

            // nothing can commit any more, so the shutdown must not wait for output
            for claim in &this.parts.registry.all() {
                claim.gate.close();
            }

            ctx.notify(Shutdown { within: None, why: "the transaction coordinator refused the member" });
        }));
    }
}
