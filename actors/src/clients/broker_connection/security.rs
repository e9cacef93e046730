//! Applies the security settings to a connection, and recognises the failures that they cause.

use kafka_troupe_proto::zk::broker::SecurityProtocol;

use super::{ConnectOptions, ConnectionProblem, Socket};

impl ConnectOptions {
    /// Whether neither TLS nor SASL is configured.
    pub(crate) fn is_plain(&self) -> bool {
        self.security.protocol() == SecurityProtocol::Plaintext
    }

    /// Checks all that needs no broker: the settings, the features of this build, and the TLS stores.
    pub(crate) async fn prepare(&self) -> Result<(), String> {
        self.check_settings()?;
        #[cfg(feature = "tls-pem")]
        if let Some(tls) = &self.tls
            && matches!(self.transport, super::Transport::Tcp)
        {
            tls.config().await?;
        }
        Ok(())
    }

    /// Checks that the settings are consistent, and that this build has the features for them.
    pub(super) fn check_settings(&self) -> Result<(), String> {
        self.security.check().map_err(|why| why.to_string())?;

        if self.security.tls.is_some() && !cfg!(feature = "tls-pem") {
            return Err("security.protocol asks for TLS; enable the feature `tls` of kafka-troupe".into());
        }
        if self.security.sasl.is_some() && !cfg!(feature = "sasl") {
            return Err("security.protocol asks for SASL; enable the feature `sasl` of kafka-troupe".into());
        }

        #[cfg(feature = "sasl")]
        if let Some(Err(why)) = &self.sasl {
            return Err(why.clone());
        }
        Ok(())
    }

    /// Opens the byte stream to a broker. The pipe to an in-memory broker is never encrypted.
    pub(super) async fn open(&self, host: &str, port: u16) -> std::io::Result<Socket> {
        let socket = self.transport.dial(host, port, &self.routes).await?;
        #[cfg(feature = "tls-pem")]
        let socket = match (&self.tls, socket) {
            (Some(tls), Socket::Tcp(stream)) => Box::pin(Socket::encrypt(tls, host, stream)).await?,
            (_, socket) => socket,
        };
        Ok(socket)
    }

    /// Translates the I/O errors of a TLS stream.
    pub(super) fn explain(&self, problem: ConnectionProblem) -> ConnectionProblem {
        #[cfg(feature = "tls-pem")]
        if let Some(tls) = &self.tls
            && let ConnectionProblem::Io(error) = &problem
        {
            if error.kind() == std::io::ErrorKind::UnexpectedEof {
                return ConnectionProblem::Closed;
            }
            return tls.explain(error).map_or(problem, ConnectionProblem::Security);
        }
        problem
    }
}
