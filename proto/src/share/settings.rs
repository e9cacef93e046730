//! The settings that a share group has on its brokers.

use crate::config::{ConsumerConfig, OffsetReset};
use crate::escaping::shell_word;
use crate::kafka::describe_configs::DescribeConfigsResponse;

// The keys of a group's settings.
const OFFSET_RESET_KEY: &str = "share.auto.offset.reset";
const ISOLATION_LEVEL_KEY: &str = "share.isolation.level";
const RENEWAL_ENABLED_KEY: &str = "share.renew.acknowledge.enable";
const DEAD_LETTER_TOPIC_KEY: &str = "errors.deadletterqueue.topic.name";
const COPY_RECORDS_KEY: &str = "errors.deadletterqueue.copy.record.enable";
const DELIVERY_LIMIT_KEY: &str = "share.delivery.count.limit";
const LOCK_LIMIT_KEY: &str = "share.partition.max.record.locks";

// The keys of a broker's settings.
const BROKER_DELIVERY_LIMIT_KEY: &str = "group.share.delivery.count.limit";
const BROKER_LOCK_LIMIT_KEY: &str = "group.share.partition.max.record.locks";
/// Bounds the lock limit that a group may set for itself.
const BROKER_MAX_LOCK_LIMIT_KEY: &str = "group.share.max.partition.max.record.locks";
/// The settings of a broker that apply to a group without its own. Kafka 4.2 has the limits only there.
pub const BROKER_KEYS: [&str; 2] = [BROKER_DELIVERY_LIMIT_KEY, BROKER_LOCK_LIMIT_KEY];

/// The brokers' default of `group.share.delivery.count.limit`.
const DEFAULT_DELIVERY_LIMIT: u16 = 5;
/// The brokers' default of `group.share.partition.max.record.locks`.
const DEFAULT_LOCK_LIMIT: u64 = 2_000;
/// The brokers' default of `group.share.max.partition.max.record.locks`.
const DEFAULT_MAX_LOCK_LIMIT: u64 = 4_000;

/// The lowest delivery limit at which a record is isolated before its last delivery. With a lower one, the
/// last delivery is the first that tells a good record from the one that has crashed its worker.
const LOWEST_LIMIT_WITH_SPARE_DELIVERY: u16 = 4;

const UNREADABLE_ADVICE: &str = "the settings of the share group cannot be read; grant DescribeConfigs on \
                                 the group to this client's principal";

/// How near a delivery is to the limit at which the broker gives up its record. With the default limit of
/// five, these are the deliveries 1 and 2, the delivery 3, and the deliveries 4 and 5.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Risk {
    Low,
    /// A record may be crashing the members, so the next records are fetched one at a time.
    Raised,
    /// The record is also handled alone, so that it is not blamed for the crash that another causes.
    High,
}

/// What DescribeConfigs reports of a group. The default stands for a group whose settings cannot be read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupSettings {
    /// Where the group begins a new partition. Brokers also report the default, so `None` stands for settings
    /// that cannot be read.
    offset_reset: Option<String>,
    isolation: Option<String>,
    forbids_renewal: bool,
    /// A dead letter that the brokers write has the record's key and value, and not just its position.
    copies_records: bool,
    /// The deliveries after which the brokers give up a record, if known.
    pub delivery_limit: Option<u16>,
    lock_limit: Option<u64>,
    /// The group has its own limits, which Kafka 4.2 does not allow.
    has_own_limits: bool,
    /// Where the brokers keep the records that they give up.
    pub dead_letter_topic: Option<String>,
}

impl From<&DescribeConfigsResponse> for GroupSettings {
    fn from(response: &DescribeConfigsResponse) -> Self {
        let value = |key| response.value(key).filter(|text| !text.is_empty()).map(str::to_owned);
        let is = |key, word| value(key).is_some_and(|text| text.eq_ignore_ascii_case(word));

        Self {
            offset_reset: value(OFFSET_RESET_KEY),
            isolation: value(ISOLATION_LEVEL_KEY),
            forbids_renewal: is(RENEWAL_ENABLED_KEY, "false"),
            copies_records: is(COPY_RECORDS_KEY, "true"),
            delivery_limit: value(DELIVERY_LIMIT_KEY).and_then(|limit| limit.parse().ok()),
            lock_limit: value(LOCK_LIMIT_KEY).and_then(|limit| limit.parse().ok()),
            has_own_limits: response
                .results
                .iter()
                .flat_map(|result| &result.configs)
                .any(|(key, _)| &**key == LOCK_LIMIT_KEY),
            dead_letter_topic: value(DEAD_LETTER_TOPIC_KEY),
        }
    }
}

impl GroupSettings {
    /// Whether a limit must be read from a broker's settings, the [`BROKER_KEYS`]. Those say nothing about a
    /// group whose own settings are unreadable.
    pub fn lacks_limits(&self) -> bool {
        let is_readable = self.offset_reset.is_some();
        is_readable && (self.delivery_limit.is_none() || self.lock_limit.is_none())
    }

    /// Takes the limits that the group lacks from a broker's settings.
    pub fn complete(&mut self, broker: &DescribeConfigsResponse) {
        self.delivery_limit =
            self.delivery_limit.or_else(|| broker.value(BROKER_DELIVERY_LIMIT_KEY)?.parse().ok());
        self.lock_limit = self.lock_limit.or_else(|| broker.value(BROKER_LOCK_LIMIT_KEY)?.parse().ok());
    }

    /// The most offsets of a partition between its first unfinished record and its last delivered one.
    pub fn lock_limit(&self) -> u64 {
        self.lock_limit.unwrap_or(DEFAULT_LOCK_LIMIT)
    }

    /// Whether the group is known to read a new partition from its first record.
    pub fn starts_at_beginning(&self) -> bool {
        self.parsed_offset_reset() == Some(OffsetReset::Smallest)
    }

    /// Whether the brokers may hide aborted records from the group.
    pub fn may_read_committed(&self) -> bool {
        self.isolation.as_ref().is_none_or(|level| level.eq_ignore_ascii_case("read_committed"))
    }

    /// The likely cause of a partition's [standstill](super::Standstill) under `read_committed`, with the
    /// remedy.
    pub fn explain_standstill(&self, config: &ConsumerConfig, lag: u64) -> String {
        let locks = self.lock_limit();
        let raised = if locks < DEFAULT_MAX_LOCK_LIMIT {
            DEFAULT_MAX_LOCK_LIMIT.min(2 * locks)
        } else {
            locks.saturating_mul(2)
        };
        let remedy = if self.has_own_limits {
            format!("run {}", alter_command(config, &format!("{LOCK_LIMIT_KEY}={raised}")))
        } else {
            format!("set {BROKER_LOCK_LIMIT_KEY}={raised} on the brokers, and restart them")
        };

        let preparation = if raised > DEFAULT_MAX_LOCK_LIMIT {
            format!("restart the brokers with {BROKER_MAX_LOCK_LIMIT_KEY}={raised} or more, and then ")
        } else {
            String::new()
        };

        format!(
            "its lag is {lag}. The likely cause is an aborted transaction, whose records fill the \
             partition's {locks} locks; otherwise a transaction is open, or another member holds the first \
             record. To pass an aborted transaction of fewer than {raised} records, {preparation}{remedy}"
        )
    }

    /// How near the delivery with this number is to the limit. The first has the number 1.
    pub fn risk(&self, delivery: u16) -> Risk {
        let deliveries_left = self.delivery_limit.unwrap_or(DEFAULT_DELIVERY_LIMIT).saturating_sub(delivery);

        match deliveries_left {
            0 => Risk::High,
            _ if delivery == 1 => Risk::Low,
            // A second delivery is not enough for this, because any restart of a member causes those.
            1 if delivery > 2 => Risk::High,
            1 | 2 => Risk::Raised,
            _ => Risk::Low,
        }
    }

    /// Whether the broker may give up a record unless this delivery succeeds.
    pub fn is_last(&self, delivery: u16) -> bool {
        delivery >= self.delivery_limit.unwrap_or(DEFAULT_DELIVERY_LIMIT)
    }

    /// Whether a member should use this delivery only to write the record's dead letter. After one more
    /// crash, the brokers would drop the record without a trace.
    pub fn is_for_dead_letter(&self, delivery: u16) -> bool {
        let is_spare = |limit| limit >= LOWEST_LIMIT_WITH_SPARE_DELIVERY && delivery >= limit;
        self.dead_letter_topic.is_none() && self.delivery_limit.is_some_and(is_spare)
    }

    /// Whether the group is known to start a partition at its end, and the application has not asked for
    /// that.
    pub fn skips_unasked(&self, config: &ConsumerConfig) -> bool {
        self.parsed_offset_reset() == Some(OffsetReset::Largest) && config.chosen_offset_reset().is_none()
    }

    /// Why a member must not be the first of a group that [skips records](Self::skips_unasked), with the
    /// remedy.
    pub fn explain_skipping_start(config: &ConsumerConfig) -> String {
        format!(
            "the share group is new and has {OFFSET_RESET_KEY}=latest, so it would skip all existing \
             records; set auto.offset.reset=latest to accept that, or run {}",
            alter_command(config, &format!("{OFFSET_RESET_KEY}=earliest"))
        )
    }

    /// Why a member with this configuration must not read in the group, with the remedy.
    pub fn conflict(&self, config: &ConsumerConfig) -> Option<String> {
        let set = |key, value: &str| alter_command(config, &format!("{key}={value}"));
        if self.forbids_renewal {
            return Some(format!(
                "the share group has {RENEWAL_ENABLED_KEY}=false, so each slow or retried call would use up \
                 a delivery; run {}",
                set(RENEWAL_ENABLED_KEY, "true")
            ));
        }

        let differs = |property: &str, wanted: &str, key, found: &Option<String>| match found {
            None => {
                format!(
                    "{property}={wanted} cannot be checked, because {UNREADABLE_ADVICE}, or remove the \
                     property"
                )
            }
            Some(found) => format!(
                "{property} is {wanted}, but the share group decides that, and has {key}={found}; remove the \
                 property, or run {}",
                set(key, wanted)
            ),
        };

        let (expected_reset, expected_isolation) = config.expectations();
        if let Some(start) = expected_reset.filter(|start| Some(*start) != self.parsed_offset_reset()) {
            let wanted = match start {
                OffsetReset::Smallest => "earliest".to_owned(),
                OffsetReset::Largest => "latest".to_owned(),
                OffsetReset::ByDuration(_) => start.to_string(),
                OffsetReset::None | OffsetReset::ToTime(_) => {
                    return Some(format!(
                        "auto.offset.reset is {start}, but a share group has only earliest, latest and \
                         by_duration; choose one of those, or remove the property"
                    ));
                }
            };
            return Some(differs("auto.offset.reset", &wanted, OFFSET_RESET_KEY, &self.offset_reset));
        }

        let wanted = expected_isolation?.to_string();
        let agrees = self.isolation.as_ref().is_some_and(|level| level.eq_ignore_ascii_case(&wanted));
        (!agrees).then(|| differs("isolation.level", &wanted, ISOLATION_LEVEL_KEY, &self.isolation))
    }

    fn parsed_offset_reset(&self) -> Option<OffsetReset> {
        self.offset_reset.as_ref()?.parse().ok()
    }

    /// The ways in which these settings let the brokers drop records, each with its remedy.
    pub fn warnings(&self, config: &ConsumerConfig) -> Vec<String> {
        let deliveries = match self.delivery_limit {
            Some(limit) => format!("{limit} deliveries"),
            None => format!("an unknown number of deliveries ({DEFAULT_DELIVERY_LIMIT} by default)"),
        };
        let is_readable = self.offset_reset.is_some();
        if !is_readable {
            return vec![format!(
                "the brokers may skip existing records and drop others after {deliveries}, because \
                 {UNREADABLE_ADVICE}"
            )];
        }

        let mut warnings = Vec::new();
        if self.delivery_limit.is_none() {
            warnings.push(format!(
                "the brokers' {BROKER_DELIVERY_LIMIT_KEY} is unknown, so the member assumes \
                 {DEFAULT_DELIVERY_LIMIT}, and can neither announce nor protect an earlier last delivery; \
                 grant DescribeConfigs on the cluster to this client's principal"
            ));
        }

        if self.skips_unasked(config) {
            warnings.push(format!(
                "the share group skips the records that a partition has before the group first fetches it, \
                 also in a new partition; set auto.offset.reset=latest to accept that, or for the partitions \
                 that are still to come run {}",
                alter_command(config, &format!("{OFFSET_RESET_KEY}=earliest"))
            ));
        }

        match &self.dead_letter_topic {
            None => warnings.push(format!(
                "the brokers drop a record after {deliveries}, and each crash or lost connection uses up \
                 one; to keep such records on Kafka 4.4 or later, create the topic dlq.share with \
                 errors.deadletterqueue.group.enable=true, and run {}",
                alter_command(config, &format!("{DEAD_LETTER_TOPIC_KEY}=dlq.share,{COPY_RECORDS_KEY}=true"))
            )),
            Some(topic) if !self.copies_records => warnings.push(format!(
                "the brokers write only the position of a dropped record to {topic}, without its key and \
                 value; run {}",
                alter_command(config, &format!("{COPY_RECORDS_KEY}=true"))
            )),
            Some(_) => {}
        }

        warnings
    }
}

/// The shell command that changes settings of the member's group.
fn alter_command(config: &ConsumerConfig, settings: &str) -> String {
    let server = config.bootstrap_servers.addresses().first().map(ToString::to_string).unwrap_or_default();
    let server = shell_word(&server);
    let group = shell_word(&config.group_id);

    format!("kafka-configs.sh --bootstrap-server {server} --alter --group={group} --add-config {settings}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(more: &str) -> ConsumerConfig {
        let text = format!("bootstrap.servers=k:1\ngroup.id=g\ntroupe.coordination=share\n{more}");
        ConsumerConfig::from_properties(&text).unwrap().config
    }

    fn group(start: &str) -> GroupSettings {
        GroupSettings {
            offset_reset: Some(start.into()),
            isolation: Some("read_committed".into()),
            ..Default::default()
        }
    }

    #[test]
    fn only_a_property_that_is_set_can_conflict() {
        for (start, property, expected) in [
            ("earliest", "", None),
            ("earliest", "auto.offset.reset=smallest\nisolation.level=read_committed", None),
            ("by_duration:PT60M", "auto.offset.reset=by_duration:PT1H", None),
            ("earliest", "auto.offset.reset=latest", Some("--add-config share.auto.offset.reset=latest")),
            ("earliest", "isolation.level=read_uncommitted", Some("share.isolation.level=read_uncommitted")),
            ("latest", "auto.offset.reset=none", Some("or remove the property")),
        ] {
            let conflict = group(start).conflict(&config(property));
            assert_eq!(conflict.is_some(), expected.is_some(), "{property}: {conflict:?}");
            assert!(conflict.unwrap_or_default().ends_with(expected.unwrap_or_default()), "{property}");
        }
    }

    #[test]
    fn unreadable_settings_refuse_only_a_member_that_expects_something() {
        let unknown = GroupSettings::default();
        assert_eq!(unknown.conflict(&config("")), None);
        assert!(unknown.warnings(&config(""))[0].contains("grant DescribeConfigs"));
        assert!(
            unknown
                .conflict(&config("isolation.level=read_committed"))
                .unwrap()
                .contains("cannot be checked")
        );
    }

    #[test]
    fn a_limit_that_nobody_reports_is_called_unknown() {
        let warnings = group("earliest").warnings(&config("")).join("\n");

        assert!(warnings.contains("grant DescribeConfigs on the cluster"), "{warnings}");
        assert!(warnings.contains("after an unknown number of deliveries"), "{warnings}");
    }

    #[test]
    fn the_risk_rises_towards_the_limit_but_never_in_a_first_delivery() {
        use Risk::*;

        for expected in [&[Low, High][..], &[Low, Raised, High], &[Low, Low, Raised, High, High]] {
            let limit = expected.len() as u16;
            let settings = GroupSettings { delivery_limit: Some(limit), ..GroupSettings::default() };
            assert_eq!(Vec::from_iter((1..=limit).map(|delivery| settings.risk(delivery))), expected);
        }
    }

    #[test]
    fn the_name_of_a_group_stays_text_in_a_command() {
        assert!(
            alter_command(&config("group.id=a'; $(b)"), "x=y")
                .contains(r" --group='a'\''; $(b)' --add-config")
        );
    }
}
