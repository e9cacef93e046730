//! Server addresses, and the list in `bootstrap.servers`: `host:port,host:port`. The default port is 9092.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

use crate::secrets::without_credentials;

/// The port of a broker whose address has none, as in librdkafka.
const DEFAULT_PORT: u16 = 9092;

/// The brokers to contact first, in the order given. May be empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BootstrapServers(Vec<ServerAddress>);

/// A server's host and port. Displays as `host:port`, with brackets around an IPv6 address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct ServerAddress {
    /// The host name or IP address, without IPv6 brackets.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

/// Why a list of servers is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ServerError {
    /// The host is empty or contains invalid characters.
    #[error("{0:?} is not host:port, or [address]:port for IPv6")]
    Address(String),
    /// The entry is only a number.
    #[error("{0:?} has no port: write host:port")]
    NoPort(String),
    /// A port outside 1 to 65535.
    #[error("{1:?} is not a port (1 to 65535) in {0:?}")]
    Port(String, String),
    /// A listener prefix other than `PLAINTEXT://`, which may stand for TLS or SASL.
    #[error(
        "{0:?} has an unsupported prefix: write host:port, and set security.protocol unless it is PLAINTEXT"
    )]
    Listener(String),
}

impl BootstrapServers {
    /// The servers.
    pub fn addresses(&self) -> &[ServerAddress] {
        &self.0
    }

    /// Whether the list is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromStr for BootstrapServers {
    type Err = ServerError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let entries = text.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        entries.map(str::parse).collect::<Result<_, _>>().map(Self)
    }
}

impl ServerAddress {
    /// Creates an address without validating it.
    pub fn new(host: impl Into<String>, port: u16) -> Self {
        Self { host: host.into(), port }
    }
}

impl FromStr for ServerAddress {
    type Err = ServerError;

    fn from_str(entry: &str) -> Result<Self, Self::Err> {
        let shown = without_credentials(entry).into_owned();
        let entry = match entry.split_once("://") {
            Some((listener, address)) if listener.eq_ignore_ascii_case("PLAINTEXT") => address,
            Some(_) => return Err(ServerError::Listener(shown)),
            None => entry,
        };

        let (host, port) = split_host_port(entry).ok_or_else(|| ServerError::Address(shown.clone()))?;
        let Some(port) = port else {
            // In `kafka,9092`, the number was meant as a port.
            if host.chars().all(|character| character.is_ascii_digit()) {
                return Err(ServerError::NoPort(shown));
            }
            return Ok(Self::new(host, DEFAULT_PORT));
        };

        let number = port.parse().ok().filter(|port| *port != 0);
        let port = number.ok_or_else(|| ServerError::Port(shown, port.to_owned()))?;
        Ok(Self { host: host.to_owned(), port })
    }
}

/// Splits `host` or `[IPv6 address]` from an optional `:port`. Returns `None` if the host is invalid.
pub(crate) fn split_host_port(entry: &str) -> Option<(&str, Option<&str>)> {
    let (host, port) = match entry.strip_prefix('[') {
        Some(rest) => match rest.split_once(']')? {
            (address, "") => (address, None),
            (address, rest) => (address, Some(rest.strip_prefix(':')?)),
        },
        None => match entry.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (entry, None),
        },
    };

    let is_in_host = |character: char| character.is_alphanumeric() || "-._%:".contains(character);
    if host.is_empty() || !host.chars().all(is_in_host) {
        return None;
    }

    // A `:` in the port means IPv6 without brackets. An `@` means credentials, which a port error would
    // print.
    if port.is_some_and(|port| port.contains([':', '@'])) {
        return None;
    }
    Some((host, port))
}

impl TryFrom<&str> for BootstrapServers {
    type Error = ServerError;

    fn try_from(text: &str) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl TryFrom<&String> for BootstrapServers {
    type Error = ServerError;

    fn try_from(text: &String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl TryFrom<String> for BootstrapServers {
    type Error = ServerError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl fmt::Display for BootstrapServers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let servers: Vec<String> = self.0.iter().map(ToString::to_string).collect();
        f.write_str(&servers.join(","))
    }
}

impl fmt::Display for ServerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        let is_ipv6 = host.contains(':');
        if is_ipv6 { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<String, String> {
        let servers: Result<BootstrapServers, _> = text.parse();
        servers.map(|servers| servers.to_string()).map_err(|why| why.to_string())
    }

    #[test]
    fn hosts_have_ports_and_ipv6_its_brackets() {
        assert_eq!(
            parsed(" a:9092, b.c_d-1:1 ,,[2001:db8::1]:9093,"),
            Ok("a:9092,b.c_d-1:1,[2001:db8::1]:9093".into())
        );
        assert_eq!(parsed("PLAINTEXT://a:1,plaintext://[::1]:2"), Ok("a:1,[::1]:2".into()));
        let v6: BootstrapServers = "[::1]:9092".parse().unwrap();
        assert_eq!(v6.addresses(), [ServerAddress::new("::1", 9092)]);
        assert!("".parse::<BootstrapServers>().unwrap().is_empty());
    }

    #[test]
    fn the_default_port_is_9092() {
        assert_eq!(parsed("a,b:1,[::1],PLAINTEXT://c"), Ok("a:9092,b:1,[::1]:9092,c:9092".into()));
    }

    #[test]
    fn invalid_addresses_are_rejected_with_the_reason() {
        for (text, why) in [
            ("a,9092", "\"9092\" has no port: write host:port"),
            ("a:0", "\"0\" is not a port (1 to 65535) in \"a:0\""),
            ("a:x", "\"x\" is not a port (1 to 65535) in \"a:x\""),
            ("a:70000", "\"70000\" is not a port (1 to 65535) in \"a:70000\""),
            (":9092", "\":9092\" is not host:port, or [address]:port for IPv6"),
            ("::1:9092", "\"::1:9092\" is not host:port, or [address]:port for IPv6"),
            ("2001:db8::1", "\"2001:db8::1\" is not host:port, or [address]:port for IPv6"),
            ("a b:9092", "\"a b:9092\" is not host:port, or [address]:port for IPv6"),
            ("zk:2181/kafka", "\"2181/kafka\" is not a port (1 to 65535) in \"zk:2181/kafka\""),
            (
                "SSL://a:9093",
                "\"SSL://a:9093\" has an unsupported prefix: write host:port, and set security.protocol unless it is PLAINTEXT",
            ),
        ] {
            assert_eq!(parsed(text), Err(why.to_owned()));
        }
    }
}
