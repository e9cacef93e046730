//! The identity under which this process is a member of a broker group.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_troupe_proto::config::{Assignor, ConsumerConfig};
use kafka_troupe_proto::group::start::TopicIdentity;
use kafka_troupe_proto::kafka::metadata::TopicId;
use tokio::sync::watch;

use crate::base::sync::lock;
use crate::data::lease::{Lease, SessionEpoch};

/// What a request must carry for the group coordinator to accept it from this member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MemberIdentity {
    /// The unbroken membership to which the other fields belong.
    pub session: SessionEpoch,
    pub member_id: Arc<str>,
    /// `group.instance.id`, for a static member.
    pub instance_id: Option<Arc<str>>,
    /// The generation of a classic group, or the member epoch under KIP-848.
    pub generation: i32,
    /// The session timeout that the group coordinator applies to this member.
    pub session_timeout: Duration,
}

/// The member's current [`MemberIdentity`], which the group session writes and the offset committer reads.
///
/// It outlives both actors, so session epochs keep growing when the group session restarts.
#[derive(Debug)]
pub(crate) struct Membership {
    /// The lease that a bridge's group session renews. Under a grant, it limits the member's ZooKeeper lease.
    pub bridge_lease: Arc<Lease>,
    identity: watch::Sender<Option<MemberIdentity>>,
    /// The member id of the previous group session, or an empty one.
    member_id: Mutex<Arc<str>>,
    /// The topics of the latest grant, if it names them by id.
    granted_topics: Mutex<Option<BTreeSet<TopicId>>>,
    /// The group has refused the default assignor.
    has_fallen_back: AtomicBool,
    sessions: AtomicU64,
    losses: AtomicU64,
}

impl Default for Membership {
    fn default() -> Self {
        Self {
            bridge_lease: Arc::default(),
            identity: watch::Sender::new(None),
            member_id: Mutex::default(),
            granted_topics: Mutex::default(),
            has_fallen_back: AtomicBool::new(false),
            sessions: AtomicU64::new(0),
            losses: AtomicU64::new(0),
        }
    }
}

impl Membership {
    /// Returns the current identity, or `None` while this process is not a member.
    pub fn identity(&self) -> Option<MemberIdentity> {
        self.identity.borrow().clone()
    }

    /// Returns a receiver that is notified of each change of the identity.
    pub fn watch(&self) -> watch::Receiver<Option<MemberIdentity>> {
        self.identity.subscribe()
    }

    /// Returns the epoch of a new session.
    pub fn next_session(&self) -> SessionEpoch {
        let earlier_sessions = self.sessions.fetch_add(1, Ordering::Relaxed);
        SessionEpoch(earlier_sessions + 1)
    }

    /// Replaces the identity. Watchers are notified even if it is equal, because a completed rebalance is a
    /// reason to retry a commit.
    pub fn publish(&self, identity: MemberIdentity) {
        self.identity.send_replace(Some(identity));
    }

    /// Removes the identity, unless it belongs to a session after `session`.
    pub fn clear(&self, session: SessionEpoch) {
        self.identity.send_if_modified(|current| {
            let removed = current.take_if(|identity| identity.session <= session);
            removed.is_some()
        });
    }

    /// Stores the member id of a group session that is ending, for its successor.
    pub fn keep_member_id(&self, member_id: &Arc<str>) {
        lock(&self.member_id).clone_from(member_id);
    }

    /// The member id of the previous group session, or an empty one.
    pub fn last_member_id(&self) -> Arc<str> {
        lock(&self.member_id).clone()
    }

    /// Records the topic ids of a KIP-848 grant.
    pub fn set_granted_topics(&self, topics: Option<BTreeSet<TopicId>>) {
        *lock(&self.granted_topics) = topics;
    }

    /// Whether the latest grant lists topic ids, and the id of `topic` is not among them. An unknown id is
    /// not excluded.
    pub fn grant_excludes(&self, topic: Option<TopicIdentity>) -> bool {
        let Some(TopicIdentity::Id(id)) = topic else { return false };
        lock(&self.granted_topics).as_ref().is_some_and(|granted| !granted.contains(&id))
    }

    /// Records that the group has refused the default assignor.
    pub fn fall_back(&self) {
        self.has_fallen_back.store(true, Ordering::Relaxed);
    }

    /// The assignors that the member offers now, and those that it can still fall back to.
    pub fn assignors<'a>(&self, config: &'a ConsumerConfig) -> (&'a [Assignor], &'a [Assignor]) {
        if self.has_fallen_back.load(Ordering::Relaxed) {
            (config.fallback_assignors(), &[])
        } else {
            (&config.assignors, config.fallback_assignors())
        }
    }

    /// Counts a session that ended without the member leaving.
    pub fn count_loss(&self) {
        self.losses.fetch_add(1, Ordering::Relaxed);
    }

    /// The number of sessions that have begun.
    pub fn sessions(&self) -> u64 {
        self.sessions.load(Ordering::Relaxed)
    }

    /// The number of sessions that were lost.
    pub fn losses(&self) -> u64 {
        self.losses.load(Ordering::Relaxed)
    }
}
