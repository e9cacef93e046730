//! Finds metadata, leaders and coordinators. No lookup creates a topic, except a coordinator's internal one.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use kafka_troupe_proto::collections::SharedSort;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::find_coordinator::{CoordinatorKey, FindCoordinatorRequest};
use kafka_troupe_proto::kafka::frame::ApiKey;
use kafka_troupe_proto::kafka::metadata::{MetadataRequest, MetadataResponse};
use kafka_troupe_proto::zk::topic_filter::INTERNAL_TOPICS;

use super::cluster::Coordinator;
use super::{BrokerAddress, ClusterClient, Connection, Leaders, Topics, Unanswered};
use crate::base::retry::SHORT_WAIT;
use crate::base::sync::lock;
use crate::base::tasks::Erase as _;
use crate::clients::broker_connection::{ConnectionError, ConnectionProblem};

/// Below this version, a broker with `auto.create.topics.enable` creates the topics that a request names.
const CREATES_NO_TOPIC: i16 = 4;

/// Below this version (3.1), a broker may create a named internal topic, whatever the request and its
/// settings say.
const CREATES_NO_INTERNAL_TOPIC: i16 = 12;

/// Below this version (2.4) brokers report stale leader epochs during a reassignment (KAFKA-9212).
const RELIABLE_EPOCHS: i16 = 9;

/// A request of this version that covers `topics`, or all for `None`. It asks for all topics where naming one
/// could create it, or bring back a deleted one.
pub(crate) fn metadata_request(version: i16, topics: Option<&Topics>) -> MetadataRequest {
    let is_safe = |topic: &Arc<str>| {
        let is_internal = INTERNAL_TOPICS.contains(&&**topic);
        version >= if is_internal { CREATES_NO_INTERNAL_TOPIC } else { CREATES_NO_TOPIC }
    };

    let named = topics.filter(|topics| topics.iter().all(is_safe));
    MetadataRequest { topics: named.map(|topics| topics.iter().cloned().collect()) }
}

/// Names what all topics of a response lack: topic ids, leader epochs or both. They are the evidence by which
/// a partition's new owner detects a recreated topic or a truncated log.
///
/// Only the response can tell, because brokers that are merely compatible with Kafka have no Kafka version.
/// Topics without any leader do not count.
fn missing_evidence(response: &MetadataResponse) -> Option<&'static str> {
    let led_topics = || {
        response
            .topics
            .iter()
            .filter(|topic| topic.partitions.iter().any(|partition| partition.leader.is_some()))
    };
    led_topics().next()?;

    let has_ids = led_topics().any(|topic| topic.id.is_some());
    let has_epochs =
        led_topics().flat_map(|topic| &topic.partitions).any(|partition| partition.leader_epoch.is_some());
    match (has_ids, has_epochs) {
        (true, true) => None,
        (true, false) => Some("leader epochs"),
        (false, true) => Some("topic ids"),
        (false, false) => Some("topic ids and leader epochs"),
    }
}

impl Connection {
    /// Requests the metadata of `topics`, or of all for `None`. The response may cover more.
    ///
    /// # Errors
    /// Also fails if the response lists no brokers: its sender has not heard from its controller, and knows
    /// no topics.
    pub(crate) async fn metadata(
        &mut self,
        topics: Option<&Topics>,
    ) -> Result<MetadataResponse, ConnectionError> {
        let version = self.version_of::<MetadataRequest>()?;
        let request = metadata_request(version, topics);
        let mut response = self.call(&request).await?;
        self.check_cluster(&response)?;

        let brokers = BrokerAddress::listed(&response);
        if brokers.is_empty() {
            return Err(ConnectionError::new(self.address(), ConnectionProblem::NoMetadata));
        }
        *lock(&self.cluster.reported) = brokers;

        if version < RELIABLE_EPOCHS {
            for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                partition.leader_epoch = None;
            }
        }

        self.log_missing_evidence(&response);
        Ok(response)
    }

    /// Logs once per cluster that its metadata lacks topic ids or leader epochs.
    fn log_missing_evidence(&self, response: &MetadataResponse) {
        let Some(lacks) = missing_evidence(response) else { return };

        let has_logged = self.cluster.has_logged_lack.swap(true, Relaxed);
        if !has_logged {
            tracing::info!(
                broker = self.address(),
                lacks,
                "the broker's metadata lacks evidence, so a new owner can miss a recreated topic or a \
                 truncated log"
            );
        }
    }

    /// Returns the coordinator that this broker names for `key`. The inner error is the broker's error code,
    /// and the outer one a failure of the connection.
    async fn coordinator(
        &mut self,
        key: &CoordinatorKey,
    ) -> Result<Result<BrokerAddress, ErrorCode>, ConnectionError> {
        let has_only_version_0 = self.version_of::<CoordinatorKey>().is_err();
        let found = match key {
            CoordinatorKey::Group(group) if has_only_version_0 => {
                self.call(&FindCoordinatorRequest { group: Arc::clone(group) }).await?
            }
            _ => self.call(key).await?,
        };

        if !found.error.is_ok() {
            return Ok(Err(found.error));
        }

        let broker = BrokerAddress::advertised(found.id, &found.host, found.port);
        Ok(broker.ok_or(ErrorCode::CoordinatorNotAvailable))
    }
}

impl ClusterClient {
    /// Requests the metadata of `topics`, or of all for `None`, from any broker.
    pub(crate) async fn metadata(&self, topics: Option<&Topics>) -> Result<MetadataResponse, Unanswered> {
        let request = |mut connection: Connection| async move { connection.metadata(topics).await };
        let (_, response) = self.ask_any(self.candidates(), request).erased().await?;
        Ok(response)
    }

    /// Looks up the leaders of `topics` and caches them. The brokers in `suspects` are asked last.
    ///
    /// The answer is one broker's, and may name a deposed leader. For the end of a log, use
    /// [`Self::confirmed_leaders`].
    pub(crate) async fn leaders(
        self,
        topics: Topics,
        suspects: BTreeSet<i32>,
    ) -> Result<Arc<Leaders>, String> {
        let leaders = self.ask_any_for_leaders(Some(&topics), &suspects).await?;
        Ok(self.cluster.keep_leaders(topics, leaders))
    }

    /// Asks any broker for the leaders of `topics`, or of all for `None`.
    ///
    /// Kafka 0.8 lists no brokers until the cluster has a topic. If one responds like that and no other
    /// broker gives a usable response, the result has no topics and no brokers. A 0.8 broker that has only
    /// just started looks the same.
    pub(super) async fn ask_any_for_leaders(
        &self,
        topics: Option<&Topics>,
        suspects: &BTreeSet<i32>,
    ) -> Result<Leaders, String> {
        let mut brokers = self.candidates();
        brokers.shared_sort_by_key(|broker| suspects.contains(&broker.id));

        // This is the first Kafka 0.8 broker that has listed no brokers.
        let empty_0_8_broker = &OnceLock::new();
        let request = |mut connection: Connection| async move {
            let is_old = connection.version_of::<MetadataRequest>()? == 0;
            let response = connection.metadata(topics).await;
            if is_old && let Err(ConnectionError { problem: ConnectionProblem::NoMetadata, .. }) = &response {
                empty_0_8_broker.get_or_init(|| connection.broker.clone());
            }
            response
        };

        let (source, response) = match self.ask_any(brokers, request).erased().await {
            Ok(answer) => answer,
            Err(errors) => {
                let source = empty_0_8_broker.get().ok_or(errors)?;
                return Ok(Leaders::none(source.clone()));
            }
        };

        // The next lookup goes to another broker, because the need for it may mean that this answer was
        // stale.
        self.rotate();
        Ok(Leaders::new(source, response))
    }

    /// The coordinator of `key`, which is looked up unless it is known. All actors of a member get the same
    /// broker and address until one calls [`forget_coordinator`](super::Cluster::forget_coordinator).
    pub(crate) async fn coordinator(&self, key: &CoordinatorKey) -> Result<BrokerAddress, Unanswered> {
        if let Some(Coordinator::Current(broker)) = lock(&self.cluster.coordinators).get(key) {
            return Ok(broker.clone());
        }

        let found = self.find_coordinator(key).await?;

        let mut known = lock(&self.cluster.coordinators);
        // Another actor may have been quicker.
        if let Some(Coordinator::Current(broker)) = known.get(key) {
            return Ok(broker.clone());
        }
        known.insert(key.clone(), Coordinator::Current(found.clone()));
        Ok(found)
    }

    /// Asks the brokers for the coordinator of `key`. The next lookup begins at another broker.
    ///
    /// # Errors
    /// If a broker returns an error code, that is the only error, as [`Unanswered::refusal`] shows.
    pub(crate) async fn find_coordinator(&self, key: &CoordinatorKey) -> Result<BrokerAddress, Unanswered> {
        let last_id = lock(&self.cluster.coordinators).get(key).map(|known| match known {
            Coordinator::Current(BrokerAddress { id, .. }) | Coordinator::Former(id) => *id,
        });
        let mut brokers = self.candidates();
        // An isolated former coordinator keeps naming itself, and a bootstrap server may be an alias of it.
        // So the other brokers are asked first, then the last coordinator, and then the bootstrap servers.
        brokers.shared_sort_by_key(|broker| {
            let may_be_alias = last_id.is_some() && broker.is_bootstrap_server();
            let is_last_coordinator = Some(broker.id) == last_id;
            (may_be_alias, is_last_coordinator)
        });

        let request = |mut connection: Connection| async move { connection.coordinator(key).await };
        let wait_before_next_broker = SHORT_WAIT * 2;
        let (source, found) = self.race(brokers, wait_before_next_broker, request).erased().await?;
        self.rotate();

        found.map_err(|error| {
            let problem = ConnectionProblem::Refused { api: ApiKey::FindCoordinator, error };
            Unanswered(vec![ConnectionError::new(&source.address().to_string(), problem)])
        })
    }
}

impl Unanswered {
    /// The address and error code of the broker that refused a coordinator lookup.
    pub(crate) fn refusal(&self) -> Option<(&str, ErrorCode)> {
        match self.0.as_slice() {
            [ConnectionError { address, problem: ConnectionProblem::Refused { error, .. }, .. }] => {
                Some((address, *error))
            }
            _ => None,
        }
    }
}
