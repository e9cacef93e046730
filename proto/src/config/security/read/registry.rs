//! Reads the settings of a schema registry.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;
use std::num::NonZeroU16;
use std::time::Duration;

use super::{Read, Reader, SecurityBuilder, Value};
use crate::config::providers::Providers;
use crate::config::security::registry::{self, PREFIX, RegistryConfig, RegistryLogin, URL};
use crate::config::{ConfigError, OAuthConfig, SaslConfig, Secret, SecurityConfig, TlsConfig, TokenEndpoint};

const BASIC: &str = "basic.auth.credentials.source";
const USER_INFO: &str = "basic.auth.user.info";
const BEARER: &str = "bearer.auth.credentials.source";
const TOKEN: &str = "bearer.auth.token";
const ISSUER: &str = "bearer.auth.issuer.endpoint.url";
const CONNECT_TIMEOUT: &str = "http.connect.timeout.ms";
const READ_TIMEOUT: &str = "http.read.timeout.ms";
const TIMEOUT: Duration = Duration::from_secs(10);

impl SecurityBuilder {
    /// Reads the registry's settings. `brokers` has the credentials that the registry may inherit.
    pub fn registry(&self, providers: &Providers, brokers: &SecurityConfig) -> Read<RegistryConfig> {
        // as in Confluent's clients, a key with the prefix overrides the same key without it
        let mut values = BTreeMap::new();
        for (key, value) in registry::names().filter_map(|key| self.registry.get_key_value(key)) {
            values.insert(key.strip_prefix(PREFIX).filter(|_| *key != URL).unwrap_or(key), value.clone());
        }
        Reader { values: &values, providers, used: BTreeSet::new() }.registry(brokers.sasl.as_ref())
    }
}

impl Reader<'_> {
    fn registry(&mut self, sasl: Option<&SaslConfig>) -> Read<RegistryConfig> {
        let list = self.get(URL)?.ok_or(ConfigError::Missing { property: URL })?;
        let urls = list.text.split(',').map(str::trim).filter(|url| !url.is_empty()).map(split_url);
        let urls = urls.collect::<Option<Vec<_>>>().filter(|urls| !urls.is_empty()).ok_or_else(|| {
            list.invalid(
                "expected URLs such as https://registry:8081, separated by commas and without quotes",
            )
        })?;
        let tls = self.registry_tls()?;
        let login = match (self.basic(urls.iter().find_map(|it| it.1), sasl)?, self.bearer(sasl, &tls)?) {
            (Some(_), Some(_)) => {
                return Err(ConfigError::invalid(
                    BEARER,
                    "set either basic or bearer authentication, not both",
                ));
            }
            (basic, bearer) => basic.or(bearer),
        };
        let mut headers = Vec::new();
        for (key, header) in [
            ("bearer.auth.logical.cluster", "target-sr-cluster"),
            ("bearer.auth.identity.pool.id", "Confluent-Identity-Pool-Id"),
        ] {
            headers.extend(self.get(key)?.map(printable).transpose()?.map(|value| (header, value.text)));
        }
        let capacity = self.get("max.schemas.per.subject")?.map(|value| {
            value
                .text
                .parse()
                .ok()
                .filter(|it| *it > 0)
                .ok_or_else(|| value.invalid("expected a positive number"))
        });
        let normalizes = self.get("normalize.schemas")?.map(|value| {
            value.text.to_ascii_lowercase().parse().map_err(|_| value.invalid("expected true or false"))
        });
        Ok(RegistryConfig {
            urls: urls.into_iter().map(|it| it.0).collect(),
            tls,
            login,
            proxy: self.proxy()?,
            headers,
            connect_timeout: self.millis(CONNECT_TIMEOUT)?.unwrap_or(TIMEOUT),
            read_timeout: self.millis(READ_TIMEOUT)?.unwrap_or(TIMEOUT),
            capacity: capacity.transpose()?.unwrap_or(1000),
            normalizes: normalizes.transpose()?.unwrap_or(false),
        })
    }

    /// Reads `schema.registry.ssl.*` like the brokers' `ssl.*`, and restores the prefix in whatever names a property.
    fn registry_tls(&mut self) -> Read<TlsConfig> {
        let mut tls = self.tls("ssl.").map_err(|error| match error {
            ConfigError::Invalid { property, reason } => ConfigError::invalid(
                &format!("{PREFIX}{property}"),
                reason.replace(" ssl.", &format!(" {PREFIX}ssl.")),
            ),
            other => other,
        })?;
        tls.prefix = "schema.registry.ssl.";
        for store in
            [&mut tls.truststore, &mut tls.keystore, &mut tls.certificate_chain].into_iter().flatten()
        {
            let prefixed = registry::names().find(|name| name.strip_prefix(PREFIX) == Some(store.setting));
            store.setting = prefixed.unwrap_or(store.setting);
        }
        Ok(tls)
    }

    /// Reads the property of Confluent's Python client, or the two of its Java client.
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
        let port = self.text("proxy.port")?.and_then(|port| port.parse::<NonZeroU16>().ok());
        let port = port
            .ok_or_else(|| ConfigError::invalid("proxy.port", "proxy.host needs a port from 1 to 65535"))?;
        Ok(Some(format!("http://{host}:{port}").into()))
    }

    fn basic(&mut self, in_url: Option<&str>, sasl: Option<&SaslConfig>) -> Read<Option<RegistryLogin>> {
        let in_url = in_url.map(|it| RegistryLogin::EscapedBasic(it.into()));
        let source = self.text(BASIC)?.unwrap_or_default().to_ascii_uppercase();
        let user_info = match (&*source, sasl) {
            ("URL", _) => return Ok(in_url),
            ("", _) if self.get(USER_INFO)?.is_none() => return Ok(in_url),
            ("" | "USER_INFO", _) => {
                let given = self.get(USER_INFO)?.filter(|it| it.text.contains(':'));
                given.ok_or_else(|| ConfigError::invalid(USER_INFO, "expected user:password"))?.secret()?
            }
            (
                "SASL_INHERIT",
                Some(SaslConfig::Plain(user) | SaslConfig::ScramSha256(user) | SaslConfig::ScramSha512(user)),
            ) => format!("{}:{}", user.username, user.password.expose()).into(),
            _ => {
                let why =
                    "expected URL or USER_INFO, or SASL_INHERIT if the brokers' mechanism is PLAIN or SCRAM";
                return Err(ConfigError::invalid(BASIC, why));
            }
        };
        Ok(Some(RegistryLogin::Basic(user_info)))
    }

    fn bearer(&mut self, sasl: Option<&SaslConfig>, tls: &TlsConfig) -> Read<Option<RegistryLogin>> {
        let source = match self.text(BEARER)? {
            Some(source) => source.to_ascii_uppercase(),
            None if self.get(TOKEN)?.is_some() => "STATIC_TOKEN".to_owned(),
            None if self.get(ISSUER)?.is_some() => "OAUTHBEARER".to_owned(),
            None => return Ok(None),
        };
        let mut required = |key| {
            self.get(key)?.ok_or_else(|| ConfigError::invalid(key, format!("required by {BEARER}={source}")))
        };
        Ok(Some(match (&*source, sasl) {
            ("STATIC_TOKEN", _) => RegistryLogin::Token(printable(required(TOKEN)?)?.secret()?),
            ("OAUTHBEARER", _) => {
                let (url, id) = (required(ISSUER)?.text, required("bearer.auth.client.id")?.text);
                let endpoint = TokenEndpoint::new(url, id, required("bearer.auth.client.secret")?.secret()?);
                let oauth = OAuthConfig::endpoint(TokenEndpoint {
                    scope: self.text("bearer.auth.scope")?,
                    tls: tls.clone(),
                    proxy: self.proxy()?,
                    connect_timeout: self.millis(CONNECT_TIMEOUT)?,
                    read_timeout: self.millis(READ_TIMEOUT)?,
                    ..endpoint
                });
                let why = "expected an https: or http: URL without credentials";
                oauth.check().map_err(|_| ConfigError::invalid(ISSUER, why))?;
                RegistryLogin::OAuth(oauth, ISSUER)
            }
            ("SASL_OAUTHBEARER_INHERIT", Some(SaslConfig::OAuthBearer(oauth))) => {
                RegistryLogin::OAuth(oauth.clone(), super::super::oauth::URL)
            }
            _ => {
                let why = "expected STATIC_TOKEN or OAUTHBEARER, or SASL_OAUTHBEARER_INHERIT if the brokers' mechanism \
                           is OAUTHBEARER";
                return Err(ConfigError::invalid(BEARER, why));
            }
        }))
    }
}

/// Refuses a value that could end its header.
fn printable(value: Value) -> Read<Value> {
    match value.text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        true => Ok(value),
        false => Err(value.invalid("expected printable ASCII on one line")),
    }
}

/// Separates a URL from its credentials. An `@` after the host would show that a password has an unescaped `/`.
fn split_url(url: &str) -> Option<(String, Option<&str>)> {
    let (scheme, rest) = url.split_once("://")?;
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let (user_info, host) =
        authority.rsplit_once('@').map_or((None, authority), |(user, host)| (Some(user), host));
    let url = format!("{}://{host}{}", scheme.to_ascii_lowercase(), path.trim_end_matches('/'));
    let is_plain = url.chars().all(|c| c.is_ascii_graphic() && !"@?#\"'".contains(c));
    let is_http = url.starts_with("http://") || url.starts_with("https://");
    (is_plain && is_http && !host.is_empty()).then_some((url, user_info))
}
