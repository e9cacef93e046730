//! Finds the group coordinator and maintains the connection to it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_troupe_proto::config::ServerAddress;
use kafka_troupe_proto::kafka::error_code::Disposition;
use kafka_troupe_proto::kafka::frame::Request;
use tokio::time::{Instant, timeout, timeout_at};

use super::ChannelSettings;
use super::jobs::{Failure, Retry};
use crate::base::sync::lock;
use crate::clients::broker_connection::{BrokerConnection, ConnectionError, ConnectionProblem};
use crate::clients::brokers::{Acl, BrokerAddress, find_coordinator};

/// The coordinator lookup timeout per broker, as in the old consumer.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct GroupCoordinator {
    settings: ChannelSettings,
    brokers: Vec<BrokerAddress>,
    /// The index of the broker for the next lookup.
    next: usize,
    connection: Option<BrokerConnection>,
    /// Whether the current connection has received a response.
    has_served: bool,
    /// The last coordinator that was connected, for messages.
    last: Option<String>,
    /// The result of the last lookup, whether or not it was reachable.
    named: Option<String>,
    /// No connection is attempted before this time.
    backoff_until: Instant,
    /// For the status: the address while there is a connection.
    address: Arc<Mutex<Option<String>>>,
    /// The last connection error, so that it is logged only once.
    failed: Option<String>,
}

impl GroupCoordinator {
    pub(super) fn new(mut settings: ChannelSettings, address: Arc<Mutex<Option<String>>>) -> Self {
        // let the channel's own timeouts fire first, because their errors are more specific
        settings.connect.socket_timeout *= 2;
        Self {
            settings,
            brokers: Vec::new(),
            next: 0,
            connection: None,
            has_served: false,
            last: None,
            named: None,
            backoff_until: Instant::now(),
            address,
            failed: None,
        }
    }

    /// Updates the brokers. A changed list ends the backoff while there is no connection.
    pub(super) fn set_brokers(&mut self, brokers: Vec<BrokerAddress>) {
        if self.connection.is_none() && brokers != self.brokers {
            self.backoff_until = Instant::now();
        }
        self.brokers = brokers;
    }

    pub(super) fn backoff_until(&self) -> Instant {
        self.backoff_until
    }

    /// The `host:port` of the current connection.
    pub(super) fn address(&self) -> Option<&str> {
        self.connection.as_ref().map(BrokerConnection::address)
    }

    /// The version in which the current connection sends `R`.
    pub(super) fn version_of<R: Request>(&self) -> Option<i16> {
        self.connection.as_ref()?.version_of::<R>().ok()
    }

    pub(super) fn describe(&self) -> String {
        match (&self.connection, &self.named, &self.last) {
            (Some(connection), ..) => format!("coordinator {}", connection.address()),
            (None, Some(named), _) => format!("coordinator {named}"),
            (None, None, Some(last)) => format!("last known coordinator {last}"),
            (None, None, None) => "coordinator not found yet".to_owned(),
        }
    }

    /// Connects to the broker `required`, or else to the group coordinator that a lookup finds, unless already connected.
    pub(super) async fn open(
        &mut self,
        required: Option<ServerAddress>,
        limit: Duration,
    ) -> Result<(), Failure> {
        if required.as_ref().is_some_and(|required| self.address() != Some(&required.to_string())) {
            self.lost(true);
        }
        let deadline = Instant::now() + limit;
        // renew the session now, so that no login comes between the check of the lease and the commit
        #[cfg(feature = "sasl")]
        if let Some(mut connection) = self.connection.take() {
            match timeout_at(deadline, connection.renew_session()).await {
                Ok(Ok(())) => self.connection = Some(connection),
                _ => self.lost(true),
            }
        }
        if self.connection.is_some() {
            return Ok(());
        }
        let found = match required {
            Some(address) => timeout_at(deadline, self.dial(None, address)).await,
            None => timeout_at(deadline, self.find(LOOKUP_TIMEOUT.min(limit / 2))).await,
        };
        match found.unwrap_or_else(|_| Err(unreached())) {
            Ok(connection) => {
                self.found(connection);
                Ok(())
            }
            Err(failure) => {
                if self.failed.as_ref() != Some(&failure.why) {
                    tracing::warn!(group = %self.settings.group, why = failure.why, "cannot reach the group coordinator that stores the offsets");
                    self.failed = Some(failure.why.clone());
                }
                self.back_off();
                Err(failure)
            }
        }
    }

    fn found(&mut self, connection: BrokerConnection) {
        let address = Some(connection.address().to_owned());
        if self.last != address {
            tracing::info!(group = %self.settings.group, coordinator = connection.address(), old = ?self.last, "connected to the group coordinator that stores the offsets");
        }
        self.last.clone_from(&address);
        *lock(&self.address) = address;
        (self.failed, self.has_served, self.connection) = (None, false, Some(connection));
    }

    /// Queries the brokers in turn, each for up to `patience`, and connects to the coordinator that one returns.
    async fn find(&mut self, patience: Duration) -> Result<BrokerConnection, Failure> {
        self.named = None;
        let (count, mut refusals) = (self.brokers.len(), Vec::new());
        // an isolated former coordinator keeps naming itself, so another broker is asked first
        let first = self.brokers.get(self.next).map(|it| ServerAddress::new(&it.host, it.port).to_string());
        self.next += usize::from(first.is_some() && first == self.last);
        for _ in 0..count {
            let index = self.next % count;
            let broker = self.brokers[index].clone();
            // whatever the outcome: a broker that is silent or has stale metadata is asked last the next time
            self.next = (index + 1) % count;
            let asking = find_coordinator(&broker, &self.settings.group, self.settings.connect.clone());
            match timeout(patience, asking).await {
                Ok(Ok((connection, found))) => {
                    return self.dial(Some(connection), ServerAddress::new(found.host, found.port)).await;
                }
                Ok(Err(ConnectionError {
                    address,
                    problem: ConnectionProblem::Refused { error, .. },
                    ..
                })) => {
                    let why = Acl::Describe.explain(error, &self.settings.group);
                    let why = format!("coordinator lookup at broker {address} failed: {why}");
                    let is_final = error.disposition() == Disposition::Fatal;
                    return Err(Failure { why, retry: if is_final { Retry::Never } else { Retry::Later } });
                }
                Ok(Err(error)) => refusals.push(error.to_string()),
                Err(_) => {
                    let BrokerAddress { id, host, port } = broker;
                    refusals.push(format!("broker {id} at {host}:{port}: no response"));
                }
            }
        }
        match count {
            0 => Err(Failure::later("no broker is known yet".to_owned())),
            _ => Err(Failure::later(refusals.join("; "))),
        }
    }

    /// Connects to the coordinator, reusing the lookup connection if it leads there.
    async fn dial(
        &mut self,
        asked: Option<BrokerConnection>,
        address: ServerAddress,
    ) -> Result<BrokerConnection, Failure> {
        let named = self.named.insert(address.to_string());
        if let Some(asked) = asked.filter(|asked| asked.address() == named) {
            return Ok(asked);
        }
        let dialled =
            BrokerConnection::connect(&address.host, address.port, self.settings.connect.clone()).await;
        dialled.map_err(|error| Failure::later(error.to_string()))
    }

    /// Sends a request. A caller that cancels it must call [`timed_out`](Self::timed_out).
    pub(super) async fn call<R: Request>(&mut self, request: &R) -> Result<R::Response, Failure> {
        let Some(connection) = &mut self.connection else {
            return Err(Failure::later("not connected".to_owned()));
        };
        match connection.call(request).await {
            Ok(answer) => {
                self.has_served = true;
                Ok(answer)
            }
            Err(error) => {
                let at_once = self.has_served && error.problem.is_hang_up();
                self.lost(at_once);
                let retry = if at_once { Retry::AtOnce } else { Retry::Later };
                Err(Failure { why: error.problem.to_string(), retry })
            }
        }
    }

    /// Disconnects after a timeout. The broker may still execute a request that has reached it.
    pub(super) fn timed_out(&mut self, why: String) -> Failure {
        if let Some(connection) = self.connection.take() {
            connection.abort();
        }
        self.lost(false);
        Failure::later(why)
    }

    /// Disconnects from a broker that reports that it is not the coordinator.
    pub(super) fn leave(&mut self) {
        self.lost(false);
    }

    fn lost(&mut self, at_once: bool) {
        self.connection = None;
        *lock(&self.address) = None;
        if !at_once {
            self.back_off();
        }
    }

    /// Backs off for `offsets.channel.backoff.ms`.
    pub(super) fn back_off(&mut self) {
        self.backoff_until = Instant::now() + self.settings.backoff;
    }
}

/// The connect timeout error. It omits the varying time limit, so that repeats are logged only once.
fn unreached() -> Failure {
    let why = "offsets.channel.socket.timeout.ms, or less during a rebalance or near the end of the lease";
    Failure::later(format!("not reached in time ({why})"))
}
