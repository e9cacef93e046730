//! The clocks, console events and names of Windows.

use std::ffi::CStr;
use std::io;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use tokio::signal::windows::{ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown};

use super::{Listener, whole_millis};

/// Reads `Instant`, which is `QueryPerformanceCounter` here and counts standby and hibernation. Rust
/// documents that choice, but does not promise to keep it. The time starts at one second, because 0 means
/// "closed" to a lease.
pub(crate) fn lease_nanos() -> u64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    (START.elapsed() + Duration::from_secs(1)).as_nanos() as u64
}

/// Reads the lease's clock to the millisecond.
#[inline]
pub(crate) fn coarse_nanos() -> u64 {
    whole_millis(lease_nanos())
}

pub(crate) fn host_name() -> String {
    gethostname::gethostname().to_string_lossy().into_owned()
}

/// Leaves the current thread the name that it started with, because renaming it needs unsafe code.
pub(crate) fn name_thread(_: &CStr) {}

pub(super) fn termination() -> io::Result<Vec<Listener>> {
    let mut interrupt = ctrl_c()?;
    let mut interrupt_by_break = ctrl_break()?;
    let mut close = ctrl_close()?;
    let mut shutdown = ctrl_shutdown()?;

    Ok(vec![
        Listener { name: "Ctrl-C", poll: Box::new(move |task| interrupt.poll_recv(task)) },
        Listener { name: "Ctrl-Break", poll: Box::new(move |task| interrupt_by_break.poll_recv(task)) },
        Listener { name: "a closed console", poll: Box::new(move |task| close.poll_recv(task)) },
        Listener { name: "a system shutdown", poll: Box::new(move |task| shutdown.poll_recv(task)) },
    ])
}

/// A closed console is among the events of termination, so Windows has no further event for a hangup.
pub(super) fn hangup() -> io::Result<Option<Listener>> {
    Ok(None)
}

pub(super) fn already_handled() -> Vec<Listener> {
    Vec::new()
}
