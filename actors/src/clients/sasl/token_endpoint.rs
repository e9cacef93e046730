//! Requests OAuth tokens with the client credentials grant (RFC 6749, section 4.4).
//!
//! The secret goes only to the configured URL: hyper's connection API follows no redirect, uses no proxy and logs no
//! header. Errors never quote a response, which could contain the secret or a token.

use std::fmt::Display;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue, USER_AGENT};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use kafka_troupe_proto::config::{Secret, TokenEndpoint};
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::LoginError;
use crate::clients::routes::Routes;
#[cfg(feature = "tls")]
use crate::clients::tls::TlsClient;

pub(super) const URL: &str = "sasl.oauthbearer.token.endpoint.url";

/// The largest response or token file. By default, brokers accept no larger SASL message.
pub(super) const MAX_BYTES: usize = 512 << 10;

/// The default limit for connecting, and for obtaining a token.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

/// The error codes of RFC 6749, which are safe to report.
const ERRORS: [&str; 7] = [
    "access_denied",
    "invalid_client",
    "invalid_grant",
    "invalid_request",
    "invalid_scope",
    "unauthorized_client",
    "unsupported_grant_type",
];

pub(super) struct Endpoint {
    config: TokenEndpoint,
    request: Request<String>,
    host: String,
    port: u16,
    #[cfg(feature = "tls")]
    tls: Option<TlsClient>,
}

impl Endpoint {
    pub(super) fn new(config: &TokenEndpoint) -> Result<Self, String> {
        let invalid = || format!("{URL}: the URL is invalid");
        let uri: Uri = config.url.parse().map_err(|_| invalid())?;
        let is_https = uri.scheme_str() != Some("http");
        if is_https && !cfg!(feature = "tls") {
            return Err(format!("{URL}: an https: URL needs the `tls` feature of kafka-troupe"));
        }
        let authority = uri.authority().ok_or_else(invalid)?;
        let default_port =
            (authority.as_str() == authority.host()).then_some(if is_https { 443 } else { 80 });
        Ok(Self {
            config: config.clone(),
            request: build_request(config, &uri).ok_or_else(invalid)?,
            host: authority.host().trim_matches(['[', ']']).to_owned(),
            port: authority.port_u16().or(default_port).ok_or_else(invalid)?,
            #[cfg(feature = "tls")]
            tls: is_https.then(|| TlsClient::new(&config.tls)),
        })
    }

    /// Returns a new token, and its lifetime if the response states one.
    pub(super) async fn request(&self) -> Result<(Secret, Option<Duration>), LoginError> {
        let routes = Routes::default();
        let connecting = routes.connect(&self.host, self.port);
        let stream = timeout(self.config.connect_timeout.unwrap_or(TIMEOUT), connecting)
            .await
            .map_err(|_| self.unavailable("connecting timed out (sasl.login.connect.timeout.ms)"))?
            .map_err(|error| self.unavailable(error))?;
        let (status, body) =
            timeout(self.config.read_timeout.unwrap_or(TIMEOUT), self.post(stream))
                .await
                .map_err(|_| self.unavailable("the request timed out (sasl.login.read.timeout.ms)"))??;
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        match (status.as_u16(), body["access_token"].as_str()) {
            (200..300, Some(token)) => {
                // some providers send the number as a string
                let seconds =
                    body["expires_in"].as_u64().or_else(|| body["expires_in"].as_str()?.parse().ok());
                Ok((token.trim().into(), seconds.map(Duration::from_secs)))
            }
            (200..300, None) => Err(self.rejected("the response has no access_token; check the URL")),
            (300..400, _) => {
                Err(self.rejected(format!("HTTP {status}; redirects are not followed, so use the final URL")))
            }
            (408 | 429 | 500.., _) => Err(self.unavailable(format!("HTTP {status}"))),
            _ => {
                let code = ERRORS.into_iter().find(|code| body["error"] == *code);
                let code = code.map(|code| format!(" ({code})")).unwrap_or_default();
                Err(self.rejected(format!(
                    "HTTP {status}{code}; check the URL, the client id and secret, and the scope"
                )))
            }
        }
    }

    async fn post(&self, stream: TcpStream) -> Result<(StatusCode, Bytes), LoginError> {
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.tls {
            let failed = |error| {
                tls.explain(&error).map_or_else(|| self.unavailable(&error), |why| self.rejected(why))
            };
            return self.exchange(tls.connect(&self.host, stream).await.map_err(failed)?).await;
        }
        self.exchange(stream).await
    }

    async fn exchange(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
    ) -> Result<(StatusCode, Bytes), LoginError> {
        let failed = |error: hyper::Error| match std::error::Error::source(&error) {
            _ if error.is_parse() => self.rejected("the response is not HTTP; check the scheme and the port"),
            Some(cause) => self.unavailable(cause),
            None => self.unavailable(&error),
        };
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(failed)?;
        let response = async {
            let (head, body) = sender.send_request(self.request.clone()).await.map_err(failed)?.into_parts();
            match Limited::new(body, MAX_BYTES).collect().await {
                Ok(body) => Ok((head.status, body.to_bytes())),
                Err(error) if error.is::<LengthLimitError>() => {
                    Err(self.rejected(format!("the response exceeds {MAX_BYTES} bytes; check the URL")))
                }
                Err(error) => Err(self.unavailable(error)),
            }
        };
        let connection = async {
            // a failure of the connection also fails the response
            let _ = connection.await;
            std::future::pending().await
        };
        tokio::select! {
            response = response => response,
            never = connection => never,
        }
    }

    fn rejected(&self, why: impl Display) -> LoginError {
        LoginError::Rejected(self.describe(why))
    }

    fn unavailable(&self, why: impl Display) -> LoginError {
        LoginError::Unavailable(self.describe(why))
    }

    fn describe(&self, why: impl Display) -> String {
        // the query may hold an API key
        let url = self.config.url.split('?').next().unwrap_or_default();
        format!("cannot obtain a token from {url} ({URL}): {why}")
    }
}

fn build_request(config: &TokenEndpoint, uri: &Uri) -> Option<Request<String>> {
    let encode = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
    let client = [&config.client_id, config.client_secret.expose()];
    let client = if config.urlencode { client.map(encode).join(":") } else { client.join(":") };
    let mut authorization = HeaderValue::try_from(format!("Basic {}", STANDARD.encode(client))).ok()?;
    authorization.set_sensitive(true);
    let field = |name, text: &Option<String>| {
        text.as_ref().map_or(String::new(), |it| format!("&{name}={}", encode(it.trim())))
    };
    let (scope, audience) = (field("scope", &config.scope), field("audience", &config.audience));
    Request::post(uri.path_and_query()?.to_string())
        .header(HOST, uri.authority()?.as_str())
        .header(AUTHORIZATION, authorization)
        .header(ACCEPT, "application/json")
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
        .header(USER_AGENT, "kafka-troupe")
        .body(format!("grant_type=client_credentials{scope}{audience}"))
        .ok()
}
