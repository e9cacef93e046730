//! Reads the settings of OAUTHBEARER.

use std::collections::BTreeMap;
use std::time::Duration;

use super::login::{Entry, credentials};
use super::{Read, Reader};
use crate::collections::CollectTree;
use crate::config::security::keys::{self, LOGIN_HANDLER, RESTRICTED_OAUTH, STRIMZI_HANDLER, USE_CALLBACK};
use crate::config::security::oauth::ENDPOINT_PROPERTY;
use crate::config::{ConfigError, OAuthConfig, TlsConfig, TokenEndpoint, TokenSource};

/// The JAAS options of Strimzi's login handler without their `oauth.`, and Kafka's names for them. A name may
/// be the start of a longer one: `oauth.ssl.protocol` becomes `ssl.protocol`.
const STRIMZI_OPTIONS: [(&str, &str); 5] = [
    ("client.id", "clientId"),
    ("client.secret", "clientSecret"),
    ("scope", "scope"),
    ("ssl.", "ssl."),
    ("sasl.extension.", "extension_"),
];
/// The options with which Strimzi's login handler does not use the client credentials grant with a secret.
const STRIMZI_GRANTS: &str = "oauth.access.token oauth.refresh.token oauth.refresh.token.location \
    oauth.password.grant.username oauth.client.assertion oauth.client.assertion.location";

/// The default of `unsecuredLoginLifetimeSeconds`, as in Kafka's `OAuthBearerUnsecuredLoginCallbackHandler`.
const UNSECURED_LIFETIME_SECONDS: u32 = 3600;

impl Reader<'_> {
    /// Reads the source of tokens and the SASL extensions. Without the URL of an endpoint or a file, the
    /// tokens are unsigned.
    pub(super) fn oauth(&mut self, mut entry: Entry) -> Read<OAuthConfig> {
        self.check_restricted(RESTRICTED_OAUTH)?;

        let is_strimzi = self.text(LOGIN_HANDLER)?.is_some_and(|class| class.ends_with(STRIMZI_HANDLER));
        let strimzi_url = if is_strimzi { translate_strimzi(&mut entry)? } else { None };

        let url = self.text(ENDPOINT_PROPERTY)?.or(strimzi_url);
        let extension_prefix = if url.is_some() { "extension_" } else { "unsecuredLoginExtension_" };
        let source = match url {
            Some(url) => match url.strip_prefix("file://").or(url.strip_prefix("file:")) {
                Some(path) => TokenSource::File(path.into()),
                None => TokenSource::Endpoint(Box::new(self.endpoint(url, &entry, is_strimzi)?)),
            },
            None => unsecured(&entry)?,
        };
        let extensions = self.extensions(&entry, extension_prefix)?;

        Ok(OAuthConfig { source, extensions })
    }

    /// Reads the SASL extensions: the JAAS options with `prefix`, and then `sasl.oauthbearer.extensions`.
    fn extensions(&mut self, entry: &Entry, prefix: &str) -> Read<BTreeMap<String, String>> {
        let mut extensions: BTreeMap<String, String> =
            entry.prefixed(prefix).map(|(name, text)| (name.into(), text.into())).collect_tree();

        if let Some(list) = self.get("sasl.oauthbearer.extensions")? {
            for pair in list.text.split(',') {
                let Some((name, text)) = pair.trim().split_once('=') else {
                    return Err(list.invalid("expected name=value,name=value"));
                };
                extensions.insert(name.into(), text.into());
            }
        }

        Ok(extensions)
    }

    fn endpoint(&mut self, url: String, entry: &Entry, is_strimzi: bool) -> Read<TokenEndpoint> {
        const ID: &str = "sasl.oauthbearer.client.credentials.client.id";
        const SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";

        let client_id = self.get(ID)?.or(entry.get("clientId"));
        let client_secret = self.get(SECRET)?.or(entry.get("clientSecret"));
        let Some(client) = credentials(client_id, client_secret)? else {
            return Err(entry.lacks(&format!(
                "the token endpoint needs the options clientId and clientSecret, or {ID} and {SECRET}"
            )));
        };

        Ok(TokenEndpoint {
            url,
            client_id: client.username,
            client_secret: client.password,
            scope: self.text("sasl.oauthbearer.scope")?.or(entry.text("scope")),
            audience: if is_strimzi { entry.text("oauth.audience") } else { None },
            urlencode: self.flag("sasl.oauthbearer.header.urlencode")?.unwrap_or(is_strimzi),
            tls: self.endpoint_tls(entry)?,
            connect_timeout: self.millis("sasl.login.connect.timeout.ms")?,
            read_timeout: self.millis("sasl.login.read.timeout.ms")?,
            proxy: self.text("troupe.sasl.oauthbearer.proxy")?.map(Into::into),
        })
    }

    /// Reads the `ssl.*` options of the JAAS entry like properties. `https.ca.*` replace their trust store.
    fn endpoint_tls(&mut self, entry: &Entry) -> Read<TlsConfig> {
        let values = keys::names()
            .filter_map(|key| Some((key, entry.options.get(key)?.as_str().into())))
            .collect_tree();
        let mut option_reader = Reader::new(&values, self.providers);

        let mut tls = option_reader.tls("ssl.").map_err(|error| entry.invalid(error.to_string()))?;
        tls.prefix = "the JAAS option ssl.";
        tls.truststore = self.store("https.ca.location", "https.ca.pem")?.or(tls.truststore);

        Ok(tls)
    }
}

/// Adds Kafka's names for the options of Strimzi's login handler. Returns the URL of the tokens, if an option
/// has it.
fn translate_strimzi(entry: &mut Entry) -> Read<Option<String>> {
    if let Some(option) = unsupported_strimzi_option(entry) {
        let why = format!("the option {option} is not supported, so remove it: {USE_CALLBACK}");
        return Err(entry.invalid(why));
    }

    for (name, text) in entry.options.clone() {
        if let Some(kafka_name) = kafka_name_of(&name) {
            entry.options.insert(kafka_name, text);
        }
    }

    let file = entry.text("oauth.access.token.location").map(|path| format!("file:{path}"));
    Ok(file.or(entry.text("oauth.token.endpoint.uri")))
}

/// The first option that asks Strimzi's login handler for a grant other than `client_credentials`.
fn unsupported_strimzi_option(entry: &Entry) -> Option<&'static str> {
    const GRANT_TYPE: &str = "oauth.client.credentials.grant.type";

    let of_other_grant = STRIMZI_GRANTS.split_whitespace().find(|option| entry.text(option).is_some());
    let has_other_type = entry.text(GRANT_TYPE).is_some_and(|grant| grant != "client_credentials");

    of_other_grant.or(has_other_type.then_some(GRANT_TYPE))
}

/// Kafka's name for an option of Strimzi's login handler, such as `clientId` for `oauth.client.id`.
fn kafka_name_of(option: &str) -> Option<String> {
    let name = option.strip_prefix("oauth.")?;

    STRIMZI_OPTIONS.into_iter().find_map(|(strimzi_prefix, kafka_prefix)| {
        let rest = name.strip_prefix(strimzi_prefix)?;
        Some(format!("{kafka_prefix}{rest}"))
    })
}

/// Reads the options of Kafka's login handler for unsigned tokens.
fn unsecured(entry: &Entry) -> Read<TokenSource> {
    let claims = unsecured_claims(entry)?;

    // Without a principal, the user probably wants real tokens and has left out their endpoint.
    let principal_claim = entry.text("unsecuredLoginPrincipalClaimName");
    if !claims.contains_key(principal_claim.as_deref().unwrap_or("sub")) {
        return Err(ConfigError::invalid(
            ENDPOINT_PROPERTY,
            "OAUTHBEARER needs a token endpoint in this property, or OAuthConfig::callback",
        ));
    }
    if claims.contains_key("iat") || claims.contains_key("exp") {
        return Err(entry.invalid("the claims iat and exp cannot be set; use unsecuredLoginLifetimeSeconds"));
    }

    let seconds = match entry.get("unsecuredLoginLifetimeSeconds") {
        Some(value) => value.parse("a number in unsecuredLoginLifetimeSeconds")?,
        None => UNSECURED_LIFETIME_SECONDS,
    };

    let claims = serde_json::Value::Object(claims).to_string();
    Ok(TokenSource::Unsecured { claims, lifetime: Duration::from_secs(seconds.into()) })
}

/// Reads the claims of unsigned tokens, which are strings, numbers or lists of strings.
fn unsecured_claims(entry: &Entry) -> Read<serde_json::Map<String, serde_json::Value>> {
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
        // The first character is the separator, as in `|read|write`.
        let items = match text.chars().next() {
            Some(separator) => text.split(separator).skip(1).collect(),
            None => serde_json::Value::Array(Vec::new()),
        };
        claims.insert(name.into(), items);
    }

    Ok(claims)
}
