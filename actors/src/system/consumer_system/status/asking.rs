//! Asks an actor for its status, and measures its response time.

use std::time::Duration;

use actix::MailboxError;
use tokio::time::{Instant, timeout};

/// How long an actor may take to describe itself.
pub(crate) const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(1);

/// An actor's status and its response time.
pub(crate) struct Reply<T> {
    pub(crate) status: T,
    pub(crate) took: Duration,
}

/// Waits for an actor's status; `None` if the actor is gone or times out.
pub(crate) async fn ask<T>(request: impl Future<Output = Result<T, MailboxError>>) -> Option<Reply<T>> {
    let asked = Instant::now();
    let status = timeout(DESCRIBE_TIMEOUT, request).await.ok()?.ok()?;
    Some(Reply { status, took: asked.elapsed() })
}
