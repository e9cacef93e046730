//! Reads the settings of a schema registry.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::num::NonZeroU16;
use std::time::Duration;

use super::{Read, Reader, SecurityBuilder, Value};
use crate::config::providers::Providers;
use crate::config::security::oauth::ENDPOINT_PROPERTY;
use crate::config::security::registry::{self, PREFIX, RegistryConfig, RegistryLogin, URL_PROPERTY};
use crate::config::{ConfigError, OAuthConfig, SaslConfig, Secret, SecurityConfig, TlsConfig, TokenEndpoint};

// The keys of properties.
const BASIC_SOURCE: &str = "basic.auth.credentials.source";
const USER_INFO: &str = "basic.auth.user.info";
const BEARER_SOURCE: &str = "bearer.auth.credentials.source";
const TOKEN: &str = "bearer.auth.token";
const ISSUER: &str = "bearer.auth.issuer.endpoint.url";
const CONNECT_TIMEOUT: &str = "http.connect.timeout.ms";
const READ_TIMEOUT: &str = "http.read.timeout.ms";

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
const DEFAULT_CAPACITY: usize = 1000;

/// The properties for Confluent Cloud, each with the header that carries its value.
const HEADERS: [(&str, &str); 2] = [
    ("bearer.auth.logical.cluster", "target-sr-cluster"),
    ("bearer.auth.identity.pool.id", "Confluent-Identity-Pool-Id"),
];

/// One entry of `schema.registry.url`.
struct Server<'a> {
    /// The URL without credentials or a final slash.
    url: String,
    /// The `user:password` that the URL had, with its percent escapes.
    user_info: Option<&'a str>,
}

impl SecurityBuilder {
    /// Reads the registry's settings. `brokers` has the credentials that the registry may inherit.
    pub fn registry(&self, providers: &Providers, brokers: &SecurityConfig) -> Read<RegistryConfig> {
        // As in Confluent's clients, a key with the prefix overrides the same key without it. `names` yields
        // the prefixed keys last.
        let mut values = BTreeMap::new();
        for key in registry::names() {
            let Some(value) = self.registry.get(key) else { continue };
            let short_key = if key == URL_PROPERTY { key } else { key.strip_prefix(PREFIX).unwrap_or(key) };
            values.insert(short_key, value.clone());
        }

        Reader::new(&values, providers).registry(brokers.sasl.as_ref())
    }
}

impl Reader<'_> {
    fn registry(&mut self, sasl: Option<&SaslConfig>) -> Read<RegistryConfig> {
        let list = self.get(URL_PROPERTY)?.ok_or(ConfigError::Missing { property: URL_PROPERTY })?;
        let Some(servers) = parse_servers(&list.text) else {
            let why = "expected URLs such as https://registry:8081, separated by commas and without quotes";
            return Err(list.invalid(why));
        };
        let tls = self.registry_tls()?;

        let user_info = servers.iter().find_map(|server| server.user_info);
        let basic = self.basic(user_info, sasl)?;
        let bearer = self.bearer(sasl, &tls)?;
        if basic.is_some() && bearer.is_some() {
            return Err(ConfigError::invalid(
                BEARER_SOURCE,
                "set either basic or bearer authentication, not both",
            ));
        }

        let headers = self.headers()?;

        // These two are parsed last, so that an error in the proxy or a timeout is reported first.
        let capacity = self.get("max.schemas.per.subject")?;
        let normalizes = self.get("normalize.schemas")?;

        Ok(RegistryConfig {
            urls: servers.into_iter().map(|server| server.url).collect(),
            tls,
            login: basic.or(bearer),
            proxy: self.proxy()?,
            headers,
            connect_timeout: self.millis(CONNECT_TIMEOUT)?.unwrap_or(DEFAULT_TIMEOUT),
            read_timeout: self.millis(READ_TIMEOUT)?.unwrap_or(DEFAULT_TIMEOUT),
            capacity: capacity.map_or(Ok(DEFAULT_CAPACITY), positive_number)?,
            normalizes: normalizes.map_or(Ok(false), true_or_false)?,
        })
    }

    fn headers(&mut self) -> Read<Vec<(&'static str, String)>> {
        let mut headers = Vec::new();
        for (key, header) in HEADERS {
            if let Some(value) = self.get(key)? {
                headers.push((header, printable(value)?.text));
            }
        }

        Ok(headers)
    }

    /// Reads `schema.registry.ssl.*` like the brokers' `ssl.*`. This reader has the keys without their
    /// prefix, so the prefix is added again to errors, and to the names that later errors will show.
    fn registry_tls(&mut self) -> Read<TlsConfig> {
        let mut tls = self.tls("ssl.").map_err(|error| match error {
            ConfigError::Invalid { property, reason } => ConfigError::invalid(
                &format!("{PREFIX}{property}"),
                reason.replace(" ssl.", &format!(" {PREFIX}ssl.")),
            ),
            other => other,
        })?;

        tls.prefix = "schema.registry.ssl.";
        let stores = [&mut tls.truststore, &mut tls.keystore, &mut tls.certificate_chain];
        for store in stores.into_iter().flatten() {
            let prefixed = registry::names().find(|name| name.strip_prefix(PREFIX) == Some(store.setting));
            store.setting = prefixed.unwrap_or(store.setting);
        }

        Ok(tls)
    }

    /// Reads the URL of the proxy from `proxy`, as in Confluent's Python client, or from `proxy.host` and
    /// `proxy.port`, as in its Java client.
    fn proxy(&mut self) -> Read<Option<Secret>> {
        let url = self.text("proxy")?;
        let Some(host) = self.get("proxy.host")? else { return Ok(url.map(Into::into)) };
        if url.is_some() {
            return Err(host.invalid("conflicts with proxy; set only one of them"));
        }

        let host = match host.text.trim_matches(['[', ']']).parse::<Ipv6Addr>() {
            Ok(address) => format!("[{address}]"),
            Err(_) if host.text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c)) => host.text,
            Err(_) => return Err(host.invalid("expected only a host; put a URL in the property proxy")),
        };

        let port = self.text("proxy.port")?.unwrap_or_default();
        let Ok(port) = port.parse::<NonZeroU16>() else {
            return Err(ConfigError::invalid("proxy.port", "proxy.host needs a port from 1 to 65535"));
        };

        Ok(Some(format!("http://{host}:{port}").into()))
    }

    /// Reads the credentials for basic authentication. `in_url` are those of the first URL that has any.
    fn basic(&mut self, in_url: Option<&str>, sasl: Option<&SaslConfig>) -> Read<Option<RegistryLogin>> {
        let source = match self.text(BASIC_SOURCE)? {
            Some(source) => source.to_ascii_uppercase(),
            None if self.get(USER_INFO)?.is_some() => "USER_INFO".to_owned(),
            None => "URL".to_owned(),
        };

        let user_info = match (source.as_str(), sasl) {
            ("URL", _) => return Ok(in_url.map(|escaped| RegistryLogin::EscapedBasic(escaped.into()))),
            ("USER_INFO", _) => match self.get(USER_INFO)? {
                Some(given) if given.text.contains(':') => given.secret()?,
                _ => return Err(ConfigError::invalid(USER_INFO, "expected user:password")),
            },
            (
                "SASL_INHERIT",
                Some(SaslConfig::Plain(user) | SaslConfig::ScramSha256(user) | SaslConfig::ScramSha512(user)),
            ) => format!("{}:{}", user.username, user.password.expose()).into(),
            _ => {
                let why =
                    "expected URL or USER_INFO, or SASL_INHERIT if the brokers' mechanism is PLAIN or SCRAM";
                return Err(ConfigError::invalid(BASIC_SOURCE, why));
            }
        };

        Ok(Some(RegistryLogin::Basic(user_info)))
    }

    /// Reads the source of bearer tokens. Without an explicit source, a static token takes precedence over a
    /// token endpoint.
    fn bearer(&mut self, sasl: Option<&SaslConfig>, tls: &TlsConfig) -> Read<Option<RegistryLogin>> {
        let source = match self.text(BEARER_SOURCE)? {
            Some(source) => source.to_ascii_uppercase(),
            None if self.get(TOKEN)?.is_some() => "STATIC_TOKEN".to_owned(),
            None if self.get(ISSUER)?.is_some() => "OAUTHBEARER".to_owned(),
            None => return Ok(None),
        };

        let login = match (source.as_str(), sasl) {
            ("STATIC_TOKEN", _) => {
                let token = self.required_by_source(TOKEN, &source)?;
                RegistryLogin::Token(printable(token)?.secret()?)
            }
            ("OAUTHBEARER", _) => RegistryLogin::OAuth(self.registry_oauth(&source, tls)?, ISSUER),
            ("SASL_OAUTHBEARER_INHERIT", Some(SaslConfig::OAuthBearer(oauth))) => {
                RegistryLogin::OAuth(oauth.clone(), ENDPOINT_PROPERTY)
            }
            _ => {
                let why = "expected STATIC_TOKEN or OAUTHBEARER, or SASL_OAUTHBEARER_INHERIT if the brokers' \
                           mechanism is OAUTHBEARER";
                return Err(ConfigError::invalid(BEARER_SOURCE, why));
            }
        };

        Ok(Some(login))
    }

    /// Reads the registry's own token endpoint, which shares the registry's TLS settings, proxy and timeouts.
    fn registry_oauth(&mut self, source: &str, tls: &TlsConfig) -> Read<OAuthConfig> {
        let url = self.required_by_source(ISSUER, source)?.text;
        let client_id = self.required_by_source("bearer.auth.client.id", source)?.text;
        let client_secret = self.required_by_source("bearer.auth.client.secret", source)?.secret()?;

        let oauth = OAuthConfig::endpoint(TokenEndpoint {
            scope: self.text("bearer.auth.scope")?,
            tls: tls.clone(),
            proxy: self.proxy()?,
            connect_timeout: self.millis(CONNECT_TIMEOUT)?,
            read_timeout: self.millis(READ_TIMEOUT)?,
            ..TokenEndpoint::new(url, client_id, client_secret)
        });
        if oauth.check().is_err() {
            return Err(ConfigError::invalid(ISSUER, "expected an https: or http: URL without credentials"));
        }

        Ok(oauth)
    }

    /// Returns a property that this `source` of bearer tokens needs.
    fn required_by_source(&mut self, key: &str, source: &str) -> Read<Value> {
        self.get(key)?
            .ok_or_else(|| ConfigError::invalid(key, format!("required by {BEARER_SOURCE}={source}")))
    }
}

fn positive_number(value: Value) -> Read<usize> {
    match value.text.parse::<usize>() {
        Ok(number @ 1..) => Ok(number),
        _ => Err(value.invalid("expected a positive number")),
    }
}

/// Parses a boolean in any letter case, but not in librdkafka's short forms such as `1`.
fn true_or_false(value: Value) -> Read<bool> {
    value.text.to_ascii_lowercase().parse().map_err(|_| value.invalid("expected true or false"))
}

/// Refuses a value for an HTTP header unless it is printable ASCII. A line break would end the header.
fn printable(value: Value) -> Read<Value> {
    let is_printable = value.text.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    if is_printable { Ok(value) } else { Err(value.invalid("expected printable ASCII on one line")) }
}

/// Parses a comma-separated list of URLs. Returns `None` if it has no URL, or an invalid one.
fn parse_servers(list: &str) -> Option<Vec<Server<'_>>> {
    let urls = list.split(',').map(str::trim).filter(|url| !url.is_empty());
    let servers = urls.map(parse_server).collect::<Option<Vec<_>>>()?;

    (!servers.is_empty()).then_some(servers)
}

/// Separates a URL from its credentials. Returns `None` if it is no plain HTTP or HTTPS URL.
fn parse_server(url: &str) -> Option<Server<'_>> {
    let (scheme, rest) = url.split_once("://")?;
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let (user_info, host) = match authority.rsplit_once('@') {
        Some((user_info, host)) => (Some(user_info), host),
        None => (None, authority),
    };
    let url = format!("{}://{host}{}", scheme.to_ascii_lowercase(), path.trim_end_matches('/'));

    // An `@` after the host would show that a password has an unescaped `/`.
    let is_plain = url.chars().all(|c| c.is_ascii_graphic() && !"@?#\"'".contains(c));
    let is_http = url.starts_with("http://") || url.starts_with("https://");

    (is_plain && is_http && !host.is_empty()).then_some(Server { url, user_info })
}
