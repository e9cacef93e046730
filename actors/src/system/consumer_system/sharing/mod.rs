//! Assembles, starts and shuts down the actors of a member with `troupe.coordination=share`.

mod operating;
mod refusals;
mod status;

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::Coordination;
use tokio::time::{Instant, sleep, timeout};

pub(super) use refusals::check;

use super::children::STREAM;
use super::life::Life;
use super::start::first_join::JoinError;
use super::{ConsumerSystem, Parts, Subscribed};
use crate::actors::share::{
    Close, Leave, Member, MemberParts, Phase, ProbeRight, Refused, ShareSession, ShareStream, Stream,
};
use crate::actors::stream_queue::{Handling, Mode};
use crate::base::mailbox::Address;
use crate::base::supervise::Slot;
use crate::base::tasks;
use crate::services::dead_letters::{DeadLetters, LetterWait};

/// How often a shutdown checks whether the handlers have finished.
const DRAIN_CHECK: Duration = Duration::from_millis(5);

/// The subscriptions of a member of a share group.
pub(crate) struct Sharing(pub(crate) Vec<Share>);

/// The actors of one subscription.
pub(crate) struct Share {
    pub(crate) member: Arc<Member>,
    pub(crate) session: Slot<ShareSession>,
    pub(crate) streams: Vec<Arc<Stream>>,
}

impl Share {
    /// Returns `None` for a subscription that [`check`] refuses.
    fn new(parts: &Parts, subscribed: &Subscribed, probe_right: ProbeRight) -> Option<Self> {
        let (handling, launch) = (subscribed.handler.as_ref()?.handling(), subscribed.share.as_ref()?);
        let (name, group) = (subscribed.topics.name()?, parts.config.group_id.as_str());
        let window = if let Mode::Concurrent(limit) = handling.mode { limit.most() } else { 1 };
        let member = MemberParts {
            config: Arc::clone(&parts.config),
            topics: subscribed.topics.names().iter().map(|it| it.as_str().into()).collect(),
            client: parts.client(),
            registry: Arc::clone(&parts.registry),
            fetching: parts.fetching.clone(),
            name: name.to_owned(),
            session_meter: parts.meter.child(&session_name(name)),
            probe_right,
        };
        let streams = (0..subscribed.streams).filter_map(|index| parts.streams.get(Some(name), index));
        let handlers = Vec::from_iter(streams.map(|stream| stream.credit.handler_meter.clone()));
        let member = Member::new(member, &handlers, window);
        let stream = |index| {
            let name = parts.streams.get(Some(name), index)?.name.clone();
            let report = parts.streams.report_of(&name);
            Some(Arc::new(Stream {
                name,
                index,
                member: Arc::clone(&member),
                handling: Arc::new(Handling {
                    group: group.into(),
                    meter: report.meter.clone(),
                    ..handling.clone()
                }),
                launch: launch.clone(),
                letters: DeadLetters::of_member(
                    &parts.writing.output,
                    LetterWait::Always,
                    group,
                    parts.consumer_id.as_str(),
                ),
                report,
                calls: Default::default(),
                actor: Slot::default(),
            }))
        };
        let streams = (0..subscribed.streams).map(stream).collect::<Option<_>>()?;
        Some(Self { member, session: Slot::default(), streams })
    }

    pub(crate) fn session_name(&self) -> String {
        session_name(&self.member.parts.name)
    }

    /// The records of each partition that the member has acquired, and neither accepted nor rejected.
    fn unsettled(&self, counts_locked: bool) -> Vec<(TopicPartition, u64)> {
        let standing = self.member.standing();
        let partitions = standing.partitions.iter();
        partitions
            .map(|(key, it)| (key.clone(), it.released + it.lost + if counts_locked { it.locked } else { 0 }))
            .collect()
    }

    async fn leave(&self, life: &Life) {
        let before = self.unsettled(false);
        let drained = async {
            while !self.member.backlog.drain() {
                sleep(DRAIN_CHECK).await;
            }
        };
        life.drained.bound(drained).await;
        self.member.enter(Phase::Closing);
        // first, so that the session starts no further fetcher
        let leaving = life.closed.bound(self.session.send(Leave));
        let fetchers =
            Vec::from_iter(self.member.standing().fetchers.values().filter_map(|it| it.actor.clone()));
        let closing = life.released.bound(tasks::join_all(fetchers.iter().map(|it| it.send(Close))));
        let (left, _) = tokio::join!(leaving, closing);
        for (partition, unsettled) in self.unsettled(true) {
            let earlier = before.iter().find(|(its, _)| *its == partition).map_or(0, |(_, count)| *count);
            if let records @ 1.. = unsettled - earlier {
                life.cut_off(format!(
                    "{partition}: {records} acquired records are not acknowledged, and use up a delivery"
                ));
            }
        }
        if !matches!(left, Some(Ok(true))) {
            life.cut_off(
                "the group coordinator did not respond: it keeps the member until its session expires"
                    .to_owned(),
            );
        }
        self.member.enter(Phase::Ended);
    }
}

/// The name of the session of the subscription whose first topic this is.
fn session_name(topic: &str) -> String {
    format!("share-session/{topic}")
}

impl Parts {
    /// Adds the subscriptions' shared state, if the member belongs to a share group.
    pub(super) fn with_sharing(mut self, all: &[Subscribed]) -> Self {
        if self.config.coordination == Coordination::Share {
            let probe_right = ProbeRight::default();
            let share = |(number, subscribed)| Share::new(&self, subscribed, probe_right.of(number));
            let shares = all.iter().enumerate().filter_map(share).collect();

            self.sharing = Some(Arc::new(Sharing(shares)));
        }
        self
    }
}

impl Sharing {
    pub(crate) fn streams(&self) -> impl Iterator<Item = &Arc<Stream>> {
        self.0.iter().flat_map(|share| &share.streams)
    }

    /// Waits until all subscriptions have joined. An outage fails the join only if a caller waits for its result.
    pub(super) async fn joined(&self, life: &Life) -> Result<(), JoinError> {
        let joins = self.0.iter().map(async |Share { member, .. }| {
            let (mut joined, limit) = (member.joined.subscribe(), member.parts.config.socket_timeout);
            loop {
                let outcome =
                    timeout(limit.min(Duration::from_secs(30)), joined.wait_for(Option::is_some)).await;
                match outcome.ok().and_then(|it| it.ok()?.clone()) {
                    Some(Ok(())) => return Ok(()),
                    Some(Err(Refused::Group(why))) => return Err(JoinError::Group(why)),
                    Some(Err(Refused::Security(why))) => return Err(JoinError::Security(why)),
                    None if life.awaited.receiver_count() == 0 => {}
                    None => {
                        let why = member.standing().membership_problem().map(str::to_owned);
                        return Err(JoinError::Group(
                            why.unwrap_or_else(|| "no broker in bootstrap.servers responds".to_owned()),
                        ));
                    }
                }
            }
        });
        futures_util::future::try_join_all(joins).await.map(drop)
    }

    /// Stops fetching, lets the handlers finish what is acquired until `drained`, acknowledges that, and leaves the group.
    pub(super) async fn leave(&self, life: &Life, drained: Instant) {
        life.drained.bring_forward(drained);
        tasks::join_all(self.0.iter().map(|share| share.leave(life))).await;
    }

    /// Stops all actors at once.
    pub(crate) fn end(&self) {
        self.0.iter().for_each(|share| share.member.enter(Phase::Ended));
    }
}

/// A member that ends without a shutdown must not keep renewing its locks.
impl Drop for Sharing {
    fn drop(&mut self) {
        self.end();
    }
}

impl ConsumerSystem {
    /// Starts those sessions and streams of a share group whose names are `wanted`. Returns whether there was any.
    pub(super) fn start_shares(&mut self, wanted: impl Fn(&str) -> bool, ctx: &mut Context<Self>) -> bool {
        let Some(sharing) = self.parts.sharing.clone() else { return false };
        let mut has_started = false;
        for stream in sharing.streams() {
            let child = format!("{STREAM}{}", stream.name);
            has_started |= wanted(&child);
            if wanted(&child) && !self.leaves_with_arbiter(&stream.name, ctx) {
                let actor = ShareStream::new(Arc::clone(stream), self.guard(&child, ctx));
                let arbiter = self.parts.stream_arbiters.get(&stream.name).unwrap_or(&self.parts.control);
                stream.actor.put(Address::start(arbiter, self.parts.meter.child(&child), |_| actor));
            }
        }
        for share in sharing.0.iter().filter(|it| wanted(&it.session_name())) {
            let actor = ShareSession::new(Arc::clone(&share.member), self.guard(&share.session_name(), ctx));
            let meter = share.member.parts.session_meter.clone();
            share.session.put(Address::start(&self.parts.control, meter, |_| actor));
            has_started = true;
        }
        has_started
    }
}
