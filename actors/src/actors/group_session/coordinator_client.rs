//! Sends the membership machine's requests to the group coordinator.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::group::membership::{Input, Request, Track};
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::find_coordinator::CoordinatorKey;
use tokio::time::sleep;

use super::requests::Exchange;
use crate::base::actor_meter::ActorMeter;
use crate::clients::broker_connection::ConnectionProblem;
use crate::clients::brokers::{BrokerAddress, ClusterClient, Connection, Unanswered};

/// The least time to find the group coordinator and connect to it, however short the request's timeout is.
const MIN_TIMEOUT: Duration = Duration::from_secs(3);
/// How often a member checks that the broker which holds its pending request is still the group coordinator.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Finds the group coordinator, and sends it the requests of one member.
pub(super) struct CoordinatorClient {
    config: Arc<ConsumerConfig>,
    client: ClusterClient,
    key: CoordinatorKey,
    meter: ActorMeter,
    /// The broker of the last request.
    coordinator: RefCell<Option<BrokerAddress>>,
}

impl CoordinatorClient {
    pub fn new(config: Arc<ConsumerConfig>, client: ClusterClient) -> Self {
        let key = CoordinatorKey::Group(config.group_id.as_str().into());
        Self { config, client, key, meter: ActorMeter::current(), coordinator: RefCell::default() }
    }

    pub fn coordinator(&self) -> Option<BrokerAddress> {
        self.coordinator.borrow().clone()
    }

    /// Makes the next request look up the coordinator.
    pub fn forget_coordinator(&self) {
        if let Some(broker) = self.coordinator.take() {
            self.client.cluster.forget_coordinator(&self.key, &broker);
        }
    }

    /// Sends a request to the coordinator, and returns the outcome as the machine's input.
    pub async fn call(&self, track: Track, request: Request, timeout: Duration) -> Input {
        // The responses to JoinGroup and SyncGroup wait for the other members, so the meter does not count
        // these requests.
        let is_rebalance = matches!(request, Request::Join { .. } | Request::Sync { .. });
        let _request = if is_rebalance { None } else { Some(self.meter.begin_request()) };

        let mut connection = match Box::pin(self.open(timeout)).await {
            Ok(connection) => connection,
            Err(errors) => return failure_input(track, errors),
        };
        let broker = connection.broker.clone();
        let coordinator = Arc::from(connection.address());

        let exchange = Exchange { connection: &mut connection, config: &self.config, timeout };
        let outcome = tokio::select! {
            biased;
            outcome = Box::pin(exchange.perform(request)) => outcome,
            () = Box::pin(self.wait_until_moved_from(&broker)) => Ok(ErrorCode::NotCoordinator.into()),
        };

        match outcome {
            Ok(response) => Input::Answered { track, coordinator, response },
            Err(error) => failure_input(track, Unanswered(vec![error])),
        }
    }

    /// Finds the group coordinator and connects to it.
    async fn open(&self, timeout: Duration) -> Result<Connection, Unanswered> {
        let mut client = self.client.clone();
        client.options.socket_timeout = client.options.socket_timeout.min(timeout.max(MIN_TIMEOUT));

        let broker = client.coordinator(&self.key).await?;
        self.coordinator.replace(Some(broker.clone()));
        client.connect(&broker).await.map_err(|error| Unanswered(vec![error]))
    }

    /// Returns once the coordinator is another broker or has another address. A JoinGroup at a host that has
    /// lost power would otherwise wait for the whole rebalance timeout.
    async fn wait_until_moved_from(&self, broker: &BrokerAddress) {
        loop {
            sleep(RECHECK_INTERVAL).await;

            let found = self.client.find_coordinator(&self.key).await;
            if found.is_ok_and(|coordinator| coordinator != *broker) {
                return;
            }
        }
    }
}

/// Translates a request without a response into an input of the machine. A broker's refusal counts as a
/// response.
fn failure_input(track: Track, errors: Unanswered) -> Input {
    use ConnectionProblem::{NoCommonVersion, OtherCluster, Security, Wire};

    if let Some((address, error)) = errors.refusal() {
        return Input::Answered { track, coordinator: address.into(), response: error.into() };
    }

    // These problems need an operator, so the machine reports them without a delay.
    let is_urgent = errors.0.iter().any(|error| {
        matches!(error.problem, Security(_) | OtherCluster { .. } | NoCommonVersion { .. } | Wire(_))
    });
    let why = format!("cannot reach the group coordinator: {}", String::from(errors));
    Input::Failed { track, why, is_urgent }
}
