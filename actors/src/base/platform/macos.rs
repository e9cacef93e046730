//! The clocks, signals and names of macOS.

use std::ffi::CStr;
use std::io::{self, IsTerminal as _};

use nix::libc::CLOCK_MONOTONIC_RAW;
use nix::time::ClockId;

pub(crate) use super::unix::host_name;
pub(super) use super::unix::termination;
use super::unix::{HANGUP, listen};
use super::{Listener, whole_millis};

/// Reads `CLOCK_MONOTONIC_RAW`, which is `mach_continuous_time` and advances while the machine sleeps. The
/// clock of `Instant` does not, and `CLOCK_MONOTONIC` is derived from the wall clock and can step back.
pub(crate) fn lease_nanos() -> u64 {
    let time = ClockId::from_raw(CLOCK_MONOTONIC_RAW).now().expect("macOS has had this clock since 10.12");
    time.tv_sec() as u64 * 1_000_000_000 + time.tv_nsec() as u64
}

/// Reads the lease's clock to the millisecond. The system's `_APPROX` clocks advance only at context
/// switches.
#[inline]
pub(crate) fn coarse_nanos() -> u64 {
    whole_millis(lease_nanos())
}

/// Leaves the current thread the name that it started with, because renaming it needs unsafe code.
pub(crate) fn name_thread(_: &CStr) {}

/// Safe code cannot ask whether SIGHUP is ignored. But `nohup` redirects both outputs away from a terminal,
/// so a process that writes to one does not run under it.
pub(super) fn hangup() -> io::Result<Option<Listener>> {
    let has_terminal = io::stdout().is_terminal() || io::stderr().is_terminal();
    if !has_terminal {
        return Ok(None);
    }
    listen(HANGUP).map(Some)
}

pub(super) fn already_handled() -> Vec<Listener> {
    Vec::new()
}
