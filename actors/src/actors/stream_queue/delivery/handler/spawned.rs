//! Clears the call of an `ActorResponse` if the actor has panicked in another future of its context.
//!
//! Actix polls such a call, so Troupe cannot see into it. But the context still knows which of its futures it
//! was polling. Without that, a request that keeps panicking in its `ResponseActFuture` would count against
//! each good record that runs meanwhile.

use actix::{Actor, AsyncContext as _, Context, SpawnHandle, fut};

use crate::actors::stream_queue::errors::panicking::Ending;

tokio::task_local! {
    /// Set while an actor is dropped after a panic.
    static PANICKED: SpawnHandle;
}

/// The future that an actor's context has spawned for a call.
#[derive(Clone, Copy)]
pub(crate) struct SpawnedCall {
    /// Actix returns no handle of that future, so this is the handle that follows it.
    next: SpawnHandle,
}

impl SpawnedCall {
    /// The future that `ctx` has just spawned.
    pub(super) fn latest<A: Actor<Context = Context<A>>>(ctx: &mut Context<A>) -> Self {
        Self { next: ctx.spawn(fut::ready(())) }
    }

    /// Whether the actor that is being dropped has panicked outside this call.
    pub(super) fn is_cleared(self) -> bool {
        PANICKED.try_with(|panicked| panicked.next() != self.next).unwrap_or(false)
    }
}

/// Drops an actor whose context has last polled the future `polled`.
pub(super) fn drop_actor<T>(actor: T, polled: SpawnHandle) {
    if Ending::current().panic().is_some() {
        PANICKED.sync_scope(polled, || drop(actor));
    }
}
