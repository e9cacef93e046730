//! Decides who may read the routes and who may act, by token, host name and origin.
//!
//! There are two tokens: one for reading and one for actions. Browsers supply the reading token through Basic
//! authentication, and repeat it for scripts and server-sent events, so it needs no cookie and appears in no
//! URL. They would also attach it to a request that another site causes, so actions accept only a bearer
//! token.

use std::io;

use base64::prelude::{BASE64_STANDARD, Engine};
use http::header::{AUTHORIZATION, HOST, ORIGIN, WWW_AUTHENTICATE};
use http::uri::Authority;
use http::{HeaderName, HeaderValue, StatusCode};
use kafka_troupe_proto::config::Secret;
use subtle::ConstantTimeEq;

use super::Dashboard;
use super::redaction::Texts;
use super::response::{Response, error};
use super::routes::Request;

/// How a browser relates the page that makes a request to its target.
pub(super) const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Marks the request by which the page finds out why its events do not come.
pub(super) const REQUESTED_WITH: HeaderName = HeaderName::from_static("x-requested-with");

const BASIC_CHALLENGE: &str = r#"Basic realm="Troupe""#;
const BEARER_CHALLENGE: &str = r#"Bearer realm="Troupe""#;

/// The conditions for a request. The default lets everyone read, and nobody act.
#[derive(Clone, Default)]
pub(super) struct Access {
    token: Option<Secret>,
    /// The token of operators. Without it, there are no actions.
    action_token: Option<Secret>,
    /// The allowed values of `Host`; `None` allows any.
    hosts: Option<Vec<Authority>>,
}

impl Dashboard {
    /// Requires `token`, as `Authorization: Bearer` or as the password for which a browser asks. Requests
    /// without it get 401, except that probes respond without details. White space around the token is
    /// ignored.
    ///
    /// Only a dashboard with a token shows the errors of handlers, decoders and listeners, and the messages
    /// of panics, because they may quote a record. One without shows their kind, partition and offset. Call
    /// this before the routes are mounted.
    ///
    /// # Errors
    /// The token is empty, is not printable ASCII, or is that of [`with_actions`](Self::with_actions).
    pub fn with_token(mut self, token: impl Into<Secret>) -> io::Result<Self> {
        self.access.token = Some(checked(&token.into(), self.access.action_token.as_ref())?);
        Ok(self)
    }

    /// Lets an operator who has `token` see the key and the value of a record that holds up its partition,
    /// and retry, skip or dead-letter it. The operator can also pause and resume partitions. The page and the
    /// [routes below `actions`](crate::guide::operations#actions) offer this for the systems that are a
    /// `ConsumerHandle`.
    ///
    /// Without this call those routes do not exist. Call it before the routes are mounted.
    ///
    /// A preview has up to 256 bytes of the key, 2 KiB of the value, and 32 headers of 256 bytes.
    ///
    /// # Errors
    /// The token is empty, is not printable ASCII, or is that of [`with_token`](Self::with_token).
    pub fn with_actions(mut self, token: impl Into<Secret>) -> io::Result<Self> {
        self.access.action_token = Some(checked(&token.into(), self.access.token.as_ref())?);
        Ok(self)
    }

    /// Serves only requests whose `Host` is one of `hosts`, which prevents DNS rebinding, also on 127.0.0.1.
    /// A host without a port matches any port, and forwarding headers are ignored. Other requests get 403,
    /// except that probes respond without details.
    ///
    /// # Errors
    /// An entry is not of the form `name`, `name:port` or `[IPv6 address]`.
    pub fn with_allowed_hosts(
        mut self,
        hosts: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> io::Result<Self> {
        let parsed = hosts.into_iter().map(|host| {
            let host = host.as_ref();
            authority(host.trim().as_bytes()).ok_or_else(|| {
                invalid(format!("allowed host {host:?}: expected name, name:port or [IPv6 address]"))
            })
        });

        self.access.hosts = Some(parsed.collect::<Result<_, _>>()?);
        Ok(self)
    }
}

/// Trims a token, and checks that a header can carry it and that it differs from the dashboard's `other` one.
fn checked(token: &Secret, other: Option<&Secret>) -> io::Result<Secret> {
    let token = token.expose().trim();
    if token.is_empty() || !token.chars().all(|c| matches!(c, ' '..='~')) {
        return Err(invalid("the dashboard token must be printable ASCII and not empty".into()));
    }

    if other.is_some_and(|other| other.expose() == token) {
        return Err(invalid(
            "with_actions needs another token than with_token, or every reader could act".into(),
        ));
    }

    Ok(token.into())
}

pub(super) fn invalid(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, why)
}

/// Parses a host with an optional port.
fn authority(text: &[u8]) -> Option<Authority> {
    let parsed = Authority::try_from(text).ok()?;

    let has_host = !parsed.host().is_empty();
    let has_valid_port = parsed.port().is_some() || parsed.as_str() == parsed.host();
    let is_one_plain_name = !parsed.as_str().contains(['@', '*', ',']);

    (has_host && has_valid_port && is_one_plain_name).then_some(parsed)
}

impl Access {
    /// Admits no request.
    pub fn nobody() -> Self {
        Self { hosts: Some(Vec::new()), ..Self::default() }
    }

    /// The token of readers.
    pub fn token(&self) -> Option<&Secret> {
        self.token.as_ref()
    }

    /// Which texts readers get. The address of a reader does not count, because behind a sidecar every reader
    /// is local.
    pub fn texts(&self) -> Texts {
        if self.token.is_some() { Texts::All } else { Texts::Redacted }
    }

    pub fn has_actions(&self) -> bool {
        self.action_token.is_some()
    }

    fn refusal_of_host(&self, request: &Request) -> Option<Response> {
        let hosts = self.hosts.as_ref()?;
        if is_for_one_of(hosts, request) {
            return None;
        }

        let why = "the Host header is not one of the dashboard's allowed hosts; open it under one of those, \
                   or add this one to with_allowed_hosts";
        Some(error(StatusCode::FORBIDDEN, why))
    }

    /// Returns the response for an action or a preview that is not admitted.
    pub fn refusal_of_action(&self, request: &Request) -> Option<Response> {
        if let Some(refusal) = self.refusal_of_host(request) {
            return Some(refusal);
        }

        if is_from_another_origin(request) {
            let why = "the request comes from another origin; use the dashboard's own page, and let a proxy \
                       keep the Host header";
            return Some(error(StatusCode::FORBIDDEN, why));
        }

        if let Some(Credentials::Bearer(presented)) = Credentials::of(request)
            && let Some(token) = &self.action_token
        {
            if is_token(presented.as_bytes(), token) {
                return None;
            }

            // This is a 403, because after a 401 a browser would forget the reader's login and ask for it
            // again.
            return Some(error(StatusCode::FORBIDDEN, "the token is not that of Dashboard::with_actions"));
        }

        let why = "send the token of Dashboard::with_actions as `Authorization: Bearer`";
        let mut response = error(StatusCode::UNAUTHORIZED, why);
        let challenge = HeaderValue::from_static(r#"Bearer realm="Troupe actions""#);
        response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
        Some(response)
    }

    /// Returns the response for a request that is not admitted.
    pub fn refusal(&self, request: &Request) -> Option<Response> {
        // The host comes first, so that a browser never asks for the token on behalf of another site.
        if let Some(refusal) = self.refusal_of_host(request) {
            return Some(refusal);
        }

        let token = self.token.as_ref()?;
        let presented = Credentials::of(request).and_then(Credentials::token);
        if presented.is_some_and(|presented| is_token(&presented, token)) {
            return None;
        }

        let why = "send the dashboard's token as `Authorization: Bearer`, or as the password of any user";
        let mut response = error(StatusCode::UNAUTHORIZED, why);
        for scheme in [BASIC_CHALLENGE, BEARER_CHALLENGE] {
            response.headers_mut().append(WWW_AUTHENTICATE, HeaderValue::from_static(scheme));
        }
        Some(response)
    }
}

/// Adapts a refusal to a request with [`REQUESTED_WITH`]. A browser would hold that request behind a login
/// dialog, as it does the events, and the page would take the wait for a lost connection.
pub(super) fn without_login_dialog(mut refusal: Response) -> Response {
    if refusal.status() == StatusCode::UNAUTHORIZED {
        refusal.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static(BEARER_CHALLENGE));
    }
    refusal
}

/// The host that a request names. This ignores `Forwarded` and `X-Forwarded-Host`, which a script can set.
fn host(request: &Request) -> Option<Authority> {
    // HTTP/2 has the host in the URI
    request.uri().authority().cloned().or_else(|| authority(request.headers().get(HOST)?.as_bytes()))
}

/// Whether a browser has sent the request for a page of another origin.
///
/// Browsers send `Sec-Fetch-Site` only over HTTPS and to the local host, and `Origin` with every POST. Other
/// clients send neither, and pass.
fn is_from_another_origin(request: &Request) -> bool {
    if let Some(site) = request.headers().get(SEC_FETCH_SITE) {
        return site != "same-origin";
    }

    let Some(origin) = request.headers().get(ORIGIN) else { return false };
    let origin = origin.to_str().ok().and_then(|url| authority(url.split_once("://")?.1.as_bytes()));
    let (Some(origin), Some(host)) = (origin, host(request)) else { return true };

    // A `Host` without a port matches any port, because nginx's usual `Host $host` turns ops.example:8443
    // into ops.example.
    let is_same_port = host.port().is_none() || host.port_u16() == origin.port_u16();
    !(is_same_port && origin.host().eq_ignore_ascii_case(host.host()))
}

fn is_for_one_of(hosts: &[Authority], request: &Request) -> bool {
    let Some(host) = host(request) else { return false };

    hosts.iter().any(|allowed| {
        let is_allowed_port = match (allowed.port_u16(), host.port_u16()) {
            (None, _) => true,
            (Some(allowed_port), Some(port)) => port == allowed_port,
            // Clients omit a default port.
            (Some(allowed_port), None) => matches!(allowed_port, 80 | 443),
        };
        is_allowed_port && allowed.host().eq_ignore_ascii_case(host.host())
    })
}

/// Compares in constant time.
fn is_token(presented: &[u8], token: &Secret) -> bool {
    presented.ct_eq(token.expose().as_bytes()).into()
}

/// The header `Authorization`.
enum Credentials<'a> {
    Bearer(&'a str),
    /// `user:password` in Base64.
    Basic(&'a str),
}

impl<'a> Credentials<'a> {
    /// `None` if the header is missing or has another scheme.
    fn of(request: &'a Request) -> Option<Self> {
        let header = request.headers().get(AUTHORIZATION)?.to_str().ok()?;
        let (scheme, value) = header.split_once(' ')?;

        match scheme.to_ascii_lowercase().as_str() {
            "bearer" => Some(Self::Bearer(value.trim())),
            "basic" => Some(Self::Basic(value.trim())),
            _ => None,
        }
    }

    /// The bearer token, or the password of any user.
    fn token(self) -> Option<Vec<u8>> {
        match self {
            Self::Bearer(token) => Some(token.into()),
            Self::Basic(encoded) => {
                let login = BASE64_STANDARD.decode(encoded).ok()?;
                let colon = login.iter().position(|byte| *byte == b':')?;
                Some(login[colon + 1..].to_vec())
            }
        }
    }
}
