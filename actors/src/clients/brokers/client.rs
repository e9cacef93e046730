//! Chooses brokers and connections for requests.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_troupe_proto::collections::SharedSort;
use kafka_troupe_proto::kafka::metadata::MetadataRequest;
use tokio::time::sleep;

use super::{BrokerAddress, Cluster, Connection};
use crate::base::retry::{SHORT_WAIT, first_success};
use crate::base::sync::lock;
use crate::base::tasks::Erase as _;
use crate::clients::broker_connection::{BrokerConnection, ConnectOptions, ConnectionError};

/// How long a broker may be silent before others are asked too, for a routine request or after a rotation.
/// Also how long a reused connection may be silent before a new one is tried too.
pub(super) const LONG_WAIT: Duration = Duration::from_secs(2);
/// How often brokers that have failed are asked again while a request waits for a silent one.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Once this many brokers have an idle connection, routine requests ask those brokers first.
const ENOUGH_BROKERS: usize = 3;

/// One actor's or tool's handle to a [`Cluster`]. See the [module documentation](super).
#[derive(Clone, Debug)]
pub(crate) struct ClusterClient {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) options: ConnectOptions,
    /// The time after which the caller cancels a request.
    pub(crate) limit: Duration,
    /// Shared only with clones, not with the cluster. If two actors advanced the same rotation alternately,
    /// each could get the same broker every time.
    turn: Arc<Mutex<Turn>>,
    /// See [`Self::routine`].
    is_routine: bool,
}

/// Which broker is asked first.
#[derive(Clone, Debug, Default)]
struct Turn {
    /// The broker that answered last.
    last: Option<BrokerAddress>,
    /// Whether the next request begins after that broker, instead of at it.
    is_over: bool,
}

/// The errors of all brokers that were asked, none of which gave a usable response.
#[derive(Debug)]
pub(crate) struct Unanswered(pub(crate) Vec<ConnectionError>);

impl From<Unanswered> for String {
    fn from(Unanswered(errors): Unanswered) -> Self {
        let mut errors: Vec<_> = errors.iter().map(ToString::to_string).collect();
        // The order of the brokers rotates, and a changed text would be reported again.
        errors.shared_sort();

        if errors.is_empty() { "no broker is known yet".to_owned() } else { errors.join("; ") }
    }
}

impl ClusterClient {
    pub(crate) fn new(cluster: &Arc<Cluster>, options: ConnectOptions) -> Self {
        let cluster = Arc::clone(cluster);
        Self { cluster, options, limit: Duration::MAX, turn: Arc::default(), is_routine: false }
    }

    /// A clone for periodic requests, which wait longer for a broker and keep to the open connections.
    pub(crate) fn routine(&self) -> Self {
        Self { is_routine: true, ..self.clone() }
    }

    /// Makes the next request begin at the next broker, because the last one may have stale metadata.
    pub(crate) fn rotate(&self) {
        lock(&self.turn).is_over = true;
    }

    /// The brokers in the order in which to ask them.
    ///
    /// The lists of [`Cluster::brokers`] follow one another. The one with the broker that answered last is
    /// rotated to begin after that broker. A rotation thus stays within the first list that is not empty, and
    /// does not return to seeds that may be silent.
    pub(crate) fn candidates(&self) -> Vec<BrokerAddress> {
        let Turn { last, is_over } = lock(&self.turn).clone();
        let mut lists = self.cluster.brokers();

        let is_last = |broker: &BrokerAddress| last.as_ref().is_some_and(|last| last.is_at(broker));
        for list in &mut lists {
            let next = list.iter().position(is_last).map_or(0, |index| index + 1);
            list.rotate_left(next);
        }
        let mut candidates = lists.concat();

        let has_connection =
            |broker: &BrokerAddress| !broker.is_bootstrap_server() && self.cluster.pool.has(broker);
        let keeps_to_open_connections = self.is_routine
            && candidates.iter().filter(|broker| has_connection(broker)).count() >= ENOUGH_BROKERS;
        if keeps_to_open_connections {
            candidates.shared_sort_by_key(|broker| !has_connection(broker));
        }

        // Unless its turn is over, the broker that answered last moves to the front. The sort is stable.
        candidates.shared_sort_by_key(|broker| is_over || !is_last(broker));
        candidates
    }

    /// Borrows a connection to `broker`, or opens one. A login that is due happens now, not before the next
    /// request.
    ///
    /// # Errors
    /// Fails like [`BrokerConnection::connect`].
    pub(crate) async fn connect(&self, broker: &BrokerAddress) -> Result<Connection, ConnectionError> {
        self.reuse_or_open(broker, self.cluster.pool.take(broker)).await
    }

    /// Like [`Self::connect`], but first checks that an idle connection still gets a response.
    ///
    /// # Errors
    /// Fails like [`Self::ask`].
    pub(crate) async fn connect_checked(
        &self,
        broker: &BrokerAddress,
    ) -> Result<Connection, ConnectionError> {
        let check = |mut connection: Connection| async move {
            if connection.is_reused {
                connection.call(&MetadataRequest { topics: Some(Vec::new()) }).await?;
            }
            Ok(connection)
        };
        self.ask(broker, check).erased().await
    }

    async fn reuse_or_open(
        &self,
        broker: &BrokerAddress,
        idle: Option<Box<BrokerConnection>>,
    ) -> Result<Connection, ConnectionError> {
        if let Some(mut idle) = idle {
            let is_usable = idle.reuse(&self.options).erased().await.is_ok();
            if is_usable {
                return Ok(Connection::reused(&self.cluster, broker, idle));
            }
        }

        let opened = BrokerConnection::connect(&broker.host, broker.port, self.options.clone()).erased();
        Ok(Connection::opened(&self.cluster, broker, Box::new(opened.await?)))
    }

    /// Runs `requests`, which must change nothing, at `broker`. If a reused connection fails or is silent,
    /// they also run on a new one.
    ///
    /// # Errors
    /// Returns the last error.
    pub(crate) async fn ask<T, F: Future<Output = Result<T, ConnectionError>>>(
        &self,
        broker: &BrokerAddress,
        requests: impl Fn(Connection) -> F,
    ) -> Result<T, ConnectionError> {
        // `None` stands for a new connection.
        let mut connections = Vec::new();
        if let Some(idle) = self.cluster.pool.take(broker) {
            connections.push(Some(idle));
        }
        connections.push(None);

        let attempt = |idle| async {
            let connection = self.reuse_or_open(broker, idle).erased().await?;
            requests(connection).await
        };
        let asked = first_success(connections, LONG_WAIT.min(self.limit / 4), attempt).await;
        asked.map_err(|mut errors| errors.pop().expect("a new connection is always tried"))
    }

    /// Runs `requests` like [`Self::ask`] at the first of `brokers` that responds, and returns that broker
    /// too.
    ///
    /// # Errors
    /// Fails if all brokers do.
    pub(crate) async fn ask_any<T, F: Future<Output = Result<T, ConnectionError>>>(
        &self,
        brokers: Vec<BrokerAddress>,
        requests: impl Fn(Connection) -> F,
    ) -> Result<(BrokerAddress, T), Unanswered> {
        // After a rotation, a short wait would let the last broker win again on its open connection.
        let wait = if self.is_routine || lock(&self.turn).is_over { LONG_WAIT } else { SHORT_WAIT };
        self.race(brokers, wait, requests).await
    }

    /// Like [`Self::ask_any`], where further brokers are asked after at most `wait` without a response.
    pub(super) async fn race<T, F: Future<Output = Result<T, ConnectionError>>>(
        &self,
        brokers: Vec<BrokerAddress>,
        wait: Duration,
        requests: impl Fn(Connection) -> F,
    ) -> Result<(BrokerAddress, T), Unanswered> {
        let brokers =
            if self.cluster.awaits_seeds() { self.first_candidates().erased().await? } else { brokers };

        // Those of `brokers` whose first attempt has not ended.
        let awaited = Mutex::new(brokers.clone());
        let attempt = |broker| async {
            let answer = self.ask(&broker, &requests).await;
            lock(&awaited).retain(|other| *other != broker);
            answer.map(|answer| (broker, answer))
        };
        let wait = self.within_limits(wait);

        // While a silent broker is awaited, another may come back, possibly at a new address. So all known
        // brokers that are not awaited are asked again at intervals.
        let retries = async {
            loop {
                sleep(RETRY_INTERVAL).await;
                let mut others = self.candidates();
                others.retain(|other| !lock(&awaited).iter().any(|broker| broker.is_at(other)));

                if let Ok(answered) = first_success(others, wait, attempt).await {
                    break answered;
                }
            }
        };

        let answered = tokio::select! {
            biased;
            answered = first_success(brokers, wait, attempt) => answered,
            answered = retries => Ok(answered),
        };
        if answered.is_err() {
            // All brokers may have new addresses, so the next request needs new seeds. If this search fails
            // too, the brokers' errors are the more useful ones to return.
            let _ = self.cluster.find_seeds().erased().await;
        }

        let (broker, answer) = answered.map_err(Unanswered)?;
        *lock(&self.turn) = Turn { last: Some(broker.clone()), is_over: false };
        Ok((broker, answer))
    }

    /// Shortens the wait for one broker, so that several get their chance even within a short timeout.
    pub(super) fn within_limits(&self, wait: Duration) -> Duration {
        wait.min(self.options.socket_timeout.min(self.limit) / 4)
    }

    /// The candidates of a cluster that must find its seeds first.
    async fn first_candidates(&self) -> Result<Vec<BrokerAddress>, Unanswered> {
        if let Err(why) = self.cluster.find_seeds().await {
            let problem = std::io::Error::other(why).into();
            return Err(Unanswered(vec![ConnectionError::new("an address from zookeeper.connect", problem)]));
        }

        Ok(self.candidates())
    }
}
