//! The REST API of Confluent's schema registry, which Apicurio, Karapace and Redpanda also serve.
//!
//! | File | Job |
//! |---|---|
//! | `mod.rs` | Sends a request with its credentials to the registry's servers, and retries it |
//! | `problem` | Interprets a response |
//! | `subjects` | The names of subjects |
//!
//! A *verdict* is a response that settles a request: a result, or the registry's word that something is
//! missing or refused. After any other response, the next server is asked.

mod problem;
mod subjects;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::FutureExt;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue, RETRY_AFTER};
use hyper::{Method, Request, StatusCode};
use kafka_troupe_proto::config::{RegistryConfig, RegistryLogin};
use percent_encoding::percent_decode_str;
use serde_json::Value;
use tokio::time::sleep;

use crate::base::retry::{backoff, first_success};
use crate::clients::http::{HttpError, HttpServer, Limits, Timeout};
use crate::clients::sasl::Tokens;
use Problem::{Busy, Down, NotFound, Refused, Unavailable};
pub(crate) use problem::Problem;
use problem::{MAX_PAUSE, interpret, without_secrets};
pub(crate) use subjects::{context_of, escaped};

/// The largest response, and the most text of a schema with its references.
pub(crate) const MAX_BYTES: usize = 4 << 20;
/// How long a server may be silent before the next one is asked too.
const SILENCE_LIMIT: Duration = Duration::from_secs(1);
/// How often a request is repeated while the registry is busy, and how often a series of requests is repeated
/// while it is down. Confluent's clients have the same default.
const RETRIES: u32 = 3;
/// The pause before the first retry. Confluent's clients have the same default.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// A registry in memory. It receives a path and the body of a POST, and returns a status and a body.
#[cfg(feature = "testkit")]
pub(crate) type InMemory =
    Arc<dyn Fn(&str, Option<&Value>) -> futures_util::future::BoxFuture<'static, (u16, Value)> + Send + Sync>;

pub(crate) enum RegistryClient {
    Remote(Box<Remote>),
    #[cfg(feature = "testkit")]
    InMemory(InMemory),
}

/// A registry that is reached over HTTP, at any of its URLs.
pub(crate) struct Remote {
    config: RegistryConfig,
    servers: Vec<HttpServer>,
    /// Present if the login is OAuth.
    tokens: Option<Arc<Tokens>>,
}

impl RegistryClient {
    /// Does no I/O. An error names its property.
    pub(crate) fn new(config: &RegistryConfig) -> Result<Self, String> {
        let limits = Limits {
            connect: Timeout { duration: config.connect_timeout, name: "http.connect.timeout.ms" },
            read: Timeout { duration: config.read_timeout, name: "http.read.timeout.ms" },
            max_bytes: MAX_BYTES,
        };

        let mut servers = Vec::new();
        for url in &config.urls {
            let server = HttpServer::new(url, &config.tls, limits)
                .map_err(|why| format!("schema.registry.url: {why}"))?;
            let server = server.through(config.proxy.as_ref()).map_err(|why| format!("proxy: {why}"))?;
            servers.push(server);
        }

        let tokens = match &config.login {
            Some(RegistryLogin::OAuth(oauth, setting)) => Some(Arc::new(Tokens::new(oauth, setting)?)),
            _ => None,
        };
        Ok(Self::Remote(Box::new(Remote { config: config.clone(), servers, tokens })))
    }

    /// The value of `normalize.schemas`.
    #[cfg(any(feature = "avro", feature = "json-schema", feature = "protobuf"))]
    pub(crate) fn normalizes(&self) -> bool {
        match self {
            Self::Remote(remote) => remote.config.normalizes,
            #[cfg(feature = "testkit")]
            Self::InMemory(_) => false,
        }
    }

    /// Sends a GET, or a POST of `body`, and returns the first verdict of a server.
    pub(crate) async fn request(&self, path: &str, body: Option<&Value>) -> Result<Value, Problem> {
        match self {
            Self::Remote(remote) => remote.request(path, body).await,
            #[cfg(feature = "testkit")]
            Self::InMemory(answer) => {
                let (status, body) = answer(path, body).await;
                interpret(StatusCode::from_u16(status).unwrap_or_default(), None, body)
            }
        }
    }

    /// Like [`request`](Self::request), with a few more attempts while the registry is busy.
    pub(crate) async fn request_patiently(&self, path: &str, body: Option<&Value>) -> Result<Value, Problem> {
        for failures in 1..=RETRIES {
            match self.request(path, body).await {
                Err(Busy(_, pause)) => sleep(backoff(FIRST_PAUSE, failures, MAX_PAUSE).max(pause)).await,
                other => return other,
            }
        }
        self.request(path, body).await
    }
}

/// Makes a few more attempts at a series of requests while the registry is down.
#[cfg(any(feature = "avro", feature = "json-schema", feature = "protobuf"))]
pub(crate) async fn outlasting_restart<T, Attempt>(attempt: impl Fn() -> Attempt) -> Result<T, Problem>
where
    Attempt: Future<Output = Result<T, Problem>>,
{
    for failures in 1..=RETRIES {
        match attempt().await {
            Err(Down(_)) => {}
            other => return other,
        }
        sleep(backoff(FIRST_PAUSE, failures, MAX_PAUSE)).await;
    }
    attempt().await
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

        // A verdict counts as a success here, even a negative one, so that no other server is asked.
        let attempt = |server| {
            self.ask(server, path, body, authorization.as_ref()).map(|answer| match answer {
                Ok(_) | Err(NotFound(_) | Refused(_)) => Ok(answer),
                Err(problem) => Err(problem),
            })
        };
        first_success(self.servers.iter().collect(), SILENCE_LIMIT, attempt).await.map_err(Problem::of_all)?
    }

    /// The value of the `Authorization` header, if a login is configured.
    async fn authorization(&self) -> Result<Option<HeaderValue>, String> {
        let basic = |user_info: &[u8]| format!("Basic {}", STANDARD.encode(user_info));
        let text = match (&self.config.login, &self.tokens) {
            (_, Some(tokens)) => {
                let token = tokens.get().await.map_err(|error| error.to_string())?;
                format!("Bearer {}", token.expose())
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

    /// Sends a request to one server, and interprets its response.
    async fn ask(
        &self,
        server: &HttpServer,
        path: &str,
        body: Option<&Value>,
        authorization: Option<&HeaderValue>,
    ) -> Result<Value, Problem> {
        let request = self
            .build_request(server, path, body, authorization)
            .map_err(|error| Unavailable(error.to_string()))?;
        let response = server.send(request).await.map_err(|error| match error {
            HttpError::TooLarge(why) => Refused(format!("{why}, the limit for a schema")),
            HttpError::Rejected(why) => Unavailable(why),
            HttpError::Unavailable(why) => Down(why),
        })?;

        if response.status() == StatusCode::UNAUTHORIZED
            && let Some(tokens) = &self.tokens
        {
            tokens.refresh_soon();
        }

        let mut body: Value = serde_json::from_slice(response.body()).unwrap_or_default();
        if let Some(authorization) = authorization
            && let Some(Value::String(message)) = body.get_mut("message")
        {
            *message = without_secrets(message, authorization);
        }
        interpret(response.status(), response.headers().get(RETRY_AFTER), body)
    }

    fn build_request(
        &self,
        server: &HttpServer,
        path: &str,
        body: Option<&Value>,
        authorization: Option<&HeaderValue>,
    ) -> hyper::http::Result<Request<String>> {
        let mut request = Request::get(format!("{}{path}", server.uri.path().trim_end_matches('/')))
            .header(ACCEPT, format!("{MEDIA_TYPE}, application/json"));
        if body.is_some() {
            request = request.method(Method::POST).header(CONTENT_TYPE, MEDIA_TYPE);
        }
        if let Some(authorization) = authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        for (name, value) in &self.config.headers {
            request = request.header(*name, value);
        }

        request.body(body.map(Value::to_string).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests;
