//! [`KafkaAdmin`]: connecting, topics, coordinators and the time limit of a call.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use kafka_troupe_proto::config::{ConsumerConfig, ConsumerConfigBuilder, IsolationLevel, ServerAddress};
use kafka_troupe_proto::kafka::error_code::{Disposition, ErrorCode};
use kafka_troupe_proto::kafka::find_coordinator::CoordinatorKey;
use kafka_troupe_proto::kafka::offsets_topic::OFFSETS_TOPIC;
use tokio::time::{Instant, sleep, timeout_at};

use super::AdminError;
use crate::base::tasks::{Erase as _, with_runtime};
use crate::clients::broker_connection::{ConnectOptions, ConnectionError, ConnectionProblem};
use crate::clients::brokers::{
    Acl, BrokerAddress, Cluster, ClusterClient, Connection, Topics, Unanswered, check_security,
};
use crate::clients::zookeeper::ZooKeeperAsync;
use crate::data::record::ReadOptions;
use crate::services::admin::zookeeper::seeds::registered_brokers;
use crate::services::topic_metadata::{KnownTopic, MetadataSnapshot};

/// A client for topics, log offsets, groups and committed offsets on Kafka brokers.
///
/// Clones share their connections. Each call retries transient errors (a leader or coordinator that moves,
/// loads or restarts) until the [timeout](Self::with_timeout). Only [`create_topic`](Self::create_topic)
/// creates a topic, except that [`commit`](Self::commit) and [`coordinator_of`](Self::coordinator_of) make
/// the brokers create `__consumer_offsets`.
#[derive(Clone, Debug)]
pub struct KafkaAdmin {
    pub(super) client: ClusterClient,
    /// The timeout of each call, including its retries.
    pub(super) limit: Duration,
    /// Disables retries.
    pub(super) once: bool,
    /// The isolation level, if the application has chosen one.
    pub(super) isolation: Option<IsolationLevel>,
    /// How [`read_topic`](Self::read_topic) checks and decompresses records.
    pub(super) read: ReadOptions,
    /// The offsets topic is assumed to exist.
    is_used: bool,
    /// Whether this client or a clone has seen the offsets topic.
    saw_offsets_topic: Arc<AtomicBool>,
}

/// How long metadata must stay without topics before the cluster counts as empty.
const EMPTY_METADATA_WAIT: Duration = Duration::from_secs(3);

/// Why an attempt failed.
pub(super) enum AttemptError {
    /// The call tries again until its timeout, unless retries are disabled.
    Retriable(String),
    /// The call ends with [`AdminError::Refused`].
    Permanent(String),
    /// The broker does not support the request.
    Unsupported(String),
    /// The group has members.
    Active,
    NoSuchGroup,
}

impl From<ConnectionError> for AttemptError {
    fn from(error: ConnectionError) -> Self {
        let why = error.to_string();
        match error.problem {
            ConnectionProblem::NoCommonVersion { .. } => Self::Unsupported(why),
            ConnectionProblem::Refused { error, .. } => Self::refused(error, why),
            ConnectionProblem::Security(_) => Self::Permanent(why),
            _ => Self::Retriable(why),
        }
    }
}

impl From<Unanswered> for AttemptError {
    fn from(errors: Unanswered) -> Self {
        Self::Retriable(errors.into())
    }
}

impl From<ErrorCode> for AttemptError {
    fn from(error: ErrorCode) -> Self {
        Self::refused(error, error)
    }
}

impl AttemptError {
    /// Classifies the error of a request that needs `acl` on the topic or group `name`.
    pub(super) fn needing(acl: Acl, name: &str, error: ErrorCode) -> Self {
        Self::refused(error, acl.explain(error, name))
    }

    /// Classifies a broker's error code. `why` is the message for it.
    pub(super) fn refused(error: ErrorCode, why: impl Display) -> Self {
        match (error, error.disposition()) {
            (ErrorCode::NonEmptyGroup | ErrorCode::GroupSubscribedToTopic, _) => Self::Active,
            (ErrorCode::GroupIdNotFound, _) => Self::NoSuchGroup,
            (_, Disposition::Fatal | Disposition::ResetOffset | Disposition::Rebalance) => {
                Self::Permanent(why.to_string())
            }
            _ => Self::Retriable(why.to_string()),
        }
    }
}

impl KafkaAdmin {
    /// Discovers the cluster from `servers` (`bootstrap.servers`), trying each server once.
    ///
    /// # Errors
    /// [`AdminError::Unreachable`] if no server responds; [`AdminError::Security`] for a wrong security
    /// setting.
    pub async fn connect(servers: Vec<ServerAddress>, options: ConnectOptions) -> Result<Self, AdminError> {
        let admin = Self::from_brokers(BrokerAddress::seeds(&servers), options).verified().await?;
        let Err(errors) = with_runtime(admin.client.metadata(Some(&Topics::new()))).await else {
            return Ok(admin);
        };

        // A broker that is starting will have the metadata soon.
        if errors.0.iter().any(|error| matches!(error.problem, ConnectionProblem::NoMetadata)) {
            return Ok(admin);
        }

        if admin.client.options.is_plain() {
            // The ports may require TLS or SASL.
            admin.check_security().await?;
        }
        Err(AdminError::Unreachable { why: errors.into() })
    }

    /// Connects with the `bootstrap.servers`, security settings and `isolation.level` of a consumer's
    /// configuration, which needs no `group.id`. Without `bootstrap.servers`, it uses the brokers that are
    /// registered at `zookeeper.connect`.
    ///
    /// # Errors
    /// [`AdminError::Refused`] if the configuration is invalid, and the errors of [`connect`](Self::connect).
    pub async fn from_config(config: ConsumerConfigBuilder) -> Result<Self, AdminError> {
        let invalid = |why: String| AdminError::Refused { what: "configuration".to_owned(), why };

        // The group's name is only the default of `client.id` here.
        let config = config.group_id("troupe-admin").build().map_err(|errors| invalid(errors.to_string()))?;
        for notice in config.unreported().iter().filter(|notice| notice.key() != "group.id") {
            tracing::warn!("{notice}");
        }

        let admin = Self::of_client(&config).await?;
        Ok(Self { isolation: config.chosen_isolation_level(), read: ReadOptions::from(&config), ..admin })
    }

    /// Connects to the brokers of a member or a producer with this configuration.
    ///
    /// # Errors
    /// Fails like [`connect`](Self::connect), or if the brokers cannot be read from ZooKeeper.
    #[doc(hidden)]
    pub async fn of_client(config: &ConsumerConfig) -> Result<Self, AdminError> {
        let mut servers = config.bootstrap_servers.addresses().to_vec();
        if servers.is_empty() {
            let registered = with_runtime(registered_brokers(config, &ZooKeeperAsync).erased()).await?;
            servers = registered.iter().map(BrokerAddress::address).collect();
        }

        Self::connect(servers, config.into()).await
    }

    /// Creates a client for known brokers, such as those registered in ZooKeeper, without connecting.
    pub fn from_brokers(brokers: Vec<BrokerAddress>, options: ConnectOptions) -> Self {
        Self::with(ClusterClient::new(&Cluster::with_seeds(brokers), options))
    }

    /// Creates a client that shares the brokers and connections of `client`.
    pub(crate) fn with(client: ClusterClient) -> Self {
        Self {
            limit: client.options.socket_timeout,
            client,
            once: false,
            isolation: None,
            read: ReadOptions::default(),
            is_used: false,
            saw_offsets_topic: Arc::default(),
        }
    }

    /// Tries the TLS and SASL settings, if there are any, so that a wrong one is not retried until the
    /// timeout.
    ///
    /// # Errors
    /// [`AdminError::Security`]. Brokers that are unreachable cause no error.
    pub async fn verified(self) -> Result<Self, AdminError> {
        if !self.client.options.is_plain() {
            self.check_security().await?;
        }
        Ok(self)
    }

    async fn check_security(&self) -> Result<(), AdminError> {
        let refused = |why| AdminError::Security { why };
        self.client.options.prepare().await.map_err(refused)?;
        with_runtime(check_security(&self.brokers(), &self.client.options)).await.map_err(refused)
    }

    /// Sets the timeout of each call, including retries. The default is the options' `socket.timeout.ms`
    /// (30 s).
    pub fn with_timeout(mut self, limit: Duration) -> Self {
        self.client.limit = limit;
        Self { limit, ..self }
    }

    /// Disables retries, for callers that poll.
    pub(crate) fn asking_once(self) -> Self {
        Self { once: true, ..self }
    }

    /// Skips the check that the offsets topic exists, for groups that are known to commit to Kafka.
    pub(crate) fn of_groups_in_kafka(self) -> Self {
        Self { is_used: true, ..self }
    }

    /// Sets whether a log ends at the last stable offset, where the first open transaction begins
    /// (`isolation.level=read_committed`), and whether readers omit aborted records. By default a log ends at
    /// the high watermark, and readers omit them.
    pub fn with_read_committed(self, read_committed: bool) -> Self {
        let level =
            if read_committed { IsolationLevel::ReadCommitted } else { IsolationLevel::ReadUncommitted };
        Self { isolation: Some(level), ..self }
    }

    /// Whether the application has chosen `read_committed`.
    pub(super) fn is_read_committed(&self) -> bool {
        self.isolation == Some(IsolationLevel::ReadCommitted)
    }

    /// Sets how this client's readers check and decompress records, for the `troupe` program.
    #[doc(hidden)]
    pub fn with_read_options(self, read: ReadOptions) -> Self {
        Self { read, ..self }
    }

    /// The brokers in the latest metadata, followed by the remaining bootstrap brokers.
    pub fn brokers(&self) -> Vec<BrokerAddress> {
        let mut brokers = self.client.cluster.brokers().concat();

        // A bootstrap broker whose id is unknown has a negative one, and is always kept.
        let mut seen_ids = BTreeSet::new();
        brokers.retain(|broker| broker.id < 0 || seen_ids.insert(broker.id));
        brokers
    }

    /// Whether an attempt that follows the backoff would begin before `deadline`.
    pub(super) fn has_time_to_retry(&self, deadline: Instant) -> bool {
        Instant::now() + self.client.options.backoff < deadline
    }

    /// Pauses after a failed attempt. The retry begins at the next broker, because the last one may be stale.
    pub(super) async fn back_off(&self) {
        sleep(self.client.options.backoff).await;
        self.client.rotate();
    }

    /// Lists all topics that the client may describe, including internal ones.
    ///
    /// # Errors
    /// [`AdminError::TimedOut`] if no broker responds or none has the cluster's metadata yet.
    pub async fn topics(&self) -> Result<BTreeMap<Arc<str>, KnownTopic>, AdminError> {
        let attempt = async || self.snapshot().await.map(|snapshot| snapshot.topics);
        self.retry("topics", attempt).await
    }

    /// Fetches metadata for all topics.
    pub(super) async fn snapshot(&self) -> Result<MetadataSnapshot, AttemptError> {
        Ok(MetadataSnapshot::of(None, self.client.metadata(None).await?))
    }

    /// Connects to the group's coordinator, or returns `None` if the group cannot have stored anything in
    /// Kafka. That check comes first because a coordinator lookup makes the brokers create the offsets topic.
    pub(super) async fn coordinator_if_any(&self, group: &str) -> Result<Option<Connection>, AttemptError> {
        let may_exist = self.is_used || self.may_have_group(group).await?;
        if !may_exist {
            return Ok(None);
        }

        self.coordinator(group).await.map(Some)
    }

    /// Fetches metadata, retrying for a while if it lists no topics. A broker that has just started reports
    /// none, so a group would seem to have no offsets, and a copy could overwrite them.
    async fn settled_snapshot(&self) -> Result<MetadataSnapshot, AttemptError> {
        let until = Instant::now() + EMPTY_METADATA_WAIT.min(self.limit / 3);
        loop {
            let snapshot = self.snapshot().await?;
            if !snapshot.topics.is_empty() || Instant::now() >= until {
                return Ok(snapshot);
            }
            sleep(self.client.options.backoff).await;
        }
    }

    /// Whether the group may exist on the brokers. The check does not make them create the offsets topic.
    async fn may_have_group(&self, group: &str) -> Result<bool, AttemptError> {
        let snapshot = self.settled_snapshot().await?;
        if snapshot.topics.contains_key(OFFSETS_TOPIC) {
            self.saw_offsets_topic.store(true, Relaxed);
            return Ok(true);
        }

        // A restarted broker can take longer to learn its topics than the wait above.
        if snapshot.topics.is_empty() && self.saw_offsets_topic.load(Relaxed) {
            return Ok(true);
        }

        // ACLs may hide the offsets topic but not the group, and a request that names the topic makes some
        // brokers create it. So each broker is asked for the group instead.
        for broker in &snapshot.brokers {
            match self.may_coordinate(broker, group).await {
                Ok(true) => return Ok(true),
                // Brokers of Kafka 0.8 cannot list groups, but have no ACLs either.
                Ok(false) | Err(AttemptError::Unsupported(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(false)
    }

    /// Looks up the group's coordinator and connects to it.
    pub(super) async fn coordinator(&self, group: &str) -> Result<Connection, AttemptError> {
        let broker = self.find_coordinator(group).await?;
        Ok(self.client.connect_checked(&broker).await?)
    }

    /// The broker that coordinates a group. The request makes brokers create `__consumer_offsets` if it is
    /// missing.
    ///
    /// # Errors
    /// [`AdminError::TimedOut`] without a coordinator; [`AdminError::Refused`] if access to the group is
    /// denied.
    pub async fn coordinator_of(&self, group: &str) -> Result<BrokerAddress, AdminError> {
        let what = format!("coordinator of group {group:?}");
        self.retry_for_group(what, group, || self.find_coordinator(group)).await
    }

    async fn find_coordinator(&self, group: &str) -> Result<BrokerAddress, AttemptError> {
        let found = self.client.find_coordinator(&CoordinatorKey::Group(group.into())).await;
        found.map_err(|mut errors| match errors.refusal() {
            Some((_, error @ ErrorCode::GroupAuthorizationFailed)) => {
                AttemptError::needing(Acl::Describe, group, error)
            }
            Some(_) => errors.0.remove(0).into(),
            None => AttemptError::Retriable(format!("no coordinator: {}", String::from(errors))),
        })
    }

    /// Retries `attempt` until it succeeds, fails permanently or times out.
    ///
    /// `attempt` is not an `AsyncFn`, because the compiler cannot prove that the future of such a closure is
    /// `Send`.
    pub(super) async fn retry<T, F: Future<Output = Result<T, AttemptError>>>(
        &self,
        what: impl Display,
        attempt: impl Fn() -> F,
    ) -> Result<T, AdminError> {
        self.retry_for_group(what, "", attempt).await
    }

    /// Like [`Self::retry`], with the `group` to name in errors.
    pub(super) async fn retry_for_group<T, F: Future<Output = Result<T, AttemptError>>>(
        &self,
        what: impl Display,
        group: &str,
        attempt: impl Fn() -> F,
    ) -> Result<T, AdminError> {
        with_runtime(self.attempt_until_timeout(what, group, attempt)).await
    }

    async fn attempt_until_timeout<T, F: Future<Output = Result<T, AttemptError>>>(
        &self,
        what: impl Display,
        group: &str,
        attempt: impl Fn() -> F,
    ) -> Result<T, AdminError> {
        let limit = self.limit;
        let group = group.to_owned();
        let deadline = Instant::now() + limit;
        let mut last_error = "the brokers are not responding".to_owned();

        loop {
            let error = match timeout_at(deadline, attempt()).await {
                Ok(Ok(done)) => return Ok(done),
                Ok(Err(error)) => error,
                Err(_) => {
                    return Err(AdminError::TimedOut { what: what.to_string(), limit, why: last_error });
                }
            };

            let what = what.to_string();
            match error {
                AttemptError::Retriable(why) if self.once => return Err(AdminError::Refused { what, why }),
                AttemptError::Retriable(why) => last_error = why,
                AttemptError::Permanent(why) => return Err(AdminError::Refused { what, why }),
                AttemptError::Unsupported(why) => return Err(AdminError::Unsupported { what, why }),
                AttemptError::Active => return Err(AdminError::Active { group, members: Vec::new() }),
                AttemptError::NoSuchGroup => return Err(AdminError::NoSuchGroup { group }),
            }

            if !self.has_time_to_retry(deadline) {
                return Err(AdminError::TimedOut { what, limit, why: last_error });
            }
            self.back_off().await;
        }
    }
}
