//! Moves a share session to a new connection, instead of logging in again with an OAuth token.
//!
//! The next token may name another principal. The broker would then close the connection and release its
//! locks, so that running jobs would be delivered again. But locks belong to the member: if it first opens a
//! session on another connection, that session replaces the old one, and the old connection closes without an
//! effect.
//!
//! The new session has no partitions until its first fetch. After a crash before that fetch, the locks end
//! only by their timeout.

use kafka_troupe_proto::kafka::share_fetch::{Acknowledgements, ShareFetchRequest, ShareSession};

use super::{Request, SessionConnection};
use crate::clients::broker_connection::ConnectionError;

impl SessionConnection {
    /// Moves the session if a login is due before `request`, which then takes an epoch of the new session.
    pub(super) async fn hand_over_if_due(&mut self, request: &mut Request) -> Result<(), ConnectionError> {
        let request_session = match request {
            Request::Fetch(fetch, _) => &mut fetch.session,
            Request::Acknowledge(acknowledge) | Request::Renew(acknowledge) => &mut acknowledge.session,
        };

        // There are no locks before a session's first request, and none are left at its last.
        if matches!(request_session.epoch, ShareSession::OPEN | ShareSession::CLOSE) {
            return Ok(());
        }
        let Some(mut successor) = self.connection.open_successor().await else {
            return Ok(());
        };

        let mut session = ShareSession { epoch: ShareSession::OPEN, ..self.session.clone() };
        let response = successor.share_fetch(&opening(session.advance()), &mut self.buffer).await?;
        if let Err(refusal) = response.result {
            // If the old session has ended too, the response to `request` says so.
            tracing::debug!(%refusal, "cannot move the share session to a new connection");
            return Ok(());
        }

        *request_session = session.advance();
        self.session = session;
        self.fetch_epoch = ShareSession::OPEN;
        self.connection = successor;
        Ok(())
    }
}

/// A fetch that opens a session and acquires nothing.
fn opening(session: ShareSession) -> ShareFetchRequest {
    ShareFetchRequest {
        session,
        max_wait_ms: 0,
        min_bytes: 0,
        max_bytes: 0,
        max_records: 0,
        is_exact: true,
        partitions: Acknowledgements::new(),
        forgotten: Vec::new(),
    }
}
