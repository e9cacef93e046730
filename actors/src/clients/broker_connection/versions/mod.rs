//! Negotiates API versions, and detects brokers that predate the ApiVersions request.
//!
//! | Broker | What it does with ApiVersions |
//! |---|---|
//! | 2.4 and later | responds |
//! | 0.10 to 2.3 | refuses version 3, and then responds to version 0 on the same connection |
//! | 0.9 | *swallows* it: never responds. The connection remains usable, but others may stall (see below) |
//! | 0.8 | closes the connection |
//!
//! A slow or stopping broker looks the same at first. Mistaking it for an old one does silent harm: old
//! request versions make it drop record headers and auto-create topics. A broker therefore counts as old only
//! after it has responded to the [`probe`], which every old broker supports:
//!
//! * **0.9**: [`PROBE_DELAY`] after ApiVersions, the probe is sent on the same connection. Responses are
//!   ordered, so if the probe's response comes first, ApiVersions was swallowed. A slow broker responds to
//!   both, a silent port to neither.
//! * **0.8**: after the broker has closed the connection, a second connection sends the probe first. The
//!   broker is old if it responds and then closes on ApiVersions again. The caller gets a third connection.
//!
//! The result is cached by address and shared between clones of the options. It is trusted for [`FRESH`], or
//! until a connection to the address fails, which may indicate an upgrade. After that, the next connection
//! checks again: for 0.8 as above, and for 0.9 with the probe alone. If an attempt to connect fails, a 0.8
//! broker is forgotten, so the next attempt starts from scratch.
//!
//! A 0.9 broker gets ApiVersions only until it is detected. The request makes a network thread of the broker
//! throw an exception (KAFKA-3547) and drop the events of its current poll. Other connections that had an
//! event in that poll hang until their clients time out.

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
/// How long a detection is trusted: enough for the connections of one startup, too short for a broker
/// upgrade.
const FRESH: Duration = Duration::from_secs(10);
/// The usual version of the probe, and the version of ApiVersions for a broker that refuses
/// [`NEWEST_VERSION`].
const VERSION_0: i16 = 0;
/// The version of ApiVersions that is tried first.
const NEWEST_VERSION: i16 = NamedApiVersionsRequest::VERSIONS.max;
/// The version of the probe that tells Kafka 0.9 from later versions.
const PROBE_VERSION_FOR_0_9: i16 = 2;

const API_VERSIONS_REQUEST: NamedApiVersionsRequest =
    NamedApiVersionsRequest { software_name: "kafka-troupe", software_version: env!("CARGO_PKG_VERSION") };

/// An empty ListOffsets request. Kafka 0.8 and 0.9 respond at once; it needs no permission and has no side
/// effect.
fn probe() -> ListOffsetsRequest {
    ListOffsetsRequest::default()
}

/// The manner in which an old broker leaves ApiVersions unanswered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Manner {
    /// Kafka 0.8 closes the connection.
    Closes,
    /// Kafka 0.9 never responds.
    Swallows,
}

impl Manner {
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
    manner: Manner,
    /// When the probe last proved that the broker is old; `None` after a connection to it has failed.
    proven: Option<Instant>,
}

/// Old brokers by address. Clones share the map.
#[derive(Clone, Debug, Default)]
pub(super) struct OldBrokers(Arc<Mutex<OrderedMap<String, Old>>>);

impl OldBrokers {
    fn recall(&self, address: &str) -> Option<Old> {
        lock(&self.0).get(address).copied()
    }

    fn note(&self, address: &str, manner: Manner) {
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
    /// The versions arrived after the probe was sent. The probe's response is still pending on the
    /// connection.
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
            Some(Old { manner: Manner::Closes, .. }) => self.detect_0_8().await,
            Some(Old { manner: Manner::Swallows, .. }) => self.confirm_0_9().await,
            None => self.detect().await,
        };

        if connected.is_err() {
            // The broker may have been replaced by another version.
            match known.map(|old| old.manner) {
                // The entry stays, so that a broker that still runs 0.9 is not sent ApiVersions again.
                Some(Manner::Swallows) => self.options.old_brokers.expire(&address),
                // The check for 0.8 begins with the probe, which Kafka 4 does not support. If the entry
                // stayed, every attempt to connect to an upgraded broker would fail.
                _ => self.options.old_brokers.forget(&address),
            }
        }
        connected
    }

    async fn dial(&self) -> Result<BrokerConnection, ConnectionError> {
        BrokerConnection::dial(self.host, self.port, self.options.clone()).await
    }

    /// Connects without ApiVersions, and assumes the versions of the old release that has this `manner`.
    async fn dial_old(&self, manner: Manner) -> Result<BrokerConnection, ConnectionError> {
        Ok(self.dial().await?.with_versions(manner.versions()))
    }

    /// Connects to a broker of which nothing is known.
    async fn detect(&self) -> Result<BrokerConnection, ConnectionError> {
        let mut connection = self.dial().await?;
        let mut outcome = connection.negotiate(NEWEST_VERSION).await?;

        // A newer broker may have closed the connection only because it does not know this version of
        // ApiVersions. `detect_0_8` finds that out, because it asks again in version 0. But it sends the
        // probe first, which a SASL listener refuses before the login. With SASL, version 0 is therefore
        // tried here, without the probe.
        if matches!(outcome, Negotiated::Closed) && self.options.security.sasl.is_some() {
            connection = self.dial().await?;
            outcome = connection.negotiate(VERSION_0).await?;
        }

        match outcome {
            Negotiated::Closed => self.detect_0_8().await,
            outcome => self.finish(connection, outcome).await,
        }
    }

    /// Checks for Kafka 0.8, which responds to the probe but closes the connection on ApiVersions.
    async fn detect_0_8(&self) -> Result<BrokerConnection, ConnectionError> {
        let mut connection = self.dial().await?;
        let probed = connection.round_trip(&probe(), VERSION_0).await;
        probed.map_err(|problem| connection.error(problem))?;

        let outcome = connection.negotiate(VERSION_0).await?;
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
                old_brokers.note(address, Manner::Swallows);
                Ok(connection.with_versions(Manner::Swallows.versions()))
            }
            Negotiated::Closed => {
                old_brokers.note(address, Manner::Closes);
                self.dial_old(Manner::Closes).await
            }
        }
    }
}

impl BrokerConnection {
    fn with_versions(self, versions: ApiVersions) -> Self {
        Self { versions, ..self }
    }

    /// Like [`Self::ask_versions`], but a closed connection is an outcome instead of an error.
    async fn negotiate(&mut self, version: i16) -> Result<Negotiated, ConnectionError> {
        let probe_delay = PROBE_DELAY.min(self.options.socket_timeout / 2);

        match self.ask_versions(version, probe_delay).await {
            Ok(outcome) => Ok(outcome),
            Err(problem) if problem.is_hang_up() => Ok(Negotiated::Closed),
            Err(problem) => Err(self.error(problem)),
        }
    }

    /// Sends the probe as v2. Kafka 0.9 reads it as v0 and responds with only an empty array, 0.10 closes the
    /// connection, and later versions add a throttle time. A rollback to 0.8 goes unnoticed, but only the
    /// group APIs differ.
    async fn responds_like_0_9(&mut self) -> Result<bool, ConnectionProblem> {
        let id = self.send(&probe(), PROBE_VERSION_FOR_0_9).await?;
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
        let request_id = self.send(&API_VERSIONS_REQUEST, version).await?;
        let mut head_bytes = Self::head_buffer();
        let mut pending_probe = None;
        match timeout(probe_delay, self.fill_head(&mut head_bytes, MAX_RESPONSE_BYTES)).await {
            Ok(filled) => filled?,
            Err(_elapsed) => {
                pending_probe = Some(self.send(&probe(), VERSION_0).await?);
                self.fill_head(&mut head_bytes, MAX_RESPONSE_BYTES).await?;
            }
        }

        let head = ResponseHead::split_from(&mut head_bytes);
        let body = self.read_body(head.body_size).await?;
        if Some(head.correlation_id) == pending_probe {
            return Ok(Negotiated::Swallowed);
        }
        head.check_correlation(request_id)?;

        let mut response = ApiVersionsResponse::decode(version, body)?;
        if !response.error.is_ok() && version != VERSION_0 {
            // The broker has refused this version, so it is asked again. A pending probe's response comes
            // first.
            if let Some(probe_id) = pending_probe.take() {
                self.read_during_negotiation(probe_id).await?;
            }
            let retry_id = self.send(&API_VERSIONS_REQUEST, VERSION_0).await?;
            let body = self.read_during_negotiation(retry_id).await?;
            response = ApiVersionsResponse::decode(VERSION_0, body)?;
        }
        if let Err(error) = response.error.ok() {
            return Err(ConnectionProblem::Refused { api: ApiKey::ApiVersions, error });
        }

        if pending_probe.is_some() {
            return Ok(Negotiated::Late(response.versions));
        }

        // `throttled` needs the versions, which show whether the broker mutes a throttled connection.
        self.versions.clone_from(&response.versions);
        self.throttled(response.throttle_ms());
        Ok(Negotiated::Versions(response.versions))
    }

    /// Reads the body of the response to the request `correlation_id`.
    ///
    /// Unlike [`Self::read_head`], this does not add the address to `served_by` in the options. A SASL
    /// listener answers ApiVersions before the login, so the response does not show that the security
    /// settings fit.
    async fn read_during_negotiation(&mut self, correlation_id: i32) -> Result<Bytes, ConnectionProblem> {
        let mut head_bytes = Self::head_buffer();
        self.fill_head(&mut head_bytes, MAX_RESPONSE_BYTES).await?;

        let head = ResponseHead::split_from(&mut head_bytes);
        head.check_correlation(correlation_id)?;
        self.read_body(head.body_size).await
    }
}

#[cfg(test)]
mod tests;
