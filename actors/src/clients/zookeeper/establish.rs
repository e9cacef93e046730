//! Opens a session within the connection timeout: resolves names, probes, connects and checks the chroot.
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::config::SecurityConfig;
use tokio::time::{Instant, sleep, timeout_at};

use super::client::{Client, Library};
use super::client_thread::Shared;
use super::error::ZkError;
use super::negotiation::check_granted;
use super::port::{ConnectError, ConnectSpec, EventSink, ZkClient};
use super::relayed::Relayed;
use super::servers::{LONGEST_PROBE, Probed, Servers};

/// Pause between two rounds over all servers.
const NEXT_ROUND: Duration = Duration::from_millis(100);
/// Pause between two checks of whether the settings are at fault.
const NEXT_DIAGNOSIS: Duration = Duration::from_secs(1);

/// Checks the security settings, and opens a session with the library that they need.
pub(super) async fn establish(
    spec: ConnectSpec,
    servers: Servers,
    events: EventSink,
) -> Result<Arc<dyn ZkClient>, ConnectError> {
    let security = SecurityConfig::default().zookeeper_security(spec.security.clone());
    security.check().map_err(|error| ZkError::Config(error.to_string()))?;

    if spec.security.tls.is_none() && spec.security.sasl.is_none() {
        return establish_with(spec, servers, events, Relayed::start).await;
    }
    establish_secure(spec, servers, events).await
}

#[cfg(feature = "zookeeper-secure")]
async fn establish_secure(
    spec: ConnectSpec,
    mut servers: Servers,
    events: EventSink,
) -> Result<Arc<dyn ZkClient>, ConnectError> {
    use super::direct::{Direct, Login};

    let login = Login::new(&spec.security).await.map_err(ZkError::Config)?;
    servers.transport = login.transport();

    let start = |shared, servers, first| async move { Ok(Direct::start(shared, servers, first, login)) };
    establish_with(spec, servers, events, start).await
}

#[cfg(not(feature = "zookeeper-secure"))]
async fn establish_secure(
    spec: ConnectSpec,
    _: Servers,
    _: EventSink,
) -> Result<Arc<dyn ZkClient>, ConnectError> {
    let setting = if spec.security.tls.is_some() {
        "zookeeper.ssl.client.enable"
    } else {
        "zookeeper.sasl.jaas.config"
    };
    Err(ZkError::Config(format!("{setting} needs the Cargo feature `zookeeper-secure`")).into())
}

/// Finds a server, and opens a session there with the library that `start` starts.
async fn establish_with<L: Library, F: Future<Output = Result<Arc<L>, String>>>(
    spec: ConnectSpec,
    mut servers: Servers,
    events: EventSink,
    start: impl FnOnce(Arc<Shared>, Servers, Probed) -> F + Send + 'static,
) -> Result<Arc<dyn ZkClient>, ConnectError> {
    let deadline = Instant::now() + spec.connection_timeout;
    let refuse = |why| failed(&spec, why);

    let unresolved = servers.resolve(spec.connection_timeout).await.join("; ");
    if servers.count() == 0 {
        return Err(outage(&spec, format!("no server name can be resolved: {unresolved}")));
    }
    if !unresolved.is_empty() {
        tracing::warn!(why = unresolved, "some zookeeper server names cannot be resolved");
    }

    servers.prefer_reachable(spec.connection_timeout / 3).await;
    let first = first_server(&mut servers, &spec, deadline).await?;
    check_granted(first.granted).map_err(refuse)?;

    let opening = Client::open(&spec, events, move |shared| start(shared, servers, first));
    let client = match timeout_at(deadline, opening).await {
        Ok(opened) => opened.map_err(refuse)?,
        Err(_elapsed) => {
            let why = format!(
                "no session within {:?}, although {} answered at first: it may be overloaded, have lost its \
                 quorum, or have reached its limit of connections from this host (maxClientCnxns)",
                spec.connection_timeout, first.address
            );
            return Err(outage(&spec, why));
        }
    };

    check_chroot(&client, &spec, deadline).await?;
    Ok(Arc::new(client))
}

/// Probes all servers, round after round, until one grants a session or the settings prove wrong.
async fn first_server(
    servers: &mut Servers,
    spec: &ConnectSpec,
    deadline: Instant,
) -> Result<Probed, ConnectError> {
    let mut last_failure = String::from("no server answered");
    let probe_limit = LONGEST_PROBE.min(spec.connection_timeout / (servers.count() as u32 + 1));
    let mut diagnose_at = Instant::now() + NEXT_ROUND;

    while Instant::now() < deadline {
        match timeout_at(deadline, servers.find(spec.session_timeout, probe_limit)).await {
            Ok(Ok(probed)) => return Ok(probed),
            Ok(Err(why)) => last_failure = format!("last tried {why}"),
            Err(_elapsed) => break,
        }

        if Instant::now() >= diagnose_at {
            let until = deadline.min(Instant::now() + LONGEST_PROBE);
            if let Ok(Some(why)) = timeout_at(until, servers.mismatch(spec.session_timeout)).await {
                return Err(failed(spec, why).into());
            }
            diagnose_at = Instant::now() + NEXT_DIAGNOSIS;
        }

        sleep(NEXT_ROUND).await;
    }

    Err(outage(spec, format!("no session within {:?}; {last_failure}", spec.connection_timeout)))
}

async fn check_chroot(client: &dyn ZkClient, spec: &ConnectSpec, deadline: Instant) -> Result<(), ZkError> {
    let Some(chroot) = spec.servers.chroot() else { return Ok(()) };

    match timeout_at(deadline, client.exists("/", false)).await {
        // Recent servers apply the ACL of an existing node to `exists`.
        Ok(Ok(Some(_)) | Err(ZkError::NoAuth(_))) => Ok(()),
        Ok(Ok(None)) => {
            let _ = client.close().await;
            Err(ZkError::NoChroot { connect: spec.servers.to_string(), chroot: chroot.to_owned() })
        }
        Ok(Err(error)) => Err(failed(spec, error.to_string())),
        Err(_elapsed) => Err(failed(spec, format!("timed out checking the chroot {chroot}"))),
    }
}

fn failed(spec: &ConnectSpec, why: String) -> ZkError {
    ZkError::Connect { connect: spec.servers.to_string(), why }
}

fn outage(spec: &ConnectSpec, why: String) -> ConnectError {
    ConnectError::Outage(failed(spec, why))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::zookeeper::SessionConfig;
    use crate::data::lease::SessionEpoch;

    #[tokio::test]
    async fn a_silent_server_is_an_outage() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mut config = SessionConfig::new(silent.local_addr().unwrap().to_string().parse().unwrap());
        config.connection_timeout = Duration::from_millis(300);

        let spec = ConnectSpec::new(SessionEpoch(1), &config);
        let servers = Servers::new(spec.servers.hosts());
        let error = establish(spec, servers, Arc::new(|_| {})).await.map(drop).unwrap_err();

        assert!(matches!(error, ConnectError::Outage(_)), "{error}");
    }
}
