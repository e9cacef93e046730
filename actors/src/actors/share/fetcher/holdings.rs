//! Carries the decisions of a session's [`Locks`] to the streams, the counts and the log.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::SharedSort;
use kafka_troupe_proto::kafka::compression::Decompressor;
use kafka_troupe_proto::kafka::records::{DecodeOptions, RecordsError};
use kafka_troupe_proto::kafka::share_fetch::{Ack, SharePartition};
use kafka_troupe_proto::share::{Acquisition, Change, Gaps, LockId, Locks, Loss};

use super::unpack::{Absence, unpack};
use crate::actors::share::backlog::Run;
use crate::actors::share::{Member, Stop, Trouble, now};
use crate::actors::stream_queue::{Advice, PARTITION_STOPPED};
use crate::base::clock;
use crate::base::failure_log::log_failure;
use crate::base::supervise::Inbox;
use crate::data::record::locked::{Finished, Lock, Memory};
use crate::data::record::{ConsumeError, ReadOptions, why_unreadable};

/// The locks of one fetcher. Dropping them closes their gates.
pub(super) struct Holdings {
    pub(super) machine: Locks,
    pub(super) gaps: Gaps,
    gates: BTreeMap<LockId, Arc<Lock>>,
    member: Arc<Member>,
    inbox: Inbox<Finished>,
    options: DecodeOptions,
    decompressor: Decompressor,
}

fn count(offsets: &Range<i64>) -> u64 {
    offsets.end.abs_diff(offsets.start)
}

/// The offsets as the log shows them.
fn listed(all: &[Range<i64>]) -> String {
    let show = |it: &Range<i64>| {
        if count(it) == 1 { it.start.to_string() } else { format!("{}-{}", it.start, it.end - 1) }
    };
    Vec::from_iter(all.iter().map(show)).join(",")
}

impl Holdings {
    pub(super) fn new(member: Arc<Member>, inbox: Inbox<Finished>) -> Self {
        let read = ReadOptions::from(&*member.parts.config);
        Self {
            machine: Locks::default(),
            gaps: Gaps::default(),
            gates: BTreeMap::new(),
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
            let Some(lock) = self.gates.get(&id) else { continue };
            match change {
                Change::Renewed { until, records } => {
                    lock.set_deadline(until);
                    self.member.count(&lock.partition, |it| it.renewed += records);
                }
                Change::Settled { ack: Ack::Gap, .. } => {}
                Change::Settled { offsets, ack } => self.settled(lock, offsets, ack),
                Change::Lost { records, unfinished, why } => self.lost(lock, records, &unfinished, &why),
                Change::Ended => {
                    lock.set_deadline(Duration::ZERO);
                    self.gates.remove(&id);
                }
            }
        }
        result
    }

    fn settled(&self, lock: &Arc<Lock>, offsets: Range<i64>, ack: Ack) {
        if lock.is_isolated() {
            self.member.backlog.confirmed(lock, &offsets);
        }

        let (partition, records) = (&lock.partition, count(&offsets));
        self.member.count(partition, |it| {
            it.locked = it.locked.saturating_sub(records);
            match ack {
                Ack::Accept => it.accepted += records,
                Ack::Reject => it.rejected += records,
                _ => it.released += records,
            }
        });
        if ack == Ack::Release && lock.is_last {
            let (offsets, kept_in) =
                (listed(&[offsets]), self.member.standing().settings.dead_letter_topic.clone());
            tracing::error!(%partition, offsets, kept_in, "records were released on their last delivery, so the broker gives them up");
        } else if ack == Ack::Release {
            let (message, offsets) =
                ("unfinished records were released, which uses up a delivery", listed(&[offsets]));
            log_failure!(self.member.log, warn, message, "", %partition, offsets, lock.delivery);
        }
    }

    fn lost(&self, lock: &Lock, records: u64, unfinished: &[Range<i64>], why: &Loss) {
        let (partition, offsets, why) = (&lock.partition, listed(unfinished), why.to_string());
        lock.set_deadline(Duration::ZERO);
        self.member.backlog.locks_lost(partition);
        self.member.count(partition, |it| {
            (it.locked, it.lost) = (it.locked.saturating_sub(records), it.lost + records);
        });
        if lock.is_last && !unfinished.is_empty() {
            let kept_in = self.member.standing().settings.dead_letter_topic.clone();
            tracing::error!(%partition, offsets, kept_in, why, "a lock was lost on its last delivery, so the broker may give up its records; this member keeps working on them until it ends");
        } else if records > 0 {
            let message = "a lock was lost, which repeats its records and can use up a delivery";
            log_failure!(self.member.log, warn, message, &why, %partition, records, unfinished = offsets, lock.delivery, why);
        }
    }

    /// Takes the locks that a response grants in one partition, and returns their records.
    pub(super) fn acquire(
        &mut self,
        partition: &TopicPartition,
        mut response: SharePartition,
        memory: Memory,
    ) -> Vec<Run> {
        response.acquired.retain(|(offsets, _)| !offsets.is_empty());
        response.acquired.shared_sort_by_key(|(offsets, _)| offsets.start);
        let Some(((first, _), (last, _))) = response.acquired.first().zip(response.acquired.last()) else {
            return Vec::new();
        };
        let span = first.start..last.end;

        let settings = self.member.standing().settings.clone();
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
                fetcher: Arc::clone(&self.inbox),
            });
            self.gates.insert(id, Arc::clone(&lock));
            acquired.push((offsets, lock));
        }
        let unpacked = unpack(&response.records, acquired, memory, self.options, &mut self.decompressor);

        // a batch begins with its first offset
        let begins_batch = response.records.starts_with(&span.start.to_be_bytes());
        let acquisition = Acquisition { offsets: span, begins_batch, next_record: unpacked.next_record };
        self.gaps.note(response.id, &acquisition, now());

        for run in &unpacked.runs {
            let first = run.records[0].offset;
            self.count_acquired(&run.lock, first..first + run.records.len() as i64);
        }
        for (lock, offsets, why) in unpacked.absent {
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
        let (partition, records) = (&lock.partition, count(&offsets));
        self.member.count(partition, |it| {
            it.acquired += records;
            it.locked += records;
            it.redelivered += if lock.delivery > 1 { records } else { 0 };
            it.last_deliveries += if lock.is_last { records } else { 0 };
        });
        if lock.is_last {
            let (offsets, kept_in) =
                (listed(&[offsets]), self.member.standing().settings.dead_letter_topic.clone());
            tracing::warn!(%partition, offsets, lock.delivery, kept_in, "records are on their last delivery; the broker gives them up unless this member finishes them");
        }
    }

    /// Keeps the lock, because each further fetch would use up a delivery.
    fn unreadable(&mut self, lock: &Arc<Lock>, offsets: Range<i64>, error: &RecordsError) {
        let (partition, next) = (&lock.partition, error.resume_at.max(offsets.end));
        let why =
            ConsumeError::new(partition, offsets.start, next, why_unreadable(&error.problem)).to_string();
        let stop = Some(Stop::Unreadable { next });
        if self.member.backlog.add_unreadable(Trouble {
            stop,
            attempts: 1,
            ..Trouble::new(lock, offsets.clone(), why.clone())
        }) {
            let advice =
                Advice { group: &self.member.parts.config.group_id, partition, offsets: offsets.start..next };
            tracing::error!(why, %advice, "{PARTITION_STOPPED}");
        } else {
            self.machine.finish(lock.id, offsets, Ack::Reject);
        }
    }
}

impl Drop for Holdings {
    fn drop(&mut self) {
        self.step(|locks, changes| locks.end("its fetcher has stopped", changes));
    }
}
