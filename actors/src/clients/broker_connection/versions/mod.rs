//! Negotiates API versions, and detects brokers that predate the ApiVersions request.
//!
//! | Broker | Reaction to ApiVersions |
//! |---|---|
//! | 2.4 and later | responds |
//! | 0.10 to 2.3 | refuses version 3, and then responds to version 0 on the same connection |
//! | 0.9 | never responds; the connection remains usable, but others may stall (see below) |
//! | 0.8 | closes the connection |
//!
//! A slow or stopping broker looks the same at first. Mistaking it for an old one does silent harm: old request
//! versions make it drop record headers and auto-create topics. A broker therefore counts as old only after it has
//! responded to the [`probe`], which every old broker supports:
//!
//! * **0.9**: [`PROBE_DELAY`] after ApiVersions, the probe is sent on the same connection. Responses are ordered, so if the
//!   probe's comes first, ApiVersions was ignored. A slow broker responds to both, a silent port to neither.
//! * **0.8**: after the broker has closed the connection, a second connection sends the probe first. The broker is old
//!   if it responds and then closes on ApiVersions again. The caller gets a third connection.
//!
//! The result is cached by address and shared between clones of the options. It is trusted for [`FRESH`], or until a
//! connection to the address fails, which may indicate an upgrade. After that, the next connection checks again: for
//! 0.8 as above, and for 0.9 with the probe alone.
//!
//! A 0.9 broker gets ApiVersions only until it is detected. The request throws in a network thread (KAFKA-3547), which
//! then drops the events of its current poll. The other connections among them hang until their clients time out.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use kafka_troupe_proto::collections::OrderedMap;
use kafka_troupe_proto::config::ServerAddress;
use kafka_troupe_proto::kafka::api_versions::{ApiVersions, ApiVersionsResponse, NamedApiVersionsRequest};
use kafka_troupe_proto::kafka::frame::{ApiKey, Request, Response};
use kafka_troupe_proto::kafka::list_offsets::ListOffsetsRequest;
use tokio::time::{Instant, timeout};

use super::{
    BrokerConnection, ConnectOptions, ConnectionError, ConnectionProblem, MAX_RESPONSE_BYTES, ResponseHead,
};
use crate::base::sync::lock;

/// How long to wait for the ApiVersions response before sending the probe.
const PROBE_DELAY: Duration = Duration::from_secs(1);
/// How long a detection is trusted: enough for the connections of one startup, too short for a broker upgrade.
const FRESH: Duration = Duration::from_secs(10);
/// The version of the probe, and of ApiVersions for a broker that refuses [`NEWEST`].
const FIRST: i16 = 0;
/// The version of the first ApiVersions request.
const NEWEST: i16 = NamedApiVersionsRequest::VERSIONS.max;
/// The version of the probe that tells Kafka 0.9 from later versions.
const PROBE_FOR_0_9: i16 = 2;

const REQUEST: NamedApiVersionsRequest =
    NamedApiVersionsRequest { software_name: "kafka-troupe", software_version: env!("CARGO_PKG_VERSION") };

/// An empty ListOffsets request. Kafka 0.8 and 0.9 respond at once; it needs no permission and has no side effect.
fn probe() -> ListOffsetsRequest {
    ListOffsetsRequest::default()
}

/// How an old broker reacts to ApiVersions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reaction {
    /// Kafka 0.8 closes the connection.
    Closes,
    /// Kafka 0.9 never responds.
    Swallows,
}

impl Reaction {
    fn versions(self) -> ApiVersions {
        match self {
            Self::Closes => ApiVersions::for_0_8(),
            Self::Swallows => ApiVersions::for_0_9(),
        }
    }
}

/// A detected 0.8 or 0.9 broker.
#[derive(Clone, Copy, Debug)]
struct Old {
    manner: Reaction,
    /// When the broker was detected; `None` after a connection to it has failed.
    proven: Option<Instant>,
}

/// Old brokers by address. Clones share the map.
#[derive(Clone, Debug, Default)]
pub(super) struct OldBrokers(Arc<Mutex<OrderedMap<String, Old>>>);

impl OldBrokers {
    fn recall(&self, address: &str) -> Option<Old> {
        lock(&self.0).get(address).copied()
    }

    fn note(&self, address: &str, manner: Reaction) {
        let old = Old { manner, proven: Some(Instant::now()) };
        let previous = lock(&self.0).insert(address.to_owned(), old);

        if previous.is_none_or(|previous| previous.manner != manner) {
            tracing::info!(
                address,
                ?manner,
                "detected a Kafka 0.8 or 0.9 broker, which does not support ApiVersions"
            );
        }
    }

    fn forget(&self, address: &str) {
        lock(&self.0).remove(address);
    }

    /// Expires the entry after a connection failure, because the broker may restart with another version.
    pub(super) fn expire(&self, address: &str) {
        if let Some(old) = lock(&self.0).get_mut(address) {
            old.proven = None;
        }
    }
}

impl Old {
    fn is_fresh(&self) -> bool {
        self.proven.is_some_and(|proven| proven.elapsed() < FRESH)
    }
}

/// The outcome of an ApiVersions request.
enum Negotiated {
    Versions(ApiVersions),
    /// The versions arrived after the probe was sent. The probe's response is still pending on the connection.
    Late(ApiVersions),
    /// The broker responded only to the probe.
    Swallowed,
    /// The connection was closed.
    Closed,
}

/// A connection attempt.
pub(super) struct Dialling<'a> {
    pub(super) host: &'a str,
    pub(super) port: u16,
    pub(super) options: ConnectOptions,
}

impl Dialling<'_> {
    /// Opens a connection whose versions are known.
    pub(super) async fn connect(self) -> Result<BrokerConnection, ConnectionError> {
        let address = ServerAddress::new(self.host, self.port).to_string();
        let known = self.options.old_brokers.recall(&address);
        let connected = match known {
            Some(old) if old.is_fresh() => self.dial_old(old.manner).await,
            Some(Old { manner: Reaction::Closes, .. }) => self.detect_0_8().await,
            Some(Old { manner: Reaction::Swallows, .. }) => self.confirm_0_9().await,
            None => self.detect().await,
        };

        if connected.is_err() {
            // The broker may have been replaced, and the check for 0.8 fails on Kafka 4.
            match known.map(|old| old.manner) {
                Some(Reaction::Swallows) => self.options.old_brokers.expire(&address),
                _ => self.options.old_brokers.forget(&address),
            }
        }
        connected
    }

    async fn dial(&self) -> Result<BrokerConnection, ConnectionError> {
        BrokerConnection::dial(self.host, self.port, self.options.clone()).await
    }

    async fn dial_old(&self, manner: Reaction) -> Result<BrokerConnection, ConnectionError> {
        Ok(self.dial().await?.with_versions(manner.versions()))
    }

    /// Connects to a broker of which nothing is known.
    async fn detect(&self) -> Result<BrokerConnection, ConnectionError> {
        let mut connection = self.dial().await?;
        let mut outcome = connection.negotiate(NEWEST).await?;

        // The check for 0.8 also finds a broker that closes the connection only on a version that it does not know. But a
        // SASL listener does not allow that check's probe before the login.
        if matches!(outcome, Negotiated::Closed) && self.options.security.sasl.is_some() {
            connection = self.dial().await?;
            outcome = connection.negotiate(FIRST).await?;
        }

        match outcome {
            Negotiated::Closed => self.detect_0_8().await,
            outcome => self.finish(connection, outcome).await,
        }
    }

    /// Checks for Kafka 0.8, which responds to the probe but closes the connection on ApiVersions.
    async fn detect_0_8(&self) -> Result<BrokerConnection, ConnectionError> {
        let mut connection = self.dial().await?;
        let probed = connection.exchange(&probe(), FIRST).await;
        probed.map_err(|problem| connection.error(problem))?;

        let outcome = connection.negotiate(FIRST).await?;
        self.finish(connection, outcome).await
    }

    /// Checks without ApiVersions that a broker still runs 0.9, and detects from scratch if it does not.
    async fn confirm_0_9(&self) -> Result<BrokerConnection, ConnectionError> {
        let mut connection = self.dial().await?;
        match connection.responds_like_0_9().await {
            Ok(true) => self.finish(connection, Negotiated::Swallowed).await,
            Err(problem) if !problem.is_hang_up() => Err(connection.error(problem)),
            _ => self.detect().await,
        }
    }

    /// Caches the outcome, and returns a usable connection: the given one if possible, or else a new one.
    async fn finish(
        &self,
        connection: BrokerConnection,
        outcome: Negotiated,
    ) -> Result<BrokerConnection, ConnectionError> {
        let address = connection.address();
        let old_brokers = &self.options.old_brokers;

        match outcome {
            Negotiated::Versions(versions) => {
                old_brokers.forget(address);
                Ok(connection.with_versions(versions))
            }
            Negotiated::Late(versions) => {
                old_brokers.forget(address);
                Ok(self.dial().await?.with_versions(versions))
            }
            Negotiated::Swallowed => {
                old_brokers.note(address, Reaction::Swallows);
                Ok(connection.with_versions(Reaction::Swallows.versions()))
            }
            Negotiated::Closed => {
                old_brokers.note(address, Reaction::Closes);
                self.dial_old(Reaction::Closes).await
            }
        }
    }
}

impl BrokerConnection {
    fn with_versions(self, versions: ApiVersions) -> Self {
        Self { versions, ..self }
    }

    async fn negotiate(&mut self, version: i16) -> Result<Negotiated, ConnectionError> {
        let probe_delay = PROBE_DELAY.min(self.options.socket_timeout / 2);

        match self.ask_versions(version, probe_delay).await {
            Ok(outcome) => Ok(outcome),
            Err(problem) if problem.is_hang_up() => Ok(Negotiated::Closed),
            Err(problem) => Err(self.error(problem)),
        }
    }

    /// Sends the probe as v2. Kafka 0.9 reads it as v0 and responds with only an empty array, 0.10 closes the connection,
    /// and later versions add a throttle time. A rollback to 0.8 goes unnoticed, but only the group APIs differ.
    async fn responds_like_0_9(&mut self) -> Result<bool, ConnectionProblem> {
        let id = self.send(&probe(), PROBE_FOR_0_9).await?;
        let size = self.read_head(id, MAX_RESPONSE_BYTES).await?;
        let body = self.read_body(size).await?;
        Ok(body.len() == size_of::<i32>())
    }

    /// Sends ApiVersions, and then the probe if no response has begun after `probe_delay`.
    async fn ask_versions(
        &mut self,
        version: i16,
        probe_delay: Duration,
    ) -> Result<Negotiated, ConnectionProblem> {
        let asked = self.send(&REQUEST, version).await?;
        let mut read = Self::head_buffer();
        let mut pending_probe = None;
        match timeout(probe_delay, self.fill_head(&mut read, MAX_RESPONSE_BYTES)).await {
            Ok(filled) => filled?,
            Err(_) => {
                pending_probe = Some(self.send(&probe(), FIRST).await?);
                self.fill_head(&mut read, MAX_RESPONSE_BYTES).await?;
            }
        }

        let head = ResponseHead::split_from(&mut read);
        let body = self.read_body(head.body_size).await?;
        if Some(head.correlation_id) == pending_probe {
            return Ok(Negotiated::Swallowed);
        }
        head.check_correlation(asked)?;

        let mut response = ApiVersionsResponse::decode(version, body)?;
        if !response.error.is_ok() && version != FIRST {
            if let Some(probe_id) = pending_probe.take() {
                self.read_during_negotiation(probe_id).await?;
            }
            let asked = self.send(&REQUEST, FIRST).await?;
            let body = self.read_during_negotiation(asked).await?;
            response = ApiVersionsResponse::decode(FIRST, body)?;
        }
        if let Err(error) = response.error.ok() {
            return Err(ConnectionProblem::Refused { api: ApiKey::ApiVersions, error });
        }

        if pending_probe.is_some() {
            return Ok(Negotiated::Late(response.versions));
        }

        // The versions show whether the broker leaves the wait for a quota to its client.
        self.versions.clone_from(&response.versions);
        self.throttled(response.throttle_ms());
        Ok(Negotiated::Versions(response.versions))
    }

    /// Reads the body of the response to request `asked`. A SASL listener sends it before the login, so it does not count
    /// as proof that the address serves this client.
    async fn read_during_negotiation(&mut self, asked: i32) -> Result<Bytes, ConnectionProblem> {
        let mut read = Self::head_buffer();
        self.fill_head(&mut read, MAX_RESPONSE_BYTES).await?;

        let head = ResponseHead::split_from(&mut read);
        head.check_correlation(asked)?;
        self.read_body(head.body_size).await
    }
}

#[cfg(test)]
mod tests;
