//! The old consumer's properties and how Troupe differs, and the keys of other clients that appear in the
//! same files.

use super::property::Known;

/// The keys of the old consumer (`kafka.consumer.ConsumerConfig` of 0.8.2 to 1.1) that Troupe applies in the
/// same way, or ignores. See [`old_default`] for their defaults.
pub(super) const SAME: &str = "\
    group.id zookeeper.connection.timeout.ms zookeeper.sync.time.ms consumer.id client.id socket.timeout.ms \
    socket.receive.buffer.bytes num.consumer.fetchers fetch.min.bytes fetch.wait.max.ms fetch.max.bytes \
    auto.commit.interval.ms refresh.leader.backoff.ms offsets.channel.backoff.ms offsets.commit.max.retries \
    kafka.metrics.reporters kafka.metrics.polling.interval.secs kafka.csv.metrics.reporter.enabled \
    kafka.csv.metrics.dir";

/// The old consumer's keys that Troupe treats differently, each with the difference. Keep the texts short:
/// `troupe config check` prints them in a table.
pub(super) const DIFFERENT: &[(&str, &str)] = &[
    (
        "zookeeper.connect",
        "also accepts spaces, a trailing slash and a chroot per host; never creates the chroot",
    ),
    (
        "zookeeper.session.timeout.ms",
        "minimum 1500; delivery stops when ZooKeeper is silent for two thirds of the timeout",
    ),
    ("fetch.message.max.bytes", "larger messages are read too, up to troupe.decompressed.batch.max.bytes"),
    (
        "queued.max.message.chunks",
        "a full queue does not block other streams; troupe.queued.max.bytes also applies",
    ),
    ("auto.commit.enable", "commits only acknowledged records, not all delivered ones"),
    ("rebalance.max.retries", "after this many attempts Troupe reports the failure and keeps retrying"),
    (
        "rebalance.backoff.ms",
        "only delays failed attempts; a partition is claimed as soon as its owner releases it",
    ),
    (
        "auto.offset.reset",
        "the start offset is committed at once; new partitions use troupe.new.partitions.reset",
    ),
    ("consumer.timeout.ms", "applies only to blocking iterators, which remain usable after a timeout"),
    ("offsets.storage", "ZooKeeper commits are fenced: a member cannot commit a partition that it lost"),
    ("dual.commit.enabled", "ZooKeeper is written first"),
    (
        "offsets.channel.socket.timeout.ms",
        "commits are also limited to two thirds of zookeeper.session.timeout.ms",
    ),
    ("exclude.internal.topics", "with members older than Kafka 0.11, set troupe.internal.topics.peers"),
    (
        "partition.assignment.strategy",
        "for roundrobin with members older than Kafka 1.0, set troupe.roundrobin.peers",
    ),
];

/// Whether any version of the old consumer reads a key.
pub(super) fn is_old(key: &str) -> bool {
    SAME.split(' ').any(|old| old == key) || DIFFERENT.iter().any(|(old, _)| *old == key)
}

/// The old consumer's default for one of its keys. The table has the same, except for where a group starts.
pub(super) fn old_default(key: &str) -> Option<&'static str> {
    match key {
        "auto.offset.reset" => Some("largest"),
        _ if is_old(key) => Known::in_table(key).map(|declared| declared.default),
        _ => None,
    }
}

/// Common keys that the old consumer never used, with advice for each.
pub(super) const NEVER_ACTED_ON: &[(&str, &str)] = &[
    ("mirror.topics.whitelist", "MirrorMaker property; the old consumer ignores it too"),
    ("mirror.topics.blacklist", "MirrorMaker property; the old consumer ignores it too"),
    ("mirror.consumer.numthreads", "MirrorMaker property; the old consumer ignores it too"),
    ("session.timeout.ms", "Java consumer property; use zookeeper.session.timeout.ms"),
    ("heartbeat.interval.ms", "Java consumer property; ZooKeeper heartbeats are automatic"),
    ("max.poll.records", "Java consumer property; set the batch size on the handler"),
    (
        "max.poll.interval.ms",
        "Java consumer property; slow handlers are reported after troupe.handler.stuck.ms",
    ),
    ("max.partition.fetch.bytes", "Java consumer property; use fetch.message.max.bytes"),
    ("fetch.max.wait.ms", "Java consumer property; use fetch.wait.max.ms"),
    ("receive.buffer.bytes", "Java consumer property; the operating system sizes the receive buffer"),
    ("request.timeout.ms", "Java consumer property; use socket.timeout.ms"),
    ("key.deserializer", "Java consumer property; set a decoder on the subscription"),
    ("value.deserializer", "Java consumer property; set a decoder on the subscription"),
    (
        "retry.backoff.ms",
        "Java consumer property; use refresh.leader.backoff.ms, or offsets.channel.backoff.ms for commits",
    ),
    ("queued.max.messages.kbytes", "librdkafka property; use troupe.queued.max.bytes"),
    ("group.instance.id", "Java consumer property; use consumer.id"),
    ("group.protocol", "Java consumer property; ZooKeeper coordinates this group, see troupe.coordination"),
    ("group.remote.assignor", "Java consumer property; use partition.assignment.strategy"),
];
