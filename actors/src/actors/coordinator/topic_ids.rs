//! Tells a recreated topic from a broker that has missed a recreation. Either shows as another topic id.
//!
//! A member reads the topic with id B at offset 50. The only broker that responds for a while still reports
//! the deleted topic's id A. If that counted as a recreation, and the return of B as another, the member
//! would read B from 0 again.
//!
//! | The reported id | Counts once |
//! |---|---|
//! | Is new to the member and its group | A leader serves it |
//! | Has been superseded before | A leader serves it, no broker that responds reports another, and a minute has passed |
//!
//! Until then the id is *disputed*. Running partitions keep their positions, and no further partition of the
//! topic starts.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::start::{Stamp, TopicIdentity};
use kafka_troupe_proto::health::GRACE;
use kafka_troupe_proto::kafka::error_code::ErrorCode;
use kafka_troupe_proto::kafka::fetch::{
    FetchByIdRequest, FetchPartition, FetchRequest, FetchTopic, NO_SESSION_EPOCH, TopicIds,
};
use kafka_troupe_proto::kafka::metadata::TopicId;
use tokio::time::{Instant, timeout};

use super::{CoordinatorParts, Core};
use crate::clients::broker_connection::ConnectionError;
use crate::clients::brokers::{BrokerAddress, ClusterClient, Connection, Topics};
use crate::data::registry::NO_EPOCH;
use crate::services::topic_metadata::{Confirmed, Outdated};

/// How long a superseded id must last before it can count again. The broker that knows better may only be
/// restarting.
const RETURN_DELAY: Duration = Duration::from_secs(60);
/// The time for a broker to respond. A rebalance waits for this.
const BROKER_TIMEOUT: Duration = Duration::from_secs(3);
/// The limits of the time between two checks of a disputed id.
const SHORTEST_RECHECK: Duration = Duration::from_millis(250);
const LONGEST_RECHECK: Duration = Duration::from_secs(10);

/// A topic id that the brokers report, and that does not count yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Dispute {
    pub(super) id: TopicId,
    /// Whether the member or its group has seen the id superseded.
    pub(super) has_returned: bool,
    pub(super) since: Instant,
}

impl Dispute {
    pub(super) fn describe(&self, topic: &str) -> String {
        let what = if self.has_returned { "an outdated id of" } else { "an id that no leader serves for" };
        format!(
            "a broker reports {what} topic {topic}, which is on hold until a leader and the other brokers \
             confirm an id; start the brokers that are down, or restart the one whose metadata is stale"
        )
    }

    /// The time until the next check. A topic that was just created soon has its leaders, so the first checks
    /// are quick.
    pub(super) fn recheck_in(&self) -> Duration {
        self.since.elapsed().clamp(SHORTEST_RECHECK, LONGEST_RECHECK)
    }
}

/// A topic id that one broker has reported, and the brokers that can confirm it.
pub(super) struct ReportedId<'a> {
    pub(super) client: &'a ClusterClient,
    pub(super) brokers: &'a [BrokerAddress],
    pub(super) topic: &'a Arc<str>,
    pub(super) partitions: &'a [i32],
    pub(super) id: TopicId,
    /// Since when the id has been reported.
    pub(super) since: Instant,
}

/// What one broker says of a topic id.
#[derive(Default)]
struct Opinion {
    /// It has a partition of that topic.
    serves: bool,
    /// Its metadata has another id, or lacks the topic.
    differs: bool,
}

impl ReportedId<'_> {
    /// Checks an id that differs from the current one. Returns its dispute unless it counts.
    pub(super) async fn confirm(&self, has_returned: bool) -> Result<(), Dispute> {
        let is_confirmed = if has_returned {
            self.since.elapsed() >= RETURN_DELAY && self.is_served_and_agreed().await
        } else {
            self.is_served().await
        };

        if is_confirmed { Ok(()) } else { Err(Dispute { id: self.id, has_returned, since: self.since }) }
    }

    async fn is_served(&self) -> bool {
        self.opinions().any(|opinion| std::future::ready(opinion.serves)).await
    }

    async fn is_served_and_agreed(&self) -> bool {
        let opinions: Vec<Opinion> = self.opinions().collect().await;
        opinions.iter().any(|opinion| opinion.serves) && !opinions.iter().any(|opinion| opinion.differs)
    }

    /// Asks all brokers at once. One that does not respond neither serves the id nor differs.
    fn opinions(&self) -> FuturesUnordered<impl Future<Output = Opinion>> {
        let opinion_of = |broker| async move {
            let asked = self.client.ask(broker, |connection| self.ask(connection, broker));
            match timeout(BROKER_TIMEOUT, asked).await {
                Ok(Ok(opinion)) => opinion,
                Ok(Err(_)) | Err(_) => Opinion::default(),
            }
        };
        self.brokers.iter().map(opinion_of).collect()
    }

    async fn ask(
        &self,
        mut connection: Connection,
        broker: &BrokerAddress,
    ) -> Result<Opinion, ConnectionError> {
        let topics = Topics::from([Arc::clone(self.topic)]);
        let metadata = connection.metadata(Some(&topics)).await?;
        let topic = metadata.topics.iter().find(|topic| topic.id == Some(self.id));

        let serves = if connection.version_of::<FetchByIdRequest<'_>>().is_ok() {
            self.can_fetch(&mut connection).await?
        } else {
            // Before Kafka 3.1, only its own metadata shows which topic a leader has.
            topic.is_some_and(|topic| {
                topic.partitions.iter().any(|partition| partition.leader == Some(broker.id))
            })
        };
        Ok(Opinion { serves, differs: topic.is_none() })
    }

    /// Fetches by the id, at an offset that no log has, so that no record is sent.
    async fn can_fetch(&self, connection: &mut Connection) -> Result<bool, ConnectionError> {
        let beyond_end = |&partition: &i32| FetchPartition {
            partition,
            leader_epoch: NO_EPOCH,
            offset: i64::MAX,
            max_bytes: 1,
        };
        let partitions = self.partitions.iter().map(beyond_end).collect();
        let request = FetchRequest {
            max_wait_ms: 0,
            min_bytes: 0,
            max_bytes: 1,
            read_committed: false,
            session_id: 0,
            session_epoch: NO_SESSION_EPOCH,
            topics: vec![FetchTopic { topic: Arc::clone(self.topic), partitions }],
            forgotten: Vec::new(),
            rack: "".into(),
        };

        let ids = TopicIds::of([(self.topic, Some(self.id))]).map(Arc::new);
        let answer = connection.fetch_by_id(&request, ids.as_ref()).await?;

        // A broker checks the ACL only after it has found the id. A ZooKeeper group also follows topics that
        // only its other members may read.
        Ok(answer.partitions.iter().any(|(_, partition)| {
            matches!(
                partition.error,
                ErrorCode::None | ErrorCode::OffsetOutOfRange | ErrorCode::TopicAuthorizationFailed
            )
        }))
    }
}

/// Fails if a partition's `stored` stamp has another topic id than the `current` one, and no leader serves
/// the latter.
///
/// A member that has just started knows no earlier id. If its first broker is stale, only the stamp shows
/// that.
pub(super) async fn confirm_against_stamp(
    parts: &CoordinatorParts,
    partition: &TopicPartition,
    current: Stamp,
    stored: Option<Stamp>,
) -> Result<(), String> {
    let Some(TopicIdentity::Id(id)) = current.topic else { return Ok(()) };
    let stored = stored.filter(|stored| stored.cluster == current.cluster);
    if !matches!(stored.and_then(|stored| stored.topic), Some(TopicIdentity::Id(other)) if other != id) {
        return Ok(());
    }

    // A bootstrap address has a negative id.
    let mut brokers = parts.client.candidates();
    brokers.retain(|broker| broker.id >= 0);

    let topic = &partition.topic;
    let reported = ReportedId {
        client: &parts.client,
        brokers: &brokers,
        topic,
        partitions: &[partition.partition],
        id,
        since: Instant::now(),
    };

    let has_returned = false;
    if let Err(dispute) = reported.confirm(has_returned).await {
        parts.metadata.do_send(Outdated { topic: Arc::clone(topic), id });
        return Err(dispute.describe(topic));
    }

    parts.metadata.do_send(Confirmed { topic: Arc::clone(topic), id });
    Ok(())
}

impl Core {
    /// Describes a topic whose id has been disputed for longer than a new topic needs to get its leaders.
    pub(super) fn lasting_dispute(&self) -> Option<String> {
        self.topics.iter().find_map(|(name, topic)| {
            let dispute = topic.dispute.filter(|dispute| dispute.since.elapsed() >= GRACE)?;
            Some(dispute.describe(name))
        })
    }
}
