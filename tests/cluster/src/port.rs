//! Free ports that stay ours.

use crate::ClusterError;
use rustix::fs::{FlockOperation, flock};
use std::{
    env,
    fs::{self, File},
    hash::{BuildHasher, RandomState},
    net::{Ipv4Addr, TcpListener},
    sync::Mutex,
};

/// Below Linux's range of ephemeral ports (32768 up), so that no outgoing connection takes the port of a server
/// that is about to be restarted on it.
const RANGE: std::ops::Range<u16> = 20_000..32_000;

/// Locks of the ports given out, held until the process ends.
static LEASES: Mutex<Vec<File>> = Mutex::new(Vec::new());

/// A port of 127.0.0.1 on which nothing listens and that no other call of this function, in this or any other live
/// process of the user, gets.
///
/// # Errors
/// [`ClusterError::Io`] if the folder of the leases cannot be written, [`ClusterError::Invalid`] if all are taken.
pub fn free_port() -> Result<u16, ClusterError> {
    listen().map(|(port, _)| port)
}

/// The `preferred` port if it is free, and otherwise a [`free_port`].
pub(crate) fn port_or_free(preferred: Option<u16>) -> Result<u16, ClusterError> {
    match preferred {
        Some(port) if try_listen(port)?.is_some() => Ok(port),
        _ => free_port(),
    }
}

/// Listens on a [`free_port`]. Binding it again at once could fail: a child that another thread has just forked still
/// holds the socket that probed the port.
pub(crate) fn listen() -> Result<(u16, TcpListener), ClusterError> {
    let span = u64::from(RANGE.end - RANGE.start);
    let first = RandomState::new().hash_one(()) % span;
    for step in 0..span {
        let port = RANGE.start + u16::try_from((first + step) % span).unwrap_or_default();
        if let Some(listener) = try_listen(port)? {
            return Ok((port, listener));
        }
    }
    Err(ClusterError::Invalid(format!("no free port of 127.0.0.1 in {RANGE:?}")))
}

/// Takes the lease of a port and listens on it, unless another process has either.
fn try_listen(port: u16) -> Result<Option<TcpListener>, ClusterError> {
    let folder =
        env::temp_dir().join(format!("troupe-cluster-ports-{}", rustix::process::geteuid().as_raw()));
    fs::create_dir_all(&folder).map_err(ClusterError::io(format!("create {}", folder.display())))?;

    let lease = folder.join(port.to_string());
    let lease = File::create(&lease).map_err(ClusterError::io(format!("create {}", lease.display())))?;
    if flock(&lease, FlockOperation::NonBlockingLockExclusive).is_err() {
        return Ok(None);
    }

    let Ok(listener) = TcpListener::bind((Ipv4Addr::LOCALHOST, port)) else { return Ok(None) };
    LEASES.lock().unwrap_or_else(std::sync::PoisonError::into_inner).push(lease);
    Ok(Some(listener))
}
