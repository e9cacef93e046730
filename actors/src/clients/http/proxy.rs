//! Reaches an HTTP server through a proxy. The proxy forwards a plain request, and opens a tunnel for TLS.

use std::error::Error;

use hyper::header::PROXY_AUTHORIZATION;
use hyper::{Request, Uri};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use tokio::net::TcpStream;
use tower_service::Service;

use super::HttpError;

const EXPECTED: &str =
    "http://host:port or http://user:password@host:port, with percent escapes in the credentials";

/// The proxy for one server.
#[derive(Clone)]
pub(super) struct HttpProxy {
    proxy: Intercept,
    server: Uri,
}

impl HttpProxy {
    /// `setting` is a URL or `env`. Returns `None` if the environment has no proxy for `server`.
    pub(super) fn new(setting: &str, server: &Uri) -> Result<Option<Self>, String> {
        let proxy = if setting.eq_ignore_ascii_case("env") {
            let Some(proxy) = Matcher::from_env().intercept(server) else { return Ok(None) };
            if !is_supported(&proxy) {
                return Err(format!("set HTTPS_PROXY, HTTP_PROXY or ALL_PROXY to {EXPECTED}"));
            }
            proxy
        } else {
            match Matcher::builder().all(setting).build_lossy().intercept(server) {
                Some(proxy) if is_supported(&proxy) && ends_with_authority(setting) => proxy,
                _ => return Err(format!("expected env, {EXPECTED}")),
            }
        };

        Ok(Some(Self { proxy, server: server.clone() }))
    }

    /// Opens a connection for `request`, and addresses a plain request to the proxy.
    pub(super) async fn connect(&self, request: &mut Request<String>) -> Result<TcpStream, HttpError> {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        let proxy = self.proxy.uri().clone();
        let credentials = self.proxy.basic_auth().cloned();

        if self.server.scheme_str() == Some("http") {
            let mut absolute = self.server.clone().into_parts();
            absolute.path_and_query = request.uri().path_and_query().cloned();
            *request.uri_mut() = Uri::from_parts(absolute).map_err(failed)?;
            if let Some(credentials) = credentials {
                request.headers_mut().append(PROXY_AUTHORIZATION, credentials);
            }

            let stream = connector.call(proxy).await.map_err(failed)?;
            return Ok(stream.into_inner());
        }

        let mut tunnel = Tunnel::new(proxy, connector);
        if let Some(credentials) = credentials {
            tunnel = tunnel.with_auth(credentials);
        }
        let stream = tunnel.call(self.server.clone()).await.map_err(failed)?;
        Ok(stream.into_inner())
    }

    /// The proxy's URL, without credentials.
    pub(super) fn url(&self) -> &Uri {
        self.proxy.uri()
    }
}

/// Whether `url` has a scheme, and no path, query or fragment.
///
/// An unescaped delimiter in the password would turn the credentials into a host, as in
/// `http://me:1/x@proxy`.
fn ends_with_authority(url: &str) -> bool {
    let Some((_, rest)) = url.split_once("://") else { return false };
    !rest.trim_end_matches('/').contains(['/', '?', '#'])
}

fn is_supported(proxy: &Intercept) -> bool {
    let Some(address) = proxy.uri().authority() else { return false };
    let has_valid_port = address.port().is_some() || address.as_str() == address.host();
    proxy.uri().scheme_str() == Some("http") && has_valid_port && !address.as_str().contains('@')
}

/// The error for status 407.
pub(super) fn unauthorized() -> HttpError {
    HttpError::Rejected("HTTP 407; check the user and password in the proxy's URL".to_owned())
}

/// Describes an error by its root cause.
fn failed(error: impl Error) -> HttpError {
    let cause = std::iter::successors(error.source(), |&cause| cause.source()).last();
    let why = cause.map_or_else(|| error.to_string(), ToString::to_string);

    // hyper-util does not export the type of a tunnel's error.
    if why.ends_with("proxy authorization required") { unauthorized() } else { HttpError::Unavailable(why) }
}
