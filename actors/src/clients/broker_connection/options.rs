//! The settings of broker connections, and the state that the connections of one client share.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use kafka_troupe_proto::config::{ConsumerConfig, SecurityConfig};

use super::record_buffers::RecordBuffers;
use super::versions::OldBrokers;
use super::{ExpectedCluster, Transport};
use crate::base::sync::lock;
use crate::clients::routes::Routes;
#[cfg(feature = "sasl")]
use crate::clients::sasl::SaslClient;
#[cfg(feature = "tls-pem")]
use crate::clients::tls::TlsClient;

/// Options for connecting to brokers. Clones share a cache of detected 0.8 and 0.9 brokers, so only the first
/// connection pays for the detection.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ConnectOptions {
    /// `client.id`: identifies this client in the broker's logs, quotas and metrics.
    pub client_id: String,
    /// `socket.timeout.ms` (30 s): longest wait for the connection, and for the next bytes of a response.
    pub socket_timeout: Duration,
    /// The configured `socket.timeout.ms`. It differs from `socket_timeout` where a caller has replaced that
    /// with a limit of its own, and a timeout's message must then not name the setting.
    pub(super) configured_timeout: Duration,
    /// `retry.backoff.ms`: the pause between the admin's attempts.
    pub(crate) backoff: Duration,
    /// How brokers are reached; TCP by default.
    #[doc(hidden)]
    pub transport: Transport,
    /// Brokers that are known not to support ApiVersions.
    pub(super) old_brokers: OldBrokers,
    /// The addresses that have answered more than ApiVersions. If one of them closes a connection, the error
    /// does not suggest that it may require TLS or SASL.
    pub(super) served_by: Arc<Mutex<BTreeSet<String>>>,
    pub(super) routes: Arc<Routes>,
    /// One pool for all connections, so that its memory does not grow with their number.
    pub(super) record_buffers: Arc<Mutex<RecordBuffers>>,
    /// Connections to brokers of any other cluster are refused.
    pub(crate) cluster: ExpectedCluster,
    pub(crate) security: Arc<SecurityConfig>,
    #[cfg(feature = "tls-pem")]
    pub(super) tls: Option<TlsClient>,
    /// The shared SASL state, or why the settings cannot be honoured.
    #[cfg(feature = "sasl")]
    pub(super) sasl: Option<Result<Arc<SaslClient>, String>>,
}

/// Every broker connection of a consumer takes its settings from this conversion.
impl From<&ConsumerConfig> for ConnectOptions {
    fn from(config: &ConsumerConfig) -> Self {
        let options = Self::new(&config.client_id, config.socket_timeout).with_security(&config.security);
        Self { backoff: config.refresh_leader_backoff, ..options }
    }
}

impl ConnectOptions {
    /// Creates options for TCP connections with the given `client.id` and `socket.timeout.ms`.
    pub fn new(client_id: impl Into<String>, socket_timeout: Duration) -> Self {
        Self {
            client_id: client_id.into(),
            socket_timeout,
            configured_timeout: socket_timeout,
            backoff: Duration::from_millis(100),
            transport: Transport::default(),
            old_brokers: OldBrokers::default(),
            served_by: Arc::default(),
            routes: Arc::default(),
            record_buffers: Arc::default(),
            cluster: ExpectedCluster::default(),
            security: Arc::default(),
            #[cfg(feature = "tls-pem")]
            tls: None,
            #[cfg(feature = "sasl")]
            sasl: None,
        }
    }

    /// Applies the TLS and SASL settings of `security` to every connection.
    pub fn with_security(self, security: &SecurityConfig) -> Self {
        Self {
            security: Arc::new(security.clone()),
            #[cfg(feature = "tls-pem")]
            tls: security.tls.as_ref().map(TlsClient::new),
            #[cfg(feature = "sasl")]
            sasl: security.sasl.as_ref().map(|config| SaslClient::new(config).map(Arc::new)),
            ..self
        }
    }

    pub(crate) fn with_timeout(self, socket_timeout: Duration) -> Self {
        Self { socket_timeout, ..self }
    }

    pub(super) fn served_by(&self) -> MutexGuard<'_, BTreeSet<String>> {
        lock(&self.served_by)
    }
}
