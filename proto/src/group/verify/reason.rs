//! The problems that a verification can find.

use std::fmt;

/// One problem of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reason {
    /// The kind of problem.
    pub kind: ReasonKind,
    /// The topic, or `None` for a problem of a member or the whole group.
    pub topic: Option<String>,
    /// The partition's number.
    pub partition: Option<i32>,
    /// The affected znode, relative to the chroot.
    pub path: String,
    /// The affected member, or the partition's owner.
    pub member: Option<String>,
    /// A description that omits the topic, partition and path.
    pub why: String,
}

/// The kind of a [`Reason`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ReasonKind {
    /// The group has no registered member.
    NoMember,
    /// A member's registration or topic filter is invalid.
    MemberUnreadable,
    /// A registration is not ephemeral.
    MemberWithoutSession,
    /// A partition has no owner.
    NotOwned,
    /// The owner is not a registered member.
    OwnerGone,
    /// The owner node is not ephemeral.
    OwnerWithoutSession,
    /// The owner node and the owner's registration belong to different sessions.
    OtherSession,
    /// The owner does not subscribe to the topic.
    OwnerNotSubscribed,
    /// The owner node names a stream that the member does not have.
    NoSuchStream,
    /// The offset node does not contain a number.
    OffsetUnreadable,
    /// The partition has records but no committed offset.
    NoOffset,
    /// The committed offset is beyond the end of the log.
    OffsetBeyondEnd,
    /// The partition has lag, and its committed offset does not advance.
    OffsetStuck,
    /// A partition of a moving group has one owner in ZooKeeper and another in the broker group.
    TwoOwners,
}

impl ReasonKind {
    /// The machine-readable name, in snake case.
    pub fn name(self) -> &'static str {
        match self {
            Self::NoMember => "no_member",
            Self::MemberUnreadable => "member_unreadable",
            Self::MemberWithoutSession => "member_without_session",
            Self::NotOwned => "not_owned",
            Self::OwnerGone => "owner_gone",
            Self::OwnerWithoutSession => "owner_without_session",
            Self::OtherSession => "other_session",
            Self::OwnerNotSubscribed => "owner_not_subscribed",
            Self::NoSuchStream => "no_such_stream",
            Self::OffsetUnreadable => "offset_unreadable",
            Self::NoOffset => "no_offset",
            Self::OffsetBeyondEnd => "offset_beyond_end",
            Self::OffsetStuck => "offset_stuck",
            Self::TwoOwners => "two_owners",
        }
    }

    /// Whether only a commit can resolve the problem. A healthy group may take `auto.commit.interval.ms` to
    /// make one.
    pub(crate) fn waits_for_commit(self) -> bool {
        matches!(self, Self::OffsetUnreadable | Self::NoOffset | Self::OffsetBeyondEnd | Self::OffsetStuck)
    }
}

impl Reason {
    pub(super) fn of_group(kind: ReasonKind, path: String, why: String) -> Self {
        Self { kind, topic: None, partition: None, path, member: None, why }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(topic) = &self.topic
            && let Some(partition) = self.partition
        {
            write!(f, "{topic}-{partition}: ")?;
        }
        write!(f, "{} ({})", self.why, self.path)
    }
}
