//! Counts and times the calls of a stream's handler.
//!
//! The *precise clock* is `clock::lease_nanos`. The *coarse clock* is `clock::tick`, which is cheaper to
//! read, and advances in ticks that are longer than a quick call.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crate::actors::stream_queue::errors::cause::Cause;
use crate::actors::stream_queue::errors::panicking::Panicked;
use crate::base::actor_meter::ActorMeter;
use crate::base::clock::{self, Tick};
use crate::data::lease::BootInstant;
use crate::data::record::{Detached, HandlerError};

/// The upper bounds of the histogram's buckets, in microseconds.
const BUCKET_BOUNDS: [u64; 15] = [
    1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000, 5_000_000,
    10_000_000, 30_000_000, 60_000_000,
];

/// A call that waits for less than this is *brief*: it costs little more than reading the precise clock.
const BRIEF_NANOS: u64 = 10_000;
/// The polls after a brief call in which waiting calls stay on the coarse clock.
const COARSE_POLLS: u8 = 15;

/// The calls of one stream's handler since the member started. A call handles one record or one batch.
///
/// A call counts when it ends, even if it fails or is dropped, and its time can include decoding the record.
/// A call that panics before its first wait counts only as an error.
///
/// The count and the mean are right, but quantiles below 10 ms may not be, because some calls are timed with
/// the kernel's coarse clock, which ticks every 1 to 10 ms. That applies to calls that run one at a time,
/// until they first wait, and to 15 of every 16 calls that take under 10 µs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HandlerStatus {
    /// The stream's name: `topic-index`, or the index alone for a topic filter's stream.
    pub stream: String,
    /// The calls that have ended, with any result.
    pub calls: u64,
    /// The total duration of the calls that have ended.
    pub duration: Duration,
    /// A cumulative histogram: ascending durations, each with the number of calls that took at most that
    /// long.
    pub buckets: Vec<(Duration, u64)>,
    /// The failed attempts: errors, timeouts, panics and undecodable records. A batch that is split
    /// counts once, unless it panicked.
    pub errors: u64,
    /// The failed attempts after which the failure policy scheduled a retry.
    pub retries: u64,
}

/// The counters of one stream, which outlive its handlers and its actor.
#[derive(Clone, Debug, Default)]
pub(crate) struct Meter(Arc<Counters>);

#[derive(Debug, Default)]
struct Counters {
    /// The calls in each bucket, not cumulative. The last bucket has no bound.
    buckets: [AtomicU64; BUCKET_BOUNDS.len() + 1],
    /// The total duration of the calls. Nanoseconds would overflow after three weeks with 10,000 calls in
    /// flight.
    micros: AtomicU64,
    errors: AtomicU64,
    retries: AtomicU64,
    actor: ActorMeter,
}

impl Meter {
    /// New counters, for handlers whose backlog, busy time and panics are counted in `actor`.
    pub(crate) fn of(actor: ActorMeter) -> Self {
        Self(Arc::new(Counters { actor, ..Counters::default() }))
    }

    /// The meter of the handlers' backlog, busy time and panics.
    pub(crate) fn actor(&self) -> &ActorMeter {
        &self.0.actor
    }

    /// Counts a call that `began` at this time of the lease's clock, and ends now. Returns the time.
    #[inline]
    fn ended(&self, began: u64) -> u64 {
        let now = clock::lease_nanos();
        self.observe(now.saturating_sub(began));
        now
    }

    /// Counts a failure that the policy has decided on.
    pub(crate) fn failed(&self, cause: Cause<'_>, is_retried: bool) {
        let detached = cause.error().and_then(HandlerError::find::<Detached>);
        let is_no_attempt = detached.is_some_and(|detached| !detached.is_caused_by_call);
        if is_no_attempt || matches!(cause, Cause::Inherited) {
            return;
        }

        self.0.errors.fetch_add(1, Relaxed);
        self.0.retries.fetch_add(is_retried.into(), Relaxed);

        // A panic that ends the handler is counted with its restart.
        if let Some(panic) = cause.error().and_then(HandlerError::find::<Panicked>) {
            self.0.actor.count_panic(panic.message.clone());
        }
    }

    #[inline]
    fn observe(&self, nanos: u64) {
        let micros = nanos.saturating_add(500) / 1_000;
        let bucket = BUCKET_BOUNDS.iter().take_while(|bound| **bound < micros).count();

        add(&self.0.buckets[bucket], 1);
        add(&self.0.micros, micros);
    }

    pub(crate) fn describe(&self, stream: &str) -> HandlerStatus {
        let mut calls = 0;
        let mut buckets = Vec::with_capacity(BUCKET_BOUNDS.len());
        for (index, bucket) in self.0.buckets.iter().enumerate() {
            calls += bucket.load(Relaxed);
            if let Some(&bound) = BUCKET_BOUNDS.get(index) {
                buckets.push((Duration::from_micros(bound), calls));
            }
        }

        HandlerStatus {
            stream: stream.to_owned(),
            calls,
            duration: Duration::from_micros(self.0.micros.load(Relaxed)),
            buckets,
            errors: self.0.errors.load(Relaxed),
            retries: self.0.retries.load(Relaxed),
        }
    }
}

/// Adds without a locked instruction, because all calls of a stream run on one thread.
#[inline]
fn add(counter: &AtomicU64, more: u64) {
    counter.store(counter.load(Relaxed) + more, Relaxed);
}

/// How many polls stay on the coarse clock after a call that took this many nanoseconds.
#[inline]
fn coarse_polls_after(took: u64) -> u8 {
    if took < BRIEF_NANOS { COARSE_POLLS } else { 0 }
}

/// Times calls that overlap, on the precise clock.
pub(crate) struct CallTimer {
    meter: Meter,
    /// When a call has just ended, which also serves as the beginning of the call that takes its place.
    ended: Option<u64>,
    instant: InstantCalls,
}

/// The calls that may count as instant, without a look at the precise clock.
struct InstantCalls {
    remaining: u8,
    /// They count as instant only while the coarse clock shows this time.
    tick: Tick,
}

impl CallTimer {
    pub(crate) fn new(meter: &Meter) -> Self {
        Self { meter: meter.clone(), ended: None, instant: InstantCalls { remaining: 0, tick: Tick::NEVER } }
    }

    /// The time at which the next call will begin.
    #[inline]
    pub(crate) fn now(&mut self) -> BootInstant {
        BootInstant(*self.ended.get_or_insert_with(clock::lease_nanos))
    }

    /// The time at which a call begins.
    #[inline]
    pub(crate) fn begin(&mut self) -> u64 {
        self.ended.take().unwrap_or_else(clock::lease_nanos)
    }

    /// Counts a call that `began` at this time, and ends now.
    #[inline]
    pub(crate) fn end(&mut self, began: u64) {
        self.ended = Some(self.meter.ended(began));
    }

    /// Counts a call that began at [`now`](Self::now), and has answered at once. While such calls are
    /// [brief](BRIEF_NANOS), only a sample of them reads the precise clock, and takes the time of the others.
    #[inline]
    pub(crate) fn end_at_once(&mut self) {
        let tick = clock::tick();
        if self.instant.remaining > 0 && self.instant.tick == tick {
            self.instant.remaining -= 1;
            return add(&self.meter.0.buckets[0], 1);
        }

        let began = self.begin();
        self.end(began);

        let took = self.now().0.saturating_sub(began);
        self.instant = InstantCalls { remaining: coarse_polls_after(took), tick };
    }

    /// Notes that other work or a wait may take time before the next call begins.
    #[inline]
    pub(crate) fn interrupt(&mut self) {
        self.ended = None;
    }
}

/// Times consecutive calls without reading a clock for each.
///
/// A call lasts from the coarse time of its gate check to that of the next call, or to the end of the poll.
/// Most short calls therefore count as zero, and a few as a whole tick, which leaves the sum unbiased. A call
/// that outlasts its poll continues on the precise clock, and begins where the previous call has ended if it
/// directly follows another such call. While such calls are [brief](BRIEF_NANOS), only a sample of them reads
/// the precise clock.
pub(crate) struct Stopwatch {
    meter: Meter,
    tick: Tick,
    /// The unreported calls that began at `tick`. Only the last of them can have taken any time.
    calls: u64,
    /// The precise time at which the pending call began.
    pending: Option<u64>,
    /// The precise time at which a call has answered in this poll, unless another has been reported since.
    answered: Option<u64>,
    /// The remaining [`COARSE_POLLS`].
    coarse_polls: u8,
}

impl Stopwatch {
    pub(crate) fn new(meter: &Meter) -> Self {
        Self {
            meter: meter.clone(),
            tick: Tick::default(),
            calls: 0,
            pending: None,
            answered: None,
            coarse_polls: 0,
        }
    }

    /// Notes a call whose gate was checked at `began`.
    #[inline(always)]
    pub(crate) fn called(&mut self, began: Tick) {
        if began != self.tick {
            let is_pending = false;
            self.report(began, is_pending);
        }
        self.calls += 1;
    }

    /// Notes a call that began at the same coarse time as the previous one.
    #[inline(always)]
    pub(crate) fn called_again(&mut self) {
        self.calls += 1;
    }

    /// Notes that a call has answered in a later poll.
    #[inline]
    pub(crate) fn answered(&mut self) {
        let Some(began) = self.pending.take() else {
            self.answered = None;
            return;
        };

        let now = self.meter.ended(began);
        self.coarse_polls = coarse_polls_after(now.saturating_sub(began));
        self.answered = Some(now);
    }

    /// Ends a poll. `is_pending` tells whether the last call is still running.
    #[inline]
    pub(crate) fn rest(&mut self, is_pending: bool) {
        if !is_pending {
            self.answered();
        }

        let previous_end = self.answered.take();
        if self.calls == 0 {
            return;
        }

        if is_pending && self.coarse_polls > 0 {
            self.coarse_polls -= 1;
        } else if is_pending && self.calls == 1 && previous_end.is_some() {
            // The only new call began where the previous one ended, so no clock is needed.
            self.calls = 0;
            self.pending = previous_end;
        } else {
            self.report(clock::tick(), is_pending);
        }
    }

    /// Counts the unreported calls. All but the last were instant, and that one has lasted until `now`.
    #[cold]
    #[inline(never)]
    fn report(&mut self, now: Tick, is_pending: bool) {
        let took = clock::nanos(now.since(self.tick));
        self.tick = now;
        if self.calls == 0 {
            return;
        }

        add(&self.meter.0.buckets[0], self.calls - 1);
        self.calls = 0;
        self.answered = None;

        if is_pending {
            self.pending = Some(clock::lease_nanos().saturating_sub(took));
        } else {
            self.meter.observe(took);
        }
    }
}

impl Drop for Stopwatch {
    fn drop(&mut self) {
        let is_pending = false;
        self.rest(is_pending);
    }
}
