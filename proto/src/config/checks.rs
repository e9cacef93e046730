//! Validation of single properties and of their combinations.

use std::time::Duration;

use super::{ConfigError, ConsumerConfig, Coordination, GroupIds, OffsetReset, TopicPartitioners, explained};
use crate::producer::BATCH_BYTES;
use crate::producer::{TOPIC_NAME_RULE, is_topic_name};
use crate::secrets::unless_secret;

type Check = Result<(), String>;

/// In ZooKeeper a group name is a path segment, with the characters that the old consumer allows. Brokers accept any
/// name, so only the syntax of another file format is refused: it would silently name another group.
pub(super) fn group_id(coordination: Coordination) -> impl Fn(&String) -> Check {
    move |name| match (name.as_str(), !coordination.uses_zookeeper()) {
        _ if coordination == Coordination::None => Ok(()),
        ("", _) => Err("the name must not be empty".into()),
        ("." | "..", false) => Err(format!("{name:?} is not a valid ZooKeeper node name")),
        (_, true) if name.starts_with(['"', '\'']) || name.contains(" #") => {
            Err(explained(name, format!("{name:?} is not a valid name")))
        }
        _ => client_id(coordination)(name),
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

/// A client id may be empty.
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
    match id.as_deref() {
        Some(id) if !(1..=249).contains(&id.len()) => Err("the name must have 1 to 249 characters".into()),
        id => id.map_or(Ok(()), plain_name),
    }
}

fn plain_name(name: &str) -> Check {
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if let Some(illegal) = name.chars().find(|c| !legal(*c)) {
        let why =
            format!("{name:?} contains {illegal:?}; only letters, digits, `.`, `_` and `-` are allowed");
        return Err(unless_secret(name, why));
    }
    wire_string(name)
}

fn wire_string(name: &str) -> Check {
    if name.len() > i16::MAX as usize {
        return Err(format!("the name has {} bytes; the limit is {}", name.len(), i16::MAX));
    }
    Ok(())
}

/// A consumer id becomes part of a znode name.
pub(super) fn consumer_id(id: &Option<String>) -> Check {
    match id.as_deref().and_then(|id| id.find(|c: char| c == '/' || c.is_control()).map(|_| id)) {
        Some(id) => Err(unless_secret(id, format!("{id:?} must not contain a slash or a control character"))),
        None => Ok(()),
    }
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
pub(super) fn session_timeout(value: &Duration) -> Check {
    millis::<1500>(value).map_err(|why| why + ", below which the ZooKeeper client cannot wait for a reply")
}

/// A negative value is parsed as `None`.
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

/// How long a Scala member keeps retrying a claim, minus a margin for the release and the claim.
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
        // leaves time for the final commit within the default shutdown timeout
        Coordination::Kafka | Coordination::None | Coordination::Share => {
            Duration::from_secs(20).min(max_poll_interval / 2)
        }
    }
}

/// Checks the constraints between properties.
pub(super) fn across(config: &ConsumerConfig) -> Vec<ConfigError> {
    let mut problems = Vec::new();
    let mut refuse = |broken: bool, property: &str, reason: String| {
        if broken {
            problems.push(ConfigError::invalid(property, reason));
        }
    };
    let (wait, socket) = (config.fetch_wait_max, config.socket_timeout);
    let reason =
        format!("{} ms is more than the {} ms of socket.timeout.ms", wait.as_millis(), socket.as_millis());
    refuse(wait > socket, "fetch.wait.max.ms", reason);

    let limit = drain_limit(config.rebalance_backoff, config.rebalance_max_retries);
    let reason = format!(
        "{} ms is more than {} ms (rebalance.backoff.ms x (rebalance.max.retries - 1) - 500 ms), \
         the longest that a Scala member waits for a partition",
        config.drain_timeout.as_millis(),
        limit.as_millis()
    );
    refuse(config.zookeeper().is_some() && config.drain_timeout > limit, "troupe.drain.timeout.ms", reason);

    let (drain, limit) = (config.drain_timeout, config.max_poll_interval / 2);
    let reason = format!(
        "{} ms is more than {} ms, half of max.poll.interval.ms",
        drain.as_millis(),
        limit.as_millis()
    );
    refuse(config.coordination.uses_group_coordinator() && drain > limit, "troupe.drain.timeout.ms", reason);

    if let Some((property, reason)) = config.refuses_transactions() {
        refuse(true, property, reason.to_owned());
    }

    let message = config.fetch_message_max_bytes;
    for (property, bytes) in [
        ("troupe.queued.max.bytes", config.queued_max_bytes),
        ("troupe.fetch.response.max.bytes", config.fetch_response_max_bytes),
    ] {
        let reason = format!(
            "{bytes} is less than the {message} of fetch.message.max.bytes, so nothing could be fetched"
        );
        refuse(bytes < message, property, reason);
    }
    let limit = config.fetch_message_max_bytes_limit;
    let reason = format!("{limit} is less than the {message} of fetch.message.max.bytes");
    refuse(limit < message, "troupe.fetch.message.max.bytes.limit", reason);
    problems
}

impl ConsumerConfig {
    /// The property that conflicts with `troupe.exactly.once=true`, and the reason.
    #[doc(hidden)]
    pub fn refuses_transactions(&self) -> Option<(&'static str, &'static str)> {
        Some(match () {
            () if !self.exactly_once => return None,
            () if self.coordination == Coordination::None => (
                "troupe.exactly.once",
                "a transaction commits the offsets of a group, and troupe.coordination=none has no group; remove this \
                 property, or set group.id and troupe.coordination=kafka",
            ),
            () if self.coordination == Coordination::Share => (
                "troupe.exactly.once",
                "a transaction commits offsets, and a share group has none; remove this property, or set \
                 troupe.coordination=kafka",
            ),
            () if self.coordination != Coordination::Kafka => (
                "troupe.exactly.once",
                "only the generation of a broker group can fence a former owner's transaction, and a \
                 ZooKeeper group or a bridge has none; move the group to troupe.coordination=kafka first",
            ),
            () if self.isolation_level != super::IsolationLevel::ReadCommitted => {
                ("isolation.level", "troupe.exactly.once must not read aborted records; set read_committed")
            }
            () if self.transaction_interval > self.transaction_timeout / 2 => (
                "troupe.transaction.interval.ms",
                "the interval must be at most half of transaction.timeout.ms",
            ),
            () => return None,
        })
    }
}
