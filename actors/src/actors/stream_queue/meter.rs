//! Counts and times the calls of a stream's handler.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use actix::Actor;
use tokio::time::Instant;

use super::Failure;
use super::answer::{Answer, Later};
use super::policy::HANDLER_ENDED;
use crate::base::clock::{self, Tick};
use crate::data::record::HandlerError;

/// The upper bounds of the histogram's buckets, in microseconds.
const BOUNDS: [u64; 15] = [
    1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000, 5_000_000,
    10_000_000, 30_000_000, 60_000_000,
];

/// The calls of one stream's handler since the member started. A call handles one record or one batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HandlerStatus {
    /// The stream's name: `topic-index`, or the index alone for a topic filter's stream.
    pub stream: String,
    /// The calls that have ended, with any result.
    pub calls: u64,
    /// The total duration of the calls that have ended.
    pub duration: Duration,
    /// A cumulative histogram: ascending durations, each with the number of calls that took at most that long.
    pub buckets: Vec<(Duration, u64)>,
    /// The failed attempts: errors, timeouts, panics and undecodable records. A gathered batch that is split counts once,
    /// unless it panicked.
    pub errors: u64,
    /// The failed attempts after which the failure policy scheduled a retry.
    pub retries: u64,
}

/// The counters of one stream, which outlive its handlers and its actor.
#[derive(Clone, Debug, Default)]
pub(crate) struct Meter(Arc<Counters>);

#[derive(Debug, Default)]
struct Counters {
    /// The calls in each bucket alone. The last bucket has no bound.
    buckets: [AtomicU64; BOUNDS.len() + 1],
    /// Nanoseconds would overflow after three weeks with 10,000 calls in flight.
    micros: AtomicU64,
    errors: AtomicU64,
    retries: AtomicU64,
}

impl Meter {
    /// Times one call with the precise clock. A pending call ends when its [`Later`] is dropped.
    pub(super) fn time<H: Actor>(&self, call: impl FnOnce() -> Answer<H>) -> Answer<H> {
        let began = Instant::now();
        match call() {
            Answer::Later(later) => {
                Answer::Later(Later::Timed(Box::new((Timer { meter: self.clone(), began }, later))))
            }
            now @ Answer::Now(_) => {
                self.observe(began.elapsed());
                now
            }
        }
    }

    /// Counts a failure that the policy has decided on. `error` is absent if an earlier handler instance had it.
    pub(super) fn failed(&self, failure: &Failure, error: Option<&HandlerError>, is_retried: bool) {
        // an error that the earlier instance returned was counted then
        if error.is_some() || failure.why == HANDLER_ENDED {
            self.0.errors.fetch_add(1, Relaxed);
            self.0.retries.fetch_add(is_retried.into(), Relaxed);
        }
    }

    fn observe(&self, took: Duration) {
        let micros = u64::try_from((took.as_nanos() + 500) / 1_000).unwrap_or(u64::MAX);
        self.0.buckets[BOUNDS.partition_point(|bound| *bound < micros)].fetch_add(1, Relaxed);
        self.0.micros.fetch_add(micros, Relaxed);
    }

    pub(super) fn describe(&self, stream: &str) -> HandlerStatus {
        let mut calls = 0;
        let cumulative = self.0.buckets.each_ref().map(|bucket| {
            calls += bucket.load(Relaxed);
            calls
        });
        HandlerStatus {
            stream: stream.to_owned(),
            calls,
            duration: Duration::from_micros(self.0.micros.load(Relaxed)),
            buckets: BOUNDS.map(Duration::from_micros).into_iter().zip(cumulative).collect(),
            errors: self.0.errors.load(Relaxed),
            retries: self.0.retries.load(Relaxed),
        }
    }
}

/// Times a pending call until it is dropped, so that a cancelled call counts too.
pub(super) struct Timer {
    meter: Meter,
    began: Instant,
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.meter.observe(self.began.elapsed());
    }
}

/// Times consecutive calls without reading a clock for each.
///
/// A call lasts from the coarse time of its gate check to that of the next call, or to the end of the poll. Most short
/// calls therefore count as zero, and a few as a whole tick, which leaves the sum unbiased. A call that outlasts its
/// poll continues on the precise clock.
pub(super) struct Stopwatch {
    meter: Meter,
    tick: Tick,
    /// The unreported calls that began at `tick`. Only the last of them can have taken any time.
    calls: u64,
    pending: Option<Timer>,
}

impl Stopwatch {
    pub(super) fn new(meter: &Meter) -> Self {
        Self { meter: meter.clone(), tick: Tick::default(), calls: 0, pending: None }
    }

    /// Notes a call whose gate was checked at `began`.
    #[inline(always)]
    pub(super) fn called(&mut self, began: Tick) {
        if began != self.tick {
            self.report(began, false);
        }
        self.calls += 1;
    }

    /// Notes a call that began at the same coarse time as the previous one.
    #[inline(always)]
    pub(super) fn called_again(&mut self) {
        self.calls += 1;
    }

    /// Notes that a call has answered through its [`Later`].
    #[inline]
    pub(super) fn answered(&mut self) {
        self.pending = None;
    }

    /// Ends a poll. `is_pending` tells whether the last call is still running.
    pub(super) fn rest(&mut self, is_pending: bool) {
        if !is_pending {
            self.answered();
        }
        if self.calls > 0 {
            self.report(clock::tick(), is_pending);
        }
    }

    #[cold]
    #[inline(never)]
    fn report(&mut self, now: Tick, is_pending: bool) {
        let took = now.since(std::mem::replace(&mut self.tick, now));
        let Some(instant_calls) = std::mem::take(&mut self.calls).checked_sub(1) else { return };
        self.meter.0.buckets[0].fetch_add(instant_calls, Relaxed);
        if is_pending {
            let now = Instant::now();
            self.pending =
                Some(Timer { meter: self.meter.clone(), began: now.checked_sub(took).unwrap_or(now) });
        } else {
            self.meter.observe(took);
        }
    }
}

impl Drop for Stopwatch {
    fn drop(&mut self) {
        self.rest(false);
    }
}
