//! The keys whose meaning depends on `troupe.coordination`.

use crate::config::property::{AUTO_COMMIT, JAVA_AUTO_COMMIT};

pub const COORDINATION: &str = "troupe.coordination";
pub const ZOOKEEPER_CONNECT: &str = "zookeeper.connect";
pub const STRATEGY: &str = "partition.assignment.strategy";
pub const STORAGE: &str = "offsets.storage";
pub const DUAL_COMMIT: &str = "dual.commit.enabled";
pub const PROTOCOL: &str = "group.protocol";
pub const SESSION_TIMEOUT: &str = "session.timeout.ms";
pub const HEARTBEAT_INTERVAL: &str = "heartbeat.interval.ms";
pub const MAX_POLL_INTERVAL: &str = "max.poll.interval.ms";
pub const INSTANCE_ID: &str = "group.instance.id";
pub const REMOTE_ASSIGNOR: &str = "group.remote.assignor";
/// The name of `bootstrap.servers` in librdkafka and in the old producer.
pub const BROKER_LIST: &str = "metadata.broker.list";
pub const FETCH_MAX_BYTES: &str = "fetch.max.bytes";
pub const QUEUED_KBYTES: &str = "queued.max.messages.kbytes";
/// librdkafka's interval between refreshes of metadata. It applies under every coordination.
pub const REFRESH_INTERVAL: &str = "topic.metadata.refresh.interval.ms";

/// The properties of a membership in a broker group. ZooKeeper coordination treats them as unknown keys,
/// whatever their values.
pub const MEMBERSHIP: &[&str] =
    &[PROTOCOL, SESSION_TIMEOUT, HEARTBEAT_INTERVAL, MAX_POLL_INTERVAL, INSTANCE_ID, REMOTE_ASSIGNOR];

/// The properties that mean nothing without a group, in addition to those in [`MEMBERSHIP`].
pub const IGNORED_WITHOUT_GROUP: &[&str] = &[
    "group.id",
    STRATEGY,
    STORAGE,
    DUAL_COMMIT,
    AUTO_COMMIT,
    JAVA_AUTO_COMMIT,
    "offsets.commit.max.retries",
    "offsets.channel.backoff.ms",
    "offsets.channel.socket.timeout.ms",
];

/// The properties that mean nothing in a share group, in addition to those in [`MEMBERSHIP`].
pub const IGNORED_IN_SHARE_GROUP: &[&str] = &[
    STRATEGY,
    STORAGE,
    DUAL_COMMIT,
    "auto.commit.interval.ms",
    "offsets.commit.max.retries",
    "troupe.new.partitions.reset",
    "num.consumer.fetchers",
    "queued.max.message.chunks",
];

/// The keys of the Java consumer and librdkafka that Kafka coordination applies, each with the property that
/// it sets.
pub const ALIASES: &[(&str, &str)] = &[
    (JAVA_AUTO_COMMIT, AUTO_COMMIT),
    (BROKER_LIST, "bootstrap.servers"),
    ("max.partition.fetch.bytes", "fetch.message.max.bytes"),
    (FETCH_MAX_BYTES, "troupe.fetch.response.max.bytes"),
    ("fetch.max.wait.ms", "fetch.wait.max.ms"),
    ("request.timeout.ms", "socket.timeout.ms"),
    ("retry.backoff.ms", "refresh.leader.backoff.ms"),
    (QUEUED_KBYTES, "troupe.queued.max.bytes"),
];

/// The defaults without ZooKeeper that differ from those in the property table. They are texts for
/// `check_file` to show, and set no value.
pub const DEFAULTS: &[(&str, &str)] = &[
    (ZOOKEEPER_CONNECT, "none"),
    ("bootstrap.servers", "required"),
    (STRATEGY, "cooperative-sticky"),
    (STORAGE, "kafka"),
    (DUAL_COMMIT, "false"),
    ("auto.commit.interval.ms", "5000"),
    ("troupe.drain.timeout.ms", "20000"),
];

/// Like [`DEFAULTS`], for a bridge.
pub const BRIDGE_DEFAULTS: &[(&str, &str)] = &[("bootstrap.servers", "required"), (STORAGE, "kafka")];

/// The default `client.id` of a member without a group.
pub const CLIENT_ID_WITHOUT_GROUP: &str = "troupe";

/// The keys of the Java consumer and librdkafka that Kafka coordination ignores, grouped by the reason. Each
/// entry has its keys, separated by spaces, and then the reason.
const IGNORED: &[(&str, &str)] = &[
    ("key.deserializer value.deserializer", "set a decoder on the subscription"),
    (
        "max.poll.records consume.callback.max.messages",
        "set the batch size on the handler, or in a share group troupe.share.max.records",
    ),
    (
        "interceptor.classes plugin.library.paths",
        "no interceptor runs, so handlers get the records as they are stored; decrypt or filter them in a \
         decoder",
    ),
    ("topic.blacklist", "a topic filter also reads these topics; leave them out of its pattern"),
    (
        "offset.store.method offset.store.path offset.store.sync.interval.ms",
        "offsets are never kept in files, so auto.offset.reset applies unless the group has committed some",
    ),
    (
        "internal.leave.group.on.close",
        "a member leaves its group at shutdown, unless it has a group.instance.id",
    ),
    (
        "internal.throw.on.fetch.stable.offset.unsupported",
        "a member also reads its offsets from brokers before 2.5, which do not wait for open transactions",
    ),
    (
        "share.acknowledgement.mode share.acquire.mode",
        "with troupe.coordination=share, a handler's result acknowledges its record, and \
         troupe.share.max.records limits the fetches",
    ),
    ("group.protocol.type", "troupe.coordination selects the kind of group"),
    (
        "metadata.cluster.check.enable",
        "a member always refuses the brokers of another cluster; a Producer makes no such check",
    ),
    (
        "client.dns.lookup",
        "all addresses of a name are tried, and a bootstrap server is never replaced by its canonical name",
    ),
    (
        "metadata.recovery.strategy metadata.recovery.rebootstrap.trigger.ms",
        "bootstrap.servers is always tried again when the known brokers fail",
    ),
    (
        "receive.message.max.bytes",
        "responses may be larger; troupe.queued.max.bytes bounds the fetched records",
    ),
    ("allow.auto.create.topics", "a subscription never creates a topic"),
    ("enable.partition.eof", "no event marks the end of a partition; use partition_caught_up or run_to_end"),
    ("debug log_level log.connection.close", "Troupe logs through the `tracing` crate"),
    ("queued.min.messages fetch.queue.backoff.ms", "use troupe.queued.max.bytes"),
    ("default.api.timeout.ms", "use offsets.channel.socket.timeout.ms and offsets.commit.max.retries"),
    (
        "receive.buffer.bytes send.buffer.bytes socket.send.buffer.bytes",
        "the operating system sizes socket buffers",
    ),
    (
        "reconnect.backoff.ms reconnect.backoff.max.ms retry.backoff.max.ms fetch.error.backoff.ms",
        "use retry.backoff.ms, or offsets.channel.backoff.ms for commits",
    ),
    (
        "socket.connection.setup.timeout.ms socket.connection.setup.timeout.max.ms",
        "remove it, because socket.timeout.ms also limits the setup",
    ),
    (
        "connections.max.idle.ms socket.keepalive.enable api.version.request \
         broker.address.family broker.version.fallback api.version.fallback.ms socket.nagle.disable \
         coordinator.query.interval.ms",
        "this part of connection handling is not configurable",
    ),
    (
        "metric.reporters metrics.num.samples metrics.recording.level metrics.sample.window.ms \
         enable.metrics.push auto.include.jmx.reporter statistics.interval.ms",
        "use Troupe's metrics",
    ),
];

/// The value of `key` in a table such as [`ALIASES`] or [`DEFAULTS`].
pub fn lookup(table: &[(&str, &'static str)], key: &str) -> Option<&'static str> {
    table.iter().find(|(known, _)| *known == key).map(|(_, value)| *value)
}

/// Whether `key` is one of `keys`, which are separated by white space.
pub fn is_listed(keys: &str, key: &str) -> bool {
    keys.split_whitespace().any(|listed| listed == key)
}

/// Each ignored key with the reason.
pub fn ignored() -> impl Iterator<Item = (&'static str, &'static str)> {
    IGNORED.iter().flat_map(|(keys, why)| keys.split_whitespace().map(|key| (key, *why)))
}
