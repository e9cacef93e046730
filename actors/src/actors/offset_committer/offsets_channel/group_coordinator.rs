//! The channel's attempts at the group coordinator: a borrowed connection for each, and the backoff between
//! them.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_troupe_proto::kafka::error_code::Disposition;
use kafka_troupe_proto::kafka::find_coordinator::CoordinatorKey;
use kafka_troupe_proto::kafka::frame::Request;
use tokio::time::{Instant, timeout};

use super::ChannelSettings;
use super::jobs::{FailedAttempt, Retry};
use crate::base::actor_meter::ActorMeter;
use crate::base::sync::lock;
use crate::clients::brokers::{
    Acl, BrokerAddress, Cluster, ClusterClient, Connection, RETRY_QUIET_PERIOD, Unanswered,
};

/// The channel's view of the group coordinator, and its connection during an attempt.
pub(super) struct GroupCoordinator {
    group: Arc<str>,
    backoff: Duration,
    client: ClusterClient,
    /// The broker of the current attempt, unless its lookup has failed.
    broker: Option<BrokerAddress>,
    /// Held from [`Self::open`] to [`Self::release`].
    connection: Option<Connection>,
    /// Whether the previous attempt connected to a coordinator and did not [leave](Self::leave) it. Only then
    /// is a lost connection retried at once, so that a second such failure in a row backs off.
    had_coordinator: bool,
    /// The last coordinator that was connected, for messages.
    last_connected: Option<String>,
    /// No attempt is made before this time.
    pub(super) backoff_until: Instant,
    /// For the status: the coordinator's address, unless the last attempt lost it.
    address: Arc<Mutex<Option<String>>>,
}

impl GroupCoordinator {
    pub(super) fn new(
        settings: &ChannelSettings,
        cluster: &Arc<Cluster>,
        address: Arc<Mutex<Option<String>>>,
    ) -> Self {
        // The channel's own timeouts fire first, because their errors are more specific.
        let options = settings.connect.clone().with_timeout(settings.timeout() * 2);

        Self {
            group: Arc::clone(&settings.group),
            backoff: settings.backoff,
            client: ClusterClient::new(cluster, options),
            broker: None,
            connection: None,
            had_coordinator: false,
            last_connected: None,
            backoff_until: Instant::now(),
            address,
        }
    }

    /// Ends the backoff if the coordinator was lost, because the new brokers may lead to it.
    pub(super) fn brokers_changed(&mut self) {
        if lock(&self.address).is_none() {
            self.backoff_until = Instant::now();
        }
    }

    pub(super) fn connection(&self) -> Option<&Connection> {
        self.connection.as_ref()
    }

    /// Ends an attempt, and returns a description of its broker.
    pub(super) fn release(&mut self) -> String {
        self.connection = None;
        match (&self.broker, &self.last_connected) {
            (Some(broker), _) => format!("coordinator {}", broker.address()),
            (None, Some(last)) => format!("last known coordinator {last}"),
            (None, None) => "coordinator not found yet".to_owned(),
        }
    }

    /// Begins an attempt at the broker `required`, or else at the group coordinator that the member knows or
    /// finds.
    pub(super) async fn open(
        &mut self,
        required: Option<BrokerAddress>,
        limit: Duration,
    ) -> Result<(), FailedAttempt> {
        self.had_coordinator = lock(&self.address).is_some();
        self.broker = required;
        self.connection = None;

        let connected =
            timeout(limit, Box::pin(self.connect())).await.unwrap_or_else(|_| Err(connect_timeout()));
        let connection = match connected {
            Ok(connection) => connection,
            Err(failure) => {
                self.connect_failed(&failure);
                return Err(failure);
            }
        };

        let address = Some(connection.address().to_owned());
        if self.last_connected != address {
            tracing::info!(
                group = %self.group,
                coordinator = connection.address(),
                old = ?self.last_connected,
                "connected to the group coordinator that stores the offsets"
            );
        }

        self.last_connected.clone_from(&address);
        *lock(&self.address) = address;
        self.connection = Some(connection);
        Ok(())
    }

    fn connect_failed(&mut self, FailedAttempt { why, retry }: &FailedAttempt) {
        let deserves_warning = *retry != Retry::AtOnce
            && self.client.cluster.is_new_cause("coordinator", why, RETRY_QUIET_PERIOD);
        if deserves_warning {
            tracing::warn!(
                group = %self.group,
                why,
                "cannot reach the group coordinator that stores the offsets"
            );
        }
        self.leave(*retry);
    }

    async fn connect(&mut self) -> Result<Connection, FailedAttempt> {
        let broker = match self.broker.take() {
            Some(required) => required,
            None => self.client.coordinator(&self.key()).await.map_err(|errors| self.not_found(errors))?,
        };

        // A coordinator that served the last attempt may have stopped since, and its successor may be ready.
        let retry = if self.had_coordinator { Retry::AtOnce } else { Retry::Later };

        let broker = self.broker.insert(broker);
        let connected = self.client.connect(broker).await;
        connected.map_err(|error| FailedAttempt { why: error.to_string(), retry })
    }

    fn key(&self) -> CoordinatorKey {
        CoordinatorKey::Group(Arc::clone(&self.group))
    }

    /// The failure of a coordinator lookup. It is retried unless a broker has refused it with a fatal error.
    fn not_found(&self, errors: Unanswered) -> FailedAttempt {
        let Some((address, error)) = errors.refusal() else { return FailedAttempt::later(errors.into()) };

        let why = Acl::Describe.explain(error, &self.group);
        let retry = if error.disposition() == Disposition::Fatal { Retry::Refused } else { Retry::Later };
        FailedAttempt { why: format!("coordinator lookup at broker {address} failed: {why}"), retry }
    }

    /// Sends a request. A caller that cancels it must call [`timed_out`](Self::timed_out).
    pub(super) async fn call<R: Request>(&mut self, request: &R) -> Result<R::Response, FailedAttempt> {
        let Some(connection) = &mut self.connection else {
            return Err(FailedAttempt::later("not connected".to_owned()));
        };

        let _request = ActorMeter::current().begin_request();
        let error = match connection.call(request).await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };

        let retry =
            if self.had_coordinator && connection.was_stale(&error) { Retry::AtOnce } else { Retry::Later };
        self.leave(retry);
        Err(FailedAttempt { why: error.problem.to_string(), retry })
    }

    /// Disconnects after a timeout. The broker may still execute a request that has reached it.
    pub(super) fn timed_out(&mut self, why: String) -> FailedAttempt {
        if let Some(connection) = self.connection.take() {
            connection.abort();
        }

        self.leave(Retry::Later);
        FailedAttempt::later(why)
    }

    /// Leaves a broker that has failed or is not the coordinator. The next attempt looks up the coordinator.
    pub(super) fn leave(&mut self, retry: Retry) {
        *lock(&self.address) = None;
        self.connection = None;

        if let Some(broker) = &self.broker {
            self.client.cluster.forget_coordinator(&self.key(), broker);
        }
        if retry != Retry::AtOnce {
            self.back_off();
        }
    }

    /// Backs off for `offsets.channel.backoff.ms`.
    pub(super) fn back_off(&mut self) {
        self.backoff_until = Instant::now() + self.backoff;
    }
}

/// The connect timeout error. It omits the varying time limit, so that repeats are logged only once.
fn connect_timeout() -> FailedAttempt {
    let why = "offsets.channel.socket.timeout.ms, or less during a rebalance or near the end of the lease";
    FailedAttempt::later(format!("not reached in time ({why})"))
}
