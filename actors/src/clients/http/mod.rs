//! Sends HTTP requests to token endpoints, schema registries and other members' dashboards, one per
//! connection.
//!
//! Credentials go only to the configured URL and proxy: hyper's connection API follows no redirect and logs
//! no header.
//!
//! | File | Job |
//! |---|---|
//! | `mod.rs` | Connects, sends one request and reads its response, within limits |
//! | `proxy` | Opens the connection through a proxy |
//! | `dashboard` | The public handle to the dashboard of another process |

pub(crate) mod dashboard;
mod proxy;

use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::header::{HOST, HeaderValue, USER_AGENT};
use hyper::{Request, Response, Uri};
use hyper_util::rt::TokioIo;
use kafka_troupe_proto::config::{Secret, TlsConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::clients::routes::Routes;
#[cfg(feature = "tls-pem")]
use crate::clients::tls::TlsClient;
use HttpError::{Rejected, TooLarge, Unavailable};
use proxy::{HttpProxy, unauthorized};

/// Why a request got no usable response.
pub(super) enum HttpError {
    /// The settings are at fault.
    Rejected(String),
    /// A successful response is past the limit.
    TooLarge(String),
    /// The server may recover.
    Unavailable(String),
}

/// The limits of a request.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub(super) connect: Timeout,
    /// Covers everything after connecting: the TLS handshake, the request and the whole response.
    pub(super) read: Timeout,
    /// The largest body of a response.
    pub(super) max_bytes: usize,
}

#[derive(Clone, Copy)]
pub(super) struct Timeout {
    pub(super) duration: Duration,
    /// For errors: the name of the timeout's property, or else its value in words.
    pub(super) name: &'static str,
}

/// A server at a URL, and how to reach it.
#[derive(Clone)]
pub(super) struct HttpServer {
    pub(super) uri: Uri,
    /// The value of the `Host` header.
    authority: HeaderValue,
    host: String,
    port: u16,
    /// Set if only this address of `host` is meant.
    address: Option<IpAddr>,
    limits: Limits,
    proxy: Option<HttpProxy>,
    #[cfg(feature = "tls-pem")]
    tls: Option<TlsClient>,
}

impl HttpServer {
    #[cfg_attr(not(feature = "tls-pem"), expect(unused_variables, reason = "an https: URL is refused"))]
    pub(super) fn new(url: &str, tls: &TlsConfig, limits: Limits) -> Result<Self, &'static str> {
        let invalid = "the URL is invalid";
        let uri: Uri = url.parse().map_err(|_| invalid)?;
        let is_https = uri.scheme_str() != Some("http");
        if is_https && !cfg!(feature = "tls-pem") {
            return Err("an https: URL needs the `tls` feature of kafka-troupe");
        }

        let authority = uri.authority().ok_or(invalid)?;
        // A port that is present but invalid must not fall back to the default.
        let omits_port = authority.as_str() == authority.host();
        let default_port = omits_port.then_some(if is_https { 443 } else { 80 });

        Ok(Self {
            authority: authority.as_str().try_into().map_err(|_| invalid)?,
            host: authority.host().trim_matches(['[', ']']).to_owned(),
            port: authority.port_u16().or(default_port).ok_or(invalid)?,
            address: None,
            limits,
            proxy: None,
            #[cfg(feature = "tls-pem")]
            tls: is_https.then(|| TlsClient::new(tls)),
            uri,
        })
    }

    /// Sends requests through a proxy, which is a URL or `env`.
    #[cfg_attr(not(feature = "sasl"), expect(dead_code, reason = "dashboards are reached directly"))]
    pub(super) fn through(self, proxy: Option<&Secret>) -> Result<Self, String> {
        let Some(proxy) = proxy else { return Ok(self) };
        Ok(Self { proxy: HttpProxy::new(proxy.expose(), &self.uri)?, ..self })
    }

    /// Returns the response, unless it is a redirect or a proxy's demand for credentials.
    pub(super) async fn send(&self, request: Request<String>) -> Result<Response<Bytes>, HttpError> {
        let mut result = self.attempt(request).await;

        if let Some(proxy) = &self.proxy
            && let Err(Rejected(why) | Unavailable(why)) = &mut result
        {
            *why = format!("through the proxy {}: {why}", proxy.url());
        }
        result
    }

    async fn attempt(&self, mut request: Request<String>) -> Result<Response<Bytes>, HttpError> {
        request.headers_mut().insert(HOST, self.authority.clone());
        request.headers_mut().insert(USER_AGENT, HeaderValue::from_static("kafka-troupe"));

        let Limits { connect, read, .. } = self.limits;
        let stream = timeout(connect.duration, self.connect(&mut request))
            .await
            .map_err(|_| Unavailable(format!("connecting timed out ({})", connect.name)))??;
        let response = timeout(read.duration, self.send_over(stream, request))
            .await
            .map_err(|_| Unavailable(format!("the request timed out ({})", read.name)))??;

        let status = response.status();
        match status.as_u16() {
            300..400 => {
                Err(Rejected(format!("HTTP {status}; redirects are not followed, so use the final URL")))
            }
            407 => Err(unauthorized()),
            _ => Ok(response),
        }
    }

    async fn connect(&self, request: &mut Request<String>) -> Result<TcpStream, HttpError> {
        if let Some(proxy) = &self.proxy {
            return proxy.connect(request).await;
        }

        let host = self.address.map_or_else(|| self.host.clone(), |address| address.to_string());
        Routes::default().connect(&host, self.port).await.map_err(|error| Unavailable(error.to_string()))
    }

    /// Sends the request over `stream`, after a TLS handshake if the URL asks for one.
    async fn send_over(
        &self,
        stream: TcpStream,
        request: Request<String>,
    ) -> Result<Response<Bytes>, HttpError> {
        #[cfg(feature = "tls-pem")]
        if let Some(tls) = &self.tls {
            let failed = |error| tls.explain(&error).map_or_else(|| Unavailable(error.to_string()), Rejected);
            let stream = tls.connect(&self.host, stream).await.map_err(failed)?;
            return self.exchange(stream, request).await;
        }
        self.exchange(stream, request).await
    }

    async fn exchange(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        request: Request<String>,
    ) -> Result<Response<Bytes>, HttpError> {
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(classify)?;

        let response = async {
            let response = sender.send_request(request).await.map_err(classify)?;
            read_body(response, self.limits.max_bytes).await
        };

        let connection = async {
            // The connection must be polled for the response to arrive. Its failure also fails the response.
            let _ = connection.await;
            std::future::pending().await
        };

        tokio::select! {
            response = response => response,
            never = connection => never,
        }
    }
}

/// Reads the body of a response, unless it exceeds `max_bytes`.
async fn read_body(response: Response<Incoming>, max_bytes: usize) -> Result<Response<Bytes>, HttpError> {
    let (head, body) = response.into_parts();

    match Limited::new(body, max_bytes).collect().await {
        Ok(body) => Ok(Response::from_parts(head, body.to_bytes())),
        Err(error) if error.is::<LengthLimitError>() => {
            let why = format!("the response exceeds {max_bytes} bytes");
            if head.status.is_success() { Err(TooLarge(why)) } else { Err(Rejected(why + "; check the URL")) }
        }
        Err(error) => Err(Unavailable(error.to_string())),
    }
}

fn classify(error: hyper::Error) -> HttpError {
    if error.is_parse() {
        return Rejected("the response is not HTTP; check the scheme and the port".to_owned());
    }

    match std::error::Error::source(&error) {
        Some(cause) => Unavailable(cause.to_string()),
        None => Unavailable(error.to_string()),
    }
}
