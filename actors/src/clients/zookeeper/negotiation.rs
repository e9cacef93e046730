//! The session timeout, which is negotiated again on every connection.
//!
//! A server applies its own bounds when it receives the connect request, and the session expires by the
//! result whether or not the reply arrives. The [`Lease`], which is the time until which the member may
//! deliver and commit, must end before the session can expire. Three steps ensure that:
//!
//! 1. The client first opens a throw-away session, and lowers the timeout to the value that the server
//!    grants. The lower timeout then applies even if the server stalls, and processes the real connect
//!    request much later.
//! 2. One address may stand for several servers, so the real request may reach a server with other bounds.
//!    Before it is sent, the lease is therefore cut back to what the shortest supported timeout allows. Only
//!    a heartbeat sent after that extends it again.
//! 3. The timeout in the reply is applied before any heartbeat on that connection is answered.
//!
//! The timeout of a session never rises: a new leader restores the value with which the session was created.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::port::ConnectSpec;
use crate::base::sync::lock;
use crate::data::lease::{Lease, SessionEpoch};

/// The shortest session timeout that the client library supports: below it, its read timeout becomes 0.
pub(crate) const MIN_SESSION_TIMEOUT: Duration = Duration::from_millis(1500);

/// The timeout of one session, and the lease that depends on it.
pub(super) struct Negotiation {
    session: SessionEpoch,
    lease: Option<Arc<Lease>>,
    timeout: Mutex<Duration>,
}

impl Negotiation {
    pub(super) fn new(spec: &ConnectSpec) -> Self {
        Self { session: spec.session, lease: spec.lease.clone(), timeout: Mutex::new(spec.session_timeout) }
    }

    /// The shortest timeout that was requested or granted so far.
    pub(super) fn timeout(&self) -> Duration {
        *lock(&self.timeout)
    }

    /// Prepares for a connect request to a server that granted `probed` to a throw-away session.
    pub(super) fn begin(&self, probed: Duration) {
        self.granted(probed);
        self.shorten_lease(MIN_SESSION_TIMEOUT);
    }

    /// Applies a timeout that a server granted.
    pub(super) fn granted(&self, granted: Duration) {
        let mut timeout = lock(&self.timeout);
        *timeout = granted.min(*timeout);
        if granted < MIN_SESSION_TIMEOUT {
            self.shorten_lease(Duration::ZERO);
        }
    }

    /// Cuts the lease back to what a session with this timeout allows: two thirds of the timeout.
    fn shorten_lease(&self, timeout: Duration) {
        if let Some(lease) = &self.lease {
            lease.shorten(self.session, timeout * 2 / 3);
        }
    }
}

/// Fails if the client cannot work with the session timeout that a server granted.
pub(crate) fn check_granted(granted: Duration) -> Result<(), String> {
    if granted >= MIN_SESSION_TIMEOUT {
        return Ok(());
    }
    Err(format!(
        "the ensemble grants a session timeout of {granted:?} only; {MIN_SESSION_TIMEOUT:?} are needed: \
         raise zookeeper.session.timeout.ms or the server's maxSessionTimeout"
    ))
}
