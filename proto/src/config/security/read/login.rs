//! Reads `sasl.*` and JAAS entries.

use std::collections::BTreeMap;

use super::{Read, Reader, Value};
use crate::config::providers::read_file;
use crate::config::security::jaas::{self, Login};
use crate::config::security::keys::{JAAS_FILE, RESTRICTED_SASL};
use crate::config::{ConfigError, Credentials, KerberosConfig, SaslConfig};

const JAAS_CONFIG: &str = "sasl.jaas.config";
const MECHANISM: &str = "sasl.mechanism";

/// The kinds of login module.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Module {
    Password,
    OAuth,
    Kerberos,
}

/// The supported login modules by their Java classes.
const MODULES: [(&str, Module); 5] = [
    ("org.apache.kafka.common.security.plain.PlainLoginModule", Module::Password),
    ("org.apache.kafka.common.security.scram.ScramLoginModule", Module::Password),
    ("org.apache.zookeeper.server.auth.DigestLoginModule", Module::Password),
    ("org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule", Module::OAuth),
    ("com.sun.security.auth.module.Krb5LoginModule", Module::Kerberos),
];

/// A JAAS entry and the property that supplied it. If the user gave no entry, `module` is `None`, `options`
/// is empty, and `key` is the property that could have supplied one.
pub(super) struct Entry {
    pub key: &'static str,
    pub module: Option<Module>,
    pub options: BTreeMap<String, String>,
}

impl Entry {
    /// The entry that the property `key` has supplied. Fails if its login module is not supported.
    fn new(key: &'static str, login: Login) -> Read<Self> {
        // Shaded clients put a prefix before the package.
        if let Some((_, module)) = MODULES.iter().find(|(class, _)| login.class.ends_with(class)) {
            return Ok(Self { key, module: Some(*module), options: login.options });
        }

        // A text that does not look like a login module may be part of a password.
        let class = if login.class.ends_with("LoginModule") { &login.class } else { "the login module" };
        let why = format!(
            "{class} is not supported: Troupe cannot load Java classes; use the full name of \
             PlainLoginModule, ScramLoginModule, OAuthBearerLoginModule, Krb5LoginModule or \
             DigestLoginModule"
        );

        Err(ConfigError::invalid(key, why))
    }

    /// Returns an option unless it is empty, as a value of the property that supplied the entry.
    pub fn get(&self, option: &str) -> Option<Value> {
        self.text(option).map(|text| Value { key: self.key, text })
    }

    /// Returns the text of an option unless it is empty.
    pub fn text(&self, option: &str) -> Option<String> {
        self.options.get(option).filter(|text| !text.is_empty()).cloned()
    }

    /// Returns a boolean option. As in Java, any value but `true` is false.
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

    /// The error for missing credentials. Without an entry, they may be in a JAAS file that only Java is told
    /// about.
    pub fn lacks(&self, why: &str) -> ConfigError {
        if self.module.is_some() {
            return self.invalid(why);
        }

        self.invalid(format!(
            "{why}; to use the KafkaClient section of a JAAS file, add the property {JAAS_FILE}=FILE \
             (KAFKA_OPTS is not read)"
        ))
    }

    /// Reads the options of `Krb5LoginModule`. `keytab` overrides them.
    fn kerberos(&self, service_name: String, keytab: Option<String>) -> Read<KerberosConfig> {
        let use_keytab = keytab.is_some() || self.flag("useKeyTab");
        // Without a JAAS entry and a keytab, the default ticket cache applies.
        let use_ticket_cache = self.flag("useTicketCache") || (self.module.is_none() && !use_keytab);
        if !use_keytab && !use_ticket_cache {
            return Err(
                self.invalid("set useKeyTab=true or useTicketCache=true; Troupe cannot ask for a password")
            );
        }

        let keytab = if use_keytab { keytab.or(self.text("keyTab")) } else { None };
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
    /// Reads the mechanism for brokers, and the credentials that it needs.
    pub(super) fn sasl(&mut self) -> Read<SaslConfig> {
        let given = self.get(MECHANISM)?;
        let is_default = given.is_none();
        let mechanism = given.unwrap_or(Value { key: MECHANISM, text: "GSSAPI".to_owned() });
        let name = mechanism.text.to_ascii_uppercase();
        let needed_module = module_of_mechanism(&name).map_err(|why| mechanism.invalid(why))?;

        self.check_restricted(RESTRICTED_SASL)?;
        let entry = self.entry(JAAS_CONFIG, "KafkaClient")?;

        // A password beside the default, GSSAPI, suggests that the user has forgotten the mechanism.
        let has_stray_password = is_default && self.values.contains_key("sasl.password");
        let found_module = entry.module.or(has_stray_password.then_some(Module::Password));
        if found_module.is_some_and(|found| found != needed_module) {
            let default = if is_default { " (the default)" } else { "" };
            let why = format!("{name}{default} does not match the login module or the credentials");
            return Err(mechanism.invalid(why));
        }

        match needed_module {
            Module::Password => self.password(&name, &entry),
            Module::OAuth => self.oauth(entry).map(SaslConfig::OAuthBearer),
            Module::Kerberos => self.kerberos(&entry).map(SaslConfig::Gssapi),
        }
    }

    /// Reads `sasl.kerberos.*`, which override the options of the JAAS entry.
    fn kerberos(&mut self, entry: &Entry) -> Read<KerberosConfig> {
        let service_name = self.text("sasl.kerberos.service.name")?.or(entry.text("serviceName"));
        let keytab = self.text("sasl.kerberos.keytab")?;

        let mut config = entry.kerberos(service_name.unwrap_or("kafka".into()), keytab)?;
        config.principal = self.text("sasl.kerberos.principal")?.or(config.principal);

        Ok(config)
    }

    /// Reads the credentials for PLAIN or SCRAM. `mechanism` is in upper case.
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
        if let Some(inline) = self.get(key)? {
            let login = jaas::parse(&inline.text).map_err(|why| inline.invalid(why))?;
            return Entry::new(inline.key, login);
        }

        if let Some(file) = self.get(JAAS_FILE)?
            && let Some(login) = read_section(&file, section, key)?
        {
            return Entry::new(file.key, login);
        }

        Ok(Entry { key, module: None, options: BTreeMap::new() })
    }
}

/// The kind of login module that a mechanism, named in upper case, needs.
fn module_of_mechanism(name: &str) -> Result<Module, &'static str> {
    match name {
        "PLAIN" | "SCRAM-SHA-256" | "SCRAM-SHA-512" => Ok(Module::Password),
        "OAUTHBEARER" => Ok(Module::OAuth),
        "GSSAPI" => Ok(Module::Kerberos),
        "AWS_MSK_IAM" => Err(
            "Amazon MSK also accepts IAM through OAUTHBEARER; use OAuthConfig::callback as in the package \
             examples/msk_iam",
        ),
        _ => Err("expected PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI"),
    }
}

/// Reads a section of the JAAS file at the path in `file`. An error recommends the property `key`,
/// which can hold the same entry.
fn read_section(file: &Value, section: &str, key: &str) -> Read<Option<Login>> {
    let text = read_file(file.text.as_ref()).map_err(|why| file.invalid(why))?;
    let login = jaas::section(&text, section).map_err(|why| file.invalid(format!("{section}: {why}")))?;
    let Some(login) = login else { return Ok(None) };

    if login.options.values().any(|text| text.contains("${")) {
        return Err(file.invalid(format!("{section}: ${{...}} is not expanded in a JAAS file; use {key}")));
    }

    Ok(Some(login))
}
