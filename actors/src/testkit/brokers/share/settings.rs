//! The settings of share groups.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use kafka_troupe_proto::config::{ConsumerConfig, OffsetReset};

use super::super::{Log, MemoryBrokers, State, stored};
use super::{ShareSupport, Shares};

const RESET: &str = "share.auto.offset.reset";
const ISOLATION: &str = "share.isolation.level";

/// Kafka's defaults.
const DEFAULTS: [(&str, &str); 10] = [
    (RESET, "latest"),
    (ISOLATION, "read_uncommitted"),
    ("share.session.timeout.ms", "45000"),
    ("share.heartbeat.interval.ms", "5000"),
    ("share.record.lock.duration.ms", "30000"),
    ("share.delivery.count.limit", "5"),
    ("share.partition.max.record.locks", "2000"),
    ("share.renew.acknowledge.enable", "true"),
    ("errors.deadletterqueue.topic.name", ""),
    ("errors.deadletterqueue.copy.record.enable", "false"),
];

/// The settings that replace a default.
pub(super) type Configs = BTreeMap<String, String>;

/// The parsed settings of a group.
pub(in super::super) struct Settings {
    reset: OffsetReset,
    pub(super) is_read_committed: bool,
    pub(in super::super) session_timeout: Duration,
    pub(in super::super) heartbeat_interval: Duration,
    pub(super) lock: Duration,
    pub(super) delivery_limit: i16,
    pub(super) lock_limit: i64,
    pub(super) allows_renewal: bool,
    pub(super) letter_topic: String,
    pub(super) letters_have_copies: bool,
}

impl MemoryBrokers {
    /// Changes settings of a share group, as `kafka-configs.sh --entity-type groups` does. The group need not exist.
    /// Unlike a real broker, these accept locks and intervals of any length.
    ///
    /// # Panics
    /// Panics if a key is unknown or a value is malformed.
    #[track_caller]
    pub fn set_group_config(&self, group: &str, settings: &[(&str, &str)]) {
        let shares = &mut self.state().shares;
        let mut configs = shares.configs.get(group).cloned().unwrap_or_default();
        let known = DEFAULTS.map(|(key, _)| key);
        for &(key, value) in settings {
            assert!(known.contains(&key), "a share group has no setting {key}: use one of {known:?}");
            configs.insert(key.to_owned(), value.to_owned());
        }
        shares.configure(group, configs);
    }

    /// Gives a member's group the start and the isolation level of its configuration, unless the group has its own.
    #[doc(hidden)]
    pub fn prepare_share_group(&self, member: &ConsumerConfig) {
        let reset = match member.auto_offset_reset {
            OffsetReset::Smallest => "earliest".to_owned(),
            reset @ OffsetReset::ByDuration(_) => reset.to_string(),
            _ => "latest".to_owned(),
        };
        let shares = &mut self.state().shares;
        let mut configs = shares.configs.get(member.group_id.as_str()).cloned().unwrap_or_default();
        configs.entry(RESET.to_owned()).or_insert(reset);
        configs.entry(ISOLATION.to_owned()).or_insert(member.isolation_level.to_string());
        shares.configure(&member.group_id, configs);
    }
}

/// A key and its value.
type Entry<'a> = (&'static str, &'a str);

fn values(configs: Option<&Configs>) -> [Entry<'_>; DEFAULTS.len()] {
    DEFAULTS.map(|(key, default)| (key, configs.and_then(|it| it.get(key)).map_or(default, String::as_str)))
}

impl Settings {
    /// Fails with the malformed entry.
    fn parse(values: [Entry<'_>; DEFAULTS.len()]) -> Result<Self, Entry<'_>> {
        fn parse<T: FromStr>(entry: Entry<'_>) -> Result<T, Entry<'_>> {
            entry.1.parse().map_err(|_| entry)
        }
        let [reset, isolation, session, heartbeat, lock, deliveries, locks, renewal, topic, copies] = values;
        Ok(Self {
            reset: match reset.1.split(':').next() {
                Some("earliest" | "latest" | "by_duration") => parse(reset)?,
                _ => return Err(reset),
            },
            is_read_committed: match isolation.1 {
                "read_committed" => true,
                "read_uncommitted" => false,
                _ => return Err(isolation),
            },
            session_timeout: Duration::from_millis(parse(session)?),
            heartbeat_interval: Duration::from_millis(parse(heartbeat)?),
            lock: Duration::from_millis(parse(lock)?),
            delivery_limit: parse(deliveries)?,
            lock_limit: parse(locks)?,
            allows_renewal: parse(renewal)?,
            letter_topic: parse(topic)?,
            letters_have_copies: parse(copies)?,
        })
    }

    /// Where a group begins in a partition.
    pub(super) fn first_offset(&self, log: &Log) -> i64 {
        match self.reset {
            OffsetReset::Smallest => log.start(),
            OffsetReset::ByDuration(age) => {
                let time = UNIX_EPOCH.elapsed().unwrap_or_default().saturating_sub(age);
                stored::first_since(log, time.as_millis() as i64).unwrap_or(log.end())
            }
            _ => log.end(),
        }
    }
}

impl Shares {
    pub(in super::super) fn settings(&self, group: &str) -> Arc<Settings> {
        let defaults = || Arc::new(Settings::parse(values(None)).expect("the defaults are valid"));
        self.settings.get(group).cloned().unwrap_or_else(defaults)
    }

    #[track_caller]
    fn configure(&mut self, group: &str, configs: Configs) {
        match Settings::parse(values(Some(&configs))) {
            Ok(settings) => self.settings.insert(group.into(), Arc::new(settings)),
            Err((key, value)) => panic!("{value:?} is not a valid value of {key}"),
        };
        self.configs.insert(group.into(), configs);
    }
}

impl State {
    /// What DescribeConfigs reports for a group.
    pub(in super::super) fn share_group_configs(&self, group: &str) -> Vec<(&'static str, String)> {
        values(self.shares.configs.get(group)).map(|(key, value)| (key, value.to_owned())).into()
    }

    /// What DescribeConfigs reports for a broker.
    pub(in super::super) fn share_broker_configs(&self) -> Vec<(&'static str, String)> {
        let is_too_high = self.shares.support == ShareSupport::NoStateTopic;
        let factor = if is_too_high { (self.brokers.len() + 1).max(3) } else { 1 };
        vec![("share.coordinator.state.topic.replication.factor", factor.to_string())]
    }
}
