//! Carries the decisions of a session's [`Locks`] to the streams, the counts and the log.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::SharedSort;
use kafka_troupe_proto::kafka::compression::Decompressor;
use kafka_troupe_proto::kafka::records::{DecodeOptions, RecordsError};
use kafka_troupe_proto::kafka::share_fetch::{Ack, SharePartition};
use kafka_troupe_proto::share::{Acquisition, Change, Gaps, LockId, Locks, Loss};

use super::unpack::{Absence, AbsentRange, LockedRange, unpack};
use crate::actors::share::runs::RecordRun;
use crate::actors::share::{Member, StalledRecord, Stop, now};
use crate::actors::stream_queue::{Advice, PARTITION_STOPPED};
use crate::base::clock;
use crate::base::failure_log::log_failure;
use crate::base::supervise::Inbox;
use crate::data::record::locked::{Finished, Lock, Memory};
use crate::data::record::{ConsumeError, ReadOptions, why_unreadable};

/// The locks of one fetcher. Dropping this ends them, so that no further call begins under one, unless it is
/// a last delivery.
pub(super) struct HeldLocks {
    pub(super) machine: Locks,
    pub(super) gaps: Gaps,
    /// Each lock of the `machine` as the streams see it. They check its deadline before a call.
    shared_locks: BTreeMap<LockId, Arc<Lock>>,
    member: Arc<Member>,
    /// The fetcher's own inbox. Each lock gets a copy, through which its records are acknowledged.
    inbox: Inbox<Finished>,
    options: DecodeOptions,
    decompressor: Decompressor,
}

fn count(offsets: &Range<i64>) -> u64 {
    offsets.end.abs_diff(offsets.start)
}

/// The offsets as the log shows them.
fn format_offsets(ranges: &[Range<i64>]) -> String {
    let show = |range: &Range<i64>| match count(range) {
        1 => range.start.to_string(),
        _ => format!("{}-{}", range.start, range.end - 1),
    };
    Vec::from_iter(ranges.iter().map(show)).join(",")
}

impl HeldLocks {
    pub(super) fn new(member: Arc<Member>, inbox: Inbox<Finished>) -> Self {
        let read = ReadOptions::from(&*member.parts.config);
        Self {
            machine: Locks::default(),
            gaps: Gaps::default(),
            shared_locks: BTreeMap::new(),
            member,
            inbox,
            options: read.decode,
            decompressor: read.decompressor(),
        }
    }

    /// Runs a step of the machine, and applies its changes.
    pub(super) fn step<T>(&mut self, step: impl FnOnce(&mut Locks, &mut Vec<(LockId, Change)>) -> T) -> T {
        let mut changes = Vec::new();
        let result = step(&mut self.machine, &mut changes);

        for (id, change) in changes {
            let Some(lock) = self.shared_locks.get(&id) else { continue };
            match change {
                Change::Renewed { until, records } => {
                    lock.set_deadline(until);
                    self.member.count(&lock.partition, |figures| figures.renewed += records);
                }
                Change::Settled { ack: Ack::Gap, .. } => {}
                Change::Settled { offsets, ack } => self.settled(lock, offsets, ack),
                Change::Lost { records, unfinished, why } => self.lost(lock, records, &unfinished, &why),
                Change::Ended => {
                    lock.set_deadline(Duration::ZERO);
                    self.shared_locks.remove(&id);
                }
            }
        }

        result
    }

    /// Counts and logs an acknowledgement that the broker has confirmed.
    fn settled(&self, lock: &Arc<Lock>, offsets: Range<i64>, ack: Ack) {
        if lock.is_isolated() {
            self.member.backlog.confirmed(lock, &offsets);
        }

        let partition = &lock.partition;
        let records = count(&offsets);
        let returned = if ack == Ack::Release { lock.count_returned(&offsets) } else { 0 };
        self.member.count(partition, |figures| {
            figures.locked = figures.locked.saturating_sub(records);
            figures.returned += returned;
            match ack {
                Ack::Accept => figures.accepted += records,
                Ack::Reject => figures.rejected += records,
                _ => figures.released += records - returned,
            }
        });

        if ack != Ack::Release || returned == records {
            return;
        }

        let offsets = format_offsets(&[offsets]);
        if lock.is_last {
            let kept_in = self.brokers_dead_letter_topic();
            tracing::error!(
                %partition,
                offsets,
                kept_in,
                "records were released on their last delivery, so the broker gives them up"
            );
        } else {
            let message = "unfinished records were released, which uses up a delivery";
            log_failure!(self.member.log, warn, message, "", %partition, offsets, lock.delivery);
        }
    }

    /// Ends a lost lock for the streams, and counts and logs its records.
    fn lost(&self, lock: &Lock, records: u64, unfinished: &[Range<i64>], why: &Loss) {
        let partition = &lock.partition;
        let offsets = format_offsets(unfinished);
        let why = why.to_string();

        // The deadline comes first, because the jobs that `locks_lost` wakes check it.
        lock.set_deadline(Duration::ZERO);
        self.member.backlog.locks_lost(partition);

        self.member.count(partition, |figures| {
            figures.locked = figures.locked.saturating_sub(records);
            figures.lost += records;
        });

        if lock.is_last && !unfinished.is_empty() {
            let kept_in = self.brokers_dead_letter_topic();
            tracing::error!(
                %partition,
                offsets,
                kept_in,
                why,
                "a lock was lost on its last delivery, so the broker may give up its records; this member \
                 keeps working on them until it ends"
            );
        } else if records > 0 {
            let message = "a lock was lost, which repeats its records and can use up a delivery";
            log_failure!(
                self.member.log,
                warn,
                message,
                &why,
                %partition,
                records,
                unfinished = offsets,
                lock.delivery,
                why
            );
        }
    }

    /// Where the brokers keep the records that they give up.
    fn brokers_dead_letter_topic(&self) -> Option<String> {
        self.member.state().settings.dead_letter_topic.clone()
    }

    /// Takes the locks that a response grants in one partition, and returns their records.
    pub(super) fn acquire(
        &mut self,
        partition: &TopicPartition,
        mut response: SharePartition,
        memory: Memory,
    ) -> Vec<RecordRun> {
        response.acquired.retain(|(offsets, _)| !offsets.is_empty());
        response.acquired.shared_sort_by_key(|(offsets, _)| offsets.start);
        let Some((first, _)) = response.acquired.first() else { return Vec::new() };
        let Some((last, _)) = response.acquired.last() else { return Vec::new() };
        let span = first.start..last.end;

        let settings = self.member.state().settings.clone();
        let mut acquired = Vec::new();
        for (offsets, delivery) in response.acquired {
            let (id, until) =
                self.step(|locks, changes| locks.acquired(response.id, offsets.clone(), changes));

            let delivery = delivery.max(1).unsigned_abs();
            let lock = Arc::new(Lock {
                id,
                partition: partition.clone(),
                delivery,
                is_last: settings.is_last(delivery),
                risk: settings.risk(delivery),
                until: clock::nanos(until).into(),
                returned: Mutex::default(),
                fetcher: Arc::clone(&self.inbox),
                shutdown: self.member.parts.registry.shutdown.clone(),
            });
            self.shared_locks.insert(id, Arc::clone(&lock));
            acquired.push(LockedRange { offsets, lock });
        }

        let unpacked = unpack(&response.records, acquired, memory, self.options, &mut self.decompressor);

        // The first field of a batch is its base offset.
        let begins_batch = response.records.starts_with(&span.start.to_be_bytes());
        let acquisition = Acquisition { offsets: span, begins_batch, next_record: unpacked.next_record };
        self.gaps.note(response.id, &acquisition, now());

        for run in &unpacked.runs {
            self.count_acquired(&run.lock, run.offsets());
        }

        for AbsentRange { lock, offsets, why } in unpacked.absent {
            if !matches!(why, Absence::Gap) {
                self.count_acquired(&lock, offsets.clone());
            }
            match why {
                Absence::Gap => self.machine.finish(lock.id, offsets, Ack::Gap),
                Absence::Truncated => self.machine.finish(lock.id, offsets, Ack::Release),
                Absence::Unreadable(error) => self.unreadable(&lock, offsets, &error),
            }
        }

        unpacked.runs
    }

    fn count_acquired(&self, lock: &Lock, offsets: Range<i64>) {
        let partition = &lock.partition;
        let records = count(&offsets);
        self.member.count(partition, |figures| {
            figures.acquired += records;
            figures.locked += records;
            if lock.delivery > 1 {
                figures.redelivered += records;
            }
            if lock.is_last {
                figures.last_deliveries += records;
            }
        });

        if lock.is_last {
            let offsets = format_offsets(&[offsets]);
            let kept_in = self.brokers_dead_letter_topic();
            tracing::warn!(
                %partition,
                offsets,
                lock.delivery,
                kept_in,
                "records are on their last delivery; the broker gives them up unless this member finishes \
                 them"
            );
        }
    }

    /// Stops the partition of unreadable offsets. Their lock is kept, because each further fetch would use up
    /// a delivery.
    fn unreadable(&mut self, lock: &Arc<Lock>, offsets: Range<i64>, error: &RecordsError) {
        let partition = &lock.partition;
        let next = error.resume_at.max(offsets.end);
        let why =
            ConsumeError::new(partition, offsets.start, next, why_unreadable(&error.problem)).to_string();

        let stalled = StalledRecord {
            stop: Some(Stop::Unreadable { next }),
            attempts: 1,
            ..StalledRecord::new(lock, offsets.clone(), why.clone())
        };
        let is_stopped = self.member.backlog.add_unreadable(stalled);
        if !is_stopped {
            // An operator has already skipped this batch.
            return self.machine.finish(lock.id, offsets, Ack::Reject);
        }

        let group = &self.member.parts.config.group_id;
        let advice = Advice { group, partition, offsets: offsets.start..next };
        tracing::error!(why, %advice, "{PARTITION_STOPPED}");
    }
}

impl Drop for HeldLocks {
    fn drop(&mut self) {
        self.step(|locks, changes| locks.end("its fetcher has stopped", changes));
    }
}
