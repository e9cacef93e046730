//! The table of properties: the one place where each is declared.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use super::assignor::Assignor;
use super::checks;
use super::choices::{
    AssignmentStrategy, Coordination, GroupProtocol, InternalTopicsPeers, IsolationLevel, OffsetsStorage,
    RoundRobinPeers,
};
use super::declare::{declare, default, describe, first};
use super::errors::{ConfigError, PropertyNotice, Unreported};
use super::offset_reset::OffsetReset;
use super::property::{Effect, Property, PropertyValue, REQUIRED, given, parse_default};
use super::providers::Providers;
use super::security::{RegistryConfig, Secret, SecurityBuilder, SecurityConfig};
use super::strays::Previous;
use crate::servers::BootstrapServers;
use crate::zk::connect_string::ConnectString;

declare! {
    acted_on {
        coordination: Coordination {
            "troupe.coordination", "zookeeper, kafka, bridge, share or none", default "zookeeper if zookeeper.connect is set, else kafka" => Coordination::Zookeeper;
            "What coordinates the group. `zookeeper` needs `zookeeper.connect`. `kafka` needs `bootstrap.servers` and brokers 0.9 or later; it must be explicit if any `zookeeper.*` key is set. `bridge` needs both addresses, implies dual commit, and lets a running group move between the two. `share` joins a share group, and needs brokers 4.2 or later and the feature `share`. `none` needs only `bootstrap.servers`: the member reads every partition without a group, and stores nothing in Kafka."
        }
        zookeeper_connect: ConnectString {
            "zookeeper.connect", "host:port,host:port/chroot", default "required" => parse_default("localhost");
            "The ZooKeeper ensemble of the Kafka cluster. The chroot must exist; Troupe never creates it. Not needed with `troupe.coordination=kafka`, where the field holds a placeholder and `ConsumerConfig::zookeeper` returns `None`."
        }
        group_id: String {
            "group.id", "name", default "required" => String::new(), check checks::group_id(coordination);
            "The consumer group. Its members share the partitions of the topics that they subscribe to. With `troupe.coordination=none` the property is ignored, and the field is empty."
        }
        consumer_id: Option<String>, set by String {
            "consumer.id", "name", default "none" => None, check checks::consumer_id;
            "A fixed member id, which replaces the generated host, time and random suffix. Two members with the same id cannot be registered at once. If unset, a restarted member joins under a new id."
        }
        client_id: String {
            "client.id", "name", default "group.id" => group_id.clone(), check checks::client_id(coordination);
            "The client name sent to brokers, for their logs, metrics and quotas. May be empty. Without a group the default is `troupe`."
        }
        zookeeper_session_timeout: Duration {
            "zookeeper.session.timeout.ms", "milliseconds", default "6000", check checks::session_timeout;
            "How long an unresponsive member keeps its partitions. Lower values speed up failover; higher values tolerate longer pauses and network outages. Delivery stops when ZooKeeper has been silent for two thirds of it. The minimum is 1500, and the server may negotiate a different value."
        }
        zookeeper_connection_timeout: Duration {
            "zookeeper.connection.timeout.ms", "milliseconds", default "zookeeper.session.timeout.ms" => zookeeper_session_timeout,
            check checks::millis::<1>;
            "How long startup waits for the first ZooKeeper connection before it fails."
        }
        zookeeper_sync_time: Duration {
            "zookeeper.sync.time.ms", "milliseconds", default "2000", check checks::millis::<0>;
            "How far a ZooKeeper follower may lag. Used only as the default of `rebalance.backoff.ms`."
        }
        group_protocol: GroupProtocol {
            "group.protocol", "classic or consumer", default "classic";
            "The protocol of a broker-coordinated group. `consumer` (KIP-848) needs brokers 4.0 or later and does not fall back to `classic`."
        }
        session_timeout: Option<Duration>, set by Duration {
            "session.timeout.ms", "milliseconds", default "45000, or 30000 on Kafka 0.9" => None, check checks::group_session_timeout;
            "How long an unresponsive member of a broker-coordinated group keeps its partitions. Delivery stops when the group coordinator has been silent for two thirds of it. Brokers enforce `group.min.session.timeout.ms` and `group.max.session.timeout.ms`. With `group.protocol=consumer` the brokers set the timeout, and this value is assumed only if theirs cannot be read."
        }
        heartbeat_interval: Duration {
            "heartbeat.interval.ms", "milliseconds", default "3000", check checks::millis::<1>;
            "The interval between heartbeats in the classic protocol of a broker-coordinated group. Lower values detect a rebalance sooner. A value above a third of `session.timeout.ms` is lowered to that."
        }
        max_poll_interval: Duration {
            "max.poll.interval.ms", "milliseconds", default "300000", check checks::millis::<1>;
            "How long a broker-coordinated group waits for this member in a rebalance. Unlike in the Java consumer, a slow handler does not remove the member from its group. A value below `session.timeout.ms` is raised to that."
        }
        group_instance_id: Option<String>, set by String {
            "group.instance.id", "name", default "none" => None, check checks::instance_id;
            "Makes a member of a broker-coordinated group static: if it restarts within the session timeout, it gets its partitions back without a rebalance. With `group.protocol=consumer` this needs a clean shutdown; after a crash, the broker refuses the id until the old session has expired. Must be unique in the group. Needs brokers 2.3 or later."
        }
        group_remote_assignor: Option<String>, set by String {
            "group.remote.assignor", "name", default "none" => None, check checks::optional_string;
            "With `group.protocol=consumer`, the brokers' assignor, such as `uniform` or `range`. If unset, the brokers choose."
        }
        auto_offset_reset: OffsetReset {
            "auto.offset.reset", "smallest, largest, none, by_duration:PnDTnHnMnS or to_time:milliseconds-since-1970", default "largest";
            "Where to start when the committed offset is missing or out of range, unless `troupe.new.partitions.reset` applies. `largest` (or `latest`) skips existing records and logs how many. `smallest` (or `earliest`) starts at the oldest record. `none` reports an error. `by_duration:PT6H` (six hours ago) and `to_time` start at the first record at or after that time, or else at the end. Both need message format 0.10 or later, except on brokers before 0.10.1, which return the start of an earlier log segment."
        }
        offsets_storage: OffsetsStorage {
            "offsets.storage", "zookeeper or kafka", default "zookeeper";
            "Where a ZooKeeper-coordinated group commits offsets. Only ZooKeeper rejects commits from a member that has lost the partition. Kafka is cheaper for frequent commits; each includes all offsets, because brokers expire them after `offsets.retention.minutes`. `kafka` needs brokers 0.8.2 or later, or 0.9 or later if the group has old consumers of 0.9 or later."
        }
        dual_commit_enabled: bool {
            "dual.commit.enabled", "true or false", default "true if offsets.storage is kafka" => offsets_storage == OffsetsStorage::Kafka;
            "With `offsets.storage=kafka`, also commits to ZooKeeper, for members that still read offsets there, and resumes from the larger of the two offsets. ZooKeeper is written first, so a member that has lost a partition commits to neither. Refreshing an unchanged offset in Kafka skips that check."
        }
        auto_commit_enable: bool {
            "auto.commit.enable", "true or false", default "true";
            "Commits acknowledged offsets periodically, before a partition is released and at shutdown. If false, only explicit commits and `Builder::commit_after` commit them."
        }
        auto_commit_interval: Duration {
            "auto.commit.interval.ms", "milliseconds", default "60000", check checks::millis::<1>;
            "The interval between automatic commits. Lower values mean fewer redeliveries after a crash, but more writes. With `troupe.coordination=kafka` the default is 5000. 0 means 100; unlike in librdkafka, it does not turn these commits off."
        }
        offsets_commit_max_retries: u32 {
            "offsets.commit.max.retries", "count", default "5", check checks::at_least::<0>;
            "With `offsets.storage=kafka`, how often a failed offset commit or fetch is retried before the failure is reported. The commit before a release is retried until `troupe.drain.timeout.ms` expires. A failed ZooKeeper commit is retried by the next commit."
        }
        offsets_channel_backoff: Duration {
            "offsets.channel.backoff.ms", "milliseconds", default "1000", check checks::millis::<1>;
            "With `offsets.storage=kafka`, the delay before retrying an offset commit, an offset fetch or a group coordinator lookup."
        }
        offsets_channel_socket_timeout: Duration {
            "offsets.channel.socket.timeout.ms", "milliseconds", default "10000", check checks::millis::<1>;
            "With `offsets.storage=kafka`, the connect and request timeout for the group coordinator. Commits also time out with the session lease (at most two thirds of the session timeout), after which another member may own the partition. A release waits for a commit in flight, so lower values limit how long the next owner waits."
        }
        partition_assignment_strategy: AssignmentStrategy {
            "partition.assignment.strategy", "range, roundrobin or cooperative-sticky", default "range";
            "How partitions are assigned to members. In ZooKeeper, all members must use either `range` or `roundrobin`, or the group never settles; ZooKeeper does not record the choice. With `troupe.coordination=kafka` the value is a list of names or Java classes in order of preference, and all members must share an entry. If it is not set, the member offers `cooperative-sticky`, and falls back to `range` and `roundrobin` if the group refuses that."
        }
        roundrobin_peers: RoundRobinPeers {
            "troupe.roundrobin.peers", "before-1.0 or 1.0", default "1.0";
            "With `roundrobin`, the Kafka version whose partition order to use. Set `before-1.0` if the group has old consumers before Kafka 1.0."
        }
        exclude_internal_topics: bool {
            "exclude.internal.topics", "true or false", default "true";
            "Excludes Kafka's internal topics from whitelist and blacklist subscriptions. Does not affect subscriptions by name."
        }
        internal_topics_peers: InternalTopicsPeers {
            "troupe.internal.topics.peers", "before-0.11 or 0.11", default "0.11";
            "The Kafka version whose list of internal topics `exclude.internal.topics` uses. Set `before-0.11` if the group has old consumers before Kafka 0.11, which do not exclude `__transaction_state`."
        }
        rebalance_max_retries: u32 {
            "rebalance.max.retries", "count", default "4", check checks::at_least::<1>;
            "The number of attempts before a rebalance is reported as failing. Unlike the old consumer, Troupe keeps retrying."
        }
        rebalance_backoff: Duration {
            "rebalance.backoff.ms", "milliseconds", default "zookeeper.sync.time.ms" => zookeeper_sync_time,
            check checks::millis::<1>;
            "The delay between rebalance attempts. Lower values settle the group sooner; higher values reduce ZooKeeper reads and give the previous owner more time."
        }
        drain_timeout: Duration {
            "troupe.drain.timeout.ms", "milliseconds",
            default "min(4000, rebalance.backoff.ms x (rebalance.max.retries - 1) - 500)"
                => checks::default_drain(coordination, rebalance_backoff, rebalance_max_retries, max_poll_interval),
            check checks::millis::<0>;
            "How long handlers may take to finish the records of a revoked partition. The next owner receives unfinished records again. Must not exceed the time that an old consumer waits for a partition. With `troupe.coordination=kafka` the default is 20000, and the limit is half of `max.poll.interval.ms`. With a rebalance listener, handlers get three quarters of this time and the listener gets the rest."
        }
        shutdown_timeout: Duration {
            "troupe.shutdown.timeout.ms", "milliseconds", default "25000", check checks::millis::<1>;
            "How long a shutdown may take after SIGTERM or the end of the application's runtime, and how long any shutdown waits for `Actor::stopped`. Handlers are cut off 5 s before its end (halfway, if it is under 10 s), to allow the final commit. So keep it at least 5 s above `troupe.drain.timeout.ms`, and below the process's grace period (30 s in Kubernetes)."
        }
        allow_missing_topics: bool {
            "troupe.allow.missing.topics", "true or false", default "false";
            "Whether the member stays ready while a subscribed topic or a retry topic does not exist. Otherwise it is `failing` after 15 s, and keeps reading its other topics. A topic filter may always match nothing."
        }
        actions_dead_letter_topic: Option<String>, set by String {
            "troupe.actions.dead.letter.topic", "name", default "none" => None, check checks::optional_topic;
            "The topic to which an operator's action Dead-letter writes a record, if the subscription's failure policy names no dead-letter topic."
        }
        handler_stuck: Duration {
            "troupe.handler.stuck.ms", "milliseconds", default "30000", check checks::millis::<0>;
            "How long a handler may spend on one record or batch before it is reported as stuck. The handler is not interrupted. Checked once a second; 0 disables the check. A partition that has work and settles no record is reported 15 s after this time, or after 45 s if this is 0."
        }
        new_partitions_reset: OffsetReset {
            "troupe.new.partitions.reset", "smallest, largest, by_duration:PnDTnHnMnS or to_time:milliseconds-since-1970", default "smallest", check checks::new_partitions_reset;
            "Where to start partitions that were added after the group began to read their topic, and those of a recreated topic. `smallest` skips nothing. `largest` skips the records written before the partition was discovered, and logs their number as `skipped`. The old consumer uses `auto.offset.reset` for this."
        }
        consumer_timeout: Option<Duration>, set by Duration {
            "consumer.timeout.ms", "milliseconds, negative for none", default "-1", check checks::optional_millis;
            "How long a blocking iterator (`KafkaStream::blocking`) waits for a record before it returns a timeout. The iterator remains usable. Does not apply to asynchronous streams; wrap those in your own timeout."
        }
        auto_offset_store: bool {
            "enable.auto.offset.store", "true or false", default "true";
            "Whether a pull acknowledges the record that was pulled before it. With `false`, pulled records stay open until `ack()` or their `AckToken` acknowledges them, and commits stop at the first open one. Handlers are not affected."
        }
        pull_max_open_records: u32 {
            "troupe.pull.max.open.records", "count", default "10000", check checks::at_least::<1>;
            "With `enable.auto.offset.store=false`, how many unacknowledged records a pulled stream may have. The next pull then waits for an acknowledgement, so keep this at or above the number of records that your loop collects."
        }
        exactly_once: bool {
            "troupe.exactly.once", "true or false", default "false";
            "Commits emitted records, dead letters, retries and the offsets of their inputs together, in Kafka transactions. Needs a broker-coordinated group and Kafka 2.5 or later. The transactions replace the automatic commits, whatever `auto.commit.enable` says."
        }
        transaction_interval: Duration {
            "troupe.transaction.interval.ms", "milliseconds", default "100", check checks::millis::<1>;
            "With `troupe.exactly.once`, the interval between commits. Readers with `read_committed` see output up to this much later. Higher values send fewer requests. At most half of `transaction.timeout.ms`."
        }
        transaction_timeout: Duration {
            "transaction.timeout.ms", "milliseconds", default "10000", check checks::millis::<1>;
            "With `troupe.exactly.once`, the age at which a transaction is aborted. After a member has crashed, its partitions' next owners and the readers of its output can wait this long, and up to 10 s more."
        }
        transactional_id_prefix: Option<String>, set by String {
            "troupe.transactional.id.prefix", "name", default "none" => None, check checks::optional_string;
            "With `troupe.exactly.once`, the text before the member's transactional id, for ACLs. The rest of the id is `group.id`, a hyphen, and `group.instance.id` or a random number."
        }
        isolation_level: IsolationLevel {
            "isolation.level", "read_uncommitted or read_committed", default "read_uncommitted"
                => if exactly_once { IsolationLevel::ReadCommitted } else { IsolationLevel::ReadUncommitted };
            "Which transactional records are delivered. `read_uncommitted` delivers all, like the old consumer. `read_committed` omits aborted records and waits at the first open transaction. Transaction markers are never delivered. Brokers before 0.11 have no transactions. With `troupe.exactly.once` the default is `read_committed`."
        }
        check_crcs: bool {
            "check.crcs", "true or false", default "true";
            "Verifies the checksum of every batch or message, as the old consumer always does. `false` saves some CPU time but may deliver corrupt data."
        }
        decompressed_batch_max_bytes: u32 {
            "troupe.decompressed.batch.max.bytes", "bytes", default "67108864", check checks::at_least::<1>;
            "The maximum size of one batch after decompression, which bounds memory use. A larger batch is reported as unreadable."
        }
        bootstrap_servers: BootstrapServers {
            "bootstrap.servers", "host:port,host:port", default "none" => BootstrapServers::default();
            "The brokers to query for topics, partitions and brokers. Without `zookeeper.connect`, they also coordinate the group. A ZooKeeper-coordinated group needs it for KRaft clusters (including Kafka 4.0 and later), and should leave it empty if the brokers register in ZooKeeper: polling finds new partitions up to `metadata.max.age.ms` later than watches do, which can make the rebalance of an old consumer in the group fail."
        }
        metadata_max_age: Duration {
            "metadata.max.age.ms", "milliseconds", default "5000", check checks::millis::<1>;
            "The interval between refreshes of partition leaders (at least 30 s if brokers before 0.11 also return unrelated topics). With `bootstrap.servers`, also the interval between polls for new topics, partitions and brokers. The default is lower than the Java consumer's 300000 because polling replaces ZooKeeper watches."
        }
        filter_max_age: Duration {
            "troupe.filter.max.age.ms", "milliseconds", default "300000, or metadata.max.age.ms if that is set or the group uses ZooKeeper" => metadata_max_age,
            check checks::millis::<1>;
            "With a topic filter and `bootstrap.servers`, the longest interval between requests for all topics, which find new matches. The interval is 10 ms for each partition of the cluster's other topics, and at least `metadata.max.age.ms`. The polls in between request only the member's topics."
        }
        client_rack: Option<String>, set by String {
            "client.rack", "name", default "none" => None, check checks::optional_string;
            "The rack of this client. Brokers 2.4 and later with a replica selector redirect fetches to a replica in that rack, which may lag behind the leader. If that replica falls out of sync, the member returns to the leader at its next metadata refresh. Not a property of the old consumer."
        }
        socket_timeout: Duration {
            "socket.timeout.ms", "milliseconds", default "30000", check checks::millis::<1>;
            "The connect and request timeout for brokers. Must be at least `fetch.wait.max.ms`."
        }
        num_consumer_fetchers: u32 {
            "num.consumer.fetchers", "count", default "1", check checks::at_least::<1>;
            "The number of fetch connections per broker. Partitions are divided among them as in the old consumer. Higher values may use a fast network better, but send more requests."
        }
        fetch_message_max_bytes: u32 {
            "fetch.message.max.bytes", "bytes", default "1048576", check checks::at_least::<1>;
            "The bytes to fetch per partition in one request. Higher values mean fewer requests and more memory. With brokers before 0.10.1, the largest message must fit."
        }
        fetch_message_max_bytes_limit: u32 {
            "troupe.fetch.message.max.bytes.limit", "bytes", default "fetch.message.max.bytes" => fetch_message_max_bytes,
            check checks::at_least::<1>;
            "With brokers before 0.10.1, the size to which a fetch may temporarily grow for a message larger than `fetch.message.max.bytes`. A message above this limit is reported, and blocks its partition until it is deleted or the limit is raised."
        }
        fetch_response_max_bytes: u32 {
            "troupe.fetch.response.max.bytes", "bytes", default "8388608, at least fetch.message.max.bytes"
                => fetch_message_max_bytes.max(8 << 20),
            check checks::at_least::<1>;
            "The bytes to fetch in one request across all partitions, which bounds the memory of a response. Applies to brokers 0.10.1 and later."
        }
        fetch_adaptive_max_bytes: u32 {
            "troupe.fetch.adaptive.max.bytes", "bytes",
            default "52428800, or 0 if fetch.message.max.bytes, troupe.fetch.response.max.bytes or queued.max.message.chunks is set"
                => 50 << 20,
            check checks::at_least::<0>;
            "The size to which a fetch may grow while handlers wait for a distant broker; 0 disables growth. Such a fetch exceeds the two fetch sizes and the number of chunks, but needs no more memory: records are queued as they arrive, within `troupe.queued.max.bytes`. Applies to brokers 0.10.1 and later."
        }
        fetch_adaptive_connection: bool {
            "troupe.fetch.adaptive.connection", "true or false", default "true, or false if num.consumer.fetchers is set" => true;
            "Whether a fetcher whose handlers wait for a distant broker reads half of its backlog over a second connection, so that one response arrives while the other request travels."
        }
        fetch_min_bytes: u32 {
            "fetch.min.bytes", "bytes", default "1", check checks::at_least::<0>;
            "The bytes that a broker accumulates before it responds to a fetch, waiting at most `fetch.wait.max.ms`. Higher values mean fewer requests and more latency."
        }
        fetch_wait_max: Duration {
            "fetch.wait.max.ms", "milliseconds", default "100", check checks::millis::<0>;
            "How long a broker waits for `fetch.min.bytes`. Higher values mean fewer requests to idle brokers."
        }
        refresh_leader_backoff: Duration {
            "refresh.leader.backoff.ms", "milliseconds", default "200", check checks::millis::<1>;
            "The delay before retrying a leader lookup or a failed fetch."
        }
        queued_max_message_chunks: u32 {
            "queued.max.message.chunks", "count", default "2", check checks::at_least::<1>;
            "The number of fetched chunks queued per partition, each up to `fetch.message.max.bytes`. Higher values absorb larger bursts."
        }
        queued_max_bytes: u32 {
            "troupe.queued.max.bytes", "bytes", default "16777216, at least fetch.message.max.bytes"
                => fetch_message_max_bytes.max(16 << 20),
            check checks::at_least::<1>;
            "The maximum bytes queued per stream, which one response per fetcher may exceed. When slow partitions fill this budget, fetches shrink so that every partition makes progress."
        }
        compression_type: String {
            "compression.type", "none, gzip, snappy, lz4 or zstd", default "none";
            "The codec of the records of an `Output` or a `Producer`, and of dead letters and retries. gzip replaces zstd for brokers before 2.1, and lz4 for brokers before 0.10. A broker that refuses compression gets uncompressed records. Checked when a `Producer` or a member with an `Output` starts."
        }
        partitioner: String {
            "partitioner", "murmur2_random or consistent_random", default "murmur2_random";
            "How an `Output` or a `Producer` maps keys to partitions: like the Java producer, or with `consistent_random` like the default of librdkafka. All producers of a topic must agree. Checked when a `Producer` or a member with an `Output` starts."
        }
        output_linger: Duration {
            "troupe.output.linger.ms", "milliseconds", default "5", check checks::millis::<0>;
            "How long emitted records are gathered before they are sent. The wait ends early once one input partition has emitted 512 KiB, or when the caller of a `Producer` awaits its record. Lower values reduce latency, but send smaller batches and use more CPU time."
        }
        output_max_bytes: u32 {
            "troupe.output.max.bytes", "bytes", default "33554432", check checks::at_least::<1>;
            "The emitted bytes per stream that may wait to be stored. A partition stops delivering while its own unstored output exceeds what is left of this. For a `Producer`, the size of its buffer."
        }
        output_record_max_bytes: u32 {
            "troupe.output.record.max.bytes", "bytes", default "1048576", check checks::at_least::<1>;
            "The maximum size of the key, value and headers of one record of an `Output` or a `Producer`, before compression. A larger record is refused at once, so that the failure policy applies to its input."
        }
    }
    not_acted_on {
        "socket.receive.buffer.bytes": i32, "bytes", default "65536"; "the operating system sizes the receive buffer"
        "fetch.max.bytes": i32, "bytes", default "52428800"; "the old consumer did not use it either; see troupe.fetch.response.max.bytes"
        "kafka.metrics.reporters": String, "classes", default "none"; "Java reporters are not supported; use Troupe's metrics"
        "kafka.metrics.polling.interval.secs": i32, "seconds", default "10"; "Java reporters are not supported; use Troupe's metrics"
        "kafka.csv.metrics.reporter.enabled": bool, "true or false", default "false"; "Java reporters are not supported; use Troupe's metrics"
        "kafka.csv.metrics.dir": String, "path", default "kafka_metrics"; "Java reporters are not supported; use Troupe's metrics"
    }
}
