//! The table of properties: the one place where each is declared.
//!
//! The macro in `declare.rs` turns each entry into a field of `ConsumerConfig`, a setter of its builder and a
//! `Property`. An entry has this form, in which the parts in brackets are optional:
//!
//! ```text
//! field: Type [, set by Argument] {
//!     "key", "unit", default "text" [=> expression] [, check function];
//!     "Description for the manual."
//! }
//! ```
//!
//! | part | meaning |
//! |---|---|
//! | `set by Argument` | The setter takes an `Argument`, such as `String` for an `Option<String>`. |
//! | `default "text"` | What the manual shows. Without an expression, the text is parsed as the default. |
//! | `default "required"` | An unset property is an error, and the expression is only a placeholder. |
//! | `=> expression` | The default. It may use the fields of earlier entries. |
//! | `check function` | Validates a value that was set. It may also use the fields of earlier entries. |
//!
//! Before these defaults apply, `coordination/mod.rs` and `finish.rs` fill in those that depend on the kind
//! of group, or on whether another property is set. A comment names the function where that explains a
//! difference between a text and its expression.
//!
//! The order of the entries is that of `properties()`, and of the errors of their checks. The manual has its
//! own sections, which are listed in `tests/manual/configuration.rs`.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use super::assignor::Assignor;
use super::checks;
use super::choices::{
    AssignmentStrategy, Coordination, GroupProtocol, InternalTopicsPeers, IsolationLevel, OffsetsStorage,
    RoundRobinPeers,
};
use super::coordination::{default_isolation_level, default_offset_reset};
use super::declare::{declare, default, describe, first};
use super::errors::{ConfigError, PropertyNotice, Unreported};
use super::lists::{GroupIds, TopicPartitioners};
use super::offset_reset::OffsetReset;
use super::property::{Effect, Property, PropertyValue, REQUIRED, convert_argument, parse_default};
use super::providers::Providers;
use super::security::{RegistryConfig, Secret, SecurityBuilder, SecurityConfig};
use super::strays::Previous;
use crate::servers::BootstrapServers;
use crate::zk::connect_string::ConnectString;

declare! {
    acted_on {
        // ---- The group and its member ----

        // `infer_coordination` chooses the default.
        coordination: Coordination {
            "troupe.coordination", "zookeeper, kafka, bridge, share or none",
            default "zookeeper if zookeeper.connect is set, else kafka" => Coordination::Zookeeper;
            "What coordinates the group. `kafka` must be explicit if any `zookeeper.*` key is set. `bridge` \
             needs both addresses, and lets a running group move between the two. `share` joins a share \
             group. With `none`, the member reads every partition and stores nothing."
        }
        // Without ZooKeeper, `omit_zookeeper` sets a placeholder, so that the property is not missing.
        zookeeper_connect: ConnectString {
            "zookeeper.connect", "host:port,host:port/chroot",
            default "required" => parse_default("localhost");
            "The ZooKeeper ensemble of the Kafka cluster. The chroot must exist."
        }
        group_id: String {
            "group.id", "name", default "required" => String::new(), check checks::group_id(coordination);
            "The consumer group, whose members share the partitions of their topics. Empty with \
             `troupe.coordination=none`."
        }
        former_group_ids: GroupIds {
            "troupe.former.group.ids", "name,name", default "none" => GroupIds::default(),
            check checks::former_group_ids;
            "Earlier names of this group. In its retry topics, the member handles the records that failed \
             under these names. With durable state, it takes over their changelog."
        }
        consumer_id: Option<String>, set by String {
            "consumer.id", "name", default "none" => None, check checks::consumer_id;
            "A fixed member id instead of one from the host, the time and a random suffix. Two members with \
             the same id cannot be registered at once."
        }
        client_id: String {
            "client.id", "name", default "group.id" => group_id.clone(),
            check checks::client_id(coordination);
            "The client's name in the brokers' logs, metrics and quotas. May be empty. Without a group, the \
             default is `troupe`."
        }

        // ---- The session with ZooKeeper ----

        zookeeper_session_timeout: Duration {
            "zookeeper.session.timeout.ms", "milliseconds", default "6000",
            check checks::zookeeper_session_timeout;
            "How long an unresponsive member keeps its partitions. Delivery stops when ZooKeeper has been \
             silent for two thirds of it. The minimum is 1500, and the server may negotiate another value."
        }
        zookeeper_connection_timeout: Duration {
            "zookeeper.connection.timeout.ms", "milliseconds",
            default "zookeeper.session.timeout.ms" => zookeeper_session_timeout,
            check checks::millis::<1>;
            "How long the start waits for the first ZooKeeper connection."
        }
        zookeeper_sync_time: Duration {
            "zookeeper.sync.time.ms", "milliseconds", default "2000", check checks::millis::<0>;
            "Used only as the default of `rebalance.backoff.ms`."
        }

        // ---- Membership in a broker group ----

        group_protocol: GroupProtocol {
            "group.protocol", "classic or consumer", default "classic";
            "The protocol of a broker group. `consumer` (KIP-848) needs Kafka 4.0, and does not fall back to \
             `classic`."
        }
        // An unset value stays `None`, because the default depends on the version of the brokers.
        session_timeout: Option<Duration>, set by Duration {
            "session.timeout.ms", "milliseconds", default "45000, or 30000 on Kafka 0.9" => None,
            check checks::group_session_timeout;
            "How long an unresponsive member of a broker group keeps its partitions, within the brokers' \
             limits. Delivery stops when the group coordinator has been silent for two thirds of it. With \
             `group.protocol=consumer`, it applies only if the brokers' value cannot be read."
        }
        heartbeat_interval: Duration {
            "heartbeat.interval.ms", "milliseconds", default "3000", check checks::millis::<1>;
            "The interval between heartbeats in the classic protocol, lowered to at most a third of \
             `session.timeout.ms`. Lower values detect a rebalance sooner."
        }
        max_poll_interval: Duration {
            "max.poll.interval.ms", "milliseconds", default "300000", check checks::millis::<1>;
            "How long a broker group waits for this member in a rebalance, raised to at least \
             `session.timeout.ms`. A slow handler does not remove the member."
        }
        group_instance_id: Option<String>, set by String {
            "group.instance.id", "name", default "none" => None, check checks::instance_id;
            "Makes a member of a broker group static: if it restarts within the session timeout, it gets its \
             partitions back without a rebalance. Must be unique in the group."
        }
        group_remote_assignor: Option<String>, set by String {
            "group.remote.assignor", "name", default "none" => None, check checks::optional_string;
            "With `group.protocol=consumer`, the brokers' assignor, such as `uniform` or `range`. If unset, \
             the brokers choose."
        }

        // ---- Offsets and commits ----

        auto_offset_reset: OffsetReset {
            "auto.offset.reset",
            "smallest, largest, none, by_duration:PnDTnHnMnS or to_time:milliseconds-since-1970",
            default "smallest" => default_offset_reset(coordination);
            "Where to start when the committed offset is missing or out of range. If this is not set, an \
             offset beyond the log's end stops its partition, and a member without a group starts at the \
             end. `earliest` means `smallest`, and `latest` means `largest`. `none` reports an error. \
             `by_duration:PT6H` (six hours ago) and `to_time` start at the first record from that time on, \
             or else at the end. They need message format 0.10; brokers before 0.10.1 return the start of \
             an earlier segment."
        }
        offsets_storage: OffsetsStorage {
            "offsets.storage", "zookeeper or kafka", default "zookeeper";
            "Where a ZooKeeper group commits offsets. Only ZooKeeper rejects the commits of a former owner, \
             but Kafka is cheaper. `kafka` needs brokers 0.8.2, or 0.9 beside Scala consumers of 0.9 or \
             later."
        }
        dual_commit_enabled: bool {
            "dual.commit.enabled", "true or false",
            default "true if offsets.storage is kafka" => offsets_storage == OffsetsStorage::Kafka;
            "With `offsets.storage=kafka`, also commits to ZooKeeper, and resumes from the larger of the two \
             offsets."
        }
        auto_commit_enable: bool {
            "auto.commit.enable", "true or false", default "true";
            "Commits acknowledged records periodically, before a partition is released and at shutdown. The \
             manual uses Kafka's newer name, `enable.auto.commit`, which applies if this one is not set."
        }
        auto_commit_interval: Duration {
            "auto.commit.interval.ms", "milliseconds", default "60000", check checks::millis::<1>;
            "The interval between automatic commits, which bounds what a crash repeats. Without ZooKeeper, \
             the default is 5000."
        }
        offsets_commit_max_retries: u32 {
            "offsets.commit.max.retries", "count", default "5", check checks::at_least::<0>;
            "How often a failed commit or fetch of offsets in Kafka is retried before it is reported. A \
             final commit is retried until `troupe.drain.timeout.ms` expires, and one to ZooKeeper by the \
             next commit."
        }
        offsets_channel_backoff: Duration {
            "offsets.channel.backoff.ms", "milliseconds", default "1000", check checks::millis::<1>;
            "The delay before a commit or fetch of offsets in Kafka, or a lookup of the group coordinator, \
             is retried."
        }
        offsets_channel_socket_timeout: Duration {
            "offsets.channel.socket.timeout.ms", "milliseconds", default "10000", check checks::millis::<1>;
            "The connect and request timeout for offsets in Kafka, and at most the member's lease for a \
             commit. The partition's next owner waits for a commit in flight."
        }

        // ---- Assignment and rebalances ----

        partition_assignment_strategy: AssignmentStrategy {
            "partition.assignment.strategy", "range, roundrobin or cooperative-sticky", default "range";
            "How partitions are assigned. In ZooKeeper, all members must use `range`, or all `roundrobin`. A \
             broker group takes a list of names or Java classes in order of preference. There, the default \
             is `cooperative-sticky`."
        }
        roundrobin_peers: RoundRobinPeers {
            "troupe.roundrobin.peers", "before-1.0 or 1.0", default "1.0";
            "The Kafka version whose partition order `roundrobin` uses. Set `before-1.0` beside such Scala \
             consumers."
        }
        exclude_internal_topics: bool {
            "exclude.internal.topics", "true or false", default "true";
            "Excludes Kafka's internal topics from topic filters."
        }
        internal_topics_peers: InternalTopicsPeers {
            "troupe.internal.topics.peers", "before-0.11 or 0.11", default "0.11";
            "The Kafka version whose internal topics a filter excludes. Set `before-0.11` beside such Scala \
             consumers, which include `__transaction_state`."
        }
        rebalance_max_retries: u32 {
            "rebalance.max.retries", "count", default "4", check checks::at_least::<1>;
            "The attempts before a rebalance is reported as failing. Troupe keeps retrying."
        }
        rebalance_backoff: Duration {
            "rebalance.backoff.ms", "milliseconds", default "zookeeper.sync.time.ms" => zookeeper_sync_time,
            check checks::millis::<1>;
            "The delay between rebalance attempts. Higher values reduce ZooKeeper reads, and give the \
             previous owner more time."
        }
        drain_timeout: Duration {
            "troupe.drain.timeout.ms", "milliseconds",
            default "min(4000, rebalance.backoff.ms x (rebalance.max.retries - 1) - 500)"
                => checks::default_drain(
                    coordination, rebalance_backoff, rebalance_max_retries, max_poll_interval,
                ),
            check checks::millis::<0>;
            "How long handlers may take to finish the records of a revoked partition; a rebalance listener \
             gets the last quarter. With ZooKeeper, it must not exceed the time that a Scala consumer waits. \
             Otherwise it must not exceed half of `max.poll.interval.ms`. Without ZooKeeper, the default is \
             20000."
        }

        // ---- Shutdown, health, dead letters and new partitions ----

        shutdown_timeout: Duration {
            "troupe.shutdown.timeout.ms", "milliseconds", default "25000", check checks::millis::<1>;
            "How long a shutdown may take after a signal or the end of the runtime, and how long any \
             shutdown waits for `Actor::stopped`. Handlers are cut off 5 s before its end, or halfway if it \
             is under 10 s."
        }
        allow_missing_topics: bool {
            "troupe.allow.missing.topics", "true or false", default "false";
            "Keeps the member ready while a subscribed topic or a retry topic does not exist. A topic filter \
             may always match nothing."
        }
        actions_dead_letter_topic: Option<String>, set by String {
            "troupe.actions.dead.letter.topic", "name", default "none" => None, check checks::optional_topic;
            "The topic for an operator's action Dead-letter, if the failure policy names none."
        }
        handler_stuck: Duration {
            "troupe.handler.stuck.ms", "milliseconds", default "30000", check checks::millis::<0>;
            "How long a handler may spend on one record or batch before health reports it, without \
             interrupting it. 0 disables the check."
        }
        new_partitions_reset: OffsetReset {
            "troupe.new.partitions.reset",
            "smallest, largest, by_duration:PnDTnHnMnS or to_time:milliseconds-since-1970",
            default "smallest", check checks::new_partitions_reset;
            "Where to start the partitions that were added after the group began to read their topic, and \
             those of a recreated topic. `smallest` skips nothing."
        }

        // ---- Pulled records and share groups ----

        consumer_timeout: Option<Duration>, set by Duration {
            "consumer.timeout.ms", "milliseconds, negative for none", default "-1",
            check checks::optional_millis;
            "How long a blocking iterator waits for a record before it returns a timeout. The iterator \
             remains usable, and asynchronous streams are not affected."
        }
        auto_offset_store: bool {
            "enable.auto.offset.store", "true or false", default "true";
            "Whether a pull acknowledges the earlier records that the program has dropped. `false` makes \
             `pull` the same as `pull_with_acks`."
        }
        pull_max_open_records: u32 {
            "troupe.pull.max.open.records", "count", default "10000", check checks::at_least::<1>;
            "How many open records a stream of `pull_with_acks` may have before the next pull waits. Keep it \
             at or above the number that your loop collects."
        }
        share_max_records: Option<u32>, set by u32 {
            "troupe.share.max.records", "count", default "adapts to the handler" => None,
            check checks::optional_count;
            "The most records that a subscription of a share group holds, other than failing ones. By \
             default, the limit begins at twice the number of concurrent calls, or 8 if that is more, and \
             grows while the calls are quick. The member then returns to the brokers any records that it \
             cannot begin in time. With a fixed limit, it returns none. If a fetch asks for 2,000 records \
             or more, the brokers add the rest of the last batch."
        }

        // ---- Transactions ----

        exactly_once: bool {
            "troupe.exactly.once", "true or false", default "false";
            "Commits output, dead letters, retries and the offsets of their inputs in Kafka transactions. \
             These replace the automatic commits, whatever `enable.auto.commit` says."
        }
        transaction_interval: Duration {
            "troupe.transaction.interval.ms", "milliseconds", default "100", check checks::millis::<1>;
            "The time from the end of one transaction to the commit of the next, which delays readers with \
             `read_committed`. At most half of `transaction.timeout.ms`."
        }
        transaction_timeout: Duration {
            "transaction.timeout.ms", "milliseconds", default "10000", check checks::millis::<1>;
            "The age at which a transaction of `troupe.exactly.once` is aborted, for example after a crash."
        }
        transactional_id_prefix: Option<String>, set by String {
            "troupe.transactional.id.prefix", "name", default "none" => None, check checks::optional_string;
            "The start of the member's transactional id, for ACLs. `group.id`, a hyphen, and \
             `group.instance.id` or a random number follow."
        }
        isolation_level: IsolationLevel {
            "isolation.level", "read_uncommitted or read_committed", default "read_committed"
                => default_isolation_level(coordination);
            "`read_committed` omits aborted records, and waits at the first open transaction. \
             `troupe.exactly.once` refuses `read_uncommitted`. A share group has this setting on the brokers."
        }

        // ---- Decoding of batches ----

        check_crcs: bool {
            "check.crcs", "true or false", default "true";
            "Verifies the checksum of every batch. `false` saves some CPU time, but may deliver corrupt data."
        }
        decompressed_batch_max_bytes: u32 {
            "troupe.decompressed.batch.max.bytes", "bytes", default "67108864", check checks::at_least::<1>;
            "The size of one batch after decompression. A larger batch is reported as unreadable. With \
             brokers before 0.10.1, this is also the size to which a fetch may grow for one large message."
        }

        // ---- Brokers and metadata ----

        bootstrap_servers: BootstrapServers {
            "bootstrap.servers", "host:port,host:port", default "none" => BootstrapServers::default();
            "The brokers to ask for metadata. The default port is 9092. A ZooKeeper group needs them for a \
             KRaft cluster, and should otherwise omit them: polling finds new partitions later than watches \
             do, which can fail a Scala consumer's rebalance."
        }
        metadata_max_age: Duration {
            "metadata.max.age.ms", "milliseconds", default "5000", check checks::millis::<1>;
            "The interval between refreshes of leaders and, with `bootstrap.servers`, of topics, partitions \
             and brokers. At least 30 s if brokers before 0.11 also return unrelated topics."
        }
        // `omit_zookeeper` sets the 300000.
        filter_max_age: Duration {
            "troupe.filter.max.age.ms", "milliseconds",
            default "300000, or metadata.max.age.ms if that is set or the group uses ZooKeeper"
                => metadata_max_age,
            check checks::millis::<1>;
            "With a topic filter and `bootstrap.servers`, the longest interval between searches for new \
             topics. The interval is 10 ms for each partition of the cluster's other topics, and at least \
             `metadata.max.age.ms`."
        }
        client_rack: Option<String>, set by String {
            "client.rack", "name", default "none" => None, check checks::optional_string;
            "The rack from whose replica to fetch, on brokers from 2.4 with a replica selector. If that \
             replica falls out of sync, the member returns to the leader at its next metadata refresh."
        }
        socket_timeout: Duration {
            "socket.timeout.ms", "milliseconds", default "30000", check checks::millis::<1>;
            "The connect and request timeout for brokers. It must be at least `fetch.wait.max.ms`, and is \
             raised to leave a fetch's response as long again, or 5 s if that is less."
        }

        // ---- Fetches and queues ----

        num_consumer_fetchers: u32 {
            "num.consumer.fetchers", "count", default "1", check checks::at_least::<1>;
            "The fetch connections per broker, among which its partitions are divided."
        }
        fetch_message_max_bytes: u32 {
            "fetch.message.max.bytes", "bytes", default "1048576", check checks::at_least::<1>;
            "The bytes to fetch per partition in one request. A larger batch is fetched too."
        }
        fetch_response_max_bytes: u32 {
            "troupe.fetch.response.max.bytes", "bytes", default "8388608, at least fetch.message.max.bytes"
                => fetch_message_max_bytes.max(8 << 20),
            check checks::at_least::<1>;
            "The bytes to fetch in one request across all partitions, from Kafka 0.10.1."
        }
        // `default_adaptive_fetching` sets the 0 of this entry.
        fetch_adaptive_max_bytes: u32 {
            "troupe.fetch.adaptive.max.bytes", "bytes",
            default "52428800, or 0 if fetch.message.max.bytes, troupe.fetch.response.max.bytes or \
            queued.max.message.chunks is set"
                => 50 << 20,
            check checks::at_least::<0>;
            "The size to which a fetch may grow while handlers wait for a distant broker, from Kafka 0.10.1. \
             `troupe.queued.max.bytes` still applies. 0 disables the growth, and a fetcher's second \
             connection."
        }
        fetch_min_bytes: u32 {
            "fetch.min.bytes", "bytes", default "1", check checks::at_least::<0>;
            "The bytes that a broker accumulates before it responds to a fetch."
        }
        fetch_wait_max: Duration {
            "fetch.wait.max.ms", "milliseconds", default "100", check checks::millis::<0>;
            "How long a broker waits for `fetch.min.bytes`."
        }
        refresh_leader_backoff: Duration {
            "refresh.leader.backoff.ms", "milliseconds", default "200", check checks::millis::<1>;
            "The delay before retrying a leader lookup or a failed fetch."
        }
        queued_max_message_chunks: u32 {
            "queued.max.message.chunks", "count", default "2", check checks::at_least::<1>;
            "The fetched chunks to queue per partition, each up to `fetch.message.max.bytes`."
        }
        queued_max_bytes: u32 {
            "troupe.queued.max.bytes", "bytes", default "16777216, at least fetch.message.max.bytes"
                => fetch_message_max_bytes.max(16 << 20),
            check checks::at_least::<1>;
            "The bytes to queue per stream, which one response per fetcher may exceed. When slow partitions \
             fill it, fetches shrink so that every partition makes progress."
        }

        // ---- Output and partitioners ----

        compression_type: String {
            "compression.type", "none, gzip, snappy, lz4 or zstd", default "none";
            "The codec of produced records, dead letters and retries. gzip replaces zstd for brokers before \
             2.1, and lz4 before 0.10. Checked when a writer starts."
        }
        partitioner: String {
            "partitioner", "murmur2_random or consistent_random", default "murmur2_random";
            "How keys map to partitions: like Java's producer, or with `consistent_random` like librdkafka's \
             default. All producers of a topic must agree. Checked when a writer starts."
        }
        input_partitioners: TopicPartitioners {
            "troupe.input.partitioners", "topic:partitioner,topic:partitioner",
            default "none" => TopicPartitioners::default(),
            check checks::input_partitioners;
            "How the producers of each input topic map keys to partitions, for `ask_key`: \
             `orders:murmur2_random` for Java, or `orders:consistent_random` for librdkafka. For other \
             topics, a sample of their keys decides. All output follows `partitioner`."
        }
        output_linger: Duration {
            "troupe.output.linger.ms", "milliseconds", default "5", check checks::millis::<0>;
            "How long records gather before they are sent. The wait ends early once one input partition has \
             emitted 512 KiB, or when a `Producer`'s last callers all wait again."
        }
        output_max_bytes: u32 {
            "troupe.output.max.bytes", "bytes", default "33554432", check checks::at_least::<1>;
            "The bytes that a stream or a `Producer` may have waiting to be stored. A partition stops \
             delivering while its own output exceeds what is left of this."
        }
        output_batch_max_bytes: u32 {
            "troupe.output.batch.max.bytes", "bytes", default "524288", check checks::batch_bytes;
            "The size of one produced batch before compression, at most the default and half of a request. \
             A larger record gets a batch of its own. Set 4096 for a topic that a share group reads, because \
             each fetch there transfers whole batches."
        }
        output_record_max_bytes: u32 {
            "troupe.output.record.max.bytes", "bytes", default "1048576", check checks::at_least::<1>;
            "The size of one produced record's key, value and headers, before compression. It also limits a \
             request of several records, to at most 1040000 bytes, or to 4 MiB if it is above its default."
        }
    }

    // The old consumer's properties that are parsed and then ignored, with the text of their warning.
    not_acted_on {
        "socket.receive.buffer.bytes": i32, "bytes", default "65536";
            "the operating system sizes the receive buffer"
        "fetch.max.bytes": i32, "bytes", default "52428800";
            "the old consumer did not use it either; see troupe.fetch.response.max.bytes"
        "kafka.metrics.reporters": String, "classes", default "none";
            "Java reporters are not supported; use Troupe's metrics"
        "kafka.metrics.polling.interval.secs": i32, "seconds", default "10";
            "Java reporters are not supported; use Troupe's metrics"
        "kafka.csv.metrics.reporter.enabled": bool, "true or false", default "false";
            "Java reporters are not supported; use Troupe's metrics"
        "kafka.csv.metrics.dir": String, "path", default "kafka_metrics";
            "Java reporters are not supported; use Troupe's metrics"
    }
}
