//! The two kinds of member, and what each has of a partition.

use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;

use super::claiming::Claiming;
use crate::actors::stream_queue::StreamStatus;
use crate::data::registry::OwnedPartition;

/// What a member has besides its `Parts`.
pub(crate) enum MemberKind {
    Claiming(Arc<Claiming>),
    #[cfg(feature = "share")]
    Sharing(super::sharing::Sharing),
}

/// What a member has of one partition.
pub(super) enum Holding {
    /// The whole partition, under this claim.
    Claim(Arc<Claiming>, Arc<OwnedPartition>),
    /// The records that this subscription has acquired.
    #[cfg(feature = "share")]
    Share(Arc<super::sharing::Share>),
}

impl MemberKind {
    /// `None` in a share group.
    pub(crate) fn claiming(&self) -> Option<&Arc<Claiming>> {
        match self {
            Self::Claiming(claiming) => Some(claiming),
            #[cfg(feature = "share")]
            Self::Sharing(_) => None,
        }
    }

    pub(super) fn describe_streams(&self) -> Vec<StreamStatus> {
        match self {
            Self::Claiming(claiming) => claiming.streams.describe(&claiming.registry),
            #[cfg(feature = "share")]
            Self::Sharing(sharing) => sharing.describe_streams(),
        }
    }

    /// `None` if this member neither owns the partition nor reads it in a share group.
    pub(super) fn holding(&self, partition: &TopicPartition) -> Option<Holding> {
        match self {
            Self::Claiming(claiming) => {
                let claim = claiming.registry.get(partition)?;
                Some(Holding::Claim(Arc::clone(claiming), claim))
            }
            #[cfg(feature = "share")]
            Self::Sharing(sharing) => sharing.of(partition).cloned().map(Holding::Share),
        }
    }
}
