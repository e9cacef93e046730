//! What Linux and macOS share.

use std::io;

use tokio::signal::unix::{SignalKind, signal};

use super::Listener;

pub(super) const TERMINATION: [(&str, SignalKind); 2] =
    [("SIGTERM", SignalKind::terminate()), ("SIGINT", SignalKind::interrupt())];
pub(super) const HANGUP: (&str, SignalKind) = ("SIGHUP", SignalKind::hangup());

/// Installs a handler for the rest of the process's life, even if the signal was ignored.
pub(super) fn listen((name, kind): (&'static str, SignalKind)) -> io::Result<Listener> {
    let mut signal = signal(kind)?;
    Ok(Listener { name, poll: Box::new(move |task| signal.poll_recv(task)) })
}

pub(super) fn termination() -> io::Result<Vec<Listener>> {
    TERMINATION.into_iter().map(listen).collect()
}

pub(crate) fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}
