//! The property `zookeeper.connect`: `host:port,host:port/chroot`.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

use crate::secrets::without_credentials;
use crate::servers::{ServerAddress, split_host_port};

/// The port used for a host without one.
pub(crate) const DEFAULT_PORT: u16 = 2181;

/// The servers of an ensemble, and the chroot below which Kafka keeps its nodes.
///
/// The parser accepts spaces, a trailing slash, a lone `/`, empty entries and the same chroot after each
/// host. Ambiguous input is an error. `Display` writes the canonical form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectString {
    hosts: Vec<ServerAddress>,
    chroot: Option<String>,
}

/// Why a connect string is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ConnectStringError {
    /// The string contains no host.
    #[error("no host: write host:port,host:port/chroot")]
    NoHost,
    /// A host is empty or contains invalid characters.
    #[error("{0:?} is not a host: write host:port, or [address]:port for IPv6")]
    Host(String),
    /// A port outside 1 to 65535.
    #[error("{1:?} is not a port (1 to 65535) in {0:?}")]
    Port(String, String),
    /// A chroot that ZooKeeper would refuse.
    #[error(
        "{0:?} is not a valid chroot: path segments must not be empty, `.` or `..`, or contain control \
         characters"
    )]
    Chroot(String),
    /// The chroots differ, or follow only some of the hosts.
    #[error("the chroot must come after the last host, but {0:?} follows {1:?}; write {2}")]
    Misplaced(String, String, String),
}

impl ConnectString {
    /// The servers, in the order given; there is at least one. A port that is not given is 2181.
    pub fn hosts(&self) -> &[ServerAddress] {
        &self.hosts
    }

    /// The chroot, `/a/b` without trailing slash; `None` for the root.
    pub fn chroot(&self) -> Option<&str> {
        self.chroot.as_deref()
    }

    /// The servers without the chroot, in canonical form.
    pub fn servers(&self) -> String {
        let hosts: Vec<String> = self.hosts.iter().map(ToString::to_string).collect();
        hosts.join(",")
    }

    /// Prefixes `path` with the chroot; `/` is the chroot itself.
    pub fn absolute(&self, path: &str) -> String {
        match (self.chroot(), path) {
            (None, path) => path.to_owned(),
            (Some(chroot), "/") => chroot.to_owned(),
            (Some(chroot), path) => format!("{chroot}{path}"),
        }
    }

    /// Strips the chroot from a path. Returns `None` if the path is outside the chroot.
    pub fn relative<'a>(&self, absolute: &'a str) -> Option<&'a str> {
        match absolute.strip_prefix(self.chroot().unwrap_or(""))? {
            "" => Some("/"),
            rest => rest.starts_with('/').then_some(rest),
        }
    }
}

impl FromStr for ConnectString {
    type Err = ConnectStringError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut hosts = Vec::new();
        let mut chroots = Vec::new();
        for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
            let (host, chroot) = entry.split_at(entry.find('/').unwrap_or(entry.len()));
            hosts.push(parse_host(host.trim_end())?);
            chroots.push(parse_chroot(chroot)?);
        }

        let Some(last_chroot) = chroots.pop() else { return Err(ConnectStringError::NoHost) };
        let parsed = Self { hosts, chroot: last_chroot };
        parsed.check_earlier_chroots(&chroots)?;

        Ok(parsed)
    }
}

impl ConnectString {
    /// Checks the chroots that followed the hosts before the last. Either there is none, as in `a,b/kafka`,
    /// or every host repeats the same one, as in `a/kafka,b/kafka`.
    fn check_earlier_chroots(&self, chroots: &[Option<String>]) -> Result<(), ConnectStringError> {
        if chroots.iter().all(|chroot| *chroot == self.chroot) {
            return Ok(());
        }

        for (host, chroot) in self.hosts.iter().zip(chroots) {
            if let Some(misplaced) = chroot {
                let suggested = format!("{}{misplaced}", self.servers());
                return Err(ConnectStringError::Misplaced(misplaced.clone(), host.to_string(), suggested));
            }
        }

        Ok(())
    }
}

impl TryFrom<&str> for ConnectString {
    type Error = ConnectStringError;

    fn try_from(text: &str) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl TryFrom<&String> for ConnectString {
    type Error = ConnectStringError;

    fn try_from(text: &String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl TryFrom<String> for ConnectString {
    type Error = ConnectStringError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl fmt::Display for ConnectString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.servers(), self.chroot.as_deref().unwrap_or(""))
    }
}

fn parse_host(entry: &str) -> Result<ServerAddress, ConnectStringError> {
    let invalid = || ConnectStringError::Host(without_credentials(entry).into_owned());
    let (host, port) = split_host_port(entry).ok_or_else(invalid)?;
    let port = port.map_or(Ok(DEFAULT_PORT), |port| parse_port(entry, port))?;
    Ok(ServerAddress::new(host, port))
}

fn parse_port(entry: &str, port: &str) -> Result<u16, ConnectStringError> {
    match port.trim().parse::<u16>() {
        Ok(number @ 1..) => Ok(number),
        _ => Err(ConnectStringError::Port(entry.to_owned(), port.to_owned())),
    }
}

/// Parses what follows a host, which is empty or starts with a slash. Returns `None` for the root.
fn parse_chroot(text: &str) -> Result<Option<String>, ConnectStringError> {
    let chroot = text.trim_end_matches('/');
    let is_legal = |name: &str| !matches!(name, "" | "." | "..") && !name.contains(char::is_control);

    match chroot.strip_prefix('/') {
        None => Ok(None),
        Some(names) if names.split('/').all(is_legal) => Ok(Some(chroot.to_owned())),
        Some(_) => Err(ConnectStringError::Chroot(text.to_owned())),
    }
}

#[cfg(test)]
mod tests;
