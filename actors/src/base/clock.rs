//! The lease's clocks and the wall clock. Timers use [`tokio::time::Instant`], which a test may pause. On
//! request (feature `testkit`) these clocks follow that one. Read time only through them, or paused tests
//! measure real time.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, SystemTime};

use super::platform;

/// Reads the lease's clock, in nanoseconds. It is monotonic, is never 0, and advances while the machine
/// sleeps.
pub(crate) fn lease_nanos() -> u64 {
    #[cfg(feature = "testkit")]
    if let Some(nanos) = paused::lease_nanos() {
        return nanos;
    }
    platform::lease_nanos()
}

/// A reading of the coarse clock, which advances every 1 to 10 ms. Two readings differ if the process was
/// stopped or the machine slept between them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Tick(u64);

impl Tick {
    pub(crate) const NEVER: Self = Self(u64::MAX);

    /// Returns the time since `earlier`, or zero if `earlier` is later.
    pub(crate) fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl std::ops::Add<Duration> for Tick {
    type Output = Self;

    fn add(self, span: Duration) -> Self {
        Self(self.0.saturating_add(nanos(span)))
    }
}

/// A [`Tick`] that threads share without a lock. It orders no other memory.
#[derive(Debug, Default)]
pub(crate) struct SharedTick(AtomicU64);

impl SharedTick {
    #[inline]
    pub(crate) fn get(&self) -> Tick {
        Tick(self.0.load(Relaxed))
    }

    pub(crate) fn set(&self, tick: Tick) {
        self.0.store(tick.0, Relaxed);
    }
}

/// Reads the coarse clock.
#[inline(always)]
pub(crate) fn tick() -> Tick {
    #[cfg(feature = "testkit")]
    if let Some(nanos) = paused::lease_nanos() {
        return Tick(nanos);
    }
    Tick(platform::coarse_nanos())
}

/// Whether this thread runs on the testkit's paused clock.
pub(crate) fn is_paused() -> bool {
    cfg_select! {
        feature = "testkit" => paused::now().is_some(),
        _ => false,
    }
}

/// Converts a duration to nanoseconds, and saturates.
pub(crate) fn nanos(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}

/// The wall-clock time, for reports and timestamps, never for decisions. The test clock starts at the Unix
/// epoch.
pub(crate) fn now() -> SystemTime {
    SystemTime::UNIX_EPOCH + since_1970()
}

/// Converts `time` to milliseconds since the Unix epoch.
pub(crate) fn millis(time: SystemTime) -> i64 {
    let millis = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis();
    i64::try_from(millis).unwrap_or(i64::MAX)
}

/// The reverse of [`millis`].
#[cfg(feature = "state")]
pub(crate) fn time_of(millis: i64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(millis.max(0).unsigned_abs())
}

/// The time since the Unix epoch or, under the test clock, since that clock started.
pub(crate) fn since_1970() -> Duration {
    #[cfg(feature = "testkit")]
    if let Some(time) = paused::now() {
        return time;
    }
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

#[cfg(feature = "testkit")]
pub(crate) mod paused {
    use std::cell::Cell;
    use std::time::Duration;

    use tokio::time::Instant;

    thread_local! {
        static SINCE: Cell<Option<Instant>> = const { Cell::new(None) };
        static SLEPT: Cell<Duration> = const { Cell::new(Duration::ZERO) };
        /// The time on a thread that works for a paused one, while that waits.
        static BORROWED: Cell<Option<Duration>> = const { Cell::new(None) };
        static NUMBERS_DRAWN: Cell<u64> = const { Cell::new(0) };
    }

    /// Makes this thread's clocks follow tokio's clock until it is dropped.
    pub(crate) struct FollowTokio;

    impl FollowTokio {
        pub(crate) fn start() -> Self {
            SINCE.set(Some(Instant::now()));
            SLEPT.set(Duration::ZERO);
            Self
        }
    }

    impl Drop for FollowTokio {
        fn drop(&mut self) {
            SINCE.set(None);
        }
    }

    /// Tokio's time, if this thread follows it. It starts at one second, because 0 means "never" to a lease.
    pub(crate) fn now() -> Option<Duration> {
        match SINCE.get() {
            Some(since) => Some(since.elapsed() + Duration::from_secs(1)),
            None => BORROWED.get(),
        }
    }

    /// Stops this thread's clocks at a time that [`now`] has returned on another thread.
    pub(crate) fn borrow(time: Option<Duration>) {
        BORROWED.set(time);
    }

    /// The next number of a fixed sequence without repeats, if this thread follows tokio's clock.
    pub(crate) fn next_number() -> Option<u64> {
        SINCE.get()?;

        let drawn = NUMBERS_DRAWN.get() + 1;
        NUMBERS_DRAWN.set(drawn);

        // An odd factor scatters the numbers, and keeps them distinct.
        Some(drawn.wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }

    pub(super) fn lease_nanos() -> Option<u64> {
        Some(super::nanos(now()? + SLEPT.get()))
    }

    /// Advances the lease's clock and the coarse clock, but no timer.
    pub(crate) fn suspend(time: Duration) {
        SLEPT.set(SLEPT.get() + time);
    }
}
