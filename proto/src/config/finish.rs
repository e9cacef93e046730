//! The steps that turn a builder into a configuration, once all its properties are known.
//!
//! Errors and warnings are reported in the order in which they are added, so the order of the steps matters.

use std::time::Duration;

use super::coordination::keys::REFRESH_INTERVAL;
use super::property::{AUTO_COMMIT, JAVA_AUTO_COMMIT, Known, PropertyValue};
use super::security::ZooKeeperUse;
use super::{
    BOOTSTRAP_SERVERS, ConfigError, ConsumerConfigBuilder, Coordination, Effect, Parsed, PropertyNotice,
    SecurityConfig, checks, coordination, explained_reference, properties,
};

/// Replaces an interval of zero, which other clients allow and which would keep a timer busy.
const SHORT_INTERVAL: Duration = Duration::from_millis(100);
/// The default of `metadata.max.age.ms` in the property table, which is filled in only later.
const DEFAULT_METADATA_MAX_AGE: Duration = Duration::from_secs(5);
/// The most that `socket.timeout.ms` is raised above `fetch.wait.max.ms`.
const TIME_FOR_RESPONSE: Duration = Duration::from_secs(5);

/// All that a builder has found.
pub(super) struct Finished {
    /// The configuration, which is valid only if there are no problems.
    pub parsed: Parsed,
    pub problems: Vec<ConfigError>,
    /// The notices that are no warnings, because their settings change nothing.
    pub unneeded: Vec<PropertyNotice>,
}

impl ConsumerConfigBuilder {
    /// Returns the configuration, which is valid only if there are no errors.
    pub(super) fn finish(self) -> (Parsed, Vec<ConfigError>) {
        let Finished { parsed, problems, .. } = self.finish_in_full();
        (parsed, problems)
    }

    pub(super) fn finish_in_full(mut self) -> Finished {
        // Read the values that had to wait for other properties.
        let variables = self.take_variables();
        let broker_list_alias = self.apply_broker_list();
        let (security, unused_security) = self.read_security();
        for (key, value) in std::mem::take(&mut self.deferred) {
            self.set_deferred(&key, value.expose(), &security);
        }
        self.notices.extend(unused_security);

        // Choose the coordination, and adjust the values that depend on it or on each other.
        let mut aliases = self.coordinate();
        aliases.extend(broker_list_alias);
        self.apply_java_auto_commit();
        self.check_zero_commit_interval();
        self.reread(REFRESH_INTERVAL, Self::limit_metadata_age);
        self.replace_zero_intervals();
        self.default_adaptive_fetching();
        self.refuse_misspellings();
        let unneeded = self.take_unneeded(&variables);

        // Fill in the defaults of the table, and check the values.
        let mut report = std::mem::take(&mut self.notices);
        let is_strict = self.strict;
        let (mut config, mut problems) = self.resolve(security);
        problems.extend(checks::across(&config));
        config.socket_timeout = config.socket_timeout.max(timeout_for_fetch(config.fetch_wait_max));

        // Make the messages name the keys and variables that the user wrote.
        coordination::name_aliases(&mut problems, &aliases);
        if is_strict {
            let refused = report.iter().filter(|notice| fails_strict_mode(notice));
            problems.extend(refused.cloned().map(ConfigError::NoEffect));
        }
        variables.name_in(&mut problems, &mut report);

        Finished { parsed: Parsed { config, report }, problems, unneeded }
    }

    /// Returns the security settings, and a notice for each security property without effect. If the settings
    /// are invalid, records their errors and returns the defaults.
    fn read_security(&mut self) -> (SecurityConfig, Vec<PropertyNotice>) {
        let zookeeper =
            if self.may_use_zookeeper() { ZooKeeperUse::Possible } else { ZooKeeperUse::RuledOut };

        match self.security.build(&self.providers, zookeeper) {
            Ok(built) => built,
            Err(errors) => {
                self.problems.extend(errors);
                // A listener prefix such as `SSL://` cannot be checked without the protocol.
                self.deferred.remove(BOOTSTRAP_SERVERS);

                (SecurityConfig::default(), Vec::new())
            }
        }
    }

    /// Resolves and applies a deferred value.
    fn set_deferred(&mut self, key: &str, given: &str, security: &SecurityConfig) {
        let value = match self.providers.resolve(given) {
            Ok(value) => value,
            // For an ignored property, a reference that cannot be resolved is parsed as ordinary text.
            Err(_) if has_no_effect(key) => given.trim().to_owned(),
            Err(why) => return self.record(key, Err(why)),
        };

        let explain = |why| explained_reference(given, &value, why);
        if key != BOOTSTRAP_SERVERS {
            return self.set(key, &value, explain);
        }

        match security.bootstrap_servers(&value) {
            Ok(servers) => {
                self.bootstrap_servers = Some(servers);
                self.record(key, Ok(()));
            }
            Err(why) => self.record(key, Err(explain(why.to_string()))),
        }
    }

    /// Applies `enable.auto.commit` unless `auto.commit.enable` is set.
    fn apply_java_auto_commit(&mut self) {
        let Some(parsed) = self.java_auto_commit.take() else { return };
        if self.auto_commit_enable.is_some() {
            self.notices.push(PropertyNotice::Overridden { key: JAVA_AUTO_COMMIT, by: AUTO_COMMIT });
            return;
        }

        self.notices.push(PropertyNotice::Alias { key: JAVA_AUTO_COMMIT, property: AUTO_COMMIT });
        match parsed {
            Ok(enable) => {
                self.auto_commit_enable = Some(enable);
                self.record(JAVA_AUTO_COMMIT, Ok(()));
            }
            Err(why) => self.record(JAVA_AUTO_COMMIT, Err(why)),
        }
    }

    /// Refuses a commit interval of zero unless the user has also said whether to commit.
    fn check_zero_commit_interval(&mut self) {
        const KEY: &str = "auto.commit.interval.ms";

        let has_offsets = self.coordination != Some(Coordination::Share);
        if !has_offsets || self.auto_commit_interval != Some(Duration::ZERO) {
            return;
        }

        match self.auto_commit_enable {
            None => {
                let why = "0 turns commits off in librdkafka, and commits at once in Java; add \
                           enable.auto.commit=false for the former, or enable.auto.commit=true to commit \
                           every 100 ms";
                self.record(KEY, Err(why.to_owned()));
            }
            Some(true) => {
                let about = "0 commits every 100 ms; to turn commits off as librdkafka does, set \
                             enable.auto.commit=false";
                self.notices.push(PropertyNotice::Differs { key: KEY, about });
            }
            Some(false) => {}
        }
    }

    /// Applies librdkafka's `topic.metadata.refresh.interval.ms`, which only shortens Troupe's intervals.
    ///
    /// There, `metadata.max.age.ms` is the lifetime of a cache. Beside an interval of 10 s it may be a day,
    /// for which a new partition must not wait.
    fn limit_metadata_age(&mut self, text: &str) -> Result<(), String> {
        // A value below 1 turns the refreshes off.
        let Some(interval) = Option::<Duration>::parse(text)?.filter(|time| !time.is_zero()) else {
            return Ok(());
        };

        let age = self.metadata_max_age.unwrap_or(DEFAULT_METADATA_MAX_AGE);
        self.metadata_max_age = Some(age.min(interval));

        if !self.given.contains_key("troupe.filter.max.age.ms") {
            self.filter_max_age = self.filter_max_age.map(|default| default.min(interval));
        }
        Ok(())
    }

    /// Replaces intervals of zero with [`SHORT_INTERVAL`].
    fn replace_zero_intervals(&mut self) {
        for interval in [
            &mut self.auto_commit_interval,
            &mut self.metadata_max_age,
            &mut self.heartbeat_interval,
            &mut self.refresh_leader_backoff,
            &mut self.offsets_channel_backoff,
        ] {
            if *interval == Some(Duration::ZERO) {
                *interval = Some(SHORT_INTERVAL);
            }
        }
    }

    /// Chooses the default of `troupe.fetch.adaptive.max.bytes`, so that fetching stays within the user's
    /// limits.
    fn default_adaptive_fetching(&mut self) {
        let has_size_limit = self.fetch_message_max_bytes.is_some()
            || self.fetch_response_max_bytes.is_some()
            || self.queued_max_message_chunks.is_some();
        if has_size_limit {
            self.fetch_adaptive_max_bytes.get_or_insert(0);
        }
    }
}

/// The shortest timeout that leaves time for the response to a fetch which the broker has held for `wait`.
///
/// librdkafka adds the whole `socket.timeout.ms` to the wait, so its users may give both the same value. Each
/// fetch of fewer than `fetch.min.bytes` would then time out, and those records would never arrive.
fn timeout_for_fetch(wait: Duration) -> Duration {
    wait.saturating_add(wait.min(TIME_FOR_RESPONSE))
}

/// Whether the table declares `key` as a property that Troupe ignores.
fn has_no_effect(key: &str) -> bool {
    properties().any(|property| property.key == key && property.effect == Effect::None)
}

/// Whether strict mode turns a warning into an error. It accepts those about properties that are applied, or
/// that Troupe has retired.
fn fails_strict_mode(notice: &PropertyNotice) -> bool {
    let is_applied = matches!(
        notice,
        PropertyNotice::Alias { .. } | PropertyNotice::Backslash { .. } | PropertyNotice::Differs { .. }
    );
    let is_retired = matches!(Known::of(notice.key()), Known::Retired { .. });

    !is_applied && !is_retired
}
