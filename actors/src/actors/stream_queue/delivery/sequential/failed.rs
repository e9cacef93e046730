//! Applies the failure policy when a sequential handler fails.

use std::sync::Arc;

use kafka_troupe_proto::group::Decision;
use tokio::time::Instant;

use super::{Driver, State};
use crate::actors::stream_queue::Failure;
use crate::actors::stream_queue::failure::known_failures::FailedWith;
use crate::actors::stream_queue::failure::policy::{Cause, FailureOutcome};
use crate::actors::stream_queue::queue::not_ready::AwaitDecoder;
use crate::base::failure_log::log_failure;
use crate::data::record::{Detached, HandlerError};

impl Driver {
    #[cold]
    pub(super) fn failed(&mut self, error: &HandlerError) {
        let Some(reader) = &self.reader else { return };
        let partition = Arc::clone(reader.partition());
        let key = &partition.topic_partition;
        let stopped_at = reader.stopped_at().filter(|_| !error.is::<Detached>());
        let undecodable = stopped_at.as_ref().map(|it| it.offset).or_else(|| error.undecodable_offset(key));
        let named = error.named_offset(key);
        if named.is_none() && undecodable.is_some_and(|offset| self.redeliver_before(offset)) {
            return partition.positions.fail_delivered();
        }
        let Some(reader) = &mut self.reader else { return };
        let (place, records, first) = (named.or(undecodable), reader.records_held(), reader.first_held());
        let Some((offset, next)) = self.unit.failed(reader, place) else { return };
        let has_closed_window = partition.positions.progress(|progress| progress.call_has_closed_window());
        partition.positions.fail_delivered();
        if has_closed_window {
            return self.end_actor(FailedWith::new(partition, offset, next, records), error);
        }
        if let Some(first) = first.filter(|first| *first < offset) {
            let (handled, _) = reader.records_between(&mut self.decompressor, first, offset);
            self.tally.add_all(u32::try_from(handled.len()).unwrap_or(u32::MAX));
        }
        // the handler's error type may have dropped the decode error
        let cause = stopped_at.filter(|it| it.offset == offset).map(HandlerError::from);
        if let Some(not_ready) = cause.as_ref().unwrap_or(error).not_ready() {
            self.queue.do_send(AwaitDecoder { chunk: reader.chunk().for_next_turn(), offset, not_ready });
            self.resume_at(offset);
            return self.ask();
        }
        let failed = FailedWith::new(partition, offset, next, records);
        let failed = failed.after(self.failing.as_ref());
        self.carry_out(
            Cause::Error(cause.as_ref().unwrap_or(error)),
            failed,
            (format!("{error:#}"), Instant::now()),
        );
    }

    /// Ends a partition's actor as a panic would. Its successor receives the deferred records again, and applies the failure
    /// policy when it reaches this one.
    ///
    /// For example, the call of record 10 emits the total of records 0 to 9, acknowledges them, clears its window and then
    /// fails. The total is dropped with the call, so a retry in the same actor would leave those records in no total.
    fn end_actor(&mut self, failed: FailedWith, error: &HandlerError) {
        let mut failed = failed.after(self.failing.as_ref());
        let place = (&failed.partition.topic_partition, failed.offset);
        failed.marks.add(&self.handling, place, failed.failures, error);

        let why = format!("{error:#}");
        let message =
            "a call has failed after it had settled deferred records; recreating the partition's actor";
        log_failure!(self.handling.log, warn, message, &why, partition = %place.0, offset = failed.offset, why);
        // the successor counts neither the error nor its retry
        self.handling
            .meter
            .failed(Cause::Error(error), failed.marks.would_retry(&self.handling, place, failed.failures));

        self.resume_at(failed.offset);
        self.failing = Some(FailedWith { last: Some((why, Instant::now())), ..failed });
        self.state = State::Void;
    }

    /// Redelivers the failed batch's records before an undecodable one as a shorter batch, because the handler has not
    /// confirmed them. This counts as no attempt. Returns `false` if there are no such records.
    fn redeliver_before(&mut self, undecodable: i64) -> bool {
        let Some(reader) = &mut self.reader else { return false };
        let held = reader.first_held().zip(reader.next_held());
        let Some((offset, _)) = held.filter(|(first, next)| (first + 1..*next).contains(&undecodable)) else {
            return false;
        };
        let (before, next) = reader.records_between(&mut self.decompressor, offset, undecodable);
        let records = u32::try_from(before.len()).unwrap_or(u32::MAX);
        if records == 0 {
            return false;
        }
        // the failure carries the shorter length into the partition's next turn
        let partition = Arc::clone(reader.partition());
        let failed = FailedWith::new(partition, offset, next, records);
        let failed = failed.after(self.failing.as_ref());
        self.failing = Some(FailedWith { failures: failed.failures - 1, ..failed });
        reader.known_batch = (offset, records);
        self.unit.resume_at(reader, offset);
        true
    }

    /// Applies the policy to a record that failed in an earlier handler instance, before it is delivered again.
    #[cold]
    pub(super) fn failed_before(&mut self) {
        let Some(reader) = &mut self.reader else { return };
        let partition = Arc::clone(reader.partition());
        let known = self.known.take(&partition);
        let failures = known.as_ref().map_or(1, |known| known.failures);
        let records = reader.records_held();
        let Some((offset, next)) = self.unit.failed(reader, None) else { return };
        let failed = FailedWith::new(partition, offset, next, records);
        let failed = FailedWith { failures, ..failed.after(known.as_ref()) };
        match known {
            Some(FailedWith { last: Some(last), .. }) => self.carry_out(Cause::Inherited, failed, last),
            known => {
                let ending = known.map(|known| known.ending).unwrap_or_default();
                self.carry_out(Cause::HandlerEnded, failed, (ending.reason(), Instant::now()));
            }
        }
        if self.reader.is_some() {
            // the next turn looks for the next known failure
            self.end_turn();
        }
    }

    fn carry_out(&mut self, cause: Cause<'_>, failed: FailedWith, (why, at): (String, Instant)) {
        let FailedWith { ref partition, offset, next, failures, .. } = failed;
        let mut failure = Failure { partition: Arc::clone(partition), offset, why, attempts: failures };
        let failed = self.failing.insert(FailedWith { last: Some((failure.why.clone(), at)), ..failed });
        // the status names only the first record, which an operator must not take for the cause
        let stops =
            matches!(self.handling.on_failure.give_up(), Decision::StopPartition | Decision::StopStream);
        if stops && failed.records > 1 && offset + 1 < next {
            failure.why += &format!("; any record of the batch up to offset {} may be the cause", next - 1);
        }
        let Some(reader) = &self.reader else { return };
        let (mut count, mut next) = (0, next);
        // stops early at an unreadable record, which the reader reports later
        let mut records = || {
            let (records, end) = reader.records_between(&mut self.decompressor, offset, next);
            (count, next) = (u32::try_from(records.len()).unwrap_or(u32::MAX), end);
            records
        };
        match self.policy.execute(failure, cause, &mut failed.marks, &mut records) {
            FailureOutcome::RetryAfter(delay) => self.retry_after(delay.saturating_sub(at.elapsed())),
            FailureOutcome::GivenUp => {
                self.failing = None;
                self.resume_at(next);
                self.tally.add_all(count);
            }
            // the queue halts the partition before it sees the next request
            FailureOutcome::PartitionStopped(_)
            | FailureOutcome::StreamStopped(_)
            | FailureOutcome::ActorEnded => {
                self.failing = None;
                self.ask();
            }
        }
    }

    fn resume_at(&mut self, offset: i64) {
        if let Some(reader) = &mut self.reader {
            self.unit.resume_at(reader, offset);
        }
    }

    /// The record that is being handled or awaits a retry when the handler ends. An idle handler blames no record.
    pub(super) fn ends_with(&self) -> Option<FailedWith> {
        let reader = self.reader.as_ref()?;
        let partition = Arc::clone(reader.partition());
        let failing = self.failing.as_ref().filter(|it| it.is_of(&partition));
        let Some((offset, next)) = reader.first_held().zip(reader.next_held()) else {
            return failing.cloned();
        };
        let records = reader.records_held();
        let failed = FailedWith::new(partition, offset, next, records);
        Some(failed.after(failing))
    }
}
