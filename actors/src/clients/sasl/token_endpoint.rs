//! Requests OAuth tokens with the client credentials grant (RFC 6749, section 4.4).
//!
//! Errors never quote a response, which could contain the secret or a token.

use std::fmt::Display;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use hyper::{Request, Uri};
use kafka_troupe_proto::config::{Secret, TokenEndpoint};
use serde_json::Value;

use super::LoginError;
use crate::clients::http::{HttpError, HttpServer, Limits, Timeout};

/// The words with which each error of a token request begins.
pub(crate) const NO_TOKEN: &str = "cannot obtain a token";

/// The name of the property that holds the URL of the token endpoint, or of a token file, for brokers.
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

/// The names of an endpoint's other properties, for errors.
struct Properties {
    connect_timeout: &'static str,
    read_timeout: &'static str,
    proxy: &'static str,
}

const BROKER_PROPERTIES: Properties = Properties {
    connect_timeout: "sasl.login.connect.timeout.ms",
    read_timeout: "sasl.login.read.timeout.ms",
    proxy: "troupe.sasl.oauthbearer.proxy",
};

const REGISTRY_PROPERTIES: Properties = Properties {
    connect_timeout: "http.connect.timeout.ms",
    read_timeout: "http.read.timeout.ms",
    proxy: "proxy",
};

/// A token endpoint, with the request that is sent for each token.
pub(super) struct Endpoint {
    config: TokenEndpoint,
    request: Request<String>,
    server: HttpServer,
    /// The property that names the endpoint.
    pub(super) setting: &'static str,
}

impl Endpoint {
    /// `setting` is the property that has named the endpoint: [`URL`] for brokers, or another for a schema
    /// registry.
    pub(super) fn new(config: &TokenEndpoint, setting: &'static str) -> Result<Self, String> {
        let properties = if setting == URL { BROKER_PROPERTIES } else { REGISTRY_PROPERTIES };
        let limits = Limits {
            connect: Timeout {
                duration: config.connect_timeout.unwrap_or(TIMEOUT),
                name: properties.connect_timeout,
            },
            read: Timeout { duration: config.read_timeout.unwrap_or(TIMEOUT), name: properties.read_timeout },
            max_bytes: MAX_BYTES,
        };

        let server =
            HttpServer::new(&config.url, &config.tls, limits).map_err(|why| format!("{setting}: {why}"))?;
        let server =
            server.through(config.proxy.as_ref()).map_err(|why| format!("{}: {why}", properties.proxy))?;

        let request =
            build_request(config, &server.uri).ok_or_else(|| format!("{setting}: the URL is invalid"))?;
        Ok(Self { config: config.clone(), request, server, setting })
    }

    /// Returns a new token, and its lifetime if the response states one.
    pub(super) async fn request(&self) -> Result<(Secret, Option<Duration>), LoginError> {
        let response = self.server.send(self.request.clone()).await.map_err(|error| match error {
            HttpError::Rejected(why) => self.rejected(why),
            HttpError::TooLarge(why) => self.rejected(why + "; check the URL"),
            HttpError::Unavailable(why) => LoginError::Unavailable(self.describe(why)),
        })?;

        let status = response.status();
        let body: Value = serde_json::from_slice(response.body()).unwrap_or_default();
        match (status.as_u16(), body["access_token"].as_str()) {
            (200..300, Some(token)) => {
                // Some providers send the number as a string.
                let seconds =
                    body["expires_in"].as_u64().or_else(|| body["expires_in"].as_str()?.parse().ok());
                Ok((token.trim().into(), seconds.map(Duration::from_secs)))
            }
            (200..300, None) => Err(self.rejected("the response has no access_token; check the URL")),
            (408 | 429 | 500.., _) => Err(LoginError::Unavailable(self.describe(format!("HTTP {status}")))),
            _ => {
                let code = ERRORS.into_iter().find(|code| body["error"] == *code);
                let code = code.map(|code| format!(" ({code})")).unwrap_or_default();
                Err(self.rejected(format!(
                    "HTTP {status}{code}; check the URL, the client id and secret, and the scope"
                )))
            }
        }
    }

    fn rejected(&self, why: impl Display) -> LoginError {
        LoginError::Rejected(self.describe(why))
    }

    fn describe(&self, why: impl Display) -> String {
        // The query may hold an API key.
        let url = self.config.url.split('?').next().unwrap_or_default();
        format!("{NO_TOKEN} from {url} ({}): {why}", self.setting)
    }
}

fn build_request(config: &TokenEndpoint, uri: &Uri) -> Option<Request<String>> {
    let encode = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();

    let client = [&config.client_id, config.client_secret.expose()];
    let client = if config.urlencode { client.map(encode).join(":") } else { client.join(":") };
    let mut authorization = HeaderValue::try_from(format!("Basic {}", STANDARD.encode(client))).ok()?;
    authorization.set_sensitive(true);

    let mut body = "grant_type=client_credentials".to_owned();
    for (name, value) in [("scope", &config.scope), ("audience", &config.audience)] {
        if let Some(value) = value {
            body += &format!("&{name}={}", encode(value.trim()));
        }
    }

    Request::post(uri.path_and_query()?.to_string())
        .header(AUTHORIZATION, authorization)
        .header(ACCEPT, "application/json")
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
        .body(body)
        .ok()
}
