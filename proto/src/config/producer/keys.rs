//! What a producer does with each key of Java's `ProducerConfig` and of librdkafka.

use super::values;
use crate::config::ConsumerConfigBuilder;
use crate::config::coordination::keys::{ALIASES, is_listed, lookup};
use crate::config::property::{Known, RENAMED};

pub const DELIVERY_TIMEOUT: &str = "delivery.timeout.ms";
pub const LINGER: &str = "troupe.output.linger.ms";
const MAX_BLOCK: &str = "max.block.ms";
const BUFFER: &str = "troupe.output.max.bytes";
const RECORD_SIZE: &str = "troupe.output.record.max.bytes";

/// The properties of the table that a producer applies too.
const COMMON: &[&str] = &[
    "bootstrap.servers",
    "client.id",
    "socket.timeout.ms",
    "refresh.leader.backoff.ms",
    "troupe.shutdown.timeout.ms",
    "compression.type",
    "partitioner",
    LINGER,
    BUFFER,
    "troupe.output.batch.max.bytes",
    RECORD_SIZE,
];

type Set = fn(&mut ConsumerConfigBuilder, &str) -> Result<(), String>;

/// A key that only a producer applies.
pub struct ProducerKey {
    pub key: &'static str,
    /// The property that the key sets, which may be the key itself.
    pub property: &'static str,
    /// Parses the key's value into the builder.
    pub set: Set,
}

const fn sets(key: &'static str, property: &'static str, set: Set) -> ProducerKey {
    ProducerKey { key, property, set }
}

/// The keys that only a producer applies, each with its property. If several keys for one property
/// are given, the property's own name applies, or else the first key in this list.
pub const APPLIED: &[ProducerKey] = &[
    sets(DELIVERY_TIMEOUT, DELIVERY_TIMEOUT, values::delivery_timeout),
    sets("message.timeout.ms", DELIVERY_TIMEOUT, values::delivery_timeout),
    sets(MAX_BLOCK, MAX_BLOCK, values::max_block),
    sets("linger.ms", LINGER, values::linger),
    sets("queue.buffering.max.ms", LINGER, values::linger),
    sets("buffer.memory", BUFFER, values::buffer::<1>),
    sets("queue.buffering.max.kbytes", BUFFER, values::buffer::<1024>),
    sets("max.request.size", RECORD_SIZE, values::record_size),
    sets("message.max.bytes", RECORD_SIZE, values::record_size),
    sets("compression.codec", "compression.type", values::codec),
];

/// How a producer reacts to keys of Java or librdkafka for which it has no setting.
pub struct Answer {
    /// The keys, separated by white space.
    pub keys: &'static str,
    /// The values that describe what a producer does anyway, separated by white space.
    accepted: &'static str,
    /// What any other value causes.
    pub otherwise: Otherwise,
    /// Why the keys have no effect, or what to use instead.
    pub about: &'static str,
}

/// What a value causes that an [`Answer`] does not accept.
pub enum Otherwise {
    Warn,
    /// Ignoring the value would weaken a guarantee, or move keys to other partitions.
    Fail,
}

impl Answer {
    /// Whether a value needs neither a warning nor an error. An empty value asks for nothing.
    pub fn accepts(&self, value: &str) -> bool {
        value.is_empty() || self.accepted.split_whitespace().any(|word| word.eq_ignore_ascii_case(value))
    }

    /// The text of this answer in the manual.
    fn describe(&self) -> String {
        let verdict = match self.otherwise {
            Otherwise::Warn => "Warning",
            Otherwise::Fail => "Error",
        };
        let unless = match self.accepted {
            "" => String::new(),
            values => format!(", unless `{}`", values.replace(' ', "` or `")),
        };

        format!("{verdict}{unless}: {}.", self.about)
    }
}

const fn warn(keys: &'static str, accepted: &'static str, about: &'static str) -> Answer {
    Answer { keys, accepted, otherwise: Otherwise::Warn, about }
}

const fn fail(keys: &'static str, accepted: &'static str, about: &'static str) -> Answer {
    Answer { keys, accepted, otherwise: Otherwise::Fail, about }
}

const NO_TRANSACTIONS: &str =
    "a Producer has no transactions; a member with troupe.exactly.once writes its Output in them";
const OWN_PARTITIONS: &str =
    "a key decides its partition; set partitioner, or each record's partition with Outgoing::partition";

/// The keys that set nothing. Each row has the keys, the values that are accepted silently, and the
/// explanation for any other value, which is an error after `fail` and a warning after `warn`.
pub const ANSWERS: &[Answer] = &[
    // Guarantees and partitioning that a producer does not offer.
    fail("transactional.id", "", NO_TRANSACTIONS),
    fail("transaction.two.phase.commit.enable", "false", NO_TRANSACTIONS),
    fail(
        "partitioner.class",
        "org.apache.kafka.clients.producer.internals.DefaultPartitioner",
        OWN_PARTITIONS,
    ),
    fail("partitioner.ignore.keys", "false", OWN_PARTITIONS),
    fail(
        "enable.gapless.guarantee",
        "false",
        "a rejected record fails alone; to stop at the first failure, await each send",
    ),
    // Acknowledgements, retries and order.
    warn(
        "acks request.required.acks",
        "all -1",
        "every record waits for all in-sync replicas; to continue without waiting, call enqueue",
    ),
    warn("enable.idempotence", "true", "writes are idempotent whenever the brokers support it"),
    warn("retries message.send.max.retries", "2147483647", "a record is retried until delivery.timeout.ms"),
    warn(
        "max.in.flight.requests.per.connection max.in.flight",
        "5",
        "up to five batches per partition are in flight, and retries keep their order",
    ),
    warn("queuing.strategy", "fifo", "each partition's records are stored in order"),
    warn("transaction.timeout.ms", "", NO_TRANSACTIONS),
    // Batches and buffers.
    warn(
        "batch.size batch.num.messages queue.buffering.backpressure.threshold",
        "",
        "batches grow with the load, up to troupe.output.batch.max.bytes; to gather records for longer, \
         raise linger.ms",
    ),
    warn(
        "queue.buffering.max.messages buffer.memory.allocation.strategy message.copy.max.bytes",
        "0",
        "records are copied to a buffer whose only limit is buffer.memory",
    ),
    warn(
        "compression.level compression.gzip.level compression.lz4.level compression.zstd.level",
        "",
        "each codec has a fixed level; choose the codec with compression.type",
    ),
    // Records and their topics.
    warn(
        "sticky.partitioning.linger.ms partitioner.adaptive.partitioning.enable \
         partitioner.availability.timeout.ms partitioner.rack.aware client.rack",
        "",
        "the producer spreads records without a key; to choose their partition, call Outgoing::partition",
    ),
    warn(
        "key.serializer value.serializer",
        "org.apache.kafka.common.serialization.ByteArraySerializer",
        "pass bytes to Outgoing, for example from an avro::Encoder",
    ),
    warn(
        "delivery.report.only.error produce.offset.report",
        "",
        "await a Delivery for its offset, or drop it and let flush count the failures",
    ),
    warn("allow.auto.create.topics", "false", "a producer never creates a topic; use troupe topics create"),
    warn(
        "interceptor.classes plugin.library.paths",
        "",
        "interceptors are not supported; change the record before you send it",
    ),
    // Metadata, connections and internals.
    warn(
        "metadata.max.age.ms metadata.max.idle.ms topic.metadata.refresh.interval.ms \
         topic.metadata.refresh.sparse topic.metadata.propagation.max.ms",
        "",
        "a producer refreshes the metadata of its topics at a fixed interval, and after errors",
    ),
    warn(
        "reconnect.backoff.ms reconnect.backoff.max.ms reconnect.backoff.jitter.ms retry.backoff.max.ms \
         topic.metadata.refresh.fast.interval.ms topic.metadata.refresh.fast.cnt",
        "",
        "use retry.backoff.ms",
    ),
    warn("topic.blacklist", "", "a producer also writes to these topics; deny that with an ACL"),
    warn("api.version.request.timeout.ms bootstrap.resolve.timeout.ms", "", "use request.timeout.ms"),
    warn("socket.receive.buffer.bytes", "0", "the operating system sizes socket buffers"),
    warn("metadata.cluster.check.enable", "false", "a producer does not check the id of the cluster"),
    warn(
        "receive.message.max.bytes socket.blocking.max.ms socket.max.fails broker.address.ttl",
        "",
        "this part of connection handling is not configurable",
    ),
    warn(
        "builtin.features enabled_events enable.random.seed internal.termination.signal log.queue \
         log.thread.name",
        "",
        "it concerns only the internals of librdkafka",
    ),
];

/// The keys of the Java consumer and librdkafka that only concern consumers, and that Troupe does not apply.
const OTHER_CONSUMER_KEYS: &str = "key.deserializer value.deserializer max.poll.records enable.partition.eof \
    queued.min.messages queued.max.messages.kbytes default.api.timeout.ms fetch.error.backoff.ms \
    fetch.queue.backoff.ms coordinator.query.interval.ms group.protocol.type consume.callback.max.messages \
    offset.store.method offset.store.path offset.store.sync.interval.ms internal.leave.group.on.close \
    internal.throw.on.fetch.stable.offset.unsupported share.acknowledgement.mode share.acquire.mode";

/// Keys of other producers, each with what a member does instead when it writes output.
const ADVICE_FOR_OUTPUT: &[(&str, &str)] = &[
    (
        "transactional.id transaction.two.phase.commit.enable",
        "it starts no transactions, so output can repeat; set troupe.exactly.once and \
         troupe.transactional.id.prefix",
    ),
    (
        "partitioner.class partitioner.ignore.keys",
        "a member's output and ask_key hash each key as the property partitioner says, so keys may move",
    ),
    (
        "batch.size batch.num.messages",
        "a member's batches grow with the load, up to troupe.output.batch.max.bytes",
    ),
    ("acks request.required.acks", "a member's output always waits for all in-sync replicas"),
    (
        "enable.idempotence max.in.flight.requests.per.connection max.in.flight queuing.strategy",
        "a member's output is idempotent, so that retries keep its order, whenever the brokers support it",
    ),
    (
        "retries message.send.max.retries delivery.timeout.ms message.timeout.ms",
        "a member retries emitted records without a limit, and sent ones for two minutes",
    ),
    ("enable.gapless.guarantee", "later output can be stored while a rejected record holds up its input"),
];

fn answer(key: &str) -> Option<&'static Answer> {
    ANSWERS.iter().find(|answer| is_listed(answer.keys, key))
}

/// Whether a member and a producer both apply the key.
pub fn is_common(key: &str) -> bool {
    COMMON.contains(&lookup(ALIASES, key).unwrap_or(key))
}

/// Whether the key is meant only for a member, so that a producer skips it without a warning.
///
/// Some keys, such as `client.rack`, are a member's properties and also keys of other producers. They count
/// as the member's if `group.id` is set (`has_group`), and otherwise get their [`Answer`].
pub fn is_for_member(key: &str, has_group: bool) -> bool {
    if is_common(key) || (!has_group && answer(key).is_some()) {
        return false;
    }

    Known::in_table(key).is_some()
        || lookup(ALIASES, key).is_some()
        || key.starts_with("zookeeper.")
        || RENAMED.iter().any(|(old, _)| *old == key)
        || is_listed(OTHER_CONSUMER_KEYS, key)
}

/// The advice for a producer's key in the settings of a member. `None` if it is not a producer's key.
pub fn advice_for_member(key: &str) -> Option<String> {
    if let Some((_, how)) = ADVICE_FOR_OUTPUT.iter().find(|(keys, _)| is_listed(keys, key)) {
        return Some((*how).to_owned());
    }

    match APPLIED.iter().find(|applied| applied.key == key) {
        Some(ProducerKey { property, .. }) if is_common(property) => {
            Some(format!("only a Producer applies it; for a member's output, use {property}"))
        }
        Some(_) => Some("only a Producer applies it".to_owned()),
        None => answer(key).map(|_| "a member has no such setting".to_owned()),
    }
}

/// The rows of the manual: keys, separated by white space, and what a producer does with them.
pub fn producer_properties() -> impl Iterator<Item = (String, String)> {
    let common = (COMMON.join(" "), "Applied.".to_owned());

    let common_aliases = ALIASES.iter().copied().filter(|(key, _)| is_common(key));
    let producer_keys = APPLIED.iter().map(|applied| (applied.key, applied.property));
    let aliases = common_aliases
        .chain(producer_keys)
        .filter(|(key, property)| key != property)
        .map(|(key, property)| (key.to_owned(), format!("Applied as `{property}`.")));

    let answers = ANSWERS.iter().map(|answer| (answer.keys.to_owned(), answer.describe()));

    [common].into_iter().chain(aliases).chain(answers)
}
