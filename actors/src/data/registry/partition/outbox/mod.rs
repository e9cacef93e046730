//! The output of one claim, from `emit` until the brokers have stored it.
//!
//! Each released record *holds* the commit at the position that the claim had settled when the record was released. That
//! may be before the record's input, because one record can summarise a batch or all deferred inputs.

mod cuts;
mod staging;

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering::*};
use std::sync::{Arc, Mutex};

use kafka_troupe_proto::OutputProblem;
use kafka_troupe_proto::health::GRACE;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::Retried;
use crate::base::sync::lock;
use crate::data::registry::Credit;
use cuts::Cuts;
pub(crate) use cuts::Taken;
use staging::Staging;

/// The bytes that the outbox and the writer need to track one record.
const OVERHEAD: usize = 64;
/// The linger ends once a claim has released this much, which the writer can still read from the processor's cache.
const ENOUGH: usize = 512 << 10;

#[derive(Default)]
pub(crate) struct Outbox {
    /// Spares handlers that emit nothing the lock.
    has_staged: AtomicBool,
    is_full: AtomicBool,
    /// `None` until the first record is emitted.
    state: Mutex<Option<Box<State>>>,
    changed: Notify,
    cuts: Cuts,
}

/// The writer that an outbox is bound to.
pub(crate) struct Binding {
    /// Tells writers apart.
    pub(crate) writer: usize,
    /// Identifies the claim to the writer.
    pub(crate) sender: u64,
    pub(crate) is_transactional: bool,
    /// Asks the writer to call [`Outbox::take`], and says whether it may linger first.
    pub(crate) announce: Box<dyn Fn(bool) + Send>,
    pub(crate) credit: Arc<Credit>,
    /// `troupe.output.max.bytes`.
    pub(crate) max_bytes: usize,
}

struct State {
    binding: Binding,
    staging: Staging,
    /// The released records, from the first that is not stored, which has the number `first`.
    released: VecDeque<Released>,
    /// The size of each of them, or 0 once it is stored. Every stored batch scans these, so they are kept dense.
    sizes: VecDeque<u32>,
    first: u64,
    /// The number of the first record that the writer has not taken.
    taken: u64,
    /// The memory of the records that the writer has not taken.
    untaken: usize,
    /// The memory that is charged to the stream.
    bytes: usize,
    /// Since when `first` has been waiting.
    since: Instant,
    failure: Option<Failure>,
}

struct Released {
    input: i64,
    holds: i64,
}

/// The earliest record that has failed and is not stored yet.
#[derive(Clone)]
struct Failure {
    number: u64,
    problem: OutputProblem,
    report: Retried,
}

impl State {
    fn next(&self) -> u64 {
        self.first + self.released.len() as u64
    }

    #[inline]
    fn release(&mut self, inputs: RangeInclusive<i64>, holds: i64) {
        let (next, mut bytes) = (self.next(), 0);
        self.staging.release(inputs, |input, size| {
            self.released.push_back(Released { input, holds });
            self.sizes.push_back(size as u32);
            bytes += size + OVERHEAD;
        });
        self.bytes += bytes;
        self.binding.credit.output.fetch_add(bytes, Relaxed);
        if bytes > 0 && self.first == next {
            self.since = Instant::now();
        }
        let (before, after) = (self.untaken, self.untaken + bytes);
        self.untaken = after;
        if (before == 0 && after > 0) || (before < ENOUGH && after >= ENOUGH) {
            (self.binding.announce)(after < ENOUGH);
        }
    }

    fn free(&mut self, bytes: usize) {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        self.binding.credit.output.fetch_sub(bytes, Relaxed);
    }

    fn lasting_failure(&self) -> Option<&Failure> {
        self.failure.as_ref().filter(|it| it.problem.is_lasting())
    }

    /// A partition may use as much as its stream has left, so partitions whose output is stuck leave room for others.
    fn is_full(&self) -> bool {
        let free = self.binding.max_bytes.saturating_sub(self.binding.credit.output.load(Relaxed));
        // a transaction keeps the output of finished inputs staged behind an unfinished one
        let staged = if self.binding.is_transactional { self.staging.staged_bytes() } else { 0 };
        self.bytes + staged > free || self.lasting_failure().is_some()
    }

    /// The problem that keeps the commit where it is until an operator intervenes.
    fn blocker(&self) -> Option<&OutputProblem> {
        self.lasting_failure().filter(|it| it.number == self.first).map(|it| &it.problem)
    }
}

impl Drop for State {
    fn drop(&mut self) {
        self.free(usize::MAX);
    }
}

impl Outbox {
    fn read<T>(&self, read: impl FnOnce(&State) -> Option<T>) -> Option<T> {
        lock(&self.state).as_deref().and_then(read)
    }

    #[inline]
    fn update<T>(&self, update: impl FnOnce(&mut State) -> T) -> Option<T> {
        let mut state = lock(&self.state);
        let state = state.as_deref_mut()?;
        let result = update(state);
        self.has_staged.store(state.staging.has_staged(), Release);
        self.is_full.store(state.is_full(), Release);
        Some(result)
    }

    /// Stages a record for the input at this offset. Returns `false` if the outbox is bound to another writer.
    #[inline]
    pub(crate) fn stage(
        &self,
        input: i64,
        writer: usize,
        bind: impl FnOnce() -> Binding,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> bool {
        let mut state = lock(&self.state);
        let state = state.get_or_insert_with(|| {
            let (staging, released, sizes, first, taken, untaken, bytes, failure) = Default::default();
            Box::new(State {
                binding: bind(),
                staging,
                released,
                sizes,
                first,
                taken,
                untaken,
                bytes,
                since: Instant::now(),
                failure,
            })
        });
        if state.binding.writer == writer && input >= self.cuts.replayed.load(Relaxed) {
            state.staging.stage(input, encode);
            self.has_staged.store(true, Release);
        }
        state.binding.writer == writer
    }

    /// The transactional writer that the claim belongs to.
    #[inline]
    pub(crate) fn transactional_writer(&self) -> Option<usize> {
        self.cuts.writer.get().copied()
    }

    #[inline]
    pub(super) fn has_staged(&self) -> bool {
        self.has_staged.load(Acquire)
    }

    /// Offers the records of these inputs to the writer. No commit passes `holds` until they are stored.
    pub(super) fn release(&self, inputs: RangeInclusive<i64>, holds: i64) {
        self.update(|state| state.release(inputs, holds));
    }

    /// Drops the staged records of these inputs, whose attempts have failed.
    pub(crate) fn discard(&self, inputs: RangeInclusive<i64>) {
        self.update(|state| state.staging.discard(inputs));
        self.changed.notify_waiters();
    }

    /// Hands over the released records, with the number of the first.
    pub(crate) fn take(&self) -> (u64, Vec<Vec<u8>>) {
        let take = |state: &mut State| {
            let next = state.next();
            state.untaken = 0;
            (std::mem::replace(&mut state.taken, next), state.staging.take())
        };
        self.update(take).unwrap_or_default()
    }

    /// Notes that the records with these numbers are stored.
    pub(crate) fn stored(&self, numbers: impl Iterator<Item = u64>) {
        self.update(|state| {
            let mut bytes = 0;
            for number in numbers {
                bytes += std::mem::take(&mut state.sizes[(number - state.first) as usize]) as usize;
                state.failure.take_if(|it| it.number == number);
            }
            let done = state.sizes.iter().take_while(|size| **size == 0).count();
            state.sizes.drain(..done);
            state.released.drain(..done);
            if state.released.is_empty() {
                state.released.shrink_to(OVERHEAD);
                state.sizes.shrink_to(OVERHEAD);
            }
            state.first += done as u64;
            state.since = if done > 0 { Instant::now() } else { state.since };
            state.free(bytes + done * OVERHEAD);
        });
        self.changed.notify_waiters();
    }

    /// Notes a failed attempt at the record with this number.
    pub(crate) fn failed(&self, number: u64, topic: &str, problem: &OutputProblem) {
        self.update(|state| {
            if state.failure.as_ref().is_none_or(|it| number <= it.number) {
                let earlier = state.failure.take().filter(|it| it.number == number).map(|it| it.report);
                let why = format!("its output is not stored: cannot write to topic {topic}: {problem}");
                let report =
                    Retried::after(earlier, state.released[(number - state.first) as usize].input, why);
                state.failure = Some(Failure { number, problem: problem.clone(), report });
            }
        });
        self.changed.notify_waiters();
    }

    /// Returns the memory of a claim that has ended. Its unstored records still hold the commit.
    pub(crate) fn abandon(&self) {
        // the final commit of a transactional claim still takes its records
        if !self.is_transactional() {
            self.take();
        }
        self.update(|state| state.free(usize::MAX));
    }

    /// The position that no commit may pass, if any output is not stored.
    pub(crate) fn holds(&self) -> Option<i64> {
        self.read(|state| Some(state.released.front()?.holds))
    }

    /// An input before `offset` whose output is not stored.
    pub(crate) fn unstored_before(&self, offset: i64) -> Option<i64> {
        self.read(|state| {
            let mut candidates = state.released.iter().take_while(|it| it.holds < offset).zip(&state.sizes);
            Some(candidates.find(|(it, size)| **size > 0 && it.input < offset)?.0.input)
        })
    }

    /// Whether the first unstored record is itself the reason why it is not stored.
    pub(crate) fn is_rejected(&self) -> bool {
        self.read(|state| Some(state.blocker()?.is_of_record())) == Some(true)
    }

    /// Whether the partition must deliver nothing until more of its output is stored.
    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Acquire)
    }

    /// Why output is not stored, and whether that makes the member fail.
    pub(crate) fn report(&self) -> Option<(Retried, bool)> {
        self.read(|state| {
            let (input, waited) = (state.released.front()?.input, state.since.elapsed());
            if let Some(Failure { report, problem, .. }) = &state.failure {
                return Some((report.clone(), problem.is_lasting() || waited >= GRACE));
            }
            let mut report =
                Retried::after(None, input, "its output is not stored: no response yet".to_owned());
            (report.attempts, report.since) = (0, report.since - waited);
            (waited >= GRACE).then_some((report, true))
        })
    }

    /// Waits until the records that are released now are stored, or cannot be without an operator.
    pub(crate) async fn flushed(&self) {
        let next = self.read(|state| Some(state.next()));
        self.until(|it| {
            it.read(|state| Some(Some(state.first) < next && state.blocker().is_none())) != Some(true)
        })
        .await;
    }

    /// Waits until `holds` is true, which is checked whenever the writer reports on a record.
    pub(crate) async fn until(&self, holds: impl Fn(&Self) -> bool) {
        loop {
            let changed = self.changed.notified();
            if holds(self) {
                return;
            }
            changed.await;
        }
    }
}
