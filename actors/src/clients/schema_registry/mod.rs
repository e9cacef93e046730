//! The REST API of Confluent's schema registry, which Apicurio, Karapace and Redpanda also serve.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, StatusCode};
use kafka_troupe_proto::config::{RegistryConfig, RegistryLogin};
use percent_encoding::percent_decode_str;
use serde_json::Value;

use crate::base::retry::first_success;
use crate::clients::http::{HttpError, HttpServer, Limits};
use crate::clients::sasl::Tokens;
use Problem::{NotFound, Refused, Unavailable};

/// The largest response, and the most text of a schema with its references.
pub(crate) const MAX_BYTES: usize = 4 << 20;
/// How long a server may be silent before the next one is asked too.
const PATIENCE: Duration = Duration::from_secs(1);
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// Why the registry gave no result. The text contains no secret.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Problem {
    /// The registry gave no verdict: it is down or overloaded, refuses the client, or is not at this URL.
    #[error("{0}")]
    Unavailable(String),
    /// The registry lacks the subject, the version, the schema or the whole path.
    #[error("{0}")]
    NotFound(String),
    /// The schema is invalid, incompatible or past a limit.
    #[error("{0}")]
    Refused(String),
}

/// A registry in memory. It receives a path and the body of a POST, and returns a status and a body.
#[cfg(feature = "testkit")]
pub(crate) type InMemory =
    Arc<dyn Fn(&str, Option<&Value>) -> futures_util::future::BoxFuture<'static, (u16, Value)> + Send + Sync>;

pub(crate) enum RegistryClient {
    Remote(Box<Remote>),
    #[cfg(feature = "testkit")]
    InMemory(InMemory),
}

pub(crate) struct Remote {
    config: RegistryConfig,
    servers: Vec<HttpServer>,
    tokens: Option<Arc<Tokens>>,
}

impl RegistryClient {
    /// Does no I/O. An error names its property.
    pub(crate) fn new(config: &RegistryConfig) -> Result<Self, String> {
        let limits = Limits {
            connect: (config.connect_timeout, "http.connect.timeout.ms"),
            read: (config.read_timeout, "http.read.timeout.ms"),
            max_bytes: MAX_BYTES,
        };
        let servers = config.urls.iter().map(|url| HttpServer::new(url, &config.tls, limits));
        let servers =
            servers.collect::<Result<_, _>>().map_err(|why| format!("schema.registry.url: {why}"))?;
        let tokens = match &config.login {
            Some(RegistryLogin::OAuth(oauth, setting)) => Some(Arc::new(Tokens::new(oauth, setting)?)),
            _ => None,
        };
        Ok(Self::Remote(Box::new(Remote { config: config.clone(), servers, tokens })))
    }

    /// Sends a GET, or a POST of `body`, and returns the first verdict of a server.
    pub(crate) async fn request(&self, path: &str, body: Option<&Value>) -> Result<Value, Problem> {
        match self {
            Self::Remote(remote) => remote.request(path, body).await,
            #[cfg(feature = "testkit")]
            Self::InMemory(answer) => {
                let (status, body) = answer(path, body).await;
                verdict(StatusCode::from_u16(status).unwrap_or_default(), body).map_err(Unavailable)?
            }
        }
    }
}

/// Shows the URLs.
impl fmt::Display for RegistryClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Remote(remote) => f.write_str(&remote.config.urls.join(",")),
            #[cfg(feature = "testkit")]
            Self::InMemory(_) => f.write_str("memory://registry"),
        }
    }
}

impl Remote {
    async fn request(&self, path: &str, body: Option<&Value>) -> Result<Value, Problem> {
        let authorization = self.authorization().await.map_err(Unavailable)?;
        let attempt = |server| self.ask(server, path, body, authorization.as_ref());
        let answer = first_success(self.servers.iter().collect(), PATIENCE, attempt).await;
        answer.map_err(|mut errors| {
            errors.dedup();
            Unavailable(errors.join("; "))
        })?
    }

    async fn authorization(&self) -> Result<Option<HeaderValue>, String> {
        let basic = |user_info: &[u8]| format!("Basic {}", STANDARD.encode(user_info));
        let text = match (&self.config.login, &self.tokens) {
            (_, Some(tokens)) => {
                format!("Bearer {}", tokens.get().await.map_err(|it| it.to_string())?.expose())
            }
            (Some(RegistryLogin::Token(token)), _) => format!("Bearer {}", token.expose()),
            (Some(RegistryLogin::Basic(user_info)), _) => basic(user_info.expose().as_bytes()),
            (Some(RegistryLogin::EscapedBasic(user_info)), _) => {
                basic(&percent_decode_str(user_info.expose()).collect::<Vec<_>>())
            }
            _ => return Ok(None),
        };
        let mut value = HeaderValue::try_from(text).map_err(|_| "the bearer token is not printable ASCII")?;
        value.set_sensitive(true);
        Ok(Some(value))
    }

    async fn ask(
        &self,
        server: &HttpServer,
        path: &str,
        body: Option<&Value>,
        authorization: Option<&HeaderValue>,
    ) -> Result<Result<Value, Problem>, String> {
        let mut request = Request::get(format!("{}{path}", server.uri.path().trim_end_matches('/')))
            .header(ACCEPT, format!("{MEDIA_TYPE}, application/json"));
        if body.is_some() {
            request = request.method(Method::POST).header(CONTENT_TYPE, MEDIA_TYPE);
        }
        if let Some(authorization) = authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = self.config.headers.iter().fold(request, |it, (name, value)| it.header(*name, value));
        let request = request.body(body.map(Value::to_string).unwrap_or_default());
        let (status, body) = server
            .send(request.map_err(|error| error.to_string())?)
            .await
            .map_err(|(HttpError::Rejected(why) | HttpError::Unavailable(why))| why)?;
        if let (StatusCode::UNAUTHORIZED, Some(tokens)) = (status, &self.tokens) {
            tokens.refresh_soon();
        }
        verdict(status, serde_json::from_slice(&body).unwrap_or_default())
    }
}

/// Returns the registry's verdict, or why the response is none. A 404 counts only with an error code, because a proxy
/// without a backend may answer 404 too. Any code counts, or a GUID would wait forever for a registry that has none.
fn verdict(status: StatusCode, body: Value) -> Result<Result<Value, Problem>, String> {
    let message = || {
        let text = body["message"].as_str().unwrap_or_default().chars().take(500);
        format!("HTTP {status}: {}", text.map(|c| if c.is_control() { ' ' } else { c }).collect::<String>())
    };
    match (status.as_u16(), body["error_code"].as_u64()) {
        (200..300, _) if body["schema"].is_string() || body["id"].is_u64() => Ok(Ok(body)),
        (404, Some(_)) => Ok(Err(NotFound(message()))),
        (409 | 422, Some(_)) => Ok(Err(Refused(message()))),
        (401 | 403, _) => {
            Err(format!("HTTP {status}; check basic.auth.* or bearer.auth.*, and their permissions"))
        }
        (200..300 | 404, _) => Err(format!(
            "HTTP {status}, but no schema or error code of a registry; check schema.registry.url"
        )),
        _ => Err(format!("HTTP {status}")),
    }
}

#[cfg(test)]
mod tests;
