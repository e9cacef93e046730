//! Creates, grows, deletes and describes topics.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use kafka_troupe_proto::collections::SharedSort;
use kafka_troupe_proto::kafka::create_partitions::CreatePartitionsRequest;
use kafka_troupe_proto::kafka::create_topics::{CreateTopicsRequest, DEFAULTS_FROM, NewTopic};
use kafka_troupe_proto::kafka::delete_topics::DeleteTopicsRequest;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::frame::Request;
use kafka_troupe_proto::kafka::metadata::{Partition, Topic};

use super::kafka::AttemptError;
use super::{AdminError, KafkaAdmin};
use crate::base::tasks;
use crate::clients::brokers::{Acl, BrokerAddress, Connection, Topics};

/// The replication factor if the brokers are too old to apply their own default. A smaller cluster gets one
/// replica per broker.
const USUAL_REPLICAS: usize = 3;

/// The leader and the replicas of one partition, from [`KafkaAdmin::describe_topic`]. Each is a broker's id,
/// as in [`KafkaAdmin::brokers`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionDescription {
    /// The partition's number.
    pub partition: i32,
    /// The leader; `None` while the partition has none.
    pub leader: Option<i32>,
    /// All replicas, with the preferred leader first.
    pub replicas: Vec<i32>,
    /// The replicas that are in sync with the leader.
    pub in_sync_replicas: Vec<i32>,
}

#[doc(hidden)]
impl From<Partition> for PartitionDescription {
    fn from(Partition { partition, leader, replicas, isr, .. }: Partition) -> Self {
        Self { partition, leader, replicas, in_sync_replicas: isr }
    }
}

/// A change of a topic, which may need several attempts.
struct Change {
    /// The ACL that the change needs, with its resource.
    acl: &'static str,
    /// An attempt has had no clear response, so a later one may find the change already made.
    may_be_applied: AtomicBool,
}

impl Change {
    fn needing(acl: &'static str) -> Self {
        Self { acl, may_be_applied: AtomicBool::new(false) }
    }

    fn may_be_applied(&self) -> bool {
        self.may_be_applied.load(Relaxed)
    }

    /// Sends the request, and notes that the change may have been applied if no response arrives.
    async fn send<R: Request>(
        &self,
        controller: &mut Connection,
        request: &R,
    ) -> Result<R::Response, AttemptError> {
        let response = controller.call(request).await;
        self.may_be_applied.fetch_or(response.is_err(), Relaxed);
        Ok(response?)
    }

    /// Classifies the controller's error.
    fn refused(&self, error: ErrorCode, message: Option<Arc<str>>) -> AttemptError {
        self.may_be_applied.fetch_or(error == ErrorCode::RequestTimedOut, Relaxed);

        let mut why = error.to_string();
        if let Some(message) = message.filter(|message| !message.is_empty()) {
            why += &format!(" ({message})");
        }
        if matches!(error, ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed) {
            why += &format!("; grant {} to this client's principal", self.acl);
        }

        match error {
            // Old brokers report an invalid value of a setting as an unknown error.
            ErrorCode::UnknownServerError | ErrorCode::UnknownTopicOrPartition => {
                AttemptError::Permanent(why)
            }
            _ => AttemptError::refused(error, why),
        }
    }
}

impl KafkaAdmin {
    /// Returns the leader and the replicas of each partition of a topic, in the order of their numbers.
    ///
    /// # Errors
    /// [`AdminError::Refused`] if the topic does not exist or is denied; [`AdminError::TimedOut`] if no
    /// broker responds.
    pub async fn describe_topic(&self, name: &str) -> Result<Vec<PartitionDescription>, AdminError> {
        let topic = self.retry(format!("topic {name}"), || self.existing_topic(name)).await?;

        let mut partitions: Vec<_> = topic.partitions.into_iter().map(PartitionDescription::from).collect();
        partitions.shared_sort_by_key(|description| description.partition);
        Ok(partitions)
    }

    /// Creates a topic, and waits until its partitions have leaders if the client may describe it. Returns
    /// `false`, and changes nothing, if the topic exists already.
    ///
    /// ```no_run
    /// use kafka_troupe::admin::{AdminError, KafkaAdmin, NewTopic};
    /// # async fn run(admin: KafkaAdmin) -> Result<(), AdminError> {
    /// admin.create_topic(&NewTopic::new("prices").partitions(6).config("cleanup.policy", "compact")).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`AdminError::Refused`] for an invalid setting or a missing ACL; [`AdminError::Unsupported`] before
    /// Kafka 0.10.1. After [`AdminError::TimedOut`] the topic may exist.
    pub async fn create_topic(&self, topic: &NewTopic) -> Result<bool, AdminError> {
        let change = Change::needing("Create on the cluster or, from Kafka 2.0, on the topic");
        let what = format!("cannot create topic {}", topic.name);
        let is_new = self.retry(what, || self.try_create(topic.clone(), &change)).await?;

        // A failure to wait is ignored: the topic exists in any case, and the ACL Create does not imply
        // Describe.
        let _ = self.topic_when_ready(&topic.name).await;
        Ok(is_new)
    }

    /// Grows a topic to `total` partitions, and waits until they have leaders. A topic that has that many is
    /// not changed.
    ///
    /// New records of a key can then go to another partition than its earlier ones, and be handled before
    /// those.
    ///
    /// # Errors
    /// [`AdminError::Refused`] if the topic does not exist or has more partitions, or for a missing ACL;
    /// [`AdminError::Unsupported`] before Kafka 1.0. After [`AdminError::TimedOut`] the topic may have grown.
    pub async fn create_partitions(&self, name: &str, total: i32) -> Result<(), AdminError> {
        let change = Change::needing("Alter on the topic");
        let what = format!("cannot grow topic {name} to {total} partitions");
        self.retry(what, || self.try_grow(name, total, &change)).await?;

        self.topic_when_led(name, usize::try_from(total).unwrap_or(0)).await.map(drop)
    }

    /// Deletes a topic with all its records, and waits until the brokers no longer list it. Returns `false`
    /// if there is no such topic.
    ///
    /// # Errors
    /// [`AdminError::Refused`] for a missing ACL or with `delete.topic.enable=false`;
    /// [`AdminError::Unsupported`] before Kafka 0.10.1. After [`AdminError::TimedOut`] the topic may be
    /// deleted.
    pub async fn delete_topic(&self, name: &str) -> Result<bool, AdminError> {
        let change = Change::needing("Delete on the topic");
        let what = format!("cannot delete topic {name}");
        let has_existed = self.retry(&what, || self.try_delete(name, &change)).await?;

        self.retry(&what, async || {
            let views = self.views_of_brokers(name).await;
            if views.into_iter().flatten().any(|topic| topic.error == ErrorCode::None) {
                return Err(AttemptError::Retriable(
                    "a broker still lists it; check delete.topic.enable".to_owned(),
                ));
            }
            Ok(has_existed)
        })
        .await
    }

    /// The metadata of all topics that the client may describe.
    #[doc(hidden)]
    pub async fn topic_metadata(&self) -> Result<Vec<Topic>, AdminError> {
        self.retry("topics", async || Ok(self.client.metadata(None).await?.topics)).await
    }

    /// Waits until every broker that responds reports a leader for each partition of a new topic.
    #[doc(hidden)]
    pub async fn topic_when_ready(&self, name: &Arc<str>) -> Result<Topic, AdminError> {
        self.topic_when_led(name, 1).await
    }

    /// One attempt. Returns whether the topic is new. An existing topic counts as new if an earlier attempt
    /// may have created it.
    async fn try_create(&self, mut topic: NewTopic, change: &Change) -> Result<bool, AttemptError> {
        let mut controller = self.controller::<CreateTopicsRequest>().await?;
        if controller.version_of::<CreateTopicsRequest>()? < DEFAULTS_FROM {
            // Bootstrap addresses have negative ids, and do not count as brokers.
            let brokers = self.brokers().iter().filter(|broker| broker.id >= 0).count();
            topic.partitions.get_or_insert(1);
            topic.replication_factor.get_or_insert(brokers.min(USUAL_REPLICAS) as i16);
        }

        let request = CreateTopicsRequest { topic, timeout_ms: self.controller_timeout_ms() };
        let (error, message) = only_result(change.send(&mut controller, &request).await?.results)?;
        match error {
            ErrorCode::None => Ok(true),
            ErrorCode::TopicAlreadyExists => Ok(change.may_be_applied()),
            _ => Err(change.refused(error, message)),
        }
    }

    async fn try_grow(&self, name: &str, total: i32, change: &Change) -> Result<(), AttemptError> {
        let mut controller = self.controller::<CreatePartitionsRequest>().await?;

        let timeout_ms = self.controller_timeout_ms();
        let request = CreatePartitionsRequest { topic: name.into(), count: total, timeout_ms };
        let (error, message) = only_result(change.send(&mut controller, &request).await?.results)?;
        if error == ErrorCode::None {
            return Ok(());
        }

        // The brokers give this error if the topic already has `total` partitions, which is a success, or
        // more. If the metadata shows fewer than `total`, it has not caught up yet.
        if error == ErrorCode::InvalidPartitions {
            let count = self.existing_topic(name).await?.partitions.len();
            if usize::try_from(total).is_ok_and(|total| count <= total) {
                return Ok(());
            }
        }
        Err(change.refused(error, message))
    }

    /// One attempt. Returns whether the topic existed. A missing topic counts as deleted if an earlier
    /// attempt may have deleted it.
    async fn try_delete(&self, name: &str, change: &Change) -> Result<bool, AttemptError> {
        let mut controller = self.controller::<DeleteTopicsRequest>().await?;

        let request = DeleteTopicsRequest { topic: name.into(), timeout_ms: self.controller_timeout_ms() };
        match only_result(change.send(&mut controller, &request).await?.results)? {
            ErrorCode::None => Ok(true),
            ErrorCode::UnknownTopicOrPartition => Ok(change.may_be_applied()),
            error => Err(change.refused(error, None)),
        }
    }

    /// Connects to the broker that the metadata names as the controller. Fails if the brokers do not support
    /// requests of type `R`.
    async fn controller<R: Request>(&self) -> Result<Connection, AttemptError> {
        // The version is checked first, because brokers that are too old name no controller either.
        let any = self.client.ask_any(self.client.candidates(), |connection| async move { Ok(connection) });
        any.await?.1.version_of::<R>()?;

        let metadata = self.client.metadata(Some(&Topics::new())).await?;
        let brokers = BrokerAddress::listed(&metadata);
        let Some(controller) = brokers.iter().find(|broker| broker.id == metadata.controller_id) else {
            return Err(AttemptError::Retriable("the cluster has no controller".to_owned()));
        };
        Ok(self.client.connect_checked(controller).await?)
    }

    /// How long the controller may wait for a change. The rest of the call's time remains for a retry.
    fn controller_timeout_ms(&self) -> i32 {
        i32::try_from((self.limit / 2).as_millis()).unwrap_or(i32::MAX)
    }

    async fn existing_topic(&self, name: &str) -> Result<Topic, AttemptError> {
        let metadata = self.client.metadata(Some(&Topics::from([name.into()]))).await?;
        let found = metadata.topics.into_iter().find(|topic| *topic.name == *name);

        let Some(topic) = found.filter(|topic| topic.error != ErrorCode::UnknownTopicOrPartition) else {
            return Err(AttemptError::Permanent("there is no such topic".to_owned()));
        };
        topic.error.ok().map_err(|error| AttemptError::needing(Acl::Describe, name, error))?;
        Ok(topic)
    }

    /// Waits until every broker that responds reports at least `partitions` partitions, each with a leader.
    async fn topic_when_led(&self, name: &str, partitions: usize) -> Result<Topic, AdminError> {
        self.retry(format!("topic {name}"), async || {
            // This error remains if no broker responds.
            let mut ready = Err(ErrorCode::BrokerNotAvailable.into());

            for view in self.views_of_brokers(name).await {
                let topic = view.ok_or(ErrorCode::UnknownTopicOrPartition)?;
                topic.error.ok().map_err(|error| AttemptError::needing(Acl::Describe, name, error))?;

                let lacks_leader = topic.partitions.iter().any(|partition| partition.leader.is_none());
                if lacks_leader || topic.partitions.len() < partitions {
                    return Err(ErrorCode::LeaderNotAvailable.into());
                }
                ready = Ok(topic);
            }
            ready
        })
        .await
    }

    /// The metadata of a topic at each broker that responds; `None` where the response omits it.
    async fn views_of_brokers(&self, name: &str) -> Vec<Option<Topic>> {
        let names = &Topics::from([name.into()]);
        let mut requests = Vec::new();
        for broker in self.brokers().into_iter().filter(|broker| broker.id >= 0) {
            requests
                .push(async move { self.client.connect_checked(&broker).await?.metadata(Some(names)).await });
        }

        let responses = tasks::join_all(requests).await.into_iter().flatten();
        responses.map(|response| response.topics.into_iter().find(|topic| *topic.name == *name)).collect()
    }
}

/// The result for the only topic of a request.
fn only_result<T>(mut results: Vec<T>) -> Result<T, AttemptError> {
    results.pop().ok_or_else(|| AttemptError::Permanent("the topic is missing from the response".to_owned()))
}
