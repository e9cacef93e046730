//! The limit on this process's file descriptors.
//!
//! A login shell of Debian has a soft limit of 1,024. The tests need more: each port keeps a lock file open,
//! and each connection through a [`Proxy`](crate::Proxy) takes six descriptors.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::ClusterError;

/// Raises the soft limit to the hard one, as the JVM does. Child processes inherit the new limit.
pub(crate) fn raise_limit() -> Result<(), ClusterError> {
    let hard_limit = getrlimit(Resource::Nofile).maximum;
    let raised = Rlimit { current: hard_limit, maximum: hard_limit };

    setrlimit(Resource::Nofile, raised)
        .map_err(|error| ClusterError::io("raise the limit on open files")(error.into()))
}
