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
    /// Where the group begins in a partition that it has never fetched.
    reset: OffsetReset,
    pub(super) is_read_committed: bool,
    pub(in super::super) session_timeout: Duration,
    pub(in super::super) heartbeat_interval: Duration,
    /// How long an acquisition or a renewal locks a record.
    pub(super) lock_duration: Duration,
    /// How often a record is delivered before the broker drops it.
    pub(super) delivery_limit: i16,
    /// How many offsets of a partition may be in flight.
    pub(super) lock_limit: i64,
    pub(super) allows_renewal: bool,
    /// The dead-letter topic, or an empty name if the group has none.
    pub(super) letter_topic: String,
    /// Whether a dead letter has the key and the value of its record.
    pub(super) letters_have_copies: bool,
}

impl MemoryBrokers {
    /// Changes settings of a share group, as `kafka-configs.sh --entity-type groups` does. The group need not
    /// exist. Unlike real brokers, these brokers accept locks and intervals of any length.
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

    /// Copies a member's `auto.offset.reset` and `isolation.level` to its share group, unless the group
    /// already has the setting. If the member has chosen no start, the group gets `earliest`, as after the
    /// command that the start of a new group asks for.
    #[doc(hidden)]
    pub fn prepare_share_group(&self, member: &ConsumerConfig) {
        let reset = match member.chosen_offset_reset() {
            None | Some(OffsetReset::Smallest) => "earliest".to_owned(),
            Some(reset @ OffsetReset::ByDuration(_)) => reset.to_string(),
            Some(_) => "latest".to_owned(),
        };

        let shares = &mut self.state().shares;
        let mut configs = shares.configs.get(member.group_id.as_str()).cloned().unwrap_or_default();
        configs.entry(RESET.to_owned()).or_insert(reset);
        configs.entry(ISOLATION.to_owned()).or_insert(member.isolation_level.to_string());
        shares.configure(&member.group_id, configs);
    }
}

/// A setting with its value as text.
#[derive(Clone, Copy, Debug)]
struct Entry<'a> {
    key: &'static str,
    value: &'a str,
}

impl Entry<'_> {
    /// Parses the value, or fails with the entry.
    fn parse<T: FromStr>(self) -> Result<T, Self> {
        self.value.parse().map_err(|_| self)
    }
}

/// Every setting of a group, in the order of [`DEFAULTS`].
fn entries(configs: Option<&Configs>) -> [Entry<'_>; DEFAULTS.len()] {
    DEFAULTS.map(|(key, default)| {
        let configured = configs.and_then(|configs| configs.get(key));
        Entry { key, value: configured.map_or(default, String::as_str) }
    })
}

impl Settings {
    /// Fails with the malformed entry.
    fn parse(entries: [Entry<'_>; DEFAULTS.len()]) -> Result<Self, Entry<'_>> {
        // The entries are in the order of `DEFAULTS`.
        let [reset, isolation, session, heartbeat, lock, deliveries, in_flight, renewal, topic, copies] =
            entries;

        Ok(Self {
            // A share group accepts fewer strategies than a consumer.
            reset: match reset.value.split(':').next() {
                Some("earliest" | "latest" | "by_duration") => reset.parse()?,
                _ => return Err(reset),
            },
            is_read_committed: match isolation.value {
                "read_committed" => true,
                "read_uncommitted" => false,
                _ => return Err(isolation),
            },
            session_timeout: Duration::from_millis(session.parse()?),
            heartbeat_interval: Duration::from_millis(heartbeat.parse()?),
            lock_duration: Duration::from_millis(lock.parse()?),
            delivery_limit: deliveries.parse()?,
            lock_limit: in_flight.parse()?,
            allows_renewal: renewal.parse()?,
            letter_topic: topic.parse()?,
            letters_have_copies: copies.parse()?,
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
        let defaults = || Arc::new(Settings::parse(entries(None)).expect("the defaults are valid"));
        self.settings.get(group).cloned().unwrap_or_else(defaults)
    }

    #[track_caller]
    fn configure(&mut self, group: &str, configs: Configs) {
        let settings = match Settings::parse(entries(Some(&configs))) {
            Ok(settings) => settings,
            Err(Entry { key, value }) => panic!("{value:?} is not a valid value of {key}"),
        };

        self.settings.insert(group.into(), Arc::new(settings));
        self.configs.insert(group.into(), configs);
    }
}

impl State {
    /// What DescribeConfigs reports for a group.
    pub(in super::super) fn share_group_configs(&self, group: &str) -> Vec<(&'static str, String)> {
        entries(self.shares.configs.get(group)).map(|entry| (entry.key, entry.value.to_owned())).into()
    }

    /// What DescribeConfigs reports for a broker. With [`ShareSupport::NoStateTopic`], the state topic needs
    /// more replicas than there are brokers.
    pub(in super::super) fn share_broker_configs(&self) -> Vec<(&'static str, String)> {
        let is_too_high = self.shares.support == ShareSupport::NoStateTopic;
        let factor = if is_too_high { (self.brokers.len() + 1).max(3) } else { 1 };
        vec![("share.coordinator.state.topic.replication.factor", factor.to_string())]
    }
}
