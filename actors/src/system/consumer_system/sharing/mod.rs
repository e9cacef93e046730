//! What a member has with `troupe.coordination=share`: the actors of each subscription.

mod refusals;
mod status;

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use tokio::time::{Instant, sleep, timeout};

pub(super) use refusals::check;

use super::error::JoinError;
use super::life::Life;
use super::parts::Parts;
use crate::actors::share::{
    Close, Launch, Leave, Member, MemberParts, Phase, ProbePermit, Refused, ShareSession, Stream,
};
use crate::actors::stream_queue::{Handling, Mode};
use crate::base::supervise::Slot;
use crate::base::tasks;
use crate::data::share_status::SharePartitionStatus;
use crate::services::dead_letters::DeadLetters;
use crate::system::subscription::Subscribed;

/// How often a shutdown checks whether the handlers have finished.
const DRAIN_CHECK: Duration = Duration::from_millis(5);
/// The longest time for which a caller waits for the first join during an outage.
const LONGEST_JOIN_WAIT: Duration = Duration::from_secs(30);

/// The subscriptions of a member of a share group.
pub(crate) struct Sharing {
    pub(crate) shares: Vec<Arc<Share>>,
}

/// The actors of one subscription.
pub(crate) struct Share {
    pub(crate) member: Arc<Member>,
    pub(crate) session: Slot<ShareSession>,
    pub(crate) streams: Vec<Arc<Stream>>,
}

impl Share {
    /// Returns `None` for a subscription that [`check`] refuses.
    fn new(parts: &Parts, subscribed: &Subscribed, probe_permit: ProbePermit) -> Option<Self> {
        let handling = subscribed.handler.as_ref()?.handling();
        let launch = subscribed.share.as_ref()?;
        let name = subscribed.topics.name()?;
        let window = match handling.mode {
            Mode::Concurrent(limit) => limit.most(),
            _ => 1,
        };

        let member_parts = MemberParts {
            config: Arc::clone(&parts.config),
            topics: subscribed.topics.names().iter().map(|topic| topic.as_str().into()).collect(),
            client: parts.client(),
            registry: Arc::clone(&parts.registry),
            fetching: parts.fetching.clone(),
            name: name.to_owned(),
            session_meter: parts.meter.child(&session_name(name)),
            probe_permit,
            call_timeout: handling.timeout,
        };
        let handles = (0..subscribed.streams).filter_map(|index| parts.streams.get(Some(name), index));
        let handler_meters = Vec::from_iter(handles.map(|handle| handle.credit.handler_meter.clone()));
        let member = Member::new(member_parts, &handler_meters, window);

        let mut streams = Vec::new();
        for index in 0..subscribed.streams {
            let stream = new_stream(parts, &member, index, handling, launch)?;
            streams.push(Arc::new(stream));
        }

        Some(Self { member, session: Slot::default(), streams })
    }

    pub(crate) fn session_name(&self) -> String {
        session_name(&self.member.parts.name)
    }

    fn partitions(&self) -> Vec<TopicPartition> {
        self.member.state().partitions.keys().cloned().collect()
    }

    /// One figure of each partition.
    fn count_by_partition(&self, count: fn(&SharePartitionStatus) -> u64) -> Vec<(TopicPartition, u64)> {
        let state = self.member.state();
        state.partitions.iter().map(|(key, figures)| (key.clone(), count(figures))).collect()
    }

    /// Lets the handlers finish, closes the share sessions and leaves the group. Each step is bound by one of
    /// the shutdown's deadlines in `life`, and `cut_off` records what has not finished in time.
    async fn leave(&self, life: &Life) {
        let returned_before = self.count_by_partition(|figures| figures.released + figures.lost);

        let drained = async {
            while !self.member.backlog.drain() {
                sleep(DRAIN_CHECK).await;
            }
        };
        life.drained.bound(drained).await;
        self.member.enter(Phase::Closing);

        // `Leave` is sent first, so that the session starts no further fetcher.
        let leaving = life.closed.bound(self.session.send(Leave));
        let fetchers =
            Vec::from_iter(self.member.state().fetchers.values().filter_map(|fetcher| fetcher.actor.clone()));
        let closed = tasks::join_all(fetchers.iter().map(|fetcher| fetcher.send(Close)));
        let closing = life.released.bound(closed);
        let (left, _) = tokio::join!(leaving, closing);

        self.report_unacknowledged(&returned_before, life);
        if !matches!(left, Some(Ok(true))) {
            life.cut_off(
                "the group coordinator did not respond: it keeps the member until its session expires"
                    .to_owned(),
            );
        }

        self.member.enter(Phase::Ended);
    }

    /// Reports the records that the shutdown has neither accepted nor rejected. `returned_before` counts
    /// those that were released or lost before it began.
    fn report_unacknowledged(&self, returned_before: &[(TopicPartition, u64)], life: &Life) {
        let unacknowledged =
            self.count_by_partition(|figures| figures.released + figures.lost + figures.locked);

        for (partition, total) in unacknowledged {
            let before = returned_before.iter().find(|(key, _)| *key == partition);
            let records = total - before.map_or(0, |(_, count)| *count);
            if records > 0 {
                life.cut_off(format!(
                    "{partition}: {records} acquired records are not acknowledged, and use up a delivery"
                ));
            }
        }
    }
}

/// The stream of a subscription's thread with this index.
fn new_stream(
    parts: &Parts,
    member: &Arc<Member>,
    index: u32,
    handling: &Handling,
    launch: &Launch,
) -> Option<Stream> {
    let handle = parts.streams.get(Some(member.parts.name.as_str()), index)?;
    let name = handle.name.clone();
    let report = parts.streams.report_of(&name);

    let group = parts.config.group_id.as_str();
    let handling = handling.for_stream(&handle.settings, &parts.registry.shutdown, &report.meter);
    let letters = DeadLetters::new(&parts.writing.output, group, parts.consumer_id.as_str());

    Some(Stream {
        name,
        index,
        member: Arc::clone(member),
        handling: Arc::new(handling),
        launch: launch.clone(),
        letters,
        report,
        calls: Default::default(),
        actor: Slot::default(),
    })
}

/// Waits until one subscription has joined. An outage fails the join only if a caller waits for its result.
async fn first_join(member: &Member, life: &Life) -> Result<(), JoinError> {
    let mut joined = member.joined.subscribe();
    let limit = member.parts.config.socket_timeout.min(LONGEST_JOIN_WAIT);

    loop {
        let outcome = match timeout(limit, joined.wait_for(Option::is_some)).await {
            Ok(Ok(outcome)) => outcome.clone(),
            Ok(Err(_)) | Err(_) => None,
        };

        match outcome {
            Some(Ok(())) => return Ok(()),
            Some(Err(Refused::Group(why))) => return Err(JoinError::Group(why)),
            Some(Err(Refused::Security(why))) => return Err(JoinError::Security(why)),
            // No caller waits for the join, so the outage has nobody to fail.
            None if life.awaited.receiver_count() == 0 => {}
            None => {
                let problem = member.state().membership_problem().map(str::to_owned);
                let why = problem.unwrap_or_else(|| "no broker in bootstrap.servers responds".to_owned());
                return Err(JoinError::Group(why));
            }
        }
    }
}

/// The name of the session of the subscription whose first topic this is.
fn session_name(topic: &str) -> String {
    format!("share-session/{topic}")
}

impl Sharing {
    /// Prepares the actors of `all`, which have passed [`check`].
    pub(super) fn new(parts: &Parts, all: &[Subscribed]) -> Self {
        let probe_permit = ProbePermit::default();
        let share = |(number, subscribed)| Share::new(parts, subscribed, probe_permit.of(number));

        Self { shares: all.iter().enumerate().filter_map(share).map(Arc::new).collect() }
    }

    pub(crate) fn streams(&self) -> impl Iterator<Item = &Arc<Stream>> {
        self.shares.iter().flat_map(|share| &share.streams)
    }

    /// The subscription that the partition is or has been assigned to.
    pub(super) fn of(&self, key: &TopicPartition) -> Option<&Arc<Share>> {
        self.shares.iter().find(|share| share.member.state().partitions.contains_key(key))
    }

    /// Pauses the partitions of subscribed topics, even before they are assigned, and returns the others.
    pub(super) fn pause(&self, partitions: Vec<TopicPartition>) -> Vec<TopicPartition> {
        self.change_subscribed(partitions, |share, key| {
            share.member.backlog.set_pause(key, Some("paused by the application"));
        })
    }

    /// Resumes the partitions of subscribed topics, and returns the others.
    pub(super) fn resume(&self, partitions: Vec<TopicPartition>) -> Vec<TopicPartition> {
        self.change_subscribed(partitions, |share, key| {
            share.member.backlog.set_pause(key, None);
            share.member.backlog.retry(key);
        })
    }

    /// Applies `change` to the partitions of subscribed topics, and returns the others.
    fn change_subscribed(
        &self,
        partitions: Vec<TopicPartition>,
        change: fn(&Share, &TopicPartition),
    ) -> Vec<TopicPartition> {
        let mut others = Vec::new();

        for key in partitions {
            match self.shares.iter().find(|share| share.member.parts.topics.contains(&key.topic)) {
                Some(share) => change(share, &key),
                None => others.push(key),
            }
        }

        others
    }

    /// Delivers the stopped records of a topic again.
    pub(super) fn retry_topic(&self, topic: &str) {
        for share in &self.shares {
            for key in share.partitions() {
                if *key.topic == *topic {
                    share.member.backlog.retry(&key);
                }
            }
        }
    }

    /// Waits until all subscriptions have joined. An outage fails the join only if a caller waits for its
    /// result.
    pub(super) async fn joined(&self, life: &Life) -> Result<(), JoinError> {
        let joins = self.shares.iter().map(|share| first_join(&share.member, life));
        futures_util::future::try_join_all(joins).await.map(drop)
    }

    /// Stops fetching, lets the handlers finish what is acquired until `drained`, acknowledges that, and
    /// leaves the group.
    pub(super) async fn leave(&self, life: &Life, drained: Instant) {
        life.drained.bring_forward(drained);
        tasks::join_all(self.shares.iter().map(|share| share.leave(life))).await;
    }

    /// Stops all actors at once.
    pub(crate) fn end(&self) {
        for share in &self.shares {
            share.member.enter(Phase::Ended);
        }
    }
}

/// A member that ends without a shutdown must not keep renewing its locks.
impl Drop for Sharing {
    fn drop(&mut self) {
        self.end();
    }
}
