//! What a claim does only with durable state, and what the status shows of that state.

#![cfg_attr(not(feature = "state"), allow(dead_code, reason = "only that feature gives a claim a changelog"))]

use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::health::times;
use tokio::time::Instant;

use super::{Halt, HaltCause, HaltReason, OwnedPartition, Retried};
use crate::base::clock;
use crate::base::sync::lock;

/// How long a restore may stand still. It waits up to 20 s, with default settings, for a crashed member's
/// transaction.
pub(crate) const LONGEST_STANDSTILL: Duration = Duration::from_secs(30);

/// What the status shows of a partition's durable state. Its stream writes it.
#[derive(Clone, Default)]
pub(crate) struct StateReport {
    /// `None` once the state is restored.
    pub(crate) restore: Option<Restore>,
    /// The values and timers.
    pub(crate) entries: u64,
    pub(crate) bytes: usize,
    /// The limit for all partitions of the subscription.
    pub(crate) max_bytes: usize,
    /// `None` without `Changelog::on_disk`.
    pub(crate) disk: Option<DiskReport>,
    pub(crate) next_timer: Option<NextTimer>,
    /// The next timer waits until the input that existed at its time is handled.
    pub(crate) is_awaiting_input: bool,
    /// Set while that wait is for a source of `Subscription::fed_by`.
    pub(crate) awaited_source: Option<AwaitedSource>,
    pub(crate) failing_timer: Option<FailingTimer>,
    /// The partition is one of a fed topic, and its last failed call has lacked room.
    pub(crate) is_full_join: bool,
    /// `None` until the changelog has been read.
    pub(crate) committed: Option<CommittedTimers>,
    /// The handled records that got the wall clock, although the subscription has record time.
    pub(crate) untimed_records: u64,
    /// Since when the changelog is not the one from which the state was restored.
    pub(crate) changelog_lost: Option<SystemTime>,
}

/// A partition's copy on disk.
#[derive(Clone, Copy, Default)]
pub(crate) struct DiskReport {
    pub(crate) bytes: u64,
    /// The lookups that memory has answered, and those that have needed the disk.
    pub(crate) hits: u64,
    pub(crate) misses: u64,
    /// No call begins until a checkpoint has freed memory.
    pub(crate) is_behind: bool,
}

/// What keeps the sources of a fed topic from being forwarded.
#[derive(Clone)]
pub(crate) struct AwaitedSource {
    /// For example, `payments-2, which is forwarded up to offset 10 of 25`.
    pub(crate) description: String,
    /// Since when it has made no progress, once that has lasted too long.
    pub(crate) stalled_since: Option<SystemTime>,
}

/// The earliest timer or expiry.
#[derive(Clone)]
pub(crate) struct NextTimer {
    /// The name of the timer or the map.
    pub(crate) name: String,
    pub(crate) is_expiry: bool,
    /// From when it fires without further input, in Unix milliseconds.
    pub(crate) fires_at: i64,
}

/// The timers and expiries that the changelog has after one committed seal.
#[derive(Clone, Copy)]
pub(crate) struct CommittedTimers {
    pub(crate) seal: u64,
    /// From when the earliest fires without further input, in Unix milliseconds.
    pub(crate) first_fires_at: Option<i64>,
}

/// A restore that has not ended.
#[derive(Clone)]
pub(crate) struct Restore {
    pub(crate) since: SystemTime,
    /// The member has a copy of the state, and reads only the changelog's tail.
    pub(crate) has_copy: bool,
    /// The offsets of the changelog that are not read yet; `None` until its end is known.
    pub(crate) remaining: Option<u64>,
    /// When the restore last moved, or waited for its turn.
    pub(crate) moved_at: Instant,
    /// Why the changelog cannot be read at present.
    pub(crate) obstacle: Option<String>,
    /// That obstacle is a missing ACL.
    pub(crate) is_denied: bool,
    /// The restore waits until the group with this name has released the partition.
    pub(crate) former_group: Option<String>,
}

/// The timer whose last call has failed, or that repeats without an end in sight.
#[derive(Clone)]
pub(crate) struct FailingTimer {
    /// Names the timer to an operator.
    pub(crate) number: u32,
    /// The timer does not fail, but keeps setting one that is already due. This is the time of the latest, in
    /// Unix milliseconds.
    pub(crate) repeats_at: Option<i64>,
    /// The subscription has record time, so later records wait for the timer.
    pub(crate) holds_up_records: bool,
    pub(crate) report: Retried,
    pub(crate) retry_at: Instant,
    /// An operator has given the timer up, so it is deleted without a further call.
    pub(crate) is_skipped: bool,
}

/// The work of a partition's actor up to one moment.
#[derive(Clone, Copy)]
pub(crate) struct WorkDone {
    offset: i64,
    seal: u64,
}

impl Restore {
    fn beginning(has_copy: bool) -> Self {
        Self {
            since: clock::now(),
            has_copy,
            remaining: None,
            moved_at: Instant::now(),
            obstacle: None,
            is_denied: false,
            former_group: None,
        }
    }
}

impl StateReport {
    /// The report of the claim's successor, which must read at least the changelog's tail.
    pub(super) fn renewed(&self) -> Self {
        let has_copy = true;
        let restore = self.restore.clone().unwrap_or_else(|| Restore::beginning(has_copy));

        let mut renewed = Self { restore: Some(restore), changelog_lost: None, ..self.clone() };
        renewed.end_wait_for_input();
        renewed
    }

    /// Notes why the running restore cannot read the changelog, or that it can.
    pub(crate) fn set_restore_obstacle(&mut self, obstacle: Option<String>, is_denied: bool) {
        if let Some(restore) = &mut self.restore {
            restore.obstacle = obstacle;
            restore.is_denied = is_denied;
        }
    }

    pub(crate) fn end_wait_for_input(&mut self) {
        self.is_awaiting_input = false;
        self.awaited_source = None;
    }
}

impl FailingTimer {
    /// The timer with this number after one more failed call. It may be called again at once.
    pub(crate) fn after(earlier: Option<Self>, number: u32, offset: i64, why: String) -> Self {
        let earlier = earlier.filter(|earlier| earlier.number == number);
        let is_skipped = earlier.as_ref().is_some_and(|earlier| earlier.is_skipped);

        let report = Retried::after(earlier.map(|earlier| earlier.report), offset, why);
        Self {
            number,
            repeats_at: None,
            holds_up_records: false,
            report,
            retry_at: Instant::now(),
            is_skipped,
        }
    }

    /// Says what is wrong with the timer of this partition, and how to give it up.
    pub(crate) fn describe(&self, partition: &TopicPartition) -> String {
        let Retried { attempts, why, .. } = &self.report;
        let trouble = match self.repeats_at {
            Some(_) => why.clone(),
            None => format!("a timer has failed {}: {why}", times(*attempts)),
        };

        format!(
            "{trouble}; to give it up, use Skip timer in the dashboard, or call skip_timer({:?}, {}, {})",
            partition.topic, partition.partition, self.number,
        )
    }
}

/// The text of the halt of a partition whose state cannot be used.
fn describe_stop(why: &str) -> String {
    format!("its state cannot be used: {why}")
}

/// What it means that a changelog is gone while its state is in use.
pub(crate) fn describe_lost_changelog(changelog: &str) -> String {
    format!(
        "changelog {changelog} was deleted or recreated, so this member has the only copy of the state; a \
         restart, a rebalance or an aborted transaction will lose it and stop the partition, and a rebuild \
         then restores only what the input still has and repeats its output; first save what you need with \
         ask_partition"
    )
}

impl OwnedPartition {
    pub(crate) fn has_state(&self) -> bool {
        self.settings.changelog.is_some()
    }

    /// Locks the report of a claim that [has state](Self::has_state).
    pub(crate) fn state_report(&self) -> MutexGuard<'_, StateReport> {
        let new_report = || {
            let has_copy = false;
            let restore = Some(Restore::beginning(has_copy));
            Box::new(Mutex::new(StateReport { restore, ..StateReport::default() }))
        };

        lock(self.actor.state.get_or_init(new_report))
    }

    /// Reports a restore that begins now. It `has_copy` if it reads only the changelog's tail.
    pub(crate) fn begin_restore(&self, has_copy: bool) {
        self.state_report().restore = Some(Restore::beginning(has_copy));
    }

    pub(crate) fn is_restoring(&self) -> bool {
        self.has_state() && self.state_report().restore.is_some()
    }

    /// Whether delivery waits for a checkpoint.
    pub(crate) fn is_ahead_of_disk(&self) -> bool {
        self.has_state() && self.state_report().disk.is_some_and(|disk| disk.is_behind)
    }

    /// Reports whether the changelog was deleted or recreated since the restore. Returns the explanation if
    /// that is new.
    pub(crate) fn set_changelog_lost(&self, is_lost: bool) -> Option<String> {
        let mut report = self.state_report();
        if report.changelog_lost.is_some() == is_lost {
            return None;
        }

        report.changelog_lost = is_lost.then(clock::now);
        self.settings.changelog.as_deref().filter(|_| is_lost).map(describe_lost_changelog)
    }

    /// The number of the last seal that a commit of this claim includes, or 0.
    pub(crate) fn seal_to_commit(&self) -> u64 {
        if self.has_state() { self.positions.progress(|progress| progress.seals().cut()) } else { 0 }
    }

    /// The number of the last committed seal, or 0.
    pub(crate) fn committed_seal(&self) -> u64 {
        if self.has_state() { self.positions.progress(|progress| progress.seals().committed()) } else { 0 }
    }

    /// Whether the claim that this one has replaced has since committed a seal, which the restore may have
    /// missed.
    ///
    /// A seal of timers moves no position. If its records are still on their way when a stream restarts, the
    /// copy fires the same timers again, and must not commit that.
    pub(super) fn has_missed_seal(&self) -> bool {
        if !self.has_state() {
            return false;
        }

        let of_any_copy = self.commits.committed_seal();
        self.committed_seal() < of_any_copy
    }

    /// Whether a timer may write and emit now. Ask this after entering the gate, which keeps a reset from
    /// beginning.
    ///
    /// A reset would release the timer's output without its writes. And the commit of a deleted topic has no
    /// offset, so no generation would fence it.
    pub(crate) fn may_fire_timers(&self) -> bool {
        self.positions.acked() >= 0
            && !self.positions.is_full()
            && !self.commits.may_be_outdated()
            && !self.commits.is_resetting()
    }

    /// Stops the partition until it is resumed. Send `HaltsChanged` to the stream afterwards.
    pub(crate) fn stop_for_state(&self, why: &str) {
        let halt = Halt { cause: HaltCause::StateUnusable, ..Halt::now(&describe_stop(why)) };
        self.gate.halt(HaltReason::Failed, halt);
    }

    /// Whether [`stop_for_state`](Self::stop_for_state) is in force.
    pub(crate) fn is_stopped_for_state(&self) -> bool {
        self.halt_for_state().is_some()
    }

    /// Whether [`stop_for_state`](Self::stop_for_state) is in force with this explanation.
    pub(crate) fn is_stopped_for_state_with(&self, why: &str) -> bool {
        self.halt_for_state().is_some_and(|halt| halt.why == describe_stop(why))
    }

    /// For how long [`stop_for_state`](Self::stop_for_state) has been in force, if it is.
    pub(crate) fn stopped_for_state(&self) -> Option<Duration> {
        Some(clock::now().duration_since(self.halt_for_state()?.since).unwrap_or_default())
    }

    fn halt_for_state(&self) -> Option<Halt> {
        self.gate.halted_for(HaltReason::Failed).filter(|halt| halt.cause == HaltCause::StateUnusable)
    }

    /// The timer that keeps failing, unless an operator has given it up.
    pub(crate) fn failing_timer(&self) -> Option<FailingTimer> {
        let timer = lock(self.actor.state.get()?).failing_timer.clone();
        timer.filter(|timer| !timer.is_skipped)
    }

    /// Gives up the [failing timer](Self::failing_timer). Returns `false` unless it has this number.
    pub(crate) fn skip_timer(&self, number: u32) -> bool {
        let Some(report) = self.actor.state.get() else { return false };

        match &mut lock(report).failing_timer {
            Some(timer) if timer.number == number && !timer.is_skipped => {
                timer.is_skipped = true;
                true
            }
            _ => false,
        }
    }

    /// All that the partition's actor has done so far.
    pub(crate) fn work_done(&self) -> WorkDone {
        self.positions.progress(|progress| {
            let awaits_seal = self.has_state() && progress.is_deferring();
            WorkDone { offset: progress.acked(), seal: progress.seals().last() + u64::from(awaits_seal) }
        })
    }

    pub(crate) fn has_committed(&self, work: WorkDone) -> bool {
        self.committed_seal() >= work.seal && self.commits.committed() >= work.offset
    }
}
