//! The clocks, signals and names of Linux.

use std::ffi::CStr;
use std::{fs, io};

use rustix::time::{ClockId, clock_gettime};
use tokio::signal::unix::SignalKind;

use super::Listener;
pub(crate) use super::unix::host_name;
pub(super) use super::unix::termination;
use super::unix::{HANGUP, TERMINATION, listen};

/// Reads `CLOCK_BOOTTIME`, which advances while the machine is suspended. The clock of `Instant` does not.
pub(crate) fn lease_nanos() -> u64 {
    nanos(ClockId::Boottime)
}

/// Reads the kernel's coarse clock, which advances every 1 to 10 ms and is much cheaper than a precise one.
/// It does not count a suspend, but the kernel updates it before one, so the readings before and after
/// differ.
#[inline(always)]
pub(crate) fn coarse_nanos() -> u64 {
    nanos(ClockId::MonotonicCoarse)
}

#[inline(always)]
fn nanos(clock: ClockId) -> u64 {
    let time = clock_gettime(clock);
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

/// Names the current thread, as a debugging aid.
pub(crate) fn name_thread(name: &CStr) {
    let _ = rustix::thread::set_name(name);
}

/// Listens for SIGHUP, unless the process ignores it, as under `nohup`.
pub(super) fn hangup() -> io::Result<Option<Listener>> {
    let is_ignored = is_in_mask("SigIgn:", SignalKind::hangup());
    if is_ignored {
        return Ok(None);
    }
    listen(HANGUP).map(Some)
}

/// Listens for those signals of termination for which the process has a handler.
pub(super) fn already_handled() -> Vec<Listener> {
    let mut listeners = Vec::new();
    for (name, kind) in TERMINATION {
        if is_in_mask("SigCgt:", kind)
            && let Ok(listener) = listen((name, kind))
        {
            listeners.push(listener);
        }
    }
    listeners
}

/// Whether a mask of `/proc/self/status` contains the signal. Returns `false` if that file is unavailable.
fn is_in_mask(field: &str, kind: SignalKind) -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let hex = status.lines().find_map(|line| line.strip_prefix(field));
    let mask = hex.and_then(|hex| u64::from_str_radix(hex.trim(), 16).ok()).unwrap_or(0);

    // The lowest bit stands for signal 1.
    let bit = kind.as_raw_value() - 1;
    (mask >> bit) & 1 == 1
}
