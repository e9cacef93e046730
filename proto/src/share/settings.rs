//! The settings that a share group has on its brokers.

use crate::config::{ConsumerConfig, OffsetReset};
use crate::kafka::describe_configs::DescribeConfigsResponse;

const START: &str = "share.auto.offset.reset";
const ISOLATION: &str = "share.isolation.level";
const RENEWAL: &str = "share.renew.acknowledge.enable";
const LETTERS: &str = "errors.deadletterqueue.topic.name";
const COPIES: &str = "errors.deadletterqueue.copy.record.enable";
/// The brokers' default of `group.share.delivery.count.limit`.
const USUAL_LIMIT: u16 = 5;
const UNREADABLE: &str = "the settings of the share group cannot be read; grant DescribeConfigs on the group to this client's principal";

/// What DescribeConfigs reports of a group. The default stands for a group whose settings cannot be read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupSettings {
    start: Option<String>,
    isolation: Option<String>,
    forbids_renewal: bool,
    copies_records: bool,
    pub delivery_limit: Option<u16>,
    pub dead_letter_topic: Option<String>,
}

impl From<&DescribeConfigsResponse> for GroupSettings {
    fn from(response: &DescribeConfigsResponse) -> Self {
        let value = |key| response.value(key).filter(|it| !it.is_empty()).map(str::to_owned);
        let is = |key, word| value(key).is_some_and(|it| it.eq_ignore_ascii_case(word));
        Self {
            start: value(START),
            isolation: value(ISOLATION),
            forbids_renewal: is(RENEWAL, "false"),
            copies_records: is(COPIES, "true"),
            delivery_limit: value("share.delivery.count.limit").and_then(|it| it.parse().ok()),
            dead_letter_topic: value(LETTERS),
        }
    }
}

impl GroupSettings {
    /// Whether the broker may give up a record unless this delivery succeeds.
    pub fn is_last(&self, delivery: u16) -> bool {
        delivery >= self.delivery_limit.unwrap_or(USUAL_LIMIT)
    }

    /// Why a member with this configuration must not read in the group, with the remedy.
    pub fn conflict(&self, config: &ConsumerConfig) -> Option<String> {
        let set = |key, value: &str| command(config, &format!("{key}={value}"));
        if self.forbids_renewal {
            return Some(format!(
                "the share group has {RENEWAL}=false, so each slow or retried call would use up a delivery; run {}",
                set(RENEWAL, "true")
            ));
        }
        let differs = |property: &str, wanted: &str, key, found: &Option<String>| match found {
            None => {
                format!("{property}={wanted} cannot be checked, because {UNREADABLE}, or remove the property")
            }
            Some(found) => format!(
                "{property} is {wanted}, but the share group decides that, and has {key}={found}; remove the property, \
                 or run {}",
                set(key, wanted)
            ),
        };
        let (start, isolation) = config.expectations();
        if let Some(start) = start.filter(|it| Some(*it) != self.start()) {
            let wanted = match start {
                OffsetReset::Smallest => "earliest".to_owned(),
                OffsetReset::Largest => "latest".to_owned(),
                OffsetReset::ByDuration(_) => start.to_string(),
                OffsetReset::None | OffsetReset::ToTime(_) => {
                    return Some(format!(
                        "auto.offset.reset is {start}, but a share group has only earliest, latest and by_duration; \
                         choose one of those, or remove the property"
                    ));
                }
            };
            return Some(differs("auto.offset.reset", &wanted, START, &self.start));
        }
        let wanted = isolation?.to_string();
        let agrees = self.isolation.as_ref().is_some_and(|it| it.eq_ignore_ascii_case(&wanted));
        (!agrees).then(|| differs("isolation.level", &wanted, ISOLATION, &self.isolation))
    }

    fn start(&self) -> Option<OffsetReset> {
        self.start.as_ref()?.parse().ok()
    }

    /// The ways in which these settings let the brokers drop records, each with its remedy.
    pub fn warnings(&self, config: &ConsumerConfig) -> Vec<String> {
        if self.start.is_none() {
            return vec![format!(
                "the brokers may skip existing records and drop others after {USUAL_LIMIT} deliveries, because {UNREADABLE}"
            )];
        }
        let mut warnings = Vec::new();
        if self.start() == Some(OffsetReset::Largest) && config.expectations().0.is_none() {
            warnings.push(format!(
                "the share group skips the records that a partition has before the group first fetches it, also in a new \
                 partition; set auto.offset.reset=latest to accept that, or for the partitions that are still to come run {}",
                command(config, &format!("{START}=earliest"))
            ));
        }
        match &self.dead_letter_topic {
            None => warnings.push(format!(
                "the brokers drop a record after {} deliveries, and each crash or lost connection uses up one; to keep such \
                 records on Kafka 4.4 or later, create the topic dlq.share with errors.deadletterqueue.group.enable=true, \
                 and run {}",
                self.delivery_limit.unwrap_or(USUAL_LIMIT),
                command(config, &format!("{LETTERS}=dlq.share,{COPIES}=true"))
            )),
            Some(topic) if !self.copies_records => warnings.push(format!(
                "the brokers write only the position of a dropped record to {topic}, without its key and value; run {}",
                command(config, &format!("{COPIES}=true"))
            )),
            Some(_) => {}
        }
        warnings
    }
}

/// The shell command that changes settings of the member's group.
fn command(config: &ConsumerConfig, settings: &str) -> String {
    let server = config.bootstrap_servers.addresses().first().map(ToString::to_string).unwrap_or_default();
    let (server, group) = (quoted(&server), quoted(&config.group_id));
    format!("kafka-configs.sh --bootstrap-server {server} --alter --group={group} --add-config {settings}")
}

fn quoted(word: &str) -> String {
    let is_plain = word.chars().all(|it| it.is_ascii_alphanumeric() || "._-:".contains(it));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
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
            start: Some(start.into()),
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
    fn the_name_of_a_group_stays_text_in_a_command() {
        assert!(
            command(&config("group.id=a'; $(b)"), "x=y").contains(r" --group='a'\''; $(b)' --add-config")
        );
    }
}
