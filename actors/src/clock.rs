//! The lease's clocks and the wall clock. Timers use [`tokio::time::Instant`], which a test may pause. On request
//! (feature `testkit`) these clocks follow that one. Read time only through them, or paused tests measure real time.

use std::time::{Duration, SystemTime};

use rustix::time::{ClockId, Timespec, clock_gettime};

/// Time since boot, suspended time included.
pub(crate) fn boot_time() -> Timespec {
    #[cfg(feature = "testkit")]
    if let Some(time) = crate::testkit::clock::now() {
        return time;
    }
    clock_gettime(ClockId::Boottime)
}

/// Reads the kernel's coarse clock, which advances every 1 to 10 ms and is much cheaper than a precise clock.
#[inline]
pub(crate) fn tick() -> Timespec {
    #[cfg(feature = "testkit")]
    if let Some(time) = crate::testkit::clock::now() {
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
    if let Some(time) = crate::testkit::clock::now() {
        return Duration::try_from(time).unwrap_or_default();
    }
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}
