//! Finds the group coordinator and keeps the connections to it.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::config::{ConsumerConfig, ServerAddress};
use kafka_troupe_proto::group::membership::{Input, Lane, Request, Response};
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use tokio::time::sleep;

use super::requests::Exchange;
use crate::clients::broker_connection::{
    BrokerConnection, ConnectOptions, ConnectionError, ConnectionProblem,
};
use crate::clients::brokers::{BrokerAddress, KnownBrokers, PATIENCE, find_coordinator, in_turn};

/// How long a broker may be silent during a lookup before another is asked as well.
const LOOKUP_PATIENCE: Duration = Duration::from_millis(500);
/// The interval at which a member checks that its pending request is still at the coordinator.
const RECHECK: Duration = Duration::from_secs(10);

pub(super) struct Link {
    config: Arc<ConsumerConfig>,
    connect: ConnectOptions,
    brokers: Arc<KnownBrokers>,
    coordinator: RefCell<Option<ServerAddress>>,
    /// Connections to `coordinator`. They are used in turn, so that the broker closes none as idle.
    idle: RefCell<VecDeque<BrokerConnection>>,
    /// The id of the coordinator that the last lookup returned.
    last: Cell<Option<i32>>,
    lookups: Cell<usize>,
}

impl Link {
    pub fn new(config: Arc<ConsumerConfig>, connect: ConnectOptions, brokers: Arc<KnownBrokers>) -> Self {
        Self {
            config,
            connect,
            brokers,
            coordinator: RefCell::default(),
            idle: RefCell::default(),
            last: Cell::new(None),
            lookups: Cell::new(0),
        }
    }

    pub fn coordinator(&self) -> Option<String> {
        self.coordinator.borrow().as_ref().map(ToString::to_string)
    }

    /// Closes the idle connections. The next request looks up the coordinator.
    pub fn forget(&self) {
        self.coordinator.take();
        self.idle.take();
    }

    /// Sends a request to the coordinator, and returns the outcome as the machine's input.
    pub async fn call(&self, lane: Lane, request: Request, timeout: Duration) -> Input {
        let mut connection = match self.open(timeout).await {
            Ok(connection) => connection,
            Err(errors) => return failure(lane, &errors),
        };
        let coordinator = Arc::from(connection.address());
        let exchange = Exchange { connection: &mut connection, config: &self.config, timeout };
        let outcome = tokio::select! {
            biased;
            outcome = Box::pin(exchange.perform(request)) => outcome,
            () = Box::pin(self.moved_from(&coordinator)) => Ok(ErrorCode::NotCoordinator.into()),
        };
        match outcome {
            Ok(response) => {
                // an abandoned request leaves its connection out of step
                let has_moved = matches!(response, Response::Error { code: ErrorCode::NotCoordinator, .. });
                if !has_moved && self.coordinator().as_deref() == Some(&coordinator) {
                    self.idle.borrow_mut().push_back(connection);
                }
                Input::Answered { lane, coordinator, response }
            }
            Err(error) => failure(lane, &[error]),
        }
    }

    async fn open(&self, timeout: Duration) -> Result<BrokerConnection, Vec<ConnectionError>> {
        if let Some(connection) = self.idle.borrow_mut().pop_front() {
            return Ok(connection);
        }
        let options =
            self.connect.clone().with_timeout(self.connect.socket_timeout.min(timeout.max(PATIENCE)));
        let known = self.coordinator.borrow().clone();
        let address = match known {
            Some(address) => address,
            None => {
                let (asked, address) = self.find(&options).await?;
                self.forget();
                self.coordinator.replace(Some(address.clone()));
                if asked.address() == address.to_string() {
                    return Ok(asked);
                }
                address
            }
        };
        Box::pin(BrokerConnection::connect(&address.host, address.port, options))
            .await
            .map_err(|error| vec![error])
    }

    /// Asks the known brokers and then `bootstrap.servers`. Each lookup starts at another, since one may be stale.
    async fn find(
        &self,
        options: &ConnectOptions,
    ) -> Result<(BrokerConnection, ServerAddress), Vec<ConnectionError>> {
        let turn = self.lookups.replace(self.lookups.get().wrapping_add(1));
        let rotated = |mut brokers: Vec<BrokerAddress>| {
            let first = turn % brokers.len().max(1);
            brokers.rotate_left(first);
            brokers
        };
        let mut brokers = rotated(self.brokers.get());
        // an isolated former coordinator keeps naming itself
        brokers.sort_by_key(|it| Some(it.id) == self.last.get());
        let mut seeds = rotated(BrokerAddress::seeds(self.config.bootstrap_servers.addresses()));
        seeds.retain(|seed| !brokers.iter().any(|it| (&it.host, it.port) == (&seed.host, seed.port)));
        brokers.extend(seeds);
        let group = &Arc::from(self.config.group_id.as_str());
        let ask = |broker| async move {
            match find_coordinator(broker, group, options.clone()).await {
                Err(error) if !matches!(error.problem, ConnectionProblem::Refused { .. }) => Err(error),
                answer => Ok(answer),
            }
        };
        let (asked, found) = in_turn(&brokers, LOOKUP_PATIENCE, ask).await?.map_err(|error| vec![error])?;
        self.last.set(Some(found.id));
        Ok((asked, ServerAddress::new(&found.host, found.port)))
    }

    /// Returns once another broker is the coordinator. A JoinGroup at a host that has lost power would otherwise wait
    /// for the whole rebalance timeout.
    async fn moved_from(&self, address: &str) {
        loop {
            sleep(RECHECK).await;
            if self.find(&self.connect).await.is_ok_and(|(_, found)| found.to_string() != address) {
                return;
            }
        }
    }
}

fn failure(lane: Lane, errors: &[ConnectionError]) -> Input {
    use ConnectionProblem::{NoCommonVersion, OtherCluster, Refused, Security, Wire};
    if let [ConnectionError { address, problem: Refused { error, .. }, .. }] = errors {
        return Input::Answered { lane, coordinator: address.as_str().into(), response: (*error).into() };
    }
    let is_urgent = errors
        .iter()
        .any(|it| matches!(it.problem, Security(_) | OtherCluster { .. } | NoCommonVersion { .. } | Wire(_)));
    let mut errors: Vec<_> = errors.iter().map(ToString::to_string).collect();
    // the order of lookups rotates, and a changed text would be reported again
    errors.sort();
    Input::Failed {
        lane,
        why: format!("cannot reach the group coordinator: {}", errors.join("; ")),
        is_urgent,
    }
}
