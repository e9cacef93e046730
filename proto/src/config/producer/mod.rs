//! The configuration of a producer that belongs to no group.
//!
//! A producer uses the builder of members, which reads every key as a member does, and keeps its text.
//! `build_producer` then drops the keys of the group, and parses the kept text of the producer's own keys.

mod builder;
pub(super) mod keys;
mod values;

use std::time::Duration;

pub use self::builder::ProducerConfigBuilder;
use self::keys::{ANSWERS, APPLIED, Answer, DELIVERY_TIMEOUT, LINGER, Otherwise, ProducerKey};
use super::coordination::keys::BROKER_LIST;
use super::coordination::{AppliedAlias, name_aliases};
use super::errors::Unreported;
use super::{
    BOOTSTRAP_SERVERS, ConfigError, ConfigErrors, ConsumerConfig, ConsumerConfigBuilder, Coordination,
    Parsed, PropertyNotice,
};

const DEFAULT_CLIENT_ID: &str = "troupe-producer";
const DEFAULT_DELIVERY_TIMEOUT: Duration = Duration::from_secs(120);
const DEFAULT_MAX_BLOCK: Duration = Duration::from_secs(60);
const EXACTLY_ONCE: &str = "troupe.exactly.once";

/// A validated configuration of a `Producer`, from a [`ProducerConfigBuilder`].
///
/// ```
/// # extern crate kafka_troupe_proto as kafka_troupe;
/// use kafka_troupe::config::ProducerConfigBuilder;
///
/// let config = ProducerConfigBuilder::new()
///     .bootstrap_servers("kafka1:9092,kafka2:9092")
///     .property("delivery.timeout.ms", "30000")
///     .build()?;
/// # Ok::<(), kafka_troupe_proto::config::ConfigErrors>(())
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ProducerConfig {
    client: ConsumerConfig,
    delivery_timeout: Duration,
    max_block: Duration,
}

impl ProducerConfig {
    /// The settings that a producer has in common with a member. Those of the group are placeholders.
    #[doc(hidden)]
    pub fn client(&self) -> &ConsumerConfig {
        &self.client
    }

    /// Lets the testkit replace the servers.
    #[doc(hidden)]
    pub fn client_mut(&mut self) -> &mut ConsumerConfig {
        &mut self.client
    }

    /// How long an enqueued record may take to be stored.
    #[doc(hidden)]
    pub fn delivery_timeout(&self) -> Duration {
        self.delivery_timeout
    }

    /// How long a record may wait for room in the buffer.
    #[doc(hidden)]
    pub fn max_block(&self) -> Duration {
        self.max_block
    }
}

impl TryFrom<ConsumerConfigBuilder> for ProducerConfig {
    type Error = ConfigErrors;

    fn try_from(builder: ConsumerConfigBuilder) -> Result<Self, ConfigErrors> {
        builder.build_producer()
    }
}

impl ConsumerConfigBuilder {
    /// Checks the settings of a `Producer`, and reports all problems at once. The producer logs the warnings
    /// when it starts.
    ///
    /// Only `bootstrap.servers` is required, or else `zookeeper.connect`, where the producer then looks up
    /// the brokers. The producer properties of Java and librdkafka apply. A group's properties are skipped,
    /// even in [strict](Self::strict) mode, so a member and a producer can share a file or an environment.
    /// Of those properties, only `troupe.exactly.once` causes a warning.
    pub fn build_producer(mut self) -> Result<ProducerConfig, ConfigErrors> {
        // `without_group` drops this setting, so it is read first for the warning at the end.
        self.apply(EXACTLY_ONCE, EXACTLY_ONCE);
        let has_transactions = self.exactly_once == Some(true);

        let mut builder = self.without_group();
        let variables = builder.take_variables();
        let aliases = builder.apply_producer_keys();
        builder.answer_producer_keys();

        let delivery_timeout = builder.delivery_timeout.unwrap_or(DEFAULT_DELIVERY_TIMEOUT);
        let max_block = builder.max_block.unwrap_or(DEFAULT_MAX_BLOCK);
        let lacks_brokers = !builder.has_brokers()
            && !builder.given.contains_key(BROKER_LIST)
            && !builder.has_only_zookeeper();

        let (Parsed { config, mut report }, mut problems) = builder.finish();
        if lacks_brokers {
            // The error of `finish` would blame `troupe.coordination=kafka`, which is only a placeholder.
            problems.retain(|problem| problem.property() != Some(BOOTSTRAP_SERVERS));
            problems.push(ConfigError::Missing { property: BOOTSTRAP_SERVERS });
        }
        problems.extend(check(&config, delivery_timeout));

        name_aliases(&mut problems, &aliases);
        variables.name_in(&mut problems, &mut report);
        if !problems.is_empty() {
            return Err(ConfigErrors(problems));
        }

        if has_transactions {
            let about = "a Producer writes outside a member's transactions; to write within them, emit to \
                         its Output";
            report.push(PropertyNotice::NotActedOn { key: EXACTLY_ONCE, about });
        }

        let client = ConsumerConfig { unreported: Unreported(report), ..config };
        Ok(ProducerConfig { client, delivery_timeout, max_block })
    }

    /// Replaces the group's settings with valid placeholders, and drops their errors and warnings.
    fn without_group(mut self) -> Self {
        let has_group = self.given.contains_key("group.id");
        let needs_zookeeper = self.has_only_zookeeper();
        let stays = |key: &str| {
            !keys::is_for_member(key, has_group) || (needs_zookeeper && key.starts_with("zookeeper."))
        };

        self.given.retain(|key, _| stays(key));
        self.deferred.retain(|key, _| keys::is_common(key));
        self.problems.retain(|problem| problem.property().is_none_or(stays));
        self.notices.retain(|notice| stays(notice.key()));

        let common = Self {
            coordination: Some(Coordination::Kafka),
            // This is also the default of `client.id`.
            group_id: Some(DEFAULT_CLIENT_ID.to_owned()),
            // Zero passes the check against any `socket.timeout.ms`.
            fetch_wait_max: Some(Duration::ZERO),
            bootstrap_servers: self.bootstrap_servers,
            client_id: self.client_id,
            socket_timeout: self.socket_timeout,
            refresh_leader_backoff: self.refresh_leader_backoff,
            shutdown_timeout: self.shutdown_timeout,
            compression_type: self.compression_type,
            partitioner: self.partitioner,
            output_linger: self.output_linger,
            output_max_bytes: self.output_max_bytes,
            output_batch_max_bytes: self.output_batch_max_bytes,
            output_record_max_bytes: self.output_record_max_bytes,
            security: if needs_zookeeper { self.security } else { self.security.without_zookeeper() },
            providers: self.providers,
            given: self.given,
            deferred: self.deferred,
            problems: self.problems,
            notices: self.notices,
            variables: self.variables,
            strict: self.strict,
            ..Self::default()
        };
        if !needs_zookeeper {
            return common;
        }

        // Only a client without a group looks up its brokers in ZooKeeper. Its `group.id` will be empty, so
        // `client.id` needs a default of its own.
        Self {
            coordination: Some(Coordination::None),
            client_id: common.client_id.clone().or_else(|| Some(DEFAULT_CLIENT_ID.to_owned())),
            zookeeper_connect: self.zookeeper_connect,
            zookeeper_session_timeout: self.zookeeper_session_timeout,
            zookeeper_connection_timeout: self.zookeeper_connection_timeout,
            ..common
        }
    }

    /// Applies the keys that only a producer knows. Returns each applied key with its property.
    fn apply_producer_keys(&mut self) -> Vec<AppliedAlias> {
        let mut applied: Vec<AppliedAlias> = Vec::new();

        for &ProducerKey { key, property, set } in APPLIED {
            if !self.given.contains_key(key) {
                continue;
            }

            // A property's own name takes precedence, and then the first of its other keys.
            let overridden_by = if key != property && self.given.contains_key(property) {
                Some(property)
            } else {
                applied.iter().find(|earlier| earlier.property == property).map(|earlier| earlier.key)
            };

            if let Some(by) = overridden_by {
                self.forget(key);
                self.notices.push(PropertyNotice::Overridden { key, by });
            } else {
                self.reread(key, set);
                applied.push(AppliedAlias { key, property });
            }
        }

        applied
    }

    /// Accepts, explains or refuses the keys that set nothing.
    fn answer_producer_keys(&mut self) {
        for answer in ANSWERS {
            for key in answer.keys.split_whitespace() {
                self.answer_key(key, answer);
            }
        }
    }

    /// Replaces the notices and errors of `key`, if it was given, with those that `answer` calls for.
    fn answer_key(&mut self, key: &'static str, answer: &Answer) {
        let Some(given) = self.given.remove(key) else { return };
        self.forget(key);

        if let Some(text) = given
            && let Ok(value) = self.providers.resolve(text.expose())
            && answer.accepts(value.trim())
        {
            return;
        }

        match answer.otherwise {
            Otherwise::Warn => self.notices.push(PropertyNotice::NotActedOn { key, about: answer.about }),
            Otherwise::Fail => {
                self.record(key, Err(format!("not supported, so remove it: {}", answer.about)));
            }
        }
    }
}

/// Checks the codec and the partitioner, which a member checks only when it starts a writer. Also checks that
/// a record cannot time out while it lingers.
fn check(config: &ConsumerConfig, delivery_timeout: Duration) -> Vec<ConfigError> {
    let mut problems = Vec::new();

    let codec = config.compression_type.trim().to_ascii_lowercase();
    if !["none", "gzip", "snappy", "lz4", "zstd"].contains(&codec.as_str()) {
        problems.push(ConfigError::invalid("compression.type", "expected none, gzip, snappy, lz4 or zstd"));
    }

    if !["murmur2_random", "consistent_random"].contains(&config.partitioner.trim()) {
        let why = "expected murmur2_random (as in Java) or consistent_random (as in librdkafka); for another \
                   mapping, set each record's partition with Outgoing::partition";
        problems.push(ConfigError::invalid("partitioner", why));
    }

    if delivery_timeout <= config.output_linger {
        let timeout = delivery_timeout.as_millis();
        let linger = config.output_linger.as_millis();
        let why = format!("{timeout} ms must be more than the {linger} ms of {LINGER}");
        problems.push(ConfigError::invalid(DELIVERY_TIMEOUT, why));
    }

    problems
}
