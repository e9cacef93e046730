//! Starts the children, and restarts each that ends unexpectedly.

mod claiming;
#[cfg(feature = "share")]
mod sharing;

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;

use super::ConsumerSystem;
use super::kind::MemberKind;
use super::life::Shutdown;
use super::parts::names::{DIRECT_WRITER, GROUP_READER, LETTERS, WRITER};
use crate::base::mailbox::{Address, Metered};
use crate::base::supervise::{ChildExited, ExitGuard};
use crate::system::group_view::{GroupReader, ReaderParts};

/// The delay before the restart of a child that has used up its `RestartBudget`.
const LAST_RESTART_DELAY: Duration = Duration::from_secs(5);

#[doc(hidden)]
impl Handler<ChildExited> for ConsumerSystem {
    type Result = ();

    fn handle(&mut self, ChildExited { child, life: instance }: ChildExited, ctx: &mut Self::Context) {
        let is_current_instance = self.instance_counts.get(&child) == Some(&instance);
        if self.parts.is_stopping() || !is_current_instance {
            return;
        }

        self.parts.meter.child(&child).count_restart();
        let budget = self.budgets.entry(child.clone()).or_default();
        let delay = budget.next_delay().unwrap_or(LAST_RESTART_DELAY);
        tracing::error!(
            child,
            ?delay,
            restarts = budget.restarts,
            why = "it ended unexpectedly",
            "restarting actor"
        );

        ctx.run_later(delay, move |this, ctx| {
            if !this.parts.is_stopping() {
                this.restart(&child, ctx);
            }
        });
    }
}

impl ConsumerSystem {
    pub(super) fn start_all(&mut self, ctx: &mut Context<Self>) {
        match &*Arc::clone(&self.kind) {
            MemberKind::Claiming(claiming) => self.start_claiming(claiming, ctx),
            #[cfg(feature = "share")]
            MemberKind::Sharing(sharing) => {
                self.start_common(ctx);
                let every_child = |_: &str| true;
                self.start_sharing(sharing, every_child, ctx);
            }
        }
    }

    /// Starts the children that both kinds of member can have.
    fn start_common(&mut self, ctx: &mut Context<Self>) {
        if self.parts.writing.is_needed {
            self.start_writer(ctx);
        }
        self.start_direct_writer(ctx);
        self.start_group_reader(ctx);
    }

    fn restart(&mut self, child: &str, ctx: &mut Context<Self>) {
        match (child, &*Arc::clone(&self.kind)) {
            (WRITER | LETTERS, _) => self.start_writer(ctx),
            (DIRECT_WRITER, _) => self.start_direct_writer(ctx),
            (GROUP_READER, _) => self.start_group_reader(ctx),
            (_, MemberKind::Claiming(claiming)) => self.restart_claiming(claiming, child, ctx),
            #[cfg(feature = "share")]
            (_, MemberKind::Sharing(sharing)) => self.start_sharing(sharing, |name| name == child, ctx),
        }
    }

    /// Counts a new instance of the child, and returns the guard that reports the end of that instance.
    fn guard(&mut self, child: &str, ctx: &mut Context<Self>) -> ExitGuard {
        let instance = self.instance_counts.entry(child.to_owned()).or_default();
        *instance += 1;

        ExitGuard::reporting_to(Address::of(ctx).outlet(), child, *instance)
    }

    /// Starts the next instance of a child on the control thread.
    fn start_child<A: Metered>(
        &self,
        name: &str,
        create: impl FnOnce(&mut Context<A>) -> A + Send + 'static,
    ) -> Address<A> {
        Address::start(&self.parts.control, self.parts.meter.child(name), create)
    }

    pub(super) fn start_writer(&mut self, ctx: &mut Context<Self>) {
        let guard = self.guard(self.parts.writing.name, ctx);
        let meter = self.parts.meter.child(self.parts.writing.name);

        self.parts.writing.setup.start(&self.parts.fetching, meter, Some(guard));
        self.parts.writing.output.set_running(true);
    }

    fn start_direct_writer(&mut self, ctx: &mut Context<Self>) {
        let Some(setup) = self.parts.writing.direct.clone() else { return };

        let guard = self.guard(DIRECT_WRITER, ctx);
        let meter = self.parts.meter.child(DIRECT_WRITER);
        setup.start(&self.parts.fetching, meter, Some(guard));
    }

    fn start_group_reader(&mut self, ctx: &mut Context<Self>) {
        if !self.parts.config.has_group() {
            return;
        }

        let guard = self.guard(GROUP_READER, ctx);
        let parts = &self.parts;
        let claiming = self.kind.claiming();

        let reader = ReaderParts {
            config: Arc::clone(&parts.config),
            consumer_id: parts.consumer_id.to_string(),
            session: claiming.map(|claiming| claiming.session.clone()).unwrap_or_default(),
            metadata: claiming.map(|claiming| claiming.metadata.clone()).unwrap_or_default(),
            brokers: Arc::clone(&parts.brokers),
            connect: parts.connect.clone(),
            guard,
        };

        let start = move |_: &mut Context<GroupReader>| GroupReader::new(reader);
        parts.group_reader.put(self.start_child(GROUP_READER, start));
    }

    /// Shuts the member down if the arbiter of the stream's handler has stopped, and returns whether it has.
    /// An actor started there would end at once, and be restarted forever. A pulled stream can move to
    /// another arbiter.
    fn leaves_with_arbiter(&self, stream: &str, ctx: &mut Context<Self>) -> bool {
        let has_ended = self.parts.handlers.contains_key(stream)
            && self.parts.stream_arbiters.get(stream).is_some_and(|arbiter| !arbiter.alive());

        if has_ended {
            tracing::error!(stream, "the handler's arbiter has stopped; shutting down the member");
            self.stop_guard
                .life()
                .set_fault(format!("the arbiter of the handler of stream {stream} has stopped"));
            ctx.notify(Shutdown { within: None, why: "the arbiter of a handler has ended" });
        }

        has_ended
    }
}
