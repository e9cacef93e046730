//! What the application decides during a listener call: where partitions start, and whether their flush
//! failed.
//!
//! A *flush* is here the listener's write of its own state before a release, and not the message of a
//! partition's actor.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock, Weak};

use actix::Message;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::OrderedMap;

use crate::base::supervise::Inbox;
use crate::base::sync::lock;
use crate::data::registry::{ListenerAnswer, ListenerStart, OwnedPartition};

/// The listener has sought in a partition that has started without its reply, or `on_assigned` has succeeded.
/// `start` has the offset, if there is one.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct LateSeek {
    pub(crate) partition: TopicPartition,
    pub(crate) start: Arc<ListenerStart>,
}

/// What the listener's calls need to know of their member.
pub(crate) struct ListeningMember {
    /// With manual commits, an offset reset waits for the listener even if it skips no records.
    pub(crate) has_manual_commits: bool,
    pub(crate) late_seeks: Inbox<LateSeek>,
}

/// The partitions whose start the listener can still choose.
#[derive(Default)]
pub(crate) struct PendingStarts {
    starts: Mutex<OrderedMap<TopicPartition, PendingStart>>,
    /// The number of the next call.
    next_call: AtomicU64,
    /// Empty if the listener belongs to no member.
    member: OnceLock<ListeningMember>,
}

/// A partition that a call has announced. It is kept until the listener has replied and the partition has
/// started, in either order, or until the partition is released or lost.
struct PendingStart {
    /// The number of the call that has announced the partition.
    call: u64,
    /// The listener's answer so far, which the partition's claim shares.
    start: Arc<ListenerStart>,
    /// The target of the last seek before the partition started.
    seek_target: Option<i64>,
    /// That of the last such seek through the member's handle.
    deliberate_target: Option<i64>,
    has_replied: bool,
    has_started: bool,
}

impl PendingStart {
    /// Whether the partition is halted for an answer that has not come.
    fn is_held_up(&self) -> bool {
        self.start.is_required()
            && matches!(self.start.answer(), ListenerAnswer::Awaited | ListenerAnswer::Failed)
    }
}

/// How a partition starts, as far as the listener has decided that.
#[derive(Default)]
pub(crate) struct ChosenStart {
    /// The offset of the last seek before the start, if there was one.
    pub(crate) seek_target: Option<i64>,
    /// That of the last seek through the member's handle, which is no stored offset.
    pub(crate) deliberate_target: Option<i64>,
    pub(crate) start: Arc<ListenerStart>,
}

impl fmt::Debug for PendingStarts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingStarts").finish_non_exhaustive()
    }
}

impl PendingStarts {
    pub(crate) fn set_member(&self, member: ListeningMember) {
        self.member.get_or_init(|| member);
    }

    pub(super) fn has_manual_commits(&self) -> bool {
        self.member.get().is_some_and(|member| member.has_manual_commits)
    }

    /// Registers the partitions of a call with their stored positions, and returns the call's number.
    pub(super) fn begin(
        &self,
        listener: &'static str,
        positions: &BTreeMap<TopicPartition, Option<i64>>,
    ) -> u64 {
        let call = self.next_call.fetch_add(1, Relaxed);
        let has_manual_commits = self.has_manual_commits();

        let mut starts = lock(&self.starts);
        for (partition, position) in positions {
            let start = Arc::new(ListenerStart::awaited(listener, has_manual_commits, *position));
            let pending = PendingStart {
                call,
                start,
                seek_target: None,
                deliberate_target: None,
                has_replied: false,
                has_started: false,
            };
            starts.insert(partition.clone(), pending);
        }
        call
    }

    /// Notes the reply to a call. Those of its partitions that have started accept no further seek from it.
    pub(super) fn replied(&self, call: u64) {
        let mut starts = lock(&self.starts);

        for (partition, pending) in starts.iter_mut().filter(|(_, pending)| pending.call == call) {
            pending.has_replied = true;

            if pending.is_held_up() {
                self.start_halted(partition.clone(), Arc::clone(&pending.start), None);
            }
            pending.start.replace_answer(ListenerAnswer::Awaited, ListenerAnswer::NoSeek);
        }
        starts.retain(|_, pending| !(pending.has_replied && pending.has_started));
    }

    /// Notes that a call will never get its reply.
    pub(super) fn failed(&self, call: u64) {
        for pending in lock(&self.starts).values().filter(|pending| pending.call == call) {
            pending.start.replace_answer(ListenerAnswer::Awaited, ListenerAnswer::Failed);
        }
    }

    /// Describes a partition that is halted for the listener, even if later calls have succeeded.
    pub(super) fn describe_held_up(&self) -> Option<String> {
        let starts = lock(&self.starts);
        let (partition, pending) = starts.iter().find(|(_, pending)| pending.is_held_up())?;

        let why = match pending.start.answer() {
            ListenerAnswer::Failed => "has panicked or stopped before it chose one; restart the process",
            _ => "has not answered yet",
        };
        Some(format!("{partition} waits for its start offset, and the listener {why}"))
    }

    /// Takes a seek through the message of `call`. Returns `false` unless the partition still accepts that.
    pub(crate) fn seek_in_call(&self, partition: &TopicPartition, call: u64, offset: i64) -> bool {
        let mut starts = lock(&self.starts);
        let Some(pending) = starts.get_mut(partition).filter(|pending| pending.call == call) else {
            return false;
        };

        if !pending.has_started {
            pending.seek_target = Some(offset);
            return true;
        }

        let Some(member) = self.member.get() else { return false };
        pending.start.set_answer(ListenerAnswer::Seeking(offset));
        (member.late_seeks)(LateSeek { partition: partition.clone(), start: Arc::clone(&pending.start) });
        true
    }

    /// Has the member apply the start offset of a claim that is halted for it, if there is one, and end that
    /// halt.
    pub(crate) fn start_halted(
        &self,
        partition: TopicPartition,
        start: Arc<ListenerStart>,
        offset: Option<i64>,
    ) {
        match offset {
            Some(offset) => start.set_answer(ListenerAnswer::Seeking(offset)),
            None => start.replace_answer(ListenerAnswer::Awaited, ListenerAnswer::NoSeek),
        }

        if let Some(member) = self.member.get() {
            (member.late_seeks)(LateSeek { partition, start });
        }
    }

    /// Takes a seek through the member's handle. Returns `false` unless the partition waits for the listener.
    pub(crate) fn seek_before_start(&self, partition: &TopicPartition, offset: i64) -> bool {
        let mut starts = lock(&self.starts);
        let Some(pending) = starts.get_mut(partition).filter(|pending| !pending.has_started) else {
            return false;
        };

        pending.seek_target = Some(offset);
        pending.deliberate_target = Some(offset);
        true
    }

    /// Notes that the partition starts now. If the listener has not replied, it can still seek.
    pub(crate) fn on_partition_start(&self, partition: &TopicPartition) -> ChosenStart {
        let mut starts = lock(&self.starts);
        let Some(pending) = starts.get_mut(partition) else { return ChosenStart::default() };

        pending.has_started = true;
        if pending.seek_target.is_some() {
            pending.start.set_answer(ListenerAnswer::Sought);
        }

        let chosen = ChosenStart {
            seek_target: pending.seek_target,
            deliberate_target: pending.deliberate_target,
            start: Arc::clone(&pending.start),
        };
        if pending.has_replied {
            starts.remove(partition);
        }
        chosen
    }

    /// Refuses further seeks, because the partition is released or lost.
    pub(super) fn end(&self, partition: &TopicPartition) {
        lock(&self.starts).remove(partition);
    }
}

/// Makes [`Flush::fail`] apply to every claim of the release.
pub(super) const ALL_PARTITIONS: fn(&TopicPartition) -> bool = |_| true;

/// The claims of one release, and the last failure that the listener reported for them.
#[derive(Debug, Default)]
pub(super) struct Flush {
    /// The references are weak, because the registry counts a claim as unflushed for as long as it exists,
    /// and the listener may keep its message.
    pub(super) claims: Vec<Weak<OwnedPartition>>,
    pub(super) failure: Option<String>,
}

impl Flush {
    /// Ends the commits of the claims that `has_failed` selects, including a commit that is already queued.
    pub(super) fn fail(&mut self, has_failed: impl Fn(&TopicPartition) -> bool, why: String) {
        let claims = self.claims.iter().filter_map(Weak::upgrade);
        for claim in claims.filter(|claim| has_failed(&claim.topic_partition)) {
            claim.commits.supersede();
            tracing::error!(
                partition = %claim.topic_partition,
                why,
                "the rebalance listener's flush failed; the partition is released without a commit"
            );
        }

        self.failure = Some(why);
    }

    pub(super) fn of<'a>(claims: impl Iterator<Item = &'a Arc<OwnedPartition>>) -> Arc<Mutex<Self>> {
        Arc::new(Mutex::new(Self { claims: claims.map(Arc::downgrade).collect(), failure: None }))
    }
}
