//! Who commits to Kafka, and for how long a claim allows it.
//!
//! | Committer | A commit carries | It is sent while |
//! |---|---|---|
//! | member of a ZooKeeper group | generation -1 | the lease is live |
//! | member of a broker group | its member identity | the claim's session lasts, because the broker fences it |
//! | bridge in the broker group | its member identity and the tag | the ZooKeeper lease is live |
//! | bridge outside the broker group | generation -1 and the tag | the claim may deliver |
//!
//! The *tag* is the fixed metadata that marks an offset as committed by a bridge.

use std::sync::Arc;
use std::time::Duration;

use crate::actors::group_session::{DescribeMembership, GroupSession};
use crate::base::supervise::Slot;
use crate::clients::brokers::BrokerAddress;
use crate::data::membership::{MemberIdentity, Membership};
use crate::data::registry::OwnedPartition;

/// What the committer knows of its membership in a broker group.
#[derive(Clone)]
pub struct GroupMember {
    pub(crate) membership: Arc<Membership>,
    /// Receives the response to each commit that carried a member identity.
    pub(crate) session: Slot<GroupSession>,
    /// Whether the member also holds owner nodes in ZooKeeper and commits there.
    pub(crate) bridge: bool,
    /// Whether `offsets.retention.minutes` counts from each offset's last commit, as under KIP-848. An old
    /// offset then expires as soon as the group has no members. A classic group counts from that moment.
    pub(crate) offsets_age_from_commit: bool,
}

impl GroupMember {
    /// The group coordinator that the session uses, while it knows one.
    pub(super) async fn coordinator(&self) -> Option<BrokerAddress> {
        let membership = self.session.send(DescribeMembership).await.ok()?;
        membership.coordinator
    }
}

/// The committer's role at one moment. The member identity is `None` outside the broker group.
pub(super) enum Role {
    Zookeeper,
    Member(Option<MemberIdentity>),
    Bridge(Option<MemberIdentity>),
}

impl Role {
    pub(super) fn of(member: Option<&GroupMember>) -> Self {
        match member {
            None => Self::Zookeeper,
            Some(member) if member.bridge => Self::Bridge(member.membership.identity()),
            Some(member) => Self::Member(member.membership.identity()),
        }
    }

    pub(super) fn identity(&self) -> Option<&MemberIdentity> {
        match self {
            Self::Zookeeper => None,
            Self::Member(identity) | Self::Bridge(identity) => identity.as_ref(),
        }
    }

    /// How long a commit under `claim` may be sent or awaited before this must be checked again.
    ///
    /// Brokers check the generation of a commit but not its partitions, so a new session must never commit an
    /// older session's claim. Suppose that the member is evicted at offset 40, the next owner commits 90, and
    /// the member rejoins. Its generation is valid again, so the broker would accept its commit of 40.
    pub(super) fn time_left(&self, claim: &OwnedPartition) -> Duration {
        match self {
            Self::Member(Some(identity)) if identity.session == claim.epoch => identity.session_timeout,
            Self::Member(_) => Duration::ZERO,
            Self::Bridge(Some(identity))
                if claim.gate.granted_in().is_some_and(|session| session != identity.session) =>
            {
                Duration::ZERO
            }
            Self::Bridge(None) if !claim.gate.is_leased() => Duration::ZERO,
            Self::Zookeeper | Self::Bridge(_) => claim.gate.lease_left(),
        }
    }
}
