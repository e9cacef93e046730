//! The system's part in transactions: it replaces the claims of an aborted one, and stops a member that is
//! refused.

use std::sync::Arc;

use actix::prelude::*;

use super::{Reason, Recovery};
use crate::actors::offset_committer::{Acceptance, Rewind};
use crate::system::consumer_system::{ConsumerSystem, Shutdown};

impl Handler<Rewind> for ConsumerSystem {
    type Result = ();

    fn handle(&mut self, Rewind(claims): Rewind, ctx: &mut Self::Context) {
        let Some(claiming) = self.kind.claiming() else { return };

        for claim in claims {
            let claiming = Arc::clone(claiming);
            ctx.spawn(fut::wrap_future(async move {
                Recovery::new(&claiming, claim, Reason::Abort).run().await;
            }));
        }
    }
}

impl ConsumerSystem {
    /// Shuts the member down if the transaction coordinator ever refuses it.
    pub(crate) fn stop_if_refused(&self, ctx: &mut Context<Self>) {
        let refusal = self.parts.writing.transaction_acceptance(Acceptance::is_refused);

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
