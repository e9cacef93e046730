//! Reads the settings of OAUTHBEARER.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::login::{Entry, credentials};
use super::{Read, Reader};
use crate::collections::CollectTree;
use crate::config::security::keys::{self, LOGIN_HANDLER, RESTRICTED_OAUTH, STRIMZI_HANDLER, USE_CALLBACK};
use crate::config::security::oauth::URL;
use crate::config::{ConfigError, OAuthConfig, TlsConfig, TokenEndpoint, TokenSource};

/// The JAAS options of Strimzi's login handler after their `oauth.`, and Kafka's names for them. Both are prefixes.
const STRIMZI_OPTIONS: [(&str, &str); 5] = [
    ("client.id", "clientId"),
    ("client.secret", "clientSecret"),
    ("scope", "scope"),
    ("ssl.", "ssl."),
    ("sasl.extension.", "extension_"),
];
/// The options with which Strimzi's login handler uses another grant.
const STRIMZI_GRANTS: &str = "oauth.access.token oauth.refresh.token oauth.refresh.token.location \
    oauth.password.grant.username oauth.client.assertion oauth.client.assertion.location";

impl Reader<'_> {
    pub(super) fn oauth(&mut self, mut entry: Entry) -> Read<OAuthConfig> {
        self.refuse(RESTRICTED_OAUTH)?;
        let is_strimzi = self.text(LOGIN_HANDLER)?.is_some_and(|class| class.ends_with(STRIMZI_HANDLER));
        let url = if is_strimzi { translate_strimzi(&mut entry)? } else { None };
        let entry = &entry;
        let (source, prefix) = match self.text(URL)?.or(url) {
            Some(url) => match url.strip_prefix("file://").or(url.strip_prefix("file:")) {
                Some(path) => (TokenSource::File(path.into()), "extension_"),
                None => {
                    (TokenSource::Endpoint(Box::new(self.endpoint(url, entry, is_strimzi)?)), "extension_")
                }
            },
            None => (unsecured(entry)?, "unsecuredLoginExtension_"),
        };
        let mut extensions: BTreeMap<String, String> =
            entry.prefixed(prefix).map(|(name, text)| (name.into(), text.into())).collect_tree();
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

    fn endpoint(&mut self, url: String, entry: &Entry, is_strimzi: bool) -> Read<TokenEndpoint> {
        const ID: &str = "sasl.oauthbearer.client.credentials.client.id";
        const SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";
        let client = credentials(
            self.get(ID)?.or(entry.get("clientId")),
            self.get(SECRET)?.or(entry.get("clientSecret")),
        )?;
        let client = client.ok_or_else(|| {
            entry.lacks(&format!(
                "the token endpoint needs the options clientId and clientSecret, or {ID} and {SECRET}"
            ))
        })?;
        Ok(TokenEndpoint {
            url,
            client_id: client.username,
            client_secret: client.password,
            scope: self.text("sasl.oauthbearer.scope")?.or(entry.text("scope")),
            audience: entry.text("oauth.audience").filter(|_| is_strimzi),
            urlencode: self.flag("sasl.oauthbearer.header.urlencode")?.unwrap_or(is_strimzi),
            tls: self.endpoint_tls(entry)?,
            connect_timeout: self.millis("sasl.login.connect.timeout.ms")?,
            read_timeout: self.millis("sasl.login.read.timeout.ms")?,
            proxy: self.text("troupe.sasl.oauthbearer.proxy")?.map(Into::into),
        })
    }

    /// As in Java, a timeout of zero is no timeout.
    pub(super) fn millis(&mut self, key: &str) -> Read<Option<Duration>> {
        let time = self.get(key)?.map(|value| value.parse::<Duration>("milliseconds")).transpose()?;
        Ok(time.filter(|time| !time.is_zero()))
    }

    fn endpoint_tls(&mut self, entry: &Entry) -> Read<TlsConfig> {
        let values = keys::names()
            .filter_map(|key| Some((key, entry.options.get(key)?.as_str().into())))
            .collect_tree();
        let mut options = Reader { values: &values, providers: self.providers, used: BTreeSet::new() };
        let mut tls = options.tls("ssl.").map_err(|error| entry.invalid(error.to_string()))?;
        tls.prefix = "the JAAS option ssl.";
        tls.truststore = self.store("https.ca.location", "https.ca.pem")?.or(tls.truststore);
        Ok(tls)
    }
}

/// Adds Kafka's names for the options of Strimzi's login handler. Returns the URL of the tokens, if an option has it.
fn translate_strimzi(entry: &mut Entry) -> Read<Option<String>> {
    const GRANT: &str = "oauth.client.credentials.grant.type";
    let renamed = entry.text(GRANT).filter(|grant| grant != "client_credentials").map(|_| GRANT);
    if let Some(option) = STRIMZI_GRANTS.split_whitespace().find(|it| entry.text(it).is_some()).or(renamed) {
        return Err(
            entry.invalid(format!("the option {option} is not supported, so remove it: {USE_CALLBACK}"))
        );
    }
    for (name, text) in entry.options.clone() {
        let translate = |(strimzi, kafka)| {
            Some(format!("{kafka}{}", name.strip_prefix("oauth.")?.strip_prefix(strimzi)?))
        };
        entry.options.extend(STRIMZI_OPTIONS.into_iter().find_map(translate).zip(Some(text)));
    }
    let file = entry.text("oauth.access.token.location").map(|path| format!("file:{path}"));
    Ok(file.or(entry.text("oauth.token.endpoint.uri")))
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
            "OAUTHBEARER needs a token endpoint in this property, or OAuthConfig::callback",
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
