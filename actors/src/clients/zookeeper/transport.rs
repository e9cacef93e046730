//! Probes a server over the configured transport, and tells wrong settings from an outage.
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use super::probe::{self, speaks};
#[cfg(feature = "zookeeper-secure")]
use crate::clients::tls::TlsClient;

/// How probes reach the servers.
pub(super) enum Transport {
    Plain,
    #[cfg(feature = "zookeeper-secure")]
    Tls(TlsClient),
}

impl Transport {
    /// Returns the session timeout that a server grants. `InvalidData` means that a retry will not help.
    #[cfg_attr(
        not(feature = "zookeeper-secure"),
        expect(unused_variables, reason = "only TLS needs the host")
    )]
    pub(super) async fn probe(
        &self,
        host: &str,
        address: SocketAddr,
        wanted: Duration,
    ) -> io::Result<Duration> {
        let socket = probe::dial(address).await?;
        match self {
            Self::Plain => probe::granted_timeout(socket, wanted).await,
            #[cfg(feature = "zookeeper-secure")]
            Self::Tls(tls) => {
                let probe = async {
                    let stream = tls.connect(host, socket).await?;
                    probe::granted_timeout(stream, wanted).await
                };
                Box::pin(probe).await.map_err(|error| match tls.explain(&error) {
                    Some(why) => io::Error::new(io::ErrorKind::InvalidData, why),
                    None => error,
                })
            }
        }
    }

    /// Returns why the settings do not fit a server, or `None` if they may. Fails if the server is
    /// unreachable.
    pub(super) async fn mismatch(
        &self,
        host: &str,
        address: SocketAddr,
        wanted: Duration,
    ) -> io::Result<Option<String>> {
        let lasting_error = match self.probe(host, address, wanted).await {
            Ok(_) => return Ok(None),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Some(error.to_string()),
            Err(error) if probe::is_closed(&error) => None,
            Err(error) => return Err(error),
        };

        let uses_tls = !matches!(self, Self::Plain);
        // The two kinds are TLS and plain text. The first check is repeated, because a server that accepts
        // both may have completed its start between the first two checks.
        let speaks_only_other_kind = !speaks(address, uses_tls).await?
            && speaks(address, !uses_tls).await?
            && !speaks(address, uses_tls).await?;
        if speaks_only_other_kind {
            let why = if uses_tls {
                "the port does not use TLS, but zookeeper.ssl.client.enable is true; use the secureClientPort"
            } else {
                "the port requires TLS; set zookeeper.ssl.client.enable=true"
            };
            return Ok(Some(why.to_owned()));
        }
        Ok(lasting_error)
    }
}
