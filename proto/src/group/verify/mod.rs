//! Verifies that every partition is owned by a registered member with a live session, and that its offset
//! advances. This extends Kafka's `VerifyConsumerRebalance`, which only checks that each owner is a
//! registered thread.
//!
//! A partition has one owner node, and an ephemeral node proves that its session is alive. In a group that
//! has moved to the brokers, the group coordinator's assignment counts for members that are not registered.

mod looking;
mod reason;

use std::collections::BTreeMap;

use crate::TopicPartition;
use crate::collections::CollectTree;
use crate::group::Member;
use crate::group::moving::MoveBlocker;
use crate::schemas::group::v1::{GroupMember, GroupPartition, GroupView};
use crate::zk::ConsumerThreadId;
use crate::zk::paths::GroupPaths;
use crate::zk::registration::Subscription;
use crate::zk::topic_filter::INTERNAL_TOPICS;

pub use looking::Looking;
pub use reason::{Reason, ReasonKind};

/// The session id of a node that is not ephemeral.
const NO_SESSION: i64 = 0;

/// Compares below every offset.
const NO_OFFSET: i64 = -1;

/// The result of verifying a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Verdict {
    /// The problems found; empty for a healthy group.
    pub reasons: Vec<Reason>,
    /// Errors that prevented a complete verification.
    pub unknown: Vec<String>,
}

impl Verdict {
    /// Adds a problem for each member of the broker group that reads beside a group which has not been
    /// switched.
    pub fn add_outsiders(&mut self, group: &str, blockers: &[MoveBlocker]) {
        for outsider in blockers.iter().filter(|blocker| matches!(blocker, MoveBlocker::Outsider { .. })) {
            let why = format!("{outsider}, so partitions may be read twice");
            let reason = Reason::of_group(ReasonKind::TwoOwners, GroupPaths::new(group).ids(), why);
            self.reasons.push(Reason { member: outsider.member().map(str::to_owned), ..reason });
        }
    }

    /// Whether the verification was complete and found no problem.
    pub fn is_good(&self) -> bool {
        self.reasons.is_empty() && self.unknown.is_empty()
    }

    /// Whether the verification was complete and found only problems that a commit can resolve.
    pub fn is_settled(&self) -> bool {
        self.unknown.is_empty() && self.reasons.iter().all(|reason| reason.kind.waits_for_commit())
    }
}

/// The two views that are compared.
struct ComparedViews<'a> {
    before: BTreeMap<(&'a str, i32), &'a GroupPartition>,
    now: &'a GroupView,
    paths: GroupPaths,
}

/// Verifies a group from two views taken some time apart. For a group without lag, they may be the same view.
///
/// Ownership and sessions are checked in `later`. An offset passes if it is at the log end or has advanced
/// since `earlier`. Either store counts, because the members' store is unknown and an unused one may contain
/// anything.
pub fn verify(earlier: &GroupView, later: &GroupView) -> Verdict {
    let before = earlier.partitions.iter().map(|shown| ((shown.topic.as_str(), shown.partition), shown));
    let views =
        ComparedViews { before: before.collect_tree(), now: later, paths: GroupPaths::new(&later.group) };

    let mut verdict = Verdict { reasons: views.members(), unknown: later.errors.clone() };
    for shown in later.partitions.iter().filter(|shown| shown.is_subscribed && shown.exists == Some(true)) {
        verdict.reasons.extend(views.ownership(shown));
        match views.progress(shown) {
            Ok(reason) => verdict.reasons.extend(reason),
            // The view's errors usually give the cause once for all affected partitions.
            Err(why) if verdict.unknown.is_empty() => verdict.unknown.push(why),
            Err(_) => {}
        }
    }

    verdict
}

impl ComparedViews<'_> {
    fn members(&self) -> Vec<Reason> {
        if self.now.members.is_empty() {
            let why = "no member is registered".to_owned();
            return vec![Reason::of_group(ReasonKind::NoMember, self.paths.ids(), why)];
        }

        self.now.members.iter().filter_map(|member| self.member(member)).collect()
    }

    fn member(&self, member: &GroupMember) -> Option<Reason> {
        let (kind, why) = if !member.error.is_empty() {
            let why = format!("cannot read the subscription of {}: {}", member.id, member.error);
            (ReasonKind::MemberUnreadable, why)
        } else if member.session_id == NO_SESSION && member.is_registered() {
            let why = format!("the registration of {} is not ephemeral and will never expire", member.id);
            (ReasonKind::MemberWithoutSession, why)
        } else {
            return None;
        };

        let reason = Reason::of_group(kind, self.paths.id(&member.id), why);
        Some(Reason { member: Some(member.id.clone()), ..reason })
    }

    /// Checks the partition's owner. Returns only the first problem, which explains any others.
    fn ownership(&self, shown: &GroupPartition) -> Option<Reason> {
        let about = |kind, why| Some(self.about_owner(shown, kind, why));
        let Some(thread) = &shown.owner_thread else {
            return match shown.error.as_str() {
                "" => about(ReasonKind::NotOwned, "the partition has no owner".to_owned()),
                why => about(ReasonKind::NotOwned, format!("cannot read the owner: {why}")),
            };
        };

        let is_owner = |member: &&GroupMember| !shown.owner_is_missing && member.id == shown.owner_member;
        let Some(member) = self.now.members.iter().find(is_owner) else {
            let forever = if shown.session_id == NO_SESSION {
                ", and the node is not ephemeral: delete it"
            } else {
                ""
            };
            let why = format!("its owner {thread} is not a registered member{forever}");
            return about(ReasonKind::OwnerGone, why);
        };

        if has_two_owners(shown) {
            return about(ReasonKind::TwoOwners, format!("{thread} owns it, and {}", shown.error));
        }
        if !member.is_registered() {
            return None;
        }

        if shown.session_id == NO_SESSION {
            let why = format!("the node of its owner {thread} is not ephemeral and will never expire");
            return about(ReasonKind::OwnerWithoutSession, why);
        }
        if shown.session_differs {
            let why = format!(
                "its owner {thread} claimed it in session 0x{:x}, but is registered in 0x{:x}",
                shown.session_id, member.session_id
            );
            return about(ReasonKind::OtherSession, why);
        }

        self.stream(shown, thread, member)
    }

    /// Checks that `member` has the stream that the owner node names.
    fn stream(&self, shown: &GroupPartition, thread: &str, member: &GroupMember) -> Option<Reason> {
        let index = ConsumerThreadId::parse(thread).map_or(0, |id| id.index());
        match streams_for(member, &shown.topic)? {
            0 => {
                let why = format!("its owner {thread} does not subscribe to the topic");
                Some(self.about_owner(shown, ReasonKind::OwnerNotSubscribed, why))
            }
            streams if index >= streams => {
                let why =
                    format!("its owner {thread} is not among the member's {streams} streams for the topic");
                Some(self.about_owner(shown, ReasonKind::NoSuchStream, why))
            }
            _ => None,
        }
    }

    /// Checks the partition's offset. Fails if the log end is unknown.
    fn progress(&self, shown: &GroupPartition) -> Result<Option<Reason>, String> {
        let about = |kind, why| Ok(Some(self.about_offset(shown, kind, why)));

        if shown.owner_thread.is_some() && !shown.error.is_empty() && !has_two_owners(shown) {
            return about(ReasonKind::OffsetUnreadable, shown.error.clone());
        }
        let Some(end) = shown.log_end else {
            return Err(format!("the end of {}-{} is not known", shown.topic, shown.partition));
        };

        match committed(shown) {
            None if shown.log_start.unwrap_or(0) >= end => Ok(None),
            None => {
                about(ReasonKind::NoOffset, format!("no offset is committed, though its log ends at {end}"))
            }
            Some(_) if self.is_at_end_or_advancing(shown, end) => Ok(None),
            Some(committed) if committed > end => {
                let why = format!("the offset {committed} is committed, but its log ends at {end}");
                about(ReasonKind::OffsetBeyondEnd, why)
            }
            Some(now) => {
                let why =
                    format!("the lag is {}, and the committed offset {now} is not advancing", end - now);
                about(ReasonKind::OffsetStuck, why)
            }
        }
    }

    /// Whether the offset in either store is at the log end or advancing.
    fn is_at_end_or_advancing(&self, shown: &GroupPartition, end: i64) -> bool {
        let before = self.before.get(&(shown.topic.as_str(), shown.partition));
        let passes_in = |stored: fn(&GroupPartition) -> Option<i64>| match stored(shown) {
            Some(now) if now < end => {
                // If this store had no offset in the earlier view, the other store's is the mark to pass.
                let earlier = before.and_then(|before| stored(before).or(committed(before)));
                now > earlier.unwrap_or(NO_OFFSET)
            }
            now => now == Some(end),
        };

        passes_in(|shown| shown.committed_zookeeper) || passes_in(|shown| shown.committed_kafka)
    }

    fn about_owner(&self, shown: &GroupPartition, kind: ReasonKind, why: String) -> Reason {
        Reason { path: self.paths.owner(&key(shown)), ..self.about_offset(shown, kind, why) }
    }

    fn about_offset(&self, shown: &GroupPartition, kind: ReasonKind, why: String) -> Reason {
        let id = shown.owner_thread.as_deref().and_then(|thread| ConsumerThreadId::parse(thread).ok());
        Reason {
            topic: Some(shown.topic.clone()),
            partition: Some(shown.partition),
            member: id.map(|id| id.consumer().to_owned()),
            ..Reason::of_group(kind, self.paths.offset(&key(shown)), why)
        }
    }
}

fn has_two_owners(shown: &GroupPartition) -> bool {
    shown.error.starts_with(GroupPartition::ALSO_ASSIGNED)
}

fn key(shown: &GroupPartition) -> TopicPartition {
    TopicPartition::new(shown.topic.as_str(), shown.partition)
}

/// The larger of the stored offsets, as a member with dual commit reads it.
fn committed(shown: &GroupPartition) -> Option<i64> {
    shown.committed_zookeeper.max(shown.committed_kafka)
}

/// The member's stream count for an existing topic, or `None` if its subscription is unreadable.
fn streams_for(member: &GroupMember, topic: &str) -> Option<u32> {
    let filter = member.subscription.clone();
    let streams = member.streams;
    let filtered = match member.pattern.as_str() {
        "static" => {
            let named = member.topics.iter().find(|named| named.topic == topic);
            return Some(named.map_or(0, |named| named.streams));
        }
        "white_list" => Subscription::WhiteList { filter, streams },
        "black_list" => Subscription::BlackList { filter, streams },
        _ => return None,
    };

    // The member may have `exclude.internal.topics=false`, so an internal topic is not kept out of its
    // filter.
    let kept_out: &[&str] = if INTERNAL_TOPICS.contains(&topic) { &[] } else { INTERNAL_TOPICS };
    let expanded = Member::expand(member.id.as_str(), &filtered, &[topic.to_owned()], kept_out).ok()?;
    Some(expanded.topics.get(topic).copied().unwrap_or(0))
}

#[cfg(test)]
mod tests;
