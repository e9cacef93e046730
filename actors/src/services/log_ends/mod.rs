//! Lists the ends of a member's logs, for `caught_up`, jobs, tables, timers, questions and the lag.
//!
//! * An end never comes from a request that began before the call, because a record may have been written in
//!   between.
//! * Each leader has a request of its own, so a broker that hangs fails only its own partitions.
//! * The timers of all partitions of a topic share their requests, and so do the refreshes of the [`lag`].
//!   Any other caller has its own, so that it waits neither for a turn nor for a request that hangs.
//! * The leaders are looked up at two brokers, and after the call too, because a deposed leader lists an old
//!   end. Only the lag, which decides nothing, takes one broker's word.
//! * Empty fetches do not prove that a log has no further record. Only the fetch of [`gaps`] does.

mod gaps;
mod lag;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::group::start::TopicIdentity;
use kafka_troupe_proto::kafka::list_offsets::LATEST;
use kafka_troupe_proto::kafka::offset_for_leader_epoch::{EpochEnd, EpochPartition};
use tokio::time::Instant;

use crate::base::shared_request::SharedRequests;
use crate::base::supervise::Slot;
use crate::clients::brokers::each_leader::{NoAnswer, ask_each_leader};
use crate::clients::brokers::log_ends::offset_in;
use crate::clients::brokers::{BrokerAddress, ClusterClient, LeaderConnection, Leaders, Listed, Topics};
use crate::data::registry::TopicRegistry;
use crate::services::admin::KafkaAdmin;
use crate::services::topic_metadata::{PollNow, TopicMetadata};
pub(crate) use gaps::Tails;

/// The least time between two shared lookups of a topic, each of which is followed by one listing.
const SHARED_LOOKUP_SPACING: Duration = Duration::from_millis(250);

const NO_OFFSET_LISTED: &str = "the leader returned no offset";

/// A log's start and high watermark, or why they are unknown.
pub(crate) type Bounds = Result<Range<i64>, String>;

/// The log starts and the high watermarks that one leader has listed.
type ListedBounds = Arc<[Listed; 2]>;

/// Whether a caller shares its requests with others.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Requests {
    Own,
    /// They are shared by the callers for the same topic, and may begin a little later.
    #[cfg_attr(not(feature = "state"), allow(dead_code, reason = "only durable state has timers"))]
    Shared,
}

/// One member's source of the ends of its logs. Its calls run on the control thread, where they use the same
/// connections.
pub(crate) struct LogEnds {
    client: ClusterClient,
    registry: Arc<TopicRegistry>,
    metadata: Slot<TopicMetadata>,
    lookups: SharedRequests<Topics, Result<Arc<Leaders>, String>>,
    /// By topics and broker id.
    listings: SharedRequests<(Topics, i32), Result<ListedBounds, NoAnswer>>,
}

impl LogEnds {
    pub(crate) fn new(
        client: &ClusterClient,
        registry: Arc<TopicRegistry>,
        metadata: Slot<TopicMetadata>,
    ) -> Self {
        let lookups = SharedRequests::new(SHARED_LOOKUP_SPACING);
        let listings = SharedRequests::new(Duration::ZERO);
        Self { client: client.routine(), registry, metadata, lookups, listings }
    }

    /// The client, for the other requests of a caller that polls.
    pub(crate) fn client(&self) -> &ClusterClient {
        &self.client
    }

    /// Looks up the leaders of `topics`, which can then be asked about their logs.
    pub(crate) async fn logs_of(&self, topics: Topics, requests: Requests) -> Result<Logs<'_>, String> {
        let asked_at = Instant::now();
        let lookup = self.client.clone().confirmed_leaders(topics.clone());

        let leaders = match requests {
            Requests::Own => lookup.await?,
            Requests::Shared => self.lookups.of(topics.clone()).response(asked_at, lookup).await?,
        };
        Ok(Logs { service: self, topics, leaders, requests, asked_at })
    }

    /// The high watermark of one log, with retries until the deadline.
    pub(crate) async fn high_watermark(
        &self,
        key: &TopicPartition,
        deadline: Instant,
    ) -> Result<i64, String> {
        // A routine client would wait 2 s for a silent broker before it asks another for the leader.
        let client = ClusterClient::new(&self.client.cluster, self.client.options.clone());
        let admin = KafkaAdmin::with(client).with_timeout(deadline - Instant::now());

        let mut ends = admin.log_offsets(std::slice::from_ref(key), LATEST).await;
        ends.remove(key).transpose()?.flatten().ok_or_else(|| NO_OFFSET_LISTED.to_owned())
    }
}

/// The logs of some topics, whose leaders have been looked up.
pub(crate) struct Logs<'a> {
    service: &'a LogEnds,
    topics: Topics,
    leaders: Arc<Leaders>,
    requests: Requests,
    asked_at: Instant,
}

impl Logs<'_> {
    /// All partitions of a topic; none if it does not exist, or an ACL hides it.
    pub(crate) fn partitions_of(&self, topic: &Arc<str>) -> Vec<TopicPartition> {
        // either count can be stale
        let registered = self.service.registry.partition_count(topic).map_or(0, |count| count.get() as usize);
        let count = registered.max(self.leaders.partitions_of(topic)) as i32;

        Vec::from_iter((0..count).map(|number| TopicPartition::new(Arc::clone(topic), number)))
    }

    /// Whether the leaders rest on one broker's word, although the cluster has more.
    pub(crate) fn lack_second_answer(&self) -> bool {
        self.leaders.lacks_second_answer
    }

    /// The epoch of the leader that will be asked, if there is one and the brokers report epochs.
    pub(crate) fn leader_epoch(&self, key: &TopicPartition) -> Option<i32> {
        let (led, _) = self.leaders.broker_of(key).ok()?;
        led.epoch.filter(|_| !self.is_recreated(key))
    }

    /// Asks where leader epochs end. An answer is `None` if the leader cannot tell.
    pub(crate) async fn epoch_ends(
        &self,
        questions: &OrderedMap<TopicPartition, EpochPartition>,
    ) -> Vec<(TopicPartition, Result<Option<EpochEnd>, NoAnswer>)> {
        let ask = async |leader, keys: Vec<TopicPartition>| {
            let asked = Vec::from_iter(keys.iter().map(|key| (key.clone(), questions[key])));
            let request = |connection| async {
                LeaderConnection { connection, read_committed: false }.epoch_ends(&asked).await
            };
            Ok(self.service.client.ask(leader, request).await?)
        };

        let keys = Vec::from_iter(questions.keys().cloned());
        ask_each_leader(&self.leaders, keys, ask, |ends, key| Ok(ends.get(key).copied())).await
    }

    /// Asks for the start and the high watermark of each log, whatever the member's isolation level.
    pub(crate) async fn bounds(&self, keys: Vec<TopicPartition>) -> OrderedMap<TopicPartition, Bounds> {
        let (recreated, current): (Vec<_>, _) = keys.into_iter().partition(|key| self.is_recreated(key));
        if !recreated.is_empty() {
            self.service.metadata.do_send(PollNow);
        }

        let ask = |leader, keys| self.ask_for_bounds(leader, keys);
        let listed = ask_each_leader(&self.leaders, current, ask, bounds_in).await;

        let listed = listed.into_iter().map(|(key, bounds)| (key, bounds.map_err(|failure| failure.why)));
        let recreated = recreated.into_iter().map(|key| (key, Err("the topic was recreated".to_owned())));
        listed.chain(recreated).collect_tree()
    }

    /// Whether the claim's position is one of another topic with the same name.
    fn is_recreated(&self, key: &TopicPartition) -> bool {
        let claimed = self.service.registry.get(key).and_then(|claim| claim.evidence.stamp()?.topic);

        match (claimed, self.leaders.topic_id(&key.topic)) {
            (Some(TopicIdentity::Id(claimed)), Some(current)) => claimed != current,
            _ => false,
        }
    }

    async fn ask_for_bounds(
        &self,
        leader: &BrokerAddress,
        mut keys: Vec<TopicPartition>,
    ) -> Result<ListedBounds, NoAnswer> {
        let listing = async {
            if self.requests == Requests::Shared {
                keys.extend(self.other_claims_led_by(leader, &keys));
            }

            let requests = |connection| async {
                LeaderConnection { connection, read_committed: false }.bounds(&keys).await
            };
            Ok(Arc::new(self.service.client.ask(leader, requests).await?))
        };

        match self.requests {
            Requests::Own => listing.await,
            Requests::Shared => {
                let shared = self.service.listings.of((self.topics.clone(), leader.id));
                shared.response(self.asked_at, listing).await
            }
        }
    }

    /// The member's partitions of these topics that `leader` leads, except `keys`.
    fn other_claims_led_by(&self, leader: &BrokerAddress, keys: &[TopicPartition]) -> Vec<TopicPartition> {
        let others = self.service.registry.matching(|claim| {
            let key = &claim.topic_partition;
            let is_led = || self.leaders.of(key).is_ok_and(|led| led.broker == leader.id);
            self.topics.contains(&key.topic) && !keys.contains(key) && is_led()
        });

        others.iter().map(|claim| claim.topic_partition.clone()).collect()
    }
}

fn bounds_in(listed: &ListedBounds, key: &TopicPartition) -> Result<Range<i64>, NoAnswer> {
    let [starts, high_watermarks] = &**listed;
    let offset = |listed| offset_in(listed, key)?.ok_or_else(|| NoAnswer::permanent(NO_OFFSET_LISTED));
    Ok(offset(starts)?..offset(high_watermarks)?)
}
