//! The system's part in transactions: it replaces the claims of an aborted one, and stops a member that is
//! refused.

use std::sync::Arc;

use actix::prelude::*;

use super::{Reason, Recovery};
use crate::actors::offset_committer::{Acceptance, Rewind};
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
    /// Waits until the transaction coordinator has made a decision for which `ends_wait` holds. Fails if it
    /// has refused the member. Returns `Ok` at once if the member has no transactions.
    pub(crate) fn transaction_acceptance(
        &self,
        ends_wait: fn(&Acceptance) -> bool,
    ) -> impl Future<Output = Result<(), String>> + use<> {
        let transactions = self.writing.transactions.as_ref();
        let acceptance = transactions.map(|transactions| transactions.acceptance.subscribe());

        async move {
            let Some(mut acceptance) = acceptance else { return Ok(()) };

            let awaited = acceptance.wait_for(ends_wait).await;
            match awaited.as_deref() {
                Ok(Acceptance::Refused(why)) => Err(why.clone()),
                Ok(Acceptance::Pending | Acceptance::Accepted) | Err(_) => Ok(()),
            }
        }
    }
}

impl ConsumerSystem {
    /// Shuts the member down if the transaction coordinator ever refuses it.
    pub(crate) fn stop_if_refused(&self, ctx: &mut Context<Self>) {
        let refusal = self.parts.transaction_acceptance(Acceptance::is_refused);

        ctx.spawn(refusal.into_actor(self).map(|accepted, this, ctx| {
            let Err(why) = accepted else { return };
            this.stop_guard.life().cut_off(why);

            // nothing can commit any more, so the shutdown must not wait for output
            for claim in &this.parts.registry.all() {
                claim.gate.close();
            }

            ctx.notify(Shutdown { within: None, why: "the transaction coordinator refused the member" });
        }));
    }
}
