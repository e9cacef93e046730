//! Reads the settings of OAUTHBEARER.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::login::{Entry, credentials};
use super::{Read, Reader};
use crate::config::security::keys::{self, RESTRICTED_OAUTH};
use crate::config::security::oauth::URL;
use crate::config::{ConfigError, OAuthConfig, TlsConfig, TokenEndpoint, TokenSource};

impl Reader<'_> {
    pub(super) fn oauth(&mut self, entry: &Entry) -> Read<OAuthConfig> {
        self.refuse(RESTRICTED_OAUTH)?;
        let (source, prefix) = match self.text(URL)? {
            Some(url) => match url.strip_prefix("file://").or(url.strip_prefix("file:")) {
                Some(path) => (TokenSource::File(path.into()), "extension_"),
                None => (TokenSource::Endpoint(Box::new(self.endpoint(url, entry)?)), "extension_"),
            },
            None => (unsecured(entry)?, "unsecuredLoginExtension_"),
        };
        let mut extensions: BTreeMap<String, String> =
            entry.prefixed(prefix).map(|(name, text)| (name.into(), text.into())).collect();
        if let Some(list) = self.get("sasl.oauthbearer.extensions")? {
            for pair in list.text.split(',') {
                let (name, text) = pair
                    .trim()
                    .split_once('=')
                    .ok_or_else(|| list.invalid("expected name=value,name=value"))?;
                extensions.insert(name.into(), text.into());
            }
        }
        Ok(OAuthConfig { source, extensions })
    }

    fn endpoint(&mut self, url: String, entry: &Entry) -> Read<TokenEndpoint> {
        const ID: &str = "sasl.oauthbearer.client.credentials.client.id";
        const SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";
        let client = credentials(
            self.get(ID)?.or(entry.get("clientId")),
            self.get(SECRET)?.or(entry.get("clientSecret")),
        )?;
        let client = client.ok_or_else(|| {
            entry.invalid(format!(
                "the token endpoint needs the options clientId and clientSecret, or {ID} and {SECRET}"
            ))
        })?;
        Ok(TokenEndpoint {
            url,
            client_id: client.username,
            client_secret: client.password,
            scope: self.text("sasl.oauthbearer.scope")?.or(entry.text("scope")),
            urlencode: self.flag("sasl.oauthbearer.header.urlencode")?.unwrap_or(false),
            tls: self.endpoint_tls(entry)?,
            connect_timeout: self.millis("sasl.login.connect.timeout.ms")?,
            read_timeout: self.millis("sasl.login.read.timeout.ms")?,
        })
    }

    /// As in Java, a timeout of zero is no timeout.
    fn millis(&mut self, key: &str) -> Read<Option<Duration>> {
        let time = self.get(key)?.map(|value| value.parse::<Duration>("milliseconds")).transpose()?;
        Ok(time.filter(|time| !time.is_zero()))
    }

    fn endpoint_tls(&mut self, entry: &Entry) -> Read<TlsConfig> {
        let values =
            keys::names().filter_map(|key| Some((key, entry.options.get(key)?.as_str().into()))).collect();
        let mut options = Reader { values: &values, providers: self.providers, used: BTreeSet::new() };
        let mut tls = options.tls("ssl.").map_err(|error| entry.invalid(error.to_string()))?;
        tls.prefix = "the JAAS option ssl.";
        tls.truststore = self.store("https.ca.location", "https.ca.pem")?.or(tls.truststore);
        Ok(tls)
    }
}

/// Reads the options of Kafka's login handler for unsigned tokens.
fn unsecured(entry: &Entry) -> Read<TokenSource> {
    let mut claims = serde_json::Map::new();
    for (name, text) in entry.prefixed("unsecuredLoginStringClaim_") {
        claims.insert(name.into(), text.into());
    }
    for (name, text) in entry.prefixed("unsecuredLoginNumberClaim_") {
        let number =
            text.parse().map_err(|_| entry.invalid("an unsecuredLoginNumberClaim option is not a number"))?;
        claims.insert(name.into(), serde_json::Value::Number(number));
    }
    for (name, text) in entry.prefixed("unsecuredLoginListClaim_") {
        // the first character is the separator
        let items = text.chars().take(1).flat_map(|separator| text.split(separator).skip(1));
        claims.insert(name.into(), items.collect());
    }
    if !claims.contains_key(entry.text("unsecuredLoginPrincipalClaimName").as_deref().unwrap_or("sub")) {
        return Err(ConfigError::invalid(
            URL,
            "OAUTHBEARER needs a token endpoint, or OAuthConfig::callback",
        ));
    }
    if claims.contains_key("iat") || claims.contains_key("exp") {
        return Err(entry.invalid("the claims iat and exp cannot be set; use unsecuredLoginLifetimeSeconds"));
    }
    let seconds = entry.get("unsecuredLoginLifetimeSeconds");
    let seconds: u32 =
        seconds.map_or(Ok(3600), |it| it.parse("a number in unsecuredLoginLifetimeSeconds"))?;
    let claims = serde_json::Value::Object(claims).to_string();
    Ok(TokenSource::Unsecured { claims, lifetime: Duration::from_secs(seconds.into()) })
}
