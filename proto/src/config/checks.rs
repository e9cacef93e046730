//! Validation of single properties and of their combinations.

use std::time::Duration;

use super::{
    ConfigError, ConsumerConfig, Coordination, GroupIds, IsolationLevel, OffsetReset, TopicPartitioners,
    explained,
};
use crate::producer::{BATCH_BYTES, TOPIC_NAME_RULE, is_topic_name};
use crate::secrets::unless_secret;

/// The outcome of checking one value. The error is the reason, without the property's key.
type Check = Result<(), String>;

/// The length of Kafka's longest topic name, which also limits `group.instance.id`.
const MAX_INSTANCE_ID_LEN: usize = 249;

/// In ZooKeeper a group name is a path segment, with the characters that the old consumer allows.
///
/// Brokers accept any name. For them, a leading quote or a trailing ` # comment` is still refused: in a
/// properties file both are part of the value, so the member would silently join another group.
pub(super) fn group_id(coordination: Coordination) -> impl Fn(&String) -> Check {
    move |name| {
        if coordination == Coordination::None {
            return Ok(());
        }
        if name.is_empty() {
            return Err("the name must not be empty".into());
        }

        if coordination.uses_zookeeper() {
            if matches!(name.as_str(), "." | "..") {
                return Err(format!("{name:?} is not a valid ZooKeeper node name"));
            }
        } else if name.starts_with(['"', '\'']) || name.contains(" #") {
            return Err(explained(name, format!("{name:?} is not a valid name")));
        }

        // The rules for characters and length are those of a client id.
        client_id(coordination)(name)
    }
}

/// A former group may have had any coordination, so the rule of the brokers applies, which is the widest.
pub(super) fn former_group_ids(names: &GroupIds) -> Check {
    let check_name = group_id(Coordination::Kafka);
    names.iter().try_for_each(|name| check_name(&name.to_owned()))
}

pub(super) fn input_partitioners(partitioners: &TopicPartitioners) -> Check {
    match partitioners.topics().find(|topic| !is_topic_name(topic)) {
        Some(topic) => Err(unless_secret(topic, format!("{topic:?} is not a topic: {TOPIC_NAME_RULE}"))),
        None => Ok(()),
    }
}

/// A client id may be empty. With ZooKeeper it has only the characters of a topic name, and otherwise any
/// but control characters.
pub(super) fn client_id(coordination: Coordination) -> impl Fn(&String) -> Check {
    move |name| match coordination {
        Coordination::Kafka | Coordination::None | Coordination::Share if name.contains(char::is_control) => {
            Err(unless_secret(name, format!("{name:?} contains a control character")))
        }
        Coordination::Kafka | Coordination::None | Coordination::Share => wire_string(name),
        Coordination::Zookeeper | Coordination::Bridge => plain_name(name),
    }
}

/// The Java consumer allows the characters and the length of a topic name.
pub(super) fn instance_id(id: &Option<String>) -> Check {
    let Some(id) = id else { return Ok(()) };
    if !(1..=MAX_INSTANCE_ID_LEN).contains(&id.len()) {
        return Err("the name must have 1 to 249 characters".into());
    }

    plain_name(id)
}

/// Allows only the characters of a topic name.
fn plain_name(name: &str) -> Check {
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if let Some(illegal) = name.chars().find(|c| !legal(*c)) {
        let why =
            format!("{name:?} contains {illegal:?}; only letters, digits, `.`, `_` and `-` are allowed");
        return Err(unless_secret(name, why));
    }
    wire_string(name)
}

/// A string in Kafka's protocol has its length in an `i16`.
fn wire_string(name: &str) -> Check {
    if name.len() > i16::MAX as usize {
        return Err(format!("the name has {} bytes; the limit is {}", name.len(), i16::MAX));
    }
    Ok(())
}

/// A consumer id becomes part of a znode name.
pub(super) fn consumer_id(id: &Option<String>) -> Check {
    let Some(id) = id else { return Ok(()) };
    if id.contains(|c: char| c == '/' || c.is_control()) {
        return Err(unless_secret(id, format!("{id:?} must not contain a slash or a control character")));
    }

    Ok(())
}

pub(super) fn optional_string(name: &Option<String>) -> Check {
    name.as_deref().map_or(Ok(()), wire_string)
}

pub(super) fn optional_topic(name: &Option<String>) -> Check {
    if name.as_deref().is_none_or(is_topic_name) { Ok(()) } else { Err(TOPIC_NAME_RULE.into()) }
}

/// A count or size from `MIN` to the largest Java int, the type on the wire.
pub(super) fn at_least<const MIN: u32>(value: &u32) -> Check {
    match *value {
        value if value < MIN => Err(format!("{value} is less than {MIN}")),
        value if value > i32::MAX as u32 => Err(format!("{value} is more than {}", i32::MAX)),
        _ => Ok(()),
    }
}

pub(super) fn optional_count(value: &Option<u32>) -> Check {
    value.as_ref().map_or(Ok(()), at_least::<1>)
}

pub(super) fn batch_bytes(value: &u32) -> Check {
    if *value as usize > BATCH_BYTES {
        return Err(format!("{value} is more than {BATCH_BYTES}"));
    }
    at_least::<1>(value)
}

/// A time from `MIN` milliseconds to the largest Java int.
pub(super) fn millis<const MIN: u128>(value: &Duration) -> Check {
    match value.as_millis() {
        millis if millis < MIN => Err(format!("{millis} ms is less than {MIN} ms")),
        millis if millis > i32::MAX as u128 => Err(format!("{millis} ms is more than {} ms", i32::MAX)),
        _ => Ok(()),
    }
}

/// With a session timeout below 1.5 s, the ZooKeeper client's read timeout is 0 ms.
pub(super) fn zookeeper_session_timeout(value: &Duration) -> Check {
    millis::<1500>(value).map_err(|why| why + ", below which the ZooKeeper client cannot wait for a reply")
}

/// Refuses `None`. Only a value that was set is checked, so `None` stands for a negative number.
pub(super) fn group_session_timeout(value: &Option<Duration>) -> Check {
    value.as_ref().map_or(Err("the timeout must not be negative".into()), millis::<1>)
}

pub(super) fn optional_millis(value: &Option<Duration>) -> Check {
    value.as_ref().map_or(Ok(()), millis::<0>)
}

pub(super) fn new_partitions_reset(value: &OffsetReset) -> Check {
    match value {
        OffsetReset::None => {
            Err("`none` is not allowed for new partitions: use smallest, largest or a time".into())
        }
        _ => Ok(()),
    }
}

/// The longest drain timeout beside Scala members: the time for which they retry to claim a partition, minus
/// a margin for this member to release it and for them to claim it.
fn drain_limit(rebalance_backoff: Duration, rebalance_max_retries: u32) -> Duration {
    const MARGIN: Duration = Duration::from_millis(500);
    rebalance_backoff.saturating_mul(rebalance_max_retries.saturating_sub(1)).saturating_sub(MARGIN)
}

/// Default of `troupe.drain.timeout.ms`.
pub(super) fn default_drain(
    coordination: Coordination,
    rebalance_backoff: Duration,
    rebalance_max_retries: u32,
    max_poll_interval: Duration,
) -> Duration {
    let beside_scala = drain_limit(rebalance_backoff, rebalance_max_retries).min(Duration::from_secs(4));
    match coordination {
        Coordination::Zookeeper => beside_scala,
        Coordination::Bridge => beside_scala.min(max_poll_interval / 2),
        // This leaves time for the final commit within the default shutdown timeout.
        Coordination::Kafka | Coordination::None | Coordination::Share => {
            Duration::from_secs(20).min(max_poll_interval / 2)
        }
    }
}

/// Checks the constraints between properties.
pub(super) fn across(config: &ConsumerConfig) -> Vec<ConfigError> {
    let mut problems = Vec::new();

    check_fetch_wait(config, &mut problems);
    check_drain_timeout(config, &mut problems);
    if let Some((property, reason)) = config.refuses_transactions() {
        problems.push(ConfigError::invalid(property, reason));
    }
    check_fetch_sizes(config, &mut problems);

    problems
}

/// A fetch must not time out while the broker still waits for records.
fn check_fetch_wait(config: &ConsumerConfig, problems: &mut Vec<ConfigError>) {
    if config.fetch_wait_max > config.socket_timeout {
        let reason = format!(
            "{} ms is more than the {} ms of socket.timeout.ms",
            config.fetch_wait_max.as_millis(),
            config.socket_timeout.as_millis()
        );
        problems.push(ConfigError::invalid("fetch.wait.max.ms", reason));
    }
}

/// A member must release a partition while the rest of its group still waits for it.
fn check_drain_timeout(config: &ConsumerConfig, problems: &mut Vec<ConfigError>) {
    const DRAIN_TIMEOUT: &str = "troupe.drain.timeout.ms";
    let drain = config.drain_timeout;

    let scala_limit = drain_limit(config.rebalance_backoff, config.rebalance_max_retries);
    if config.zookeeper().is_some() && drain > scala_limit {
        let reason = format!(
            "{} ms is more than {} ms (rebalance.backoff.ms x (rebalance.max.retries - 1) - 500 ms), \
             the longest that a Scala member waits for a partition",
            drain.as_millis(),
            scala_limit.as_millis()
        );
        problems.push(ConfigError::invalid(DRAIN_TIMEOUT, reason));
    }

    let broker_limit = config.max_poll_interval / 2;
    if config.coordination.uses_group_coordinator() && drain > broker_limit {
        let reason = format!(
            "{} ms is more than {} ms, half of max.poll.interval.ms",
            drain.as_millis(),
            broker_limit.as_millis()
        );
        problems.push(ConfigError::invalid(DRAIN_TIMEOUT, reason));
    }
}

/// The other limits on fetched bytes must leave room for one partition's `fetch.message.max.bytes`.
fn check_fetch_sizes(config: &ConsumerConfig, problems: &mut Vec<ConfigError>) {
    let message_bytes = config.fetch_message_max_bytes;

    for (property, bytes) in [
        ("troupe.queued.max.bytes", config.queued_max_bytes),
        ("troupe.fetch.response.max.bytes", config.fetch_response_max_bytes),
    ] {
        if bytes < message_bytes {
            let reason = format!(
                "{bytes} is less than the {message_bytes} of fetch.message.max.bytes, so nothing could be \
                 fetched"
            );
            problems.push(ConfigError::invalid(property, reason));
        }
    }
}

impl ConsumerConfig {
    /// The property that conflicts with `troupe.exactly.once=true`, and the reason.
    #[doc(hidden)]
    pub fn refuses_transactions(&self) -> Option<(&'static str, &'static str)> {
        if !self.exactly_once {
            return None;
        }
        if let Some(reason) = why_no_transactions(self.coordination) {
            return Some(("troupe.exactly.once", reason));
        }

        if self.isolation_level != IsolationLevel::ReadCommitted {
            let reason = "troupe.exactly.once must not read aborted records; set read_committed";
            return Some(("isolation.level", reason));
        }
        if self.transaction_interval > self.transaction_timeout / 2 {
            let reason = "the interval must be at most half of transaction.timeout.ms";
            return Some(("troupe.transaction.interval.ms", reason));
        }

        None
    }
}

/// Why a member with this coordination cannot commit in transactions, or `None` if it can.
fn why_no_transactions(coordination: Coordination) -> Option<&'static str> {
    match coordination {
        Coordination::Kafka => None,
        Coordination::None => Some(
            "a transaction commits the offsets of a group, and troupe.coordination=none has no group; \
             remove this property, or set group.id and troupe.coordination=kafka",
        ),
        Coordination::Share => Some(
            "a transaction commits offsets, and a share group has none; remove this property, or set \
             troupe.coordination=kafka",
        ),
        Coordination::Zookeeper | Coordination::Bridge => Some(
            "only the generation of a broker group can fence a former owner's transaction, and a \
             ZooKeeper group or a bridge has none; move the group to troupe.coordination=kafka first",
        ),
    }
}
