//! Reads `sasl.*` and JAAS entries.

use std::collections::BTreeMap;

use super::{Read, Reader, Value};
use crate::config::providers::read_file;
use crate::config::security::jaas;
use crate::config::security::keys::{JAAS_FILE, RESTRICTED_SASL};
use crate::config::{ConfigError, Credentials, KerberosConfig, SaslConfig};

const JAAS: &str = "sasl.jaas.config";
const MECHANISM: &str = "sasl.mechanism";

/// The kinds of login module.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Module {
    Password,
    OAuth,
    Kerberos,
}

const MODULES: [(&str, Module); 5] = [
    ("org.apache.kafka.common.security.plain.PlainLoginModule", Module::Password),
    ("org.apache.kafka.common.security.scram.ScramLoginModule", Module::Password),
    ("org.apache.zookeeper.server.auth.DigestLoginModule", Module::Password),
    ("org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule", Module::OAuth),
    ("com.sun.security.auth.module.Krb5LoginModule", Module::Kerberos),
];

/// A JAAS entry and the property that supplied it. Without an entry there is no module and no option.
pub(super) struct Entry {
    pub key: &'static str,
    pub module: Option<Module>,
    pub options: BTreeMap<String, String>,
}

impl Entry {
    pub fn get(&self, option: &str) -> Option<Value> {
        self.text(option).map(|text| Value { key: self.key, text })
    }

    pub fn text(&self, option: &str) -> Option<String> {
        self.options.get(option).filter(|text| !text.is_empty()).cloned()
    }

    /// As in Java, any value but `true` is false.
    fn flag(&self, option: &str) -> bool {
        self.options.get(option).is_some_and(|text| text.eq_ignore_ascii_case("true"))
    }

    /// The options that start with `prefix`, without it.
    pub fn prefixed(&self, prefix: &str) -> impl Iterator<Item = (&str, &str)> {
        self.options.iter().filter_map(move |(name, text)| Some((name.strip_prefix(prefix)?, text.as_str())))
    }

    pub fn invalid(&self, why: impl Into<String>) -> ConfigError {
        ConfigError::invalid(self.key, why)
    }

    /// The error for missing credentials. Without an entry, they may be in a JAAS file that only Java is told about.
    pub fn lacks(&self, why: &str) -> ConfigError {
        let file = format!(
            "; to use the KafkaClient section of a JAAS file, add the property {JAAS_FILE}=FILE (KAFKA_OPTS is not read)"
        );
        self.invalid(format!("{why}{}", if self.module.is_none() { &file } else { "" }))
    }

    /// Reads the options of `Krb5LoginModule`. `keytab` overrides them.
    fn kerberos(&self, service_name: String, keytab: Option<String>) -> Read<KerberosConfig> {
        let use_keytab = keytab.is_some() || self.flag("useKeyTab");
        let use_ticket_cache = self.flag("useTicketCache") || (self.module.is_none() && !use_keytab);
        if !use_keytab && !use_ticket_cache {
            return Err(
                self.invalid("set useKeyTab=true or useTicketCache=true; Troupe cannot ask for a password")
            );
        }
        let keytab = keytab.or(self.text("keyTab")).filter(|_| use_keytab);
        Ok(KerberosConfig {
            service_name,
            principal: self.text("principal"),
            use_ticket_cache,
            ticket_cache: self.text("ticketCache"),
            use_keytab,
            keytab: keytab.map(|path| path.trim_start_matches("file:").trim_start_matches("FILE:").into()),
        })
    }
}

/// Returns credentials if both parts are given.
pub(super) fn credentials(username: Option<Value>, password: Option<Value>) -> Read<Option<Credentials>> {
    let Some((username, password)) = username.zip(password) else { return Ok(None) };
    Ok(Some(Credentials::new(password.key, username.text, password.secret()?)))
}

impl Reader<'_> {
    pub(super) fn sasl(&mut self) -> Read<SaslConfig> {
        let given = self.get(MECHANISM)?;
        let is_default = given.is_none();
        let mechanism = given.unwrap_or(Value { key: MECHANISM, text: "GSSAPI".to_owned() });
        let name = mechanism.text.to_ascii_uppercase();
        let module = match name.as_str() {
            "PLAIN" | "SCRAM-SHA-256" | "SCRAM-SHA-512" => Module::Password,
            "OAUTHBEARER" => Module::OAuth,
            "GSSAPI" => Module::Kerberos,
            "AWS_MSK_IAM" => return Err(mechanism.invalid("Amazon MSK also accepts IAM through OAUTHBEARER; use OAuthConfig::callback as in the package examples/msk_iam")),
            _ => {
                return Err(
                    mechanism.invalid("expected PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI")
                );
            }
        };
        self.refuse(RESTRICTED_SASL)?;
        let entry = self.entry(JAAS, "KafkaClient")?;
        let implied = (is_default && self.values.contains_key("sasl.password")).then_some(Module::Password);
        if entry.module.or(implied).is_some_and(|found| found != module) {
            let default = if is_default { " (the default)" } else { "" };
            return Err(mechanism
                .invalid(format!("{name}{default} does not match the login module or the credentials")));
        }
        match module {
            Module::Password => self.password(&name, &entry),
            Module::OAuth => self.oauth(entry).map(SaslConfig::OAuthBearer),
            Module::Kerberos => {
                let service = self.text("sasl.kerberos.service.name")?.or(entry.text("serviceName"));
                let mut config =
                    entry.kerberos(service.unwrap_or("kafka".into()), self.text("sasl.kerberos.keytab")?)?;
                config.principal = self.text("sasl.kerberos.principal")?.or(config.principal);
                Ok(SaslConfig::Gssapi(config))
            }
        }
    }

    fn password(&mut self, mechanism: &str, entry: &Entry) -> Read<SaslConfig> {
        let username = self.get("sasl.username")?.or(entry.get("username"));
        let password = self.get("sasl.password")?.or(entry.get("password"));
        let credentials = credentials(username, password)?.ok_or_else(|| {
            entry.lacks(&format!(
                "{mechanism} needs the options username and password, or sasl.username and sasl.password"
            ))
        })?;
        if entry.flag("tokenauth") {
            return Err(entry.invalid("delegation tokens (tokenauth) are not supported; use a SCRAM user"));
        }
        Ok(match mechanism {
            "PLAIN" => SaslConfig::Plain(credentials),
            "SCRAM-SHA-256" => SaslConfig::ScramSha256(credentials),
            _ => SaslConfig::ScramSha512(credentials),
        })
    }

    /// Reads the JAAS entry in the property `key`, or else in a section of the JAAS file.
    pub(super) fn entry(&mut self, key: &'static str, section: &str) -> Read<Entry> {
        let found = if let Some(value) = self.get(key)? {
            Some((jaas::parse(&value.text).map_err(|why| value.invalid(why))?, value))
        } else if let Some(file) = self.get(JAAS_FILE)? {
            let text = read_file(file.text.as_ref()).map_err(|why| file.invalid(why))?;
            let login =
                jaas::section(&text, section).map_err(|why| file.invalid(format!("{section}: {why}")))?;
            if login.iter().flat_map(|login| login.options.values()).any(|text| text.contains("${")) {
                return Err(
                    file.invalid(format!("{section}: ${{...}} is not expanded in a JAAS file; use {key}"))
                );
            }
            login.zip(Some(file))
        } else {
            None
        };
        let Some((login, value)) = found else {
            return Ok(Entry { key, module: None, options: BTreeMap::new() });
        };
        // shaded clients put a prefix before the package
        let (_, module) = MODULES.iter().find(|(class, _)| login.class.ends_with(class)).ok_or_else(|| {
            let class = if login.class.ends_with("LoginModule") { &login.class } else { "the login module" };
            value.invalid(format!(
                "{class} is not supported: Troupe cannot load Java classes; use the full name of PlainLoginModule, \
                 ScramLoginModule, OAuthBearerLoginModule, Krb5LoginModule or DigestLoginModule"
            ))
        })?;
        Ok(Entry { key: value.key, module: Some(*module), options: login.options })
    }
}
