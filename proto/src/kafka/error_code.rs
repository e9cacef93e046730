//! Broker error codes and how to handle each.

use std::fmt;

/// What to do about a broker's error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Disposition {
    /// No error.
    None,
    /// Retry the request on the same broker after a backoff.
    Retry,
    /// Refresh metadata after a backoff, and retry on the current leader.
    FindLeader,
    /// The position is not in the log: apply `auto.offset.reset`.
    ResetOffset,
    /// Reconnect, which repeats the group coordinator lookup or the version negotiation.
    Reconnect,
    /// The membership in the request is stale: rebalance.
    Rebalance,
    /// Retrying cannot help until an operator changes something, such as an ACL. Report the error with its
    /// topic or group; a single operation fails, and a running consumer retries every few seconds.
    Fatal,
}

/// Defines [`ErrorCode`] from rows of `number Variant Disposition "meaning";`. The meaning is both the
/// variant's documentation and its text in messages. The order of the rows is that of [`ErrorCode::ALL`].
macro_rules! error_codes {
    ($($code:literal $name:ident $disposition:ident $doc:literal;)*) => {
        /// A broker error code (Kafka's `Errors`) that a consumer may receive.
        ///
        /// Each variant names its number, and how Troupe reacts to it.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum ErrorCode {
            $(
                #[doc = concat!("(", stringify!($code), ", ", stringify!($disposition), ") ", $doc)]
                $name,
            )*
            /// Any other code. Handled as `FindLeader`, as in the old consumer.
            Unknown(i16),
        }

        impl ErrorCode {
            /// All named codes.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// The number on the wire.
            pub const fn code(self) -> i16 {
                match self {
                    $(Self::$name => $code,)*
                    Self::Unknown(code) => code,
                }
            }

            /// How to handle the error.
            #[doc(hidden)]
            pub const fn disposition(self) -> Disposition {
                match self {
                    $(Self::$name => Disposition::$disposition,)*
                    Self::Unknown(_) => Disposition::FindLeader,
                }
            }

            /// What the error means, as a sentence for logs and messages.
            pub const fn meaning(self) -> &'static str {
                match self {
                    $(Self::$name => $doc,)*
                    Self::Unknown(_) => "Unknown error code.",
                }
            }
        }

        impl From<i16> for ErrorCode {
            fn from(code: i16) -> Self {
                match code {
                    $($code => Self::$name,)*
                    other => Self::Unknown(other),
                }
            }
        }
    };
}

error_codes! {
    // General errors, and those of fetching, producing, groups and security.
    -1 UnknownServerError Retry "Unexpected broker error: see the broker's log.";
    0 None None "No error.";
    1 OffsetOutOfRange ResetOffset "The offset lies before the log's start or after its end.";
    2 CorruptMessage Retry "The broker found an invalid checksum in its log or in the request.";
    3 UnknownTopicOrPartition FindLeader "The broker does not host the topic or partition: it was moved, \
                                          deleted or not yet created.";
    4 InvalidFetchSize Fatal "The fetch size is negative.";
    5 LeaderNotAvailable FindLeader "A leader election is in progress.";
    6 NotLeaderOrFollower FindLeader "Leadership has moved.";
    7 RequestTimedOut Retry "The broker timed out waiting for other replicas.";
    8 BrokerNotAvailable FindLeader "The leader's broker is down.";
    9 ReplicaNotAvailable FindLeader "The replica is not on this broker yet.";
    10 MessageTooLarge Fatal "A produced batch is above `max.message.bytes`.";
    12 OffsetMetadataTooLarge Fatal "Commit metadata is above `offset.metadata.max.bytes`.";
    13 NetworkException Reconnect "The broker lost its connection before it could respond.";
    14 CoordinatorLoadInProgress Retry "The coordinator is still loading its state.";
    15 CoordinatorNotAvailable Reconnect "The coordinator is not available.";
    16 NotCoordinator Reconnect "The coordinator has moved.";
    17 InvalidTopic Fatal "The topic name is invalid.";
    18 RecordListTooLarge Fatal "The produced batch is larger than a log segment (`segment.bytes`).";
    19 NotEnoughReplicas Retry "Fewer in-sync replicas than `min.insync.replicas`.";
    20 NotEnoughReplicasAfterAppend Retry "The batch was appended with too few in-sync replicas: a retry may \
                                           duplicate it.";
    21 InvalidRequiredAcks Fatal "`acks` must be -1, 0 or 1.";
    22 IllegalGeneration Rebalance "The generation is stale or, for a commit without one, a Kafka group of \
                                    that name is active.";
    23 InconsistentGroupProtocol Fatal "The group's members share no assignor.";
    24 InvalidGroupId Fatal "The group id is empty or invalid.";
    25 UnknownMemberId Rebalance "The member id is unknown or, for a commit without one, a Kafka group of \
                                  that name is active.";
    26 InvalidSessionTimeout Fatal "The session timeout is outside the broker's limits.";
    27 RebalanceInProgress Rebalance "The group is rebalancing.";
    28 InvalidCommitOffsetSize Fatal "The commit is too large for the offsets topic.";
    29 TopicAuthorizationFailed Fatal "Access to the topic is denied: an ACL is missing.";
    30 GroupAuthorizationFailed Fatal "Access to the group is denied: an ACL is missing.";
    31 ClusterAuthorizationFailed Fatal "The cluster operation is denied: an ACL is missing.";
    32 InvalidTimestamp Fatal "A produced timestamp is outside the topic's bounds.";
    33 UnsupportedSaslMechanism Fatal "The listener does not offer that SASL mechanism.";
    34 IllegalSaslState Fatal "The SASL request is out of order, or the listener does not use SASL.";
    35 UnsupportedVersion Reconnect "The broker does not support the request version.";
    41 NotController FindLeader "The controller has moved.";
    42 InvalidRequest Fatal "The broker refuses the request as malformed.";
    43 UnsupportedForMessageFormat Fatal "The topic's message format is too old, for example for a search by \
                                          time.";
    44 PolicyViolation Fatal "The request violates a broker policy.";
    51 ConcurrentTransactions Retry "A transaction of that producer is still ending.";
    54 SecurityDisabled Fatal "The broker has no authorizer.";
    55 OperationNotAttempted Retry "Another part of the request failed first.";
    56 KafkaStorageError FindLeader "The leader's disk failed: leadership will move.";
    58 SaslAuthenticationFailed Fatal "Wrong credentials.";
    68 NonEmptyGroup Fatal "The group still has members.";
    69 GroupIdNotFound Fatal "No such group.";
    70 FetchSessionIdNotFound Retry "The fetch session was evicted or the broker restarted.";
    71 InvalidFetchSessionEpoch Retry "The fetch session epoch is invalid.";
    72 ListenerNotFound FindLeader "The leader has no matching listener.";
    74 FencedLeaderEpoch FindLeader "The request's leader epoch is older than the broker's: metadata is \
                                     stale.";
    75 UnknownLeaderEpoch Retry "The request's leader epoch is newer than the broker's.";
    76 UnsupportedCompressionType Fatal "The topic is configured for zstd, which needs Fetch 10 or later \
                                         (Kafka 2.1).";
    77 StaleBrokerEpoch Retry "The broker epoch is stale: the broker has restarted.";
    78 OffsetNotAvailable Retry "A new leader does not know its high watermark yet.";
    79 MemberIdRequired Rebalance "Join again with the member id given.";
    81 GroupMaxSizeReached Fatal "The group is full (`group.max.size`).";
    82 FencedInstanceId Fatal "Another member uses the same `group.instance.id`.";
    86 GroupSubscribedToTopic Fatal "A member of the group subscribes to the topic.";
    87 InvalidRecord Fatal "The broker refuses a produced record.";
    88 UnstableOffsetCommit Retry "Offsets of an open transaction are pending.";
    89 ThrottlingQuotaExceeded Retry "A quota is exceeded: wait for the throttle time.";
    100 UnknownTopicId FindLeader "The topic was deleted, or metadata is stale.";
    103 InconsistentTopicId FindLeader "The topic was deleted and recreated.";

    // KIP-848 groups.
    110 FencedMemberEpoch Rebalance "The coordinator has fenced the member.";
    113 StaleMemberEpoch Rebalance "The member's epoch is old.";
    111 UnreleasedInstanceId Fatal "Another member still uses the same `group.instance.id`.";
    112 UnsupportedAssignor Fatal "The broker does not offer the assignor that `group.remote.assignor` \
                                   names.";

    // Idempotent producers.
    45 OutOfOrderSequenceNumber Retry "The broker expects another sequence number from this producer.";
    46 DuplicateSequenceNumber Retry "The broker has already stored this batch.";
    47 InvalidProducerEpoch Retry "The broker knows a later epoch of this producer.";
    59 UnknownProducerId Retry "The broker has forgotten this producer.";

    // Transactions.
    48 InvalidTxnState Fatal "The request does not fit the state of the transaction, which may have timed \
                              out.";
    49 InvalidProducerIdMapping Fatal "The transaction coordinator has forgotten this producer.";
    50 InvalidTransactionTimeout Fatal "`transaction.timeout.ms` is above the broker's \
                                        `transaction.max.timeout.ms`.";
    53 TransactionalIdAuthorizationFailed Fatal "Access to the transactional id is denied: an ACL is \
                                                 missing.";
    90 ProducerFenced Fatal "The transaction has timed out, or another producer uses the transactional id.";
    120 TransactionAbortable Fatal "The transaction must be aborted.";

    // Creating topics and partitions.
    36 TopicAlreadyExists Fatal "The topic exists already.";
    37 InvalidPartitions Fatal "The partition count is invalid.";
    38 InvalidReplicationFactor Fatal "The replication factor must be between 1 and the number of brokers.";
    40 InvalidConfig Fatal "A setting of the topic is unknown or has an invalid value.";

    // Share groups.
    121 InvalidRecordState Fatal "The member does not hold the lock of an acknowledged record.";
    122 ShareSessionNotFound Reconnect "The share session has ended.";
    123 InvalidShareSessionEpoch Reconnect "The share session epoch is invalid.";
    124 FencedStateEpoch FindLeader "The share coordinator has a later state of the partition.";
    133 ShareSessionLimitReached Retry "The broker has too many share sessions \
                                        (`group.share.max.share.sessions`).";
}

impl ErrorCode {
    /// Whether this is code 0.
    pub const fn is_ok(self) -> bool {
        matches!(self, Self::None)
    }

    /// Whether a transaction that meets this error cannot commit, although the next one may.
    #[doc(hidden)]
    pub const fn ends_transaction(self) -> bool {
        // Compares numbers, because a caller may have put the number of a named code into `Unknown`.
        let code = self.code();
        code == Self::OutOfOrderSequenceNumber.code()
            || code == Self::InvalidProducerEpoch.code()
            || code == Self::InvalidTxnState.code()
            || code == Self::InvalidProducerIdMapping.code()
            || code == Self::TransactionalIdAuthorizationFailed.code()
            || code == Self::UnknownProducerId.code()
            || code == Self::ProducerFenced.code()
            || code == Self::TransactionAbortable.code()
    }

    /// `Ok` for code 0, else the code as an error.
    pub const fn ok(self) -> Result<(), Self> {
        if self.is_ok() { Ok(()) } else { Err(self) }
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown(code) => write!(f, "broker error {code}"),
            named => {
                let meaning = named.meaning().trim_end_matches('.');
                write!(f, "broker error {} ({named:?}): {meaning}", named.code())
            }
        }
    }
}

impl std::error::Error for ErrorCode {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_number_survives_the_round_trip() {
        for code in i16::MIN..=i16::MAX {
            assert_eq!(ErrorCode::from(code).code(), code);
        }
    }

    #[test]
    fn only_code_0_is_fine() {
        for code in ErrorCode::ALL {
            assert_eq!(code.disposition() == Disposition::None, code.is_ok(), "{code}");
        }
        assert_eq!(ErrorCode::Unknown(999).disposition(), Disposition::FindLeader);
    }

    #[test]
    fn an_error_reads_with_number_name_and_meaning() {
        let zstd = "broker error 76 (UnsupportedCompressionType): The topic is configured for zstd, which needs \
                    Fetch 10 or later (Kafka 2.1)";
        assert_eq!(ErrorCode::from(76).to_string(), zstd);
        assert_eq!(ErrorCode::from(999).to_string(), "broker error 999");
    }
}
