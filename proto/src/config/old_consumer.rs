//! The old consumer's properties and how Troupe differs, and the keys of other clients that appear in the same files.

/// A key of the old consumer (`kafka.consumer.ConsumerConfig` of 0.8.2 to 1.1).
pub(super) struct OldKey {
    pub key: &'static str,
    /// The old consumer's default, in the notation of the property table.
    pub default: &'static str,
    /// How Troupe's behaviour differs. Keep it short: `troupe config check` prints it in a table.
    pub differs: Option<&'static str>,
}

const fn same(key: &'static str, default: &'static str) -> OldKey {
    OldKey { key, default, differs: None }
}

const fn differs(key: &'static str, default: &'static str, how: &'static str) -> OldKey {
    OldKey { key, default, differs: Some(how) }
}

/// Every key that any version of the old consumer reads.
pub(super) const OLD_KEYS: &[OldKey] = &[
    same("group.id", "required"),
    differs(
        "zookeeper.connect",
        "required",
        "also accepts spaces, a trailing slash and a chroot per host; never creates the chroot",
    ),
    differs(
        "zookeeper.session.timeout.ms",
        "6000",
        "minimum 1500; delivery stops when ZooKeeper is silent for two thirds of the timeout",
    ),
    same("zookeeper.connection.timeout.ms", "zookeeper.session.timeout.ms"),
    same("zookeeper.sync.time.ms", "2000"),
    same("consumer.id", "none"),
    same("client.id", "group.id"),
    same("socket.timeout.ms", "30000"),
    same("socket.receive.buffer.bytes", "65536"),
    differs(
        "fetch.message.max.bytes",
        "1048576",
        "larger messages are read too; before Kafka 0.10.1, see troupe.fetch.message.max.bytes.limit",
    ),
    same("num.consumer.fetchers", "1"),
    same("fetch.min.bytes", "1"),
    same("fetch.wait.max.ms", "100"),
    same("fetch.max.bytes", "52428800"),
    differs(
        "queued.max.message.chunks",
        "2",
        "a full queue does not block other streams; troupe.queued.max.bytes also applies",
    ),
    differs("auto.commit.enable", "true", "commits only acknowledged records, not all delivered ones"),
    same("auto.commit.interval.ms", "60000"),
    differs(
        "rebalance.max.retries",
        "4",
        "after this many attempts Troupe reports the failure and keeps retrying",
    ),
    differs(
        "rebalance.backoff.ms",
        "zookeeper.sync.time.ms",
        "only delays failed attempts; a partition is claimed as soon as its owner releases it",
    ),
    same("refresh.leader.backoff.ms", "200"),
    differs(
        "auto.offset.reset",
        "largest",
        "the start offset is committed at once; new partitions use troupe.new.partitions.reset",
    ),
    differs(
        "consumer.timeout.ms",
        "-1",
        "applies only to blocking iterators, which remain usable after a timeout",
    ),
    differs(
        "offsets.storage",
        "zookeeper",
        "ZooKeeper commits are fenced: a member cannot commit a partition that it lost",
    ),
    differs("dual.commit.enabled", "true if offsets.storage is kafka", "ZooKeeper is written first"),
    same("offsets.channel.backoff.ms", "1000"),
    differs(
        "offsets.channel.socket.timeout.ms",
        "10000",
        "commits are also limited to two thirds of zookeeper.session.timeout.ms",
    ),
    same("offsets.commit.max.retries", "5"),
    differs(
        "exclude.internal.topics",
        "true",
        "with members older than Kafka 0.11, set troupe.internal.topics.peers",
    ),
    differs(
        "partition.assignment.strategy",
        "range",
        "for roundrobin with members older than Kafka 1.0, set troupe.roundrobin.peers",
    ),
    same("kafka.metrics.reporters", "none"),
    same("kafka.metrics.polling.interval.secs", "10"),
    same("kafka.csv.metrics.reporter.enabled", "false"),
    same("kafka.csv.metrics.dir", "kafka_metrics"),
];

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
    ("group.instance.id", "Java consumer property; use consumer.id"),
    ("group.protocol", "Java consumer property; ZooKeeper coordinates this group, see troupe.coordination"),
    ("group.remote.assignor", "Java consumer property; use partition.assignment.strategy"),
];
