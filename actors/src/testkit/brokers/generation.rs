//! The API versions that each Kafka release supports.

use std::ops::RangeInclusive;

use kafka_troupe_proto::kafka::frame::ApiKey;

/// The Kafka release that a broker imitates. See [`set_generation`](super::MemoryBrokers::set_generation).
///
/// [`Silent`](Self::Silent) and [`HangsUp`](Self::HangsUp) imitate broken peers instead of a release. The
/// order of the variants has no meaning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Generation {
    /// Kafka 0.8.2, which closes the connection on an ApiVersions request.
    Kafka0_8_2,
    /// Kafka 0.9, which ignores ApiVersions requests.
    Kafka0_9,
    /// Kafka 1.1, which adds fetch sessions (Fetch v7).
    Kafka1_1,
    /// Kafka 2.4, which has leader epochs but no topic ids.
    Kafka2_4,
    /// A broker with the latest API versions that Troupe supports.
    #[default]
    Latest,
    /// Like [`Latest`](Self::Latest), without the API versions that Kafka 4.0 removed.
    Kafka4,
    /// A peer that accepts connections but never responds.
    Silent,
    /// A peer that closes the connection on any request.
    HangsUp,
    /// Kafka 2.3, whose metadata may contain stale leader epochs.
    Kafka2_3,
    /// Kafka 4.1, whose share groups cannot renew locks. It advertises their requests, but serves no share
    /// fetches.
    #[doc(hidden)]
    Kafka4_1,
    /// Kafka 0.10.2, whose records have timestamps but no headers.
    Kafka0_10,
    /// Kafka 3.0, whose metadata has topic ids, but whose fetches have only names. Its other APIs are those
    /// of [`Latest`](Self::Latest).
    #[doc(hidden)]
    Kafka3_0,
}

/// How a broker reacts to a request.
pub(super) enum Reaction {
    Answer(ApiKey),
    /// Responds to ApiVersions in version 0, with `UNSUPPORTED_VERSION`, so that any client can read the
    /// response and try an older version (`RequestContext.parseRequest`).
    RefuseVersion,
    Ignore,
    Close,
}

impl Generation {
    /// The supported APIs, each with its lowest and highest version. Kafka 4.0 has raised the lowest ones
    /// (KIP-896).
    pub(super) fn supported(self) -> impl Iterator<Item = (ApiKey, i16, i16)> {
        use ApiKey::*;
        self.base_versions().iter().map(move |&(api, low, high)| match (self, api) {
            (Self::Kafka4 | Self::Kafka4_1, Produce) => (api, 3, high),
            (Self::Kafka4 | Self::Kafka4_1, Fetch) => (api, 4, high),
            (Self::Kafka4 | Self::Kafka4_1, ListOffsets) => (api, 1, high),
            (Self::Kafka4 | Self::Kafka4_1, OffsetCommit | JoinGroup) => (api, 2, high),
            (Self::Kafka4_1, ShareFetch | ShareAcknowledge) => (api, 1, 1),
            (Self::Kafka4_1, DescribeShareGroupOffsets) => (api, 0, 0),
            (Self::Kafka3_0, Fetch) => (api, low, 12),
            _ => (api, low, high),
        })
    }

    /// The table of versions from which [`Self::supported`] starts. Kafka 3 and 4 share the table of
    /// [`Self::Latest`], and `supported` applies their differences.
    fn base_versions(self) -> &'static [(ApiKey, i16, i16)] {
        use ApiKey::*;
        match self {
            Self::Silent | Self::HangsUp => &[],
            Self::Kafka0_8_2 => &[
                (Produce, 0, 0),
                (Fetch, 0, 0),
                (ListOffsets, 0, 0),
                (Metadata, 0, 0),
                (OffsetCommit, 1, 1),
                (OffsetFetch, 1, 1),
                (FindCoordinator, 0, 0),
            ],
            Self::Kafka0_9 => &[
                (Produce, 0, 1),
                (Fetch, 0, 1),
                (ListOffsets, 0, 0),
                (Metadata, 0, 0),
                (OffsetCommit, 1, 2),
                (OffsetFetch, 1, 1),
                (FindCoordinator, 0, 0),
                (JoinGroup, 0, 0),
                (SyncGroup, 0, 0),
                (Heartbeat, 0, 0),
                (LeaveGroup, 0, 0),
                (DescribeGroups, 0, 0),
            ],
            Self::Kafka0_10 => &[
                (Produce, 0, 2),
                (Fetch, 0, 3),
                (ListOffsets, 0, 1),
                (Metadata, 0, 2),
                (OffsetCommit, 1, 2),
                (OffsetFetch, 1, 2),
                (FindCoordinator, 0, 0),
                (ApiVersions, 0, 0),
                (JoinGroup, 0, 1),
                (SyncGroup, 0, 0),
                (Heartbeat, 0, 0),
                (LeaveGroup, 0, 0),
                (DescribeGroups, 0, 0),
            ],
            Self::Kafka1_1 => &[
                (Produce, 0, 5),
                (InitProducerId, 0, 0),
                (Fetch, 0, 7),
                (ListOffsets, 0, 2),
                (Metadata, 0, 5),
                (OffsetCommit, 1, 3),
                (OffsetFetch, 1, 3),
                (FindCoordinator, 0, 1),
                (ApiVersions, 0, 1),
                (JoinGroup, 0, 2),
                (SyncGroup, 0, 1),
                (Heartbeat, 0, 1),
                (LeaveGroup, 0, 1),
                (DescribeGroups, 0, 1),
            ],
            Self::Kafka2_3 => &[
                (Produce, 0, 7),
                (InitProducerId, 0, 1),
                (Fetch, 0, 11),
                (ListOffsets, 0, 5),
                (Metadata, 0, 8),
                (OffsetCommit, 1, 7),
                (OffsetFetch, 1, 5),
                (FindCoordinator, 0, 2),
                (OffsetForLeaderEpoch, 3, 3),
                (ApiVersions, 0, 2),
                (JoinGroup, 0, 5),
                (SyncGroup, 0, 3),
                (Heartbeat, 0, 3),
                (LeaveGroup, 0, 2),
                (DescribeGroups, 0, 3),
            ],
            Self::Kafka2_4 => &[
                (Produce, 0, 8),
                (InitProducerId, 0, 1),
                (Fetch, 0, 11),
                (ListOffsets, 0, 5),
                (Metadata, 0, 9),
                (OffsetCommit, 1, 8),
                (OffsetFetch, 1, 6),
                (FindCoordinator, 0, 2),
                (OffsetForLeaderEpoch, 3, 3),
                (ApiVersions, 0, 3),
                (JoinGroup, 0, 6),
                (SyncGroup, 0, 3),
                (Heartbeat, 0, 3),
                (LeaveGroup, 0, 2),
                (DescribeGroups, 0, 5),
            ],
            Self::Latest | Self::Kafka3_0 | Self::Kafka4 | Self::Kafka4_1 => &[
                (Produce, 0, 8),
                (InitProducerId, 0, 1),
                (Fetch, 0, 13),
                (ListOffsets, 0, 5),
                (Metadata, 0, 12),
                (OffsetCommit, 1, 9),
                (OffsetFetch, 1, 7),
                (FindCoordinator, 0, 2),
                (OffsetForLeaderEpoch, 3, 3),
                (ApiVersions, 0, 3),
                (JoinGroup, 0, 9),
                (SyncGroup, 0, 3),
                (Heartbeat, 0, 3),
                (LeaveGroup, 0, 2),
                (DescribeGroups, 0, 5),
                (ConsumerGroupHeartbeat, 1, 1),
                (ConsumerGroupDescribe, 0, 0),
                (DescribeConfigs, 1, 4),
                (AddPartitionsToTxn, 1, 1),
                (AddOffsetsToTxn, 1, 1),
                (TxnOffsetCommit, 3, 3),
                (EndTxn, 1, 1),
                (ListGroups, 0, 5),
                (CreateTopics, 2, 4),
                (CreatePartitions, 0, 1),
                (DeleteTopics, 1, 3),
                (ShareGroupHeartbeat, 1, 1),
                (ShareGroupDescribe, 1, 1),
                (ShareFetch, 2, 2),
                (ShareAcknowledge, 2, 2),
                (DescribeShareGroupOffsets, 1, 1),
            ],
        }
    }

    /// The session timeouts that a classic member may request by default, in milliseconds
    /// (`group.min.session.timeout.ms` and `group.max.session.timeout.ms`).
    pub(super) fn session_timeouts(self) -> RangeInclusive<i32> {
        match self {
            Self::Kafka0_9 => 6_000..=30_000,
            Self::Kafka0_10 | Self::Kafka1_1 => 6_000..=300_000,
            _ => 6_000..=1_800_000,
        }
    }

    /// The version with which the broker decodes a request. Kafka 0.9 reads every ListOffsets as version 0.
    pub(super) fn read_as(self, api: i16, version: i16) -> i16 {
        if self == Self::Kafka0_9 && api == ApiKey::ListOffsets.code() { 0 } else { version }
    }

    pub(super) fn reaction(self, api: i16, version: i16) -> Reaction {
        let is_api_versions = api == ApiKey::ApiVersions.code();

        match self.supported().find(|(key, ..)| key.code() == api) {
            Some((key, low, high)) if (low..=high).contains(&version) => Reaction::Answer(key),
            Some(_) if is_api_versions => Reaction::RefuseVersion,
            None if is_api_versions && self == Self::Kafka0_9 => Reaction::Ignore,
            None if self == Self::Silent => Reaction::Ignore,
            _ => Reaction::Close,
        }
    }
}
