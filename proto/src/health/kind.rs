//! The kinds of fault.

/// Declares [`FaultKind`] with the name of each kind, so that no list of them can be incomplete.
macro_rules! fault_kinds {
    ($($(#[$doc:meta])* $kind:ident = $name:literal,)*) => {
        /// What is wrong in a [`Fault`](super::Fault). Later releases add kinds.
        ///
        /// The operations guide (`kafka_troupe::guide::operations`) says how soon each fault makes a member
        /// fail.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum FaultKind {
            $($(#[$doc])* $kind,)*
        }

        impl FaultKind {
            /// Every kind of this release.
            pub const ALL: &[Self] = &[$(Self::$kind,)*];

            /// The label `kind` of the metric `troupe_faults`, such as `record_failed`.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$kind => $name,)*
                }
            }
        }
    };
}

fault_kinds! {
    /// The group coordinator cannot be reached, or refuses the member or its settings.
    Membership = "membership",
    /// The member cannot get, claim or start its partitions.
    Assignment = "assignment",
    /// A subscribed topic does not exist, or an ACL hides it.
    ///
    /// A member also watches its retry and dead-letter topics, and checks an output topic at its first
    /// record. It reports a missing topic in the log, the dashboard and `troupe_topic_missing`. It stays
    /// ready with `troupe.allow.missing.topics=true`, or if only a dead-letter topic is missing and no dead
    /// letter waits.
    MissingTopic = "missing_topic",
    /// A delayed topic or a retry topic is compacted, or its `retention.ms` is not above its delay, so it can
    /// delete records that wait. The member still reads it, and notices a correction within 15 s.
    UnsafeTopic = "unsafe_topic",
    /// Records of co-partitioned topics that have the same key do not reach the same member.
    SeparatedTopics = "separated_topics",
    /// The member's table refuses lookups, because it is full, blocked or stale, or cannot finish its first
    /// load.
    TableUnavailable = "table_unavailable",
    /// Another producer's open transaction keeps a job from ending.
    OpenTransaction = "open_transaction",
    /// Fetches fail, or the partition has no leader.
    FetchFailed = "fetch_failed",
    /// The partition has lag but receives no records, although no fetch has failed.
    FetchStalled = "fetch_stalled",
    /// A batch exceeds the largest fetch that the configuration allows, on a broker before Kafka 0.10.1.
    BatchTooLarge = "batch_too_large",
    /// The partition is stopped at a batch that is corrupt or cannot be decompressed.
    UnreadableBatch = "unreadable_batch",
    /// The partition is stopped at a record that has failed.
    RecordFailed = "record_failed",
    /// The partition is stopped because a record of another partition has stopped their stream, or
    /// because its actor has emitted a total while no record was deferred.
    StreamStopped = "stream_stopped",
    /// The application's actor that handles a partition or a stream has ended, and needs a replacement. No
    /// record is at fault.
    ActorEnded = "actor_ended",
    /// The handler of a stream or a `SharedActor` cannot be created, or ends before it receives a record.
    HandlerNotStarted = "handler_not_started",
    /// A call of the handler has not returned within `troupe.handler.stuck.ms`.
    HandlerStuck = "handler_stuck",
    /// The factory of the partition's actor has not returned within `troupe.handler.stuck.ms`.
    FactoryStuck = "factory_stuck",
    /// A `Flush` of the partition's actor has not returned within `troupe.handler.stuck.ms`.
    FlushStuck = "flush_stuck",
    /// The factory or the `Flush` of the partition's actor keeps failing.
    PartitionActorFailed = "partition_actor_failed",
    /// A record keeps failing, and is still retried.
    RecordRetried = "record_retried",
    /// A record has no retry left, and is still retried because no call has succeeded since the failure
    /// policy gave up another. That is an outage, or a run of bad records.
    RecordHeld = "record_held",
    /// A record waits for its decoder, for example during an outage of the schema registry.
    DecoderWaiting = "decoder_waiting",
    /// The application has pulled a record, and still holds it or has not acknowledged it.
    Unacknowledged = "unacknowledged",
    /// A record's output is not stored, for a cause in the output topic or the brokers.
    OutputUnstored = "output_unstored",
    /// A record's output is not stored, for a cause in the output itself, such as its size.
    OutputRejected = "output_rejected",
    /// A topic rejects output that is the total of several records.
    TotalRejected = "total_rejected",
    /// A record's dead letter or retry is not stored, for a cause in its topic or the brokers.
    LetterUnstored = "letter_unstored",
    /// A record's dead letter or retry is not stored, for a cause in the letter itself, such as its size.
    LetterRejected = "letter_rejected",
    /// The partition has work and finishes none, and no other fault explains that.
    ///
    /// The limit is `troupe.handler.stuck.ms` + 15 s. It grows by `troupe.output.linger.ms`, the interval of
    /// transactions and the wait of a gathered batch, and is *n* times as long if *n* partitions share a busy
    /// stream. With `troupe.handler.stuck.ms=0`, it is 45 s, and the time of a call does not count.
    ///
    /// The time does not count while the partition is paused, its handler defers its records, its retry is
    /// not due, or the member has no lease. An actor's restart, an aborted transaction and a new claim do not
    /// reset the time.
    NoProgress = "no_progress",
    /// Offsets or, in a share group, acknowledgements are not stored.
    CommitFailed = "commit_failed",
    /// A call of the rebalance listener or of a rebalance closure is overdue or has failed.
    Listener = "listener",
    /// No broker returns topic metadata.
    Metadata = "metadata",
    /// One of Troupe's own actors does not respond.
    UnresponsiveActor = "unresponsive_actor",
    /// The partition restores its durable state. That makes the member fail only if the restore stands still
    /// for 30 s.
    StateRestoring = "state_restoring",
    /// The partition is stopped, because its changelog or a value of its durable state cannot be used. The
    /// cause names the remedy. Once a topic's partitions or settings are corrected, the partition continues
    /// within seconds.
    StateUnusable = "state_unusable",
    /// The call of a durable timer keeps failing, or with record time keeps setting a timer that is already
    /// due. The partition's later timers wait, and with record time its later records too.
    TimerFailed = "timer_failed",
    /// The partition waits until the group's former name has released it, because both have the same
    /// changelog. This does not make the member fail.
    FormerGroup = "former_group",
    /// The changelog was deleted or recreated, so the partition's durable state exists only in memory. The
    /// member still works, and so does not fail, but a restart loses that state. The member notices this
    /// within `metadata.max.age.ms`, but brokers before 2.8 do not reveal a recreation.
    ChangelogLost = "changelog_lost",
    /// The timers of a topic with `fed_by` wait for a source that has made no progress for 15 s. This does
    /// not make the member fail, because the source may belong to another. The log names the source's owner,
    /// or the open transaction that holds it up.
    SourceStalled = "source_stalled",
}
