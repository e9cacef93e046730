//! Clears the call of an `ActorResponse` of the blame for its actor's end.
//!
//! Actix polls such a call, so Troupe cannot see into it. But after a panic, the context still knows which of
//! its futures it was polling. Without that, a request that keeps panicking in its `ResponseActFuture` would
//! count against each good record that runs meanwhile.

use actix::{Actor, AsyncContext as _, Context, SpawnHandle, fut};

tokio::task_local! {
    /// While an actor is dropped, the only future of its context that may be blamed, if there is one.
    static BLAMED: Option<SpawnHandle>;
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

    /// Whether the end of the actor that is being dropped must not count against this call.
    pub(super) fn is_cleared(self) -> bool {
        let is_other = |blamed: &Option<SpawnHandle>| blamed.map(SpawnHandle::next) != Some(self.next);
        BLAMED.try_with(is_other).unwrap_or(false)
    }
}

/// Runs `drop_calls`, which clears all calls but that of the future `blamed`.
pub(crate) fn blaming_only(blamed: Option<SpawnHandle>, drop_calls: impl FnOnce()) {
    BLAMED.sync_scope(blamed, drop_calls);
}
