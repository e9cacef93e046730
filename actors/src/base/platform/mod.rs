//! Everything that differs between operating systems: clocks, signals, the terminal, permissions, and the
//! names of the host and of threads.
//!
//! Each system has one file with the same functions. A port must find a monotonic clock that also advances
//! while the machine sleeps. With any other clock, a member would wake with a live lease beside the
//! partition's new owner.

#[cfg(any(target_os = "linux", target_os = "android"))]
#[path = "linux.rs"]
mod system;
#[cfg(target_os = "macos")]
#[path = "macos.rs"]
mod system;
#[cfg(windows)]
#[path = "windows.rs"]
mod system;
#[cfg(not(any(target_os = "linux", target_os = "android", target_os = "macos", windows)))]
compile_error!(
    "Troupe supports Linux, macOS and Windows. Its lease needs a monotonic clock that advances while the \
     machine sleeps, and `base/platform` has none for this system."
);
pub mod terminal;
#[cfg(unix)]
mod unix;

use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll};

pub(crate) use system::{coarse_nanos, host_name, lease_nanos, name_thread};

type PollSignal = Box<dyn FnMut(&mut Context<'_>) -> Poll<Option<()>> + Send + Sync>;

/// Receives one kind of signal.
struct Listener {
    name: &'static str,
    poll: PollSignal,
}

/// Receives the signals that ask a process to end, from its creation on. On Windows these are console events.
pub struct Signals(Vec<Listener>);

impl Signals {
    /// Listens for SIGTERM and SIGINT, or on Windows for Ctrl-C, Ctrl-Break, a closed console and a system
    /// shutdown.
    pub(crate) fn termination() -> io::Result<Self> {
        system::termination().map(Self)
    }

    /// Listens for the signals of termination, and for SIGHUP unless the process may run under `nohup`.
    pub fn termination_or_hangup() -> io::Result<Self> {
        let mut listeners = system::termination()?;
        listeners.extend(system::hangup()?);
        Ok(Self(listeners))
    }

    /// Listens only for the signals of termination that the process is known to handle already, so that any
    /// other still ends it. Only Linux reveals them.
    pub fn already_handled() -> Self {
        Self(system::already_handled())
    }

    /// Waits for the next signal, and returns its name. The future is cancel-safe.
    pub async fn next(&mut self) -> &'static str {
        poll_fn(|task| {
            for listener in &mut self.0 {
                if (listener.poll)(task).is_ready() {
                    return Poll::Ready(listener.name);
                }
            }
            Poll::Pending
        })
        .await
    }
}

/// The coarse clock of a system that has no cheap one. Callers compare its readings for equality, so it must
/// be rounded.
#[cfg(any(target_os = "macos", windows))]
#[inline]
fn whole_millis(nanos: u64) -> u64 {
    nanos - nanos % 1_000_000
}

/// Creates a folder and its missing parents for the process's user alone. On Windows, they inherit the ACL of
/// their parent.
#[cfg(feature = "state-disk")]
pub(crate) fn create_private_folder(path: &std::path::Path) -> io::Result<()> {
    let mut builder = std::fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);

    builder.recursive(true).create(path)
}

/// Whether the process or the system has reached its limit of open files. Windows has none that matters.
#[cfg(feature = "state-disk")]
pub(crate) fn is_out_of_files(error: &io::Error) -> bool {
    /// `ENFILE` and `EMFILE`, which are the same on Linux and macOS.
    const CODES: [i32; 2] = [23, 24];

    cfg!(unix) && error.raw_os_error().is_some_and(|code| CODES.contains(&code))
}
