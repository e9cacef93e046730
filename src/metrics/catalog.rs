//! The name, type, labels and help text of every series.
//!
//! A value can only be emitted for a constant of this file, so no series lacks its help text. The rows of
//! `docs/metrics.md` are generated from it. That page groups them by subject, so add a new series' row there.

/// What Prometheus and the metrics page say about one series.
#[derive(Clone, Copy)]
pub(super) struct Series {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    /// The labels besides those of the member or the producer.
    #[cfg_attr(not(test), expect(dead_code, reason = "only the metrics page lists them"))]
    pub(super) labels: &'static [&'static str],
    pub(super) help: &'static str,
}

/// The Prometheus type of a series.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Counter,
    Gauge,
    Histogram,
}

#[derive(Clone, Copy)]
pub(super) struct Counter(pub(super) Series);

#[derive(Clone, Copy)]
pub(super) struct Gauge(pub(super) Series);

pub(super) struct Histogram(pub(super) Series);

/// A named part of the catalog.
pub(super) struct Table {
    /// The name by which tests refer to the table.
    #[cfg_attr(not(test), expect(dead_code, reason = "only tests need it"))]
    pub(super) name: &'static str,
    pub(super) series: &'static [Series],
}

/// Declares a typed constant for each series, and [`TABLES`] with all of them.
///
/// ```text
/// "name of a table" {
///     CONSTANT: Kind "name_of_the_series" [label, label]
///         "Help text";
/// }
/// ```
///
/// `Kind` is `Counter`, `Gauge` or `Histogram`.
macro_rules! catalog {
    ($(
        $table:literal {$(
            $constant:ident: $kind:ident $name:literal [$($label:ident),*]
                $help:literal;
        )*}
    )*) => {
        $($(
            pub(super) const $constant: $kind = $kind(Series {
                name: $name,
                kind: Kind::$kind,
                labels: &[$(stringify!($label)),*],
                help: $help,
            });
        )*)*

        pub(super) const TABLES: &[Table] = &[$(Table { name: $table, series: &[$($constant.0),*] }),*];
    };
}

catalog! {
    "snapshot" {
        MEMBER_INFO: Gauge "troupe_member_info" [client_id, version]
            "Always 1; the labels give the client.id and the Troupe version";
        HEALTH: Gauge "troupe_health" [state]
            "1 for the current state (healthy, rebalancing, suspended or failing), 0 for the others";
        RECORDS_TOTAL: Counter "troupe_records_total" []
            "Records delivered";
        RECORD_BYTES_TOTAL: Counter "troupe_record_bytes_total" []
            "Key and value bytes delivered";
        OWNED_PARTITIONS: Gauge "troupe_owned_partitions" [topic]
            "Partitions owned";
        WAITING_PARTITIONS: Gauge "troupe_waiting_partitions" []
            "Owned partitions that are not being fetched";
        SESSION_STATE: Gauge "troupe_session_state" [state]
            "1 for the current session state (connecting, connected, suspended or expired), 0 for the \
             others";
        SESSION_TIMEOUT_SECONDS: Gauge "troupe_session_timeout_seconds" []
            "The session timeout that the server applies";
        SESSION_LEASE_SECONDS: Gauge "troupe_session_lease_seconds" []
            "Time until delivery stops unless another heartbeat succeeds; 0 if the lease has expired";
        REBALANCES_TOTAL: Counter "troupe_rebalances_total" []
            "Rebalances completed";
        REBALANCE_SPENT_SECONDS: Gauge "troupe_rebalance_spent_seconds" []
            "Total time spent rebalancing, including failed attempts and backoff";
        LAST_REBALANCE_SECONDS: Gauge "troupe_last_rebalance_seconds" []
            "How long the last rebalance took";
        LAST_REBALANCE_TIMESTAMP_SECONDS: Gauge "troupe_last_rebalance_timestamp_seconds" []
            "When the last rebalance began";
        PEER_FAULT_PARTITIONS: Gauge "troupe_peer_fault_partitions" [member, problem]
            "Partitions for which another member does not follow the assignment";
        PARTITION_LAG_RECORDS: Gauge "troupe_partition_lag_records" [topic, partition]
            "Records from the acknowledged position to the end of the partition; in a share group, the \
             unfinished records of the whole group";
        PARTITION_FETCH_LAG_RECORDS: Gauge "troupe_partition_fetch_lag_records" [topic, partition]
            "Records from the fetcher's position to the end of the partition";
        PARTITION_FETCHED_OFFSET: Gauge "troupe_partition_fetched_offset" [topic, partition]
            "The next offset to fetch";
        PARTITION_DELIVERED_OFFSET: Gauge "troupe_partition_delivered_offset" [topic, partition]
            "The next offset to deliver";
        PARTITION_ACKED_OFFSET: Gauge "troupe_partition_acked_offset" [topic, partition]
            "The first offset that is not acknowledged";
        PARTITION_COMMITTED_OFFSET: Gauge "troupe_partition_committed_offset" [topic, partition]
            "The committed offset";
        PARTITION_END_OFFSET: Gauge "troupe_partition_end_offset" [topic, partition]
            "The end offset that a broker last reported";
        PARTITION_OWNED_TIMESTAMP_SECONDS: Gauge "troupe_partition_owned_timestamp_seconds" [topic, partition]
            "When the partition was claimed";
        PARTITION_COMMIT_TIMESTAMP_SECONDS: Gauge "troupe_partition_commit_timestamp_seconds"
            [topic, partition]
            "When the last commit succeeded, even if the offset was unchanged";
        PARTITION_COMMIT_FAILING_SECONDS: Gauge "troupe_partition_commit_failing_seconds" [topic, partition]
            "How long commits have been failing; 0 if the last one succeeded";
        PARTITION_UNFETCHED_SECONDS: Gauge "troupe_partition_unfetched_seconds" [topic, partition]
            "How long fetches have been failing, or the partition has been stalled with lag and an empty \
             queue; otherwise 0";
        PARTITION_HALTED: Gauge "troupe_partition_halted" [topic, partition, reason]
            "1 while delivery is halted; the reason is paused, topic_paused, failed, unreadable or starting";
        PARTITION_STUCK_SECONDS: Gauge "troupe_partition_stuck_seconds" [topic, partition]
            "Time the handler has spent on one record, if that exceeds troupe.handler.stuck.ms; otherwise 0";
        PARTITION_RECORDS_TOTAL: Counter "troupe_partition_records_total" [topic, partition]
            "Records delivered, including under earlier claims";
        PARTITION_RECORD_BYTES_TOTAL: Counter "troupe_partition_record_bytes_total" [topic, partition]
            "Key and value bytes delivered, including under earlier claims";
        STREAM_QUEUED_CHUNKS: Gauge "troupe_stream_queued_chunks" [stream]
            "Chunks queued or being handled, up to queued.max.message.chunks per partition unless fetches \
             have grown";
        STREAM_QUEUED_BYTES: Gauge "troupe_stream_queued_bytes" [stream]
            "Bytes queued or being handled, up to troupe.queued.max.bytes";
        STREAM_IN_FLIGHT: Gauge "troupe_stream_in_flight" [stream]
            "Records being handled; for pulled streams, partitions with such records";
        STREAM_CHUNKS_TOTAL: Counter "troupe_stream_chunks_total" [stream]
            "Chunks received";
        STREAM_HANDLER_RESTARTS_TOTAL: Counter "troupe_stream_handler_restarts_total" [stream]
            "Handler restarts";
        STREAM_SKIPPED_TOTAL: Counter "troupe_stream_skipped_total" [stream]
            "Records skipped by the failure policy, the application or an operator";
        STREAM_DEAD_LETTERS_TOTAL: Counter "troupe_stream_dead_letters_total" [stream]
            "Records dead-lettered by the failure policy or an operator";
        STREAM_STOPPED: Gauge "troupe_stream_stopped" [stream]
            "1 if the failure policy has stopped the stream";
        DEAD_LETTERS_WRITTEN_TOTAL: Counter "troupe_dead_letters_written_total" []
            "Dead letters acknowledged by all in-sync replicas";
        DEAD_LETTER_FAILURES_TOTAL: Counter "troupe_dead_letter_failures_total" []
            "Failed attempts to write a dead letter";
        COMMITS_TOTAL: Counter "troupe_commits_total" [store]
            "Offsets written to each store";
        COMMIT_FAILURES_TOTAL: Counter "troupe_commit_failures_total" []
            "Failed commits, counted per partition";
        FETCH_REQUESTS_TOTAL: Counter "troupe_fetch_requests_total" [broker, fetcher, address]
            "Fetch responses received";
        FETCH_ERRORS_TOTAL: Counter "troupe_fetch_errors_total" [broker, fetcher, address]
            "Fetch requests and connections that failed";
        FETCH_BYTES_TOTAL: Counter "troupe_fetch_bytes_total" [broker, fetcher, address]
            "Bytes of record batches received";
        FETCH_SPENT_SECONDS: Gauge "troupe_fetch_spent_seconds" [broker, fetcher, address]
            "Total fetch latency, including the broker's wait for data";
        FETCH_CONNECTED: Gauge "troupe_fetch_connected" [broker, fetcher, address]
            "1 if the last request got a response";
        FETCH_PARTITIONS: Gauge "troupe_fetch_partitions" [broker, fetcher, address]
            "Partitions fetched over the connection";
        ACTOR_MESSAGES_TOTAL: Counter "troupe_actor_messages_total" [actor]
            "Messages handled by the actor, without requests for its status; for a fetcher, fetch responses";
        ACTOR_RESTARTS_TOTAL: Counter "troupe_actor_restarts_total" [actor]
            "Actor restarts";
        ACTOR_ANSWER_SECONDS: Gauge "troupe_actor_answer_seconds" [actor]
            "The actor's response time to the status request, including time in its mailbox; absent above \
             one second; 0 for streams";
        LISTENER_ASKED_TOTAL: Counter "troupe_listener_asked_total" []
            "Calls to the rebalance listener, or to the rebalance closures";
        LISTENER_LATE_TOTAL: Counter "troupe_listener_late_total" []
            "Calls to the rebalance listener that timed out";
        LISTENER_FAILED_TOTAL: Counter "troupe_listener_failed_total" []
            "Calls that failed because the rebalance listener had panicked or stopped, or a closure had \
             returned an error";
        TOPIC_METADATA_POLLS_TOTAL: Counter "troupe_topic_metadata_polls_total" []
            "Successful metadata polls of bootstrap.servers";
        TOPIC_METADATA_AGE_SECONDS: Gauge "troupe_topic_metadata_age_seconds" []
            "Age of the metadata from bootstrap.servers";
    }

    "status" {
        HANDLER_DURATION_SECONDS: Histogram "troupe_handler_duration_seconds" [stream]
            "Duration of handler calls; a call handles one record or one batch";
        HANDLER_ERRORS_TOTAL: Counter "troupe_handler_errors_total" [stream]
            "Failed attempts: errors, timeouts, panics and undecodable records. A batch that is split \
             counts once, unless it panicked.";
        HANDLER_RETRIES_TOTAL: Counter "troupe_handler_retries_total" [stream]
            "Failed attempts after which the failure policy scheduled a retry";
        PARTITION_LAG_SECONDS: Gauge "troupe_partition_lag_seconds" [topic, partition]
            "Age of the first unacknowledged record by its timestamp, minus any delay; 0 without lag";
        PARTITION_LAG_AGE_SECONDS: Gauge "troupe_partition_lag_age_seconds" [topic, partition]
            "Age of the end offset that the lag is computed from, not of any record; at most 10 while the \
             leader responds";
        SKIPPING_RESETS_TOTAL: Counter "troupe_skipping_resets_total" []
            "Offset resets that skipped records";
        RESET_SKIPPED_RECORDS_TOTAL: Counter "troupe_reset_skipped_records_total" []
            "Records that offset resets skipped";
    }

    "broker group" {
        GROUP_MEMBER_INFO: Gauge "troupe_group_member_info"
            [coordination, protocol, assignor, member_id, instance_id, coordinator]
            "Always 1; the labels describe the membership in the broker group, and are empty if unknown or \
             unset";
        GROUP_GENERATION: Gauge "troupe_group_generation" []
            "The generation of a classic group, or the member epoch under KIP-848; absent outside the group";
        GROUP_LEADER: Gauge "troupe_group_leader" []
            "1 if the member computes the assignment of a classic group";
        GROUP_SESSIONS_TOTAL: Counter "troupe_group_sessions_total" []
            "Sessions begun with the group coordinator";
        GROUP_LOST_SESSIONS_TOTAL: Counter "troupe_group_lost_sessions_total" []
            "Sessions with the group coordinator that were lost, each with all its partitions";
    }

    "actor" {
        ACTOR_RECEIVED_TOTAL: Counter "troupe_actor_received_total" [actor]
            "Messages taken from the mailbox; for a handler, calls that have ended";
        ACTOR_WAITING_MESSAGES: Gauge "troupe_actor_waiting_messages" [actor]
            "Messages in the mailbox; for a handler, fetched records that it has not received yet";
        ACTOR_MAILBOX_SPENT_SECONDS: Gauge "troupe_actor_mailbox_spent_seconds" [actor]
            "Total time that messages have waited, including those that still wait";
        ACTOR_BUSY_SPENT_SECONDS: Gauge "troupe_actor_busy_spent_seconds" [actor]
            "Total time that the actor has run; for a handler, time with a call in progress";
        ACTOR_SERVER_REQUESTS_TOTAL: Counter "troupe_actor_server_requests_total" [actor]
            "Requests to a server; absent before the first";
        ACTOR_SERVER_SPENT_SECONDS: Gauge "troupe_actor_server_spent_seconds" [actor]
            "Total time that those requests have waited, without the time for which a broker may hold an \
             empty fetch";
        ACTOR_PANICS_TOTAL: Counter "troupe_actor_panics_total" [actor]
            "Panics";
        ACTOR_LAST_PANIC_TIMESTAMP_SECONDS: Gauge "troupe_actor_last_panic_timestamp_seconds" [actor]
            "When the last panic happened; the status has its message";
        SHARED_ACTOR_BUSY_SPENT_SECONDS: Gauge "troupe_shared_actor_busy_spent_seconds" [actor]
            "Total time that an actor of the application has had a call of any stream in progress; for a \
             SharedActor, also one of the application's own messages";
        SHARED_ACTOR_UNANSWERED_TOTAL: Counter "troupe_shared_actor_unanswered_total" [actor]
            "Messages of send_to or send_batches_to that such an actor has dropped without a reply, after a \
             panic or a stop";
        SHARED_ACTOR_RESTARTS_TOTAL: Counter "troupe_shared_actor_restarts_total" [actor]
            "Restarts and replacements of such an actor, each counted once; a failure of a SharedActor's \
             factory counts too";
        SHARED_ACTOR_MESSAGES_TOTAL: Counter "troupe_shared_actor_messages_total" [actor]
            "The application's own messages that a SharedActor has taken from its mailbox; absent for other \
             actors";
        SHARED_ACTOR_MESSAGES_SPENT_SECONDS: Gauge "troupe_shared_actor_messages_spent_seconds" [actor]
            "Total time that those messages have taken, including each ctx.wait and AtomicResponse";
        SHARED_ACTOR_DROPPED_TOTAL: Counter "troupe_shared_actor_dropped_total" [actor]
            "The application's own messages that were dropped, because 10,000 were waiting for a \
             SharedActor to start";
        REBALANCE_EVENTS_TOTAL: Counter "troupe_rebalance_events_total" [cause]
            "Events that make the member rebalance; the cause is session_expired, members_changed, \
             partitions_changed, topics_changed or brokers_changed";
        ZOOKEEPER_LOST_SESSIONS_TOTAL: Counter "troupe_zookeeper_lost_sessions_total" []
            "ZooKeeper sessions that expired or were given up, each with all its partitions; absent without \
             ZooKeeper";
    }

    "share group" {
        SHARE_INFO: Gauge "troupe_share_info" [dead_letter_topic]
            "Always 1; the label is the topic in which the brokers keep the records that they give up, or \
             empty";
        SHARE_MEMBERS: Gauge "troupe_share_members" []
            "Members that the group coordinator counts for this system: one per subscription";
        SHARE_LOCK_DURATION_SECONDS: Gauge "troupe_share_lock_duration_seconds" []
            "How long a lock lasts without a renewal";
        SHARE_DELIVERY_LIMIT: Gauge "troupe_share_delivery_limit" []
            "Deliveries after which the brokers give up a record";
        SHARE_ASSIGNED: Gauge "troupe_share_assigned" [topic, partition]
            "1 while the partition is assigned to the member";
        SHARE_LOCKED_RECORDS: Gauge "troupe_share_locked_records" [topic, partition]
            "Records whose locks the member holds";
        SHARE_RETRYING: Gauge "troupe_share_retrying" [topic, partition]
            "1 while the member retries a record of the partition, or waits for a write for it";
        SHARE_ACQUIRED_RECORDS_TOTAL: Counter "troupe_share_acquired_records_total" [topic, partition]
            "Records acquired";
        SHARE_REDELIVERED_RECORDS_TOTAL: Counter "troupe_share_redelivered_records_total" [topic, partition]
            "Acquired records that had been delivered before, to any member";
        SHARE_LAST_DELIVERIES_TOTAL: Counter "troupe_share_last_deliveries_total" [topic, partition]
            "Acquired records that were on their last delivery";
        SHARE_ACCEPTED_RECORDS_TOTAL: Counter "troupe_share_accepted_records_total" [topic, partition]
            "Handled or dead-lettered records that the broker has confirmed as accepted";
        SHARE_REJECTED_RECORDS_TOTAL: Counter "troupe_share_rejected_records_total" [topic, partition]
            "Skipped records that the broker has confirmed as rejected";
        SHARE_RELEASED_RECORDS_TOTAL: Counter "troupe_share_released_records_total" [topic, partition]
            "Records released unfinished, such as at a shutdown, which uses up a delivery";
        SHARE_RETURNED_RECORDS_TOTAL: Counter "troupe_share_returned_records_total" [topic, partition]
            "Records left to other members because no handler could begin them in time, which uses up their \
             first delivery";
        SHARE_RENEWED_LOCKS_TOTAL: Counter "troupe_share_renewed_locks_total" [topic, partition]
            "Confirmed renewals, counted per record";
        SHARE_LOST_LOCKS_TOTAL: Counter "troupe_share_lost_locks_total" [topic, partition]
            "Locks that ended without a confirmed acknowledgement, which can use up a delivery";
    }

    "output" {
        OUTPUT_RECORDS_TOTAL: Counter "troupe_output_records_total" []
            "Records that brokers have stored: output, retries and dead letters";
        OUTPUT_BYTES_TOTAL: Counter "troupe_output_bytes_total" []
            "Size of the stored records before compression";
        OUTPUT_RETRY_RECORDS_TOTAL: Counter "troupe_output_retry_records_total" []
            "Records stored in retry topics";
        OUTPUT_DISCARDED_RECORDS_TOTAL: Counter "troupe_output_discarded_records_total" []
            "Rejected totals that the failure policy or an operator has discarded; absent for a producer";
        OUTPUT_FAILURES_TOTAL: Counter "troupe_output_failures_total" []
            "Failed attempts to write a batch or to find its leader";
        OUTPUT_UNSTORED_RECORDS: Gauge "troupe_output_unstored_records" []
            "Records that the writer holds and brokers have not acknowledged";
        OUTPUT_UNSTORED_BYTES: Gauge "troupe_output_unstored_bytes" []
            "Size of the unstored records before compression";
        OUTPUT_IDEMPOTENT: Gauge "troupe_output_idempotent" []
            "1 if the writer is idempotent, 0 if a lost response can duplicate records; absent before the \
             first write";
        TRANSACTIONS_COMMITTED_TOTAL: Counter "troupe_transactions_committed_total" []
            "Transactions that have committed; absent without troupe.exactly.once";
        TRANSACTIONS_ABORTED_TOTAL: Counter "troupe_transactions_aborted_total" []
            "Transactions that were aborted, and whose inputs were delivered again";
        PARTITION_RETRY_DUE_SECONDS: Gauge "troupe_partition_retry_due_seconds" [topic, partition]
            "Time until the next record of a retry topic or a delayed topic is due; absent unless it waits";
        TOPIC_DELAY_SECONDS: Gauge "troupe_topic_delay_seconds" [topic]
            "Delay of a retry topic or a delayed topic, which troupe_partition_lag_seconds does not count";
    }

    "occasional" {
        FAULTS: Gauge "troupe_faults" [kind]
            "Faults that make the member fail, by the kinds of FaultKind";
        TOPIC_MISSING: Gauge "troupe_topic_missing" [topic]
            "1 while a dead-letter topic does not exist, or a missing subscribed topic makes the member \
             fail";
        PARTITION_UNPULLED_SECONDS: Gauge "troupe_partition_unpulled_seconds" [topic, partition]
            "Time for which the application has not pulled the records of a partition; absent until that \
             exceeds troupe.handler.stuck.ms + 15 s";
        OPEN_TRANSACTION_SECONDS: Gauge "troupe_partition_open_transaction_seconds" [topic, partition]
            "Time for which another producer's open transaction has held up the partition; absent below 15 s";
        NEVER_COMMITTED_SECONDS: Gauge "troupe_never_committed_seconds" []
            "Time for which the member has acknowledged records without a single commit; absent below five \
             minutes";
        OPERATOR_ACTIONS_TOTAL: Counter "troupe_operator_actions_total" [action, outcome]
            "Actions through the dashboard or its routes; the outcome is done, refused or failed";
        TABLE_KEYS: Gauge "troupe_table_keys" [topic]
            "Keys that lookups see";
        TABLE_BYTES: Gauge "troupe_table_bytes" [topic]
            "Bytes that count towards the table's limit";
        TABLE_MAX_BYTES: Gauge "troupe_table_max_bytes" [topic]
            "The limit at which the table stops";
        TABLE_STALENESS_SECONDS: Gauge "troupe_table_staleness_seconds" [topic]
            "Time since the table last had every record of its topic; absent until it has loaded";
        TABLE_LOADS_TOTAL: Counter "troupe_table_loads_total" [topic]
            "Completed loads of the whole topic";
    }

    "state" {
        STATE_ENTRIES: Gauge "troupe_state_entries" [topic, partition]
            "Values and timers";
        STATE_BYTES: Gauge "troupe_state_bytes" [topic, partition]
            "An estimate of the memory that the state takes";
        STATE_MAX_BYTES: Gauge "troupe_state_max_bytes" [topic]
            "The limit for the sum of the member's partitions";
        STATE_DISK_BYTES: Gauge "troupe_state_disk_bytes" [topic, partition]
            "The size of the copy on disk; absent without a disk, like the next three";
        STATE_DISK_BEHIND: Gauge "troupe_state_disk_behind" [topic, partition]
            "1 while delivery waits, because the cache is full of writes that the copy lacks";
        STATE_CACHE_HITS_TOTAL: Counter "troupe_state_cache_hits_total" [topic, partition]
            "Reads and writes of a key for which the cache of entries has sufficed";
        STATE_CACHE_MISSES_TOTAL: Counter "troupe_state_cache_misses_total" [topic, partition]
            "Reads and writes of a key that have had to ask the copy";
        STATE_RESTORING: Gauge "troupe_state_restoring" [topic, partition]
            "1 while the partition has no state yet, because it restores that, waits for a former group or \
             is stopped";
        STATE_RESTORE_REMAINING_OFFSETS: Gauge "troupe_state_restore_remaining_offsets" [topic, partition]
            "Offsets of the changelog that the restore has yet to read; absent without a restore";
        STATE_TIMER_OVERDUE_SECONDS: Gauge "troupe_state_timer_overdue_seconds" [topic, partition, waits_for]
            "Time since the oldest due timer or expiry could have fired; it waits for source, input, retry, \
             resume, output or actor; absent if none is due";
        STATE_UNTIMED_RECORDS_TOTAL: Counter "troupe_state_untimed_records_total" [topic, partition]
            "Records that got the wall clock instead of record time, because their timestamps were missing \
             or in the future";
        STATE_CHANGELOG_LOST: Gauge "troupe_state_changelog_lost" [topic, partition]
            "1 if the changelog was deleted or recreated, so that the state exists only in memory";
    }

    "producer" {
        PRODUCER_FAILED_RECORDS_TOTAL: Counter "troupe_producer_failed_records_total" [outcome]
            "Records that have failed: not_stored, or in_doubt if a broker may have stored them";
        PRODUCER_BUFFERED_BYTES: Gauge "troupe_producer_buffered_bytes" []
            "The part of buffer.memory that is in use";
        PRODUCER_RESTARTS_TOTAL: Counter "troupe_producer_restarts_total" []
            "Restarts of the writer after a panic";
    }
}

/// Every series, in the order of the catalog.
pub(super) fn all() -> impl Iterator<Item = &'static Series> {
    TABLES.iter().flat_map(|table| table.series)
}
