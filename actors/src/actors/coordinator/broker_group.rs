//! Drives the machine without ZooKeeper. The group session's grant is both the plan and the lock, so claims and
//! releases succeed at once, and the member counts as registered from the first grant of a session.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::{Coordination, GroupProtocol};
use kafka_troupe_proto::group::{ClaimAnswer, Effect, Generation, Grant, Input, Phase, SessionNumber};
use tokio::time::{Instant, sleep};

use super::security::SecurityCheck;
use super::{RebalanceCoordinator, Topic, snapshot};
use crate::actors::group_session::{Join, MembershipEvent, Revoked};
use crate::data::lease::SessionEpoch;
use crate::services::topic_metadata::PollNow;

/// How long a member waits for its first Metadata response; `socket.timeout.ms` if that is shorter.
const BOOTSTRAP: Duration = Duration::from_secs(30);
/// The pause between two attempts during that time.
const BOOTSTRAP_RETRY: Duration = Duration::from_millis(500);

/// The broker or the group has permanently refused this member, for the given reason.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct MemberRefused(pub(crate) String);

/// What the rebalance coordinator knows of its membership in a broker's group.
#[derive(Default)]
pub(super) struct BrokerGroup {
    /// The subscription that the group session was last given.
    topics: Option<BTreeSet<Arc<str>>>,
    /// Why the member cannot join or renew its lease.
    pub(super) failing: Option<String>,
    /// Eagerly revoked partitions. They keep their pause if the next grant returns them.
    returnable: BTreeSet<TopicPartition>,
    /// The timer that polls the metadata of unknown granted partitions.
    poll: Option<SpawnHandle>,
}

fn number(session: SessionEpoch) -> SessionNumber {
    SessionNumber(session.0.cast_signed())
}

/// The topics to subscribe to. A KIP-848 coordinator refuses a whole heartbeat that lists a denied topic, and a classic
/// leader with other ACLs would assign partitions that this member cannot read.
fn allowed(topics: &BTreeMap<Arc<str>, Topic>) -> BTreeSet<Arc<str>> {
    topics.iter().filter(|(_, topic)| !topic.is_denied).map(|(name, _)| Arc::clone(name)).collect()
}

impl RebalanceCoordinator {
    pub(super) fn has_zookeeper(&self) -> bool {
        self.parts.config.coordination != Coordination::Kafka
    }

    /// Joins the group. Partitions adopted after a restart stay stopped until the group session repeats its grant.
    pub(super) fn start_without_zookeeper(&mut self, ctx: &mut Context<Self>) {
        self.lose_unless(self.parts.membership.identity().map(|it| it.session), ctx);
        self.step(Input::SessionStarted, ctx);
    }

    /// Runs an effect, and returns its result if that is known at once.
    pub(super) fn run_without_zookeeper(&mut self, effect: Effect, ctx: &mut Context<Self>) -> Option<Input> {
        match effect {
            Effect::Claim { session, partition, .. } | Effect::Rethread { session, partition, .. } => {
                return Some(Input::Claimed { session, partition, answer: ClaimAnswer::Created });
            }
            Effect::Release { session, partition } => {
                self.adopted.remove(&partition);
                self.end_pause(&partition);
                return Some(Input::Released { session, partition, outcome: Ok(()) });
            }
            Effect::ReadOwner { .. } => {}
            Effect::Register { generation } => self.join(generation, ctx),
            Effect::ReadGroup { generation } => self.read_topics(generation, ctx),
            Effect::Revoked { grant } => {
                self.parts.group_session.do_send(Revoked { session: self.session, grant });
            }
            effect => self.run(effect, ctx),
        }
        None
    }

    fn end_pause(&mut self, partition: &TopicPartition) {
        let config = &self.parts.config;
        let (assignors, _) = self.parts.membership.assignors(config);
        if config.group_protocol == GroupProtocol::Classic && assignors.iter().any(|it| it.is_eager()) {
            self.group.returnable.insert(partition.clone());
        } else {
            self.parts.registry.released(partition);
        }
    }

    /// Expands the subscription and passes it to the group session.
    fn join(&mut self, generation: Generation, ctx: &mut Context<Self>) {
        let (source, security) = (self.source.clone(), SecurityCheck::new(&self.parts));
        let read = snapshot::read_own(&self.parts, source.clone(), self.topics.clone());
        let until = Instant::now() + BOOTSTRAP.min(self.parts.connect.socket_timeout);
        let io = async move {
            loop {
                let has_metadata = source.open(SessionEpoch::default()).await.is_ok();
                security.run(&source, has_metadata).await?;
                if has_metadata || Instant::now() >= until {
                    return read.await;
                }
                sleep(BOOTSTRAP_RETRY).await;
            }
        };
        ctx.spawn(io.into_actor(self).map(move |read, this, ctx| match read {
            _ if generation != this.machine.generation() => {}
            Ok(read) => {
                this.set_brokers(read.brokers);
                this.subscribe(allowed(&read.topics));
            }
            Err(why) => {
                this.answer_registered(&Err(why.clone()));
                // with an adopted session, the machine would retry by planning without a grant
                this.lose_unless(None, ctx);
                let generation = this.machine.generation();
                this.step(Input::Registered { generation, outcome: Err(why) }, ctx);
            }
        }));
    }

    /// Updates the subscription of a member that waits for its first grant. The machine reads no topics until then,
    /// and an outdated subscription may be what keeps the member out.
    pub(super) fn resubscribe_if_idle(&mut self, ctx: &mut Context<Self>) {
        if self.group.topics.is_some() && self.machine.phase() == Phase::Idle {
            self.join(self.machine.generation(), ctx);
        }
    }

    fn subscribe(&mut self, topics: BTreeSet<Arc<str>>) {
        if self.group.topics.as_ref() != Some(&topics) {
            self.group.topics = Some(topics.clone());
            self.parts.group_session.do_send(Join { topics });
        }
    }

    fn read_topics(&mut self, generation: Generation, ctx: &mut Context<Self>) {
        let read = snapshot::read_own(&self.parts, self.source.clone(), self.topics.clone());
        ctx.spawn(read.into_actor(self).map(move |read, this, ctx| {
            if generation != this.machine.generation() {
                return;
            }
            let outcome = read.map(|read| {
                this.set_brokers(read.brokers);
                this.subscribe(allowed(&read.topics));
                this.apply_topics(read.topics, read.filtered);
                if let Some(partition) = this.poll_unknown(ctx) {
                    tracing::warn!(%partition, "an assigned partition is not among those of the subscribed topics; waiting for metadata");
                }
                read.snapshot
            });
            this.step(Input::GroupRead { generation, outcome }, ctx);
        }));
    }

    /// Polls metadata while the grant is ahead of it. Returns the first such partition.
    pub(super) fn poll_unknown(&mut self, ctx: &mut Context<Self>) -> Option<TopicPartition> {
        if let Some(timer) = self.group.poll.take() {
            ctx.cancel_future(timer);
        }
        let is_unknown = |tp: &&TopicPartition| {
            self.topics.get(&tp.topic).is_none_or(|it| it.partitions.binary_search(&tp.partition).is_err())
        };
        let unknown = self.machine.grant()?.partitions.iter().find(is_unknown)?.clone();
        self.parts.metadata.do_send(PollNow);
        let again = |this: &mut Self, ctx: &mut Context<Self>| drop(this.poll_unknown(ctx));
        self.group.poll =
            Some(ctx.run_later(self.parts.config.rebalance_backoff.max(BOOTSTRAP_RETRY), again));
        Some(unknown)
    }

    /// Catches up with a group session that may have been restarted, which ends its membership without an event.
    pub(super) fn rejoin(&mut self, ctx: &mut Context<Self>) {
        let Some(topics) = self.group.topics.take() else { return };
        self.lose_unless(self.parts.membership.identity().map(|it| it.session), ctx);
        if self.machine.phase() != Phase::Leaving {
            self.group.failing = None;
            self.subscribe(topics);
            self.resubscribe_if_idle(ctx);
        }
    }

    /// Loses all partitions unless they were claimed in the `current` session.
    fn lose_unless(&mut self, current: Option<SessionEpoch>, ctx: &mut Context<Self>) {
        if self.machine.session().is_some() && current != Some(self.session) {
            self.step(Input::SessionExpired, ctx);
        }
    }

    fn granted(&mut self, session: SessionEpoch, grant: Grant, ctx: &mut Context<Self>) {
        self.lose_unless(Some(session), ctx);
        if self.machine.phase() == Phase::Leaving {
            return;
        }
        if self.machine.grant() != Some(&grant) {
            let returnable = std::mem::take(&mut self.group.returnable);
            returnable.difference(&grant.partitions).for_each(|tp| self.parts.registry.released(tp));
        }
        self.session = session;
        self.step(Input::Granted(grant), ctx);
        if self.machine.session().is_none() || self.machine.phase() == Phase::Idle {
            let generation = self.machine.generation();
            self.step(Input::Registered { generation, outcome: Ok(number(session)) }, ctx);
        }
    }

    fn membership_event(&mut self, event: MembershipEvent, ctx: &mut Context<Self>) {
        match event {
            MembershipEvent::Joined { session } => {
                self.lose_unless(Some(session), ctx);
                self.answer_registered(&Ok(number(session)));
            }
            MembershipEvent::Granted { session, grant } => self.granted(session, grant, ctx),
            MembershipEvent::Lost { .. } => {
                self.lose_unless(None, ctx);
                // the loss has cancelled any read of the topics
                self.resubscribe_if_idle(ctx);
            }
            MembershipEvent::Failing(why) => {
                // the cause may pass, so the member starts and its health reports it
                if why.is_some() {
                    self.answer_registered(&Ok(number(self.session)));
                    // the cause may be a topic that has been denied since the last poll
                    self.parts.metadata.do_send(PollNow);
                }
                self.group.failing = why;
            }
            MembershipEvent::Refused(why) => {
                tracing::error!(why, "the group coordinator refused this member");
                // a member that is still starting is shut down by its failed start
                if self.waiting.is_empty() {
                    (self.parts.refused)(MemberRefused(why.clone()));
                }
                self.answer_registered(&Err(why.clone()));
                self.group.failing = Some(why);
            }
        }
    }
}

impl Handler<MembershipEvent> for RebalanceCoordinator {
    type Result = ();

    fn handle(&mut self, event: MembershipEvent, ctx: &mut Self::Context) {
        self.messages += 1;
        if self.is_bridge() {
            return self.bridge_event(event, ctx);
        }
        // the first `Join` after a restart makes the group session repeat its state
        if self.group.topics.is_some() {
            self.membership_event(event, ctx);
        }
    }
}
