//! The lease's clocks and the wall clock. Timers use [`tokio::time::Instant`], which a test may pause. On request
//! (feature `testkit`) these clocks follow that one. Read time only through them, or paused tests measure real time.

use std::time::{Duration, SystemTime};

use rustix::time::{ClockId, Timespec, clock_gettime};

/// Time since boot, suspended time included.
pub(crate) fn boot_time() -> Timespec {
    #[cfg(feature = "testkit")]
    if let Some(time) = paused::now() {
        return time;
    }
    clock_gettime(ClockId::Boottime)
}

/// Reads the kernel's coarse clock, which advances every 1 to 10 ms and is much cheaper than a precise clock.
#[inline(always)]
pub(crate) fn tick() -> Timespec {
    #[cfg(feature = "testkit")]
    if let Some(time) = paused::now() {
        return time;
    }
    clock_gettime(ClockId::MonotonicCoarse)
}

/// The wall-clock time, for reports and timestamps, never for decisions. The test clock starts at the Unix epoch.
pub(crate) fn now() -> SystemTime {
    SystemTime::UNIX_EPOCH + since_1970()
}

/// Converts `time` to milliseconds since the Unix epoch.
pub(crate) fn millis(time: SystemTime) -> i64 {
    let millis = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis();
    i64::try_from(millis).unwrap_or(i64::MAX)
}

/// The time since the Unix epoch or, under the test clock, since that clock started.
pub(crate) fn since_1970() -> Duration {
    #[cfg(feature = "testkit")]
    if let Some(time) = paused::now() {
        return Duration::try_from(time).unwrap_or_default();
    }
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

#[cfg(feature = "testkit")]
pub(crate) mod paused {
    use std::cell::Cell;

    use rustix::time::Timespec;
    use tokio::time::Instant;

    thread_local! {
        static SINCE: Cell<Option<Instant>> = const { Cell::new(None) };
    }

    /// Makes this thread's clocks follow tokio's clock until it is dropped.
    pub(crate) struct FollowTokio;

    impl FollowTokio {
        pub(crate) fn start() -> Self {
            SINCE.set(Some(Instant::now()));
            Self
        }
    }

    impl Drop for FollowTokio {
        fn drop(&mut self) {
            SINCE.set(None);
        }
    }

    /// Tokio's time, if this thread follows it. It starts at one second, because 0 means "never" to a lease.
    pub(super) fn now() -> Option<Timespec> {
        let passed = SINCE.get()?.elapsed();
        let seconds = i64::try_from(passed.as_secs()).unwrap_or(i64::MAX - 1) + 1;
        Some(Timespec { tv_sec: seconds, tv_nsec: passed.subsec_nanos().into() })
    }
}
