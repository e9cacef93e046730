//! Reaches the dashboard of another process, at an address that the application has named.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use hyper::{Request, Response};
use kafka_troupe_proto::config::TlsConfig;
use tokio::net::lookup_host;

use super::{HttpError, HttpServer, Limits, Timeout};

/// Long enough for one lost SYN packet.
const CONNECT: Timeout = Timeout { duration: Duration::from_millis(1500), name: "after 1.5 s" };

/// The dashboard of another process.
#[derive(Clone)]
pub struct RemoteDashboard(HttpServer);

impl RemoteDashboard {
    /// `url` leads to the dashboard's page.
    ///
    /// # Errors
    /// Says why the URL cannot be used.
    pub fn new(url: &str, tls: &TlsConfig) -> Result<Self, &'static str> {
        if !url.starts_with("http://") && !url.starts_with("https://") {
            return Err("the URL must begin with http:// or https://");
        }
        if url.contains(['@', '?', '#']) {
            return Err("the URL must have no credentials, query or fragment");
        }

        // These limits are never used, because each request has its own.
        let limits = Limits { connect: CONNECT, read: CONNECT, max_bytes: 0 };
        let server = HttpServer::new(url, tls, limits)?;
        if server.host.is_empty() {
            return Err("the URL has no host");
        }
        Ok(Self(server))
    }

    /// The host and the port to which requests go, and the dashboard's path.
    pub fn name(&self) -> String {
        let HttpServer { uri, address, port, .. } = &self.0;
        let place = match address {
            Some(address) => SocketAddr::new(*address, *port).to_string(),
            None => uri.authority().map(ToString::to_string).unwrap_or_default(),
        };

        format!("{place}{}", self.path())
    }

    /// The dashboard's path, without a trailing slash.
    pub fn path(&self) -> &str {
        self.0.uri.path().trim_end_matches('/')
    }

    /// One dashboard for each address of the host. Their `Host` header and their TLS name remain the host's.
    ///
    /// # Errors
    /// The name cannot be resolved.
    pub async fn resolve(&self) -> std::io::Result<Vec<Self>> {
        let addresses = lookup_host((self.0.host.as_str(), self.0.port)).await?;
        let at = |address: SocketAddr| Self(HttpServer { address: Some(address.ip()), ..self.0.clone() });

        Ok(addresses.map(at).collect())
    }

    /// Sends a request over a new connection. `timeout` limits the time after connecting. Its text, such as
    /// "after 5 s", appears in the error.
    ///
    /// # Errors
    /// Says why there is no response, or that it is a redirect or exceeds `max_bytes`.
    pub async fn send(
        &self,
        request: Request<String>,
        timeout: (Duration, &'static str),
        max_bytes: usize,
    ) -> Result<Response<Bytes>, String> {
        let (duration, name) = timeout;
        let limits = Limits { connect: CONNECT, read: Timeout { duration, name }, max_bytes };
        let server = HttpServer { limits, ..self.0.clone() };

        server.send(request).await.map_err(|error| match error {
            HttpError::Rejected(why) | HttpError::TooLarge(why) | HttpError::Unavailable(why) => why,
        })
    }
}
