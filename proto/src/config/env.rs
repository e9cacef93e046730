//! Reads properties from environment variables, named as for Kafka's container images.

use std::collections::BTreeMap;
use std::ffi::OsStr;

use super::producer::keys::advice_for_member;
use super::property::{Known, is_key_of_any_client, keys};
use super::security::alias_of;
use super::strays::Previous;
use super::{
    ConfigError, ConfigErrors, ConsumerConfig, ConsumerConfigBuilder, Parsed, PropertyNotice, Secret,
};
use crate::collections::CollectTree;

/// The variables that a builder has read.
#[derive(Clone, Debug, Default)]
pub(super) struct Variables {
    /// The prefix of the latest call of `env` or `variables`, with its underscore.
    prefix: Option<String>,
    /// The name and value of the variable that set each key.
    by_key: BTreeMap<String, (String, Secret)>,
    /// The keys whose value is not UTF-8.
    not_unicode: Vec<String>,
    /// The values of all properties that have a reference, which may be one to a variable.
    pub with_references: Vec<Secret>,
}

impl ConsumerConfig {
    /// Reads the environment variables that start with `prefix`; see [`ConsumerConfigBuilder::env`].
    pub fn from_env(prefix: &str) -> Result<Parsed, ConfigErrors> {
        Self::builder().env(prefix).build_with_report()
    }
}

impl ConsumerConfigBuilder {
    /// Sets a property for each environment variable that starts with `prefix` and an underscore. With the
    /// prefix `KAFKA`, `KAFKA_BOOTSTRAP_SERVERS` sets `bootstrap.servers`: `_` stands for `.`, `__` for `_`,
    /// and `___` for `-`. The variables override earlier calls, and later calls override them. But `tls`,
    /// `sasl` and `auto_commit_enable` override the variables of their settings in either order, and an
    /// invalid variable always fails the build.
    ///
    /// An unknown variable causes a warning, unless it is empty, `prefix` is empty, a property refers to it
    /// as in `${env:KAFKA_PASSWORD}`, or Kubernetes sets it for a service, like `KAFKA_PORT` and
    /// `KAFKA_SERVICE_HOST`.
    pub fn env(self, prefix: &str) -> Self {
        self.variables(prefix, std::env::vars_os())
    }

    /// Like [`env`](Self::env), with these names and values instead of the process's environment.
    pub fn variables(
        mut self,
        prefix: &str,
        variables: impl IntoIterator<Item = (impl AsRef<OsStr>, impl AsRef<OsStr>)>,
    ) -> Self {
        let prefix = match prefix.trim_end_matches('_') {
            "" => String::new(),
            prefix => format!("{prefix}_"),
        };

        // The variables are sorted, so that the result does not depend on the order of the environment.
        let by_name: BTreeMap<_, _> = variables
            .into_iter()
            .map(|(name, value)| (name.as_ref().to_string_lossy().into_owned(), value))
            .collect_tree();
        for (name, value) in by_name {
            self = self.variable(&prefix, name, value.as_ref());
        }

        self.variables.prefix = Some(prefix);
        self
    }

    /// Sets the property that a variable stands for, if its name starts with `prefix`. A variable that sets
    /// no known key is skipped without a warning if it may be meant for something else.
    fn variable(mut self, prefix: &str, name: String, value: &OsStr) -> Self {
        let Some(unprefixed) = name.strip_prefix(prefix) else { return self };
        // `LOG_LEVEL` stands for librdkafka's `log_level`, which has no dots.
        let literal = unprefixed.to_lowercase();
        let key = if is_key_of_any_client(&literal) { literal } else { key_of(unprefixed) };
        let text = value.to_string_lossy();

        let is_known = keys().any(|known| known == key) || !matches!(Known::of(&key), Known::No);
        let may_be_unrelated =
            prefix.is_empty() || text.is_empty() || is_kubernetes_service_variable(&name, &text);
        if is_known || !may_be_unrelated {
            // Messages may always show the name of a variable.
            self.previous = Previous::Irrelevant;
            self = self.property(&key, &text);
        } else if !text.is_empty() && advice_for_member(&key).is_some() {
            // Only a producer knows this key. It reads the text later, and a member gets no warning.
            self.given.insert(key.clone(), Some(text.as_ref().into()));
        } else {
            return self;
        }

        if is_known && value.to_str().is_none() {
            self.variables.not_unicode.push(key.clone());
        }
        self.variables.by_key.insert(key, (name, text.as_ref().into()));

        self
    }

    /// Removes and returns the variables, without those that a later call has overridden. One that only
    /// supplies the value of a reference no longer counts as an unknown key.
    pub(super) fn take_variables(&mut self) -> Variables {
        let mut variables = std::mem::take(&mut self.variables);
        variables.by_key.retain(|key, (_, value)| {
            let latest_text = self.given.get(key).and_then(Option::as_ref);
            latest_text == Some(value)
        });

        for (key, (name, _)) in &variables.by_key {
            let refers_to_it = |value: &Secret| self.providers.refers_to_variable(value.expose(), name);
            let is_unknown = matches!(Known::of(key), Known::No) && !is_key_of_any_client(key);

            if is_unknown && variables.with_references.iter().any(refers_to_it) {
                self.given.remove(key);
                self.forget(key);
            }
        }

        variables
    }
}

impl Variables {
    /// Whether a variable has set `key`.
    pub(super) fn has_set(&self, key: &str) -> bool {
        self.by_key.contains_key(key)
    }

    /// Makes errors and warnings name their variables, and refuses values that are not UTF-8.
    pub(super) fn name_in(&self, problems: &mut Vec<ConfigError>, report: &mut [PropertyNotice]) {
        let Some(prefix) = &self.prefix else { return };

        for key in &self.not_unicode {
            if self.by_key.contains_key(key) {
                problems.retain(|problem| problem.property() != Some(key));
                problems.push(ConfigError::invalid(key, "the value is not valid UTF-8"));
            }
        }

        for notice in report {
            self.name_in_notice(notice);
        }
        for problem in problems {
            self.name_in_problem(problem, prefix);
        }
    }

    /// Turns the warning about an unknown key into one about the variable that set it, if any did.
    fn name_in_notice(&self, notice: &mut PropertyNotice) {
        if let PropertyNotice::NotValid { key } = notice
            && let Some(name) = self.name_of(key)
        {
            *notice = PropertyNotice::UnknownVariable { key: key.clone(), variable: name.to_owned() };
        }
    }

    /// Makes an error name the variable that caused it, or the variable that would set a missing property.
    fn name_in_problem(&self, problem: &mut ConfigError, prefix: &str) {
        match problem {
            ConfigError::Invalid { property, reason } => {
                // A security error has Kafka's name of the property, even if librdkafka's was set.
                let name = self.name_of(property).or_else(|| self.name_of(alias_of(property)?));
                if let Some(name) = name {
                    reason.push_str(&format!(" (set by {name})"));
                }
            }
            ConfigError::Missing { property: "zookeeper.connect" } => {
                let why = format!(
                    "required; set {prefix}BOOTSTRAP_SERVERS, or {prefix}ZOOKEEPER_CONNECT for a ZooKeeper \
                     group"
                );
                *problem = ConfigError::invalid("bootstrap.servers", why);
            }
            ConfigError::Missing { property } => {
                let why = format!("required; set {prefix}{}", property.replace('.', "_").to_uppercase());
                *problem = ConfigError::invalid(property, why);
            }
            ConfigError::NoEffect(notice) => self.name_in_notice(notice),
            _ => {}
        }
    }

    /// The name of the variable that set `key`.
    fn name_of(&self, key: &str) -> Option<&str> {
        self.by_key.get(key).map(|(name, _)| name.as_str())
    }
}

/// The key that a variable's name stands for, after its prefix: `A_B__C___D` stands for `a.b_c-d`.
fn key_of(name: &str) -> String {
    let with_hyphens = name.replace("___", "-");
    let parts: Vec<_> = with_hyphens.split("__").map(|part| part.replace('_', ".")).collect();
    let key = parts.join("_").to_ascii_lowercase();

    // A few of ZooKeeper's keys have capital letters.
    keys().find(|known| known.eq_ignore_ascii_case(&key)).map_or(key, str::to_owned)
}

/// Whether Kubernetes sets this variable for a service: `X_SERVICE_HOST`, `X_SERVICE_PORT*`, `X_PORT` or
/// `X_PORT_80_TCP*`.
fn is_kubernetes_service_variable(name: &str, value: &str) -> bool {
    let is_protocol =
        |word: &str| ["tcp", "udp", "sctp"].iter().any(|protocol| protocol.eq_ignore_ascii_case(word));

    // The name of the service may have any number of words.
    let words: Vec<_> = name.split('_').collect();
    (0..words.len()).any(|from| match words[from..] {
        ["SERVICE", "HOST"] | ["SERVICE", "PORT", ..] => true,
        ["PORT"] => value.split_once("://").is_some_and(|(scheme, _)| is_protocol(scheme)),
        ["PORT", port, protocol, ..] => port.parse::<u16>().is_ok() && is_protocol(protocol),
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStrExt;

    use super::*;

    fn with(variables: &[(&str, &str)]) -> ConsumerConfigBuilder {
        let required = [("KAFKA_BOOTSTRAP_SERVERS", "b:9092"), ("KAFKA_GROUP_ID", "billing")];
        ConsumerConfig::builder()
            .client_id("default")
            .variables("KAFKA", required.iter().chain(variables).copied())
    }

    #[test]
    fn variables_set_properties_and_those_of_kubernetes_are_ignored() {
        let variables = [
            ("KAFKA_CLIENT_ID", "mine"),
            ("KAFKA_ENABLE_AUTO_COMMIT", "false"),
            ("KAFKA_PORT", "tcp://10.0.0.1:9092"),
            ("KAFKA_SERVICE_HOST", "10.0.0.1"),
            ("KAFKA_SSL_SERVICE_PORT_CLIENTS", "9093"),
            ("KAFKA_ZOOKEEPER_PORT_2181_TCP_ADDR", "10.0.0.2"),
            ("KAFKA_OPTS", ""),
            ("KAFKAESQUE", "other"),
        ];
        let config = with(&variables).strict().build().unwrap();
        assert_eq!(
            (&*config.group_id, &*config.client_id, config.auto_commit_enable),
            ("billing", "mine", false)
        );
        assert_eq!(config.zookeeper(), None);
        assert_eq!(key_of("A_B__C___D"), "a.b_c-d");
    }

    #[test]
    fn errors_and_warnings_name_the_variable_and_no_secret() {
        let refused = |builder: ConsumerConfigBuilder| builder.build().unwrap_err().to_string();
        for (name, value) in [
            ("KAFKA_SESSION_TIMEOUT_MS", "soon"),
            ("KAFKA_FETCH_MAX_WAIT_MS", "soon"),
            ("KAFKA_SASL_MECHANISMS", "NONE"),
            ("KAFKA_SASL_JAAS_CONFIG", "x required password=\"hunter2"),
        ] {
            let why = refused(with(&[("KAFKA_SECURITY_PROTOCOL", "SASL_SSL"), (name, value)]));
            assert!(why.contains(name) && !why.contains("hunter2"), "{why}");
        }
        let bytes =
            with(&[]).variables("KAFKA_", [("KAFKA_SASL_PASSWORD", OsStr::from_bytes(b"hunter2\xff"))]);
        let expected = "property `sasl.password`: the value is not valid UTF-8 (set by KAFKA_SASL_PASSWORD)";
        assert_eq!(refused(bytes), expected);
        let overridden = with(&[("KAFKA_CHECK_CRCS", "true")]).property("check.crcs", "maybe");
        assert!(!refused(overridden).contains("KAFKA"));
        let missing = ConsumerConfig::from_env("NO_SUCH_PREFIX").unwrap_err().to_string();
        assert!(missing.contains("set NO_SUCH_PREFIX_GROUP_ID"), "{missing}");
        with(&[("KAFKA_LOG_LEVEL", "7")]).strict().build().unwrap();
        let report = with(&[("KAFKA_TOPIC2", "orders")]).strict().build().unwrap_err();
        assert_eq!(report.to_string(), "Variable KAFKA_TOPIC2 sets no property");
        let report = with(&[("KAFKA_CLIENT_IDD", "hunter2")]).build_with_report().unwrap().report;
        assert_eq!(
            report[0].to_string(),
            "Variable KAFKA_CLIENT_IDD sets no property: did you mean client.id?"
        );
    }
}
