//! The back end of a group that brokers coordinate. The group session's grant is both the plan and the lock, and the
//! member counts as registered from the first grant of a session.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::config::GroupProtocol;
use kafka_troupe_proto::group::start::Evidence;
use kafka_troupe_proto::group::{Effect, Generation, Grant, Input, Phase, SessionNumber};
use tokio::time::{Instant, sleep};

use super::snapshot::{Read, own_member};
use super::starting::Start;
use super::topics::{Reading, TopicIdStore};
use super::{Backend, CoordinatorParts, Core, Ctx, Source, Topics, replace, security};
use crate::actors::coordinator::requirements;
use crate::actors::group_session::{Join, MembershipEvent, Revoked};
use crate::actors::offset_committer::ProveMembership;
use crate::data::lease::SessionEpoch;
use crate::data::registry::OwnedPartition;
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
    /// The subscription, once the topics have been read.
    pub(super) topics: Option<BTreeSet<Arc<str>>>,
    /// Why the member cannot join or renew its lease.
    pub(super) failing: Option<String>,
    /// Eagerly revoked partitions. They keep their pause if the next grant returns them.
    returnable: BTreeSet<TopicPartition>,
    /// Copies of the previous instance's claims, until each is started again or released.
    adopted: OrderedMap<TopicPartition, OwnedPartition>,
    /// The timer that polls the metadata of unknown granted partitions.
    poll: Option<SpawnHandle>,
}

/// Topics and brokers come from Metadata responses, and only this member remembers the topic ids.
pub(super) fn source(parts: &CoordinatorParts) -> Source {
    Source::Metadata(TopicIdStore::Memory(Arc::default()), parts.metadata.clone())
}

fn number(session: SessionEpoch) -> SessionNumber {
    SessionNumber(session.0.cast_signed())
}

/// The topics to subscribe to. A KIP-848 coordinator refuses a whole heartbeat that lists a denied topic, and a classic
/// leader with other ACLs would assign partitions that this member cannot read.
fn allowed(topics: &Topics) -> BTreeSet<Arc<str>> {
    topics.iter().filter(|(_, topic)| !topic.is_denied).map(|(name, _)| Arc::clone(name)).collect_tree()
}

/// Reads the brokers and this member's topics. The group coordinator knows the other members.
pub(super) fn read(core: &Core) -> impl Future<Output = Result<Read, String>> + use<> {
    let (parts, source, session) = (Arc::clone(&core.parts), core.source.clone(), core.session);
    let before = core.topics.clone();
    async move {
        let reading = source.open(session).await?;
        // positions are valid only in the cluster where the member first joined
        if let Reading::Metadata(_, _, picture, _) = &reading
            && let Some(id) = &picture.cluster_id
        {
            parts.client.options.cluster.set(Arc::clone(id));
        }
        let filtered = parts.subscription.topic_filter().is_some();
        let names = if filtered { reading.names(&parts.config).await? } else { Vec::new() };
        let own = own_member(&parts, &names)?;
        let topics = reading.topics(own.topics.keys().cloned().collect_tree(), &before).await?;
        Ok(Read { members: vec![own], brokers: reading.brokers().await?, topics, filtered })
    }
}

/// Like [`read`], but first waits for a bootstrap server and checks the security settings and the brokers' version.
pub(super) fn first_read(core: &Core) -> impl Future<Output = Result<Read, String>> + use<> {
    let (parts, source, session) = (Arc::clone(&core.parts), core.source.clone(), core.session);
    let (read, until) = (read(core), Instant::now() + BOOTSTRAP.min(parts.client.options.socket_timeout));
    async move {
        loop {
            let has_metadata = source.open(session).await.is_ok();
            security::check(&parts, &source, has_metadata).await?;
            if has_metadata || Instant::now() >= until {
                requirements::check(&parts, &source).await?;
                return read.await;
            }
            sleep(BOOTSTRAP_RETRY).await;
        }
    }
}

impl Backend for BrokerGroup {
    /// Adopts the claims in the registry. They stay stopped until the group session repeats its grant.
    fn recover(&mut self, core: &mut Core, ctx: &mut Ctx) {
        let claims = core.parts.registry.committable();
        let session = claims.first().map(|claim| claim.epoch);
        self.adopted = claims.iter().map(|it| (it.topic_partition.clone(), it.renewed())).collect_tree();
        Self::after(Arc::clone(&core.parts).stop_inherited(), ctx, move |this, core, generation, ctx| {
            core.recovering = false;
            if let Some(session) = session {
                let claims = this.adopted.iter().filter(|(_, claim)| claim.epoch == session);
                let claims = claims.map(|(tp, claim)| (tp.clone(), claim.thread.clone()));
                core.machine.adopt_claims(number(session), generation, claims.collect_tree());
                core.session = session;
            }
            this.lose_unless(core, core.parts.membership.identity().map(|it| it.session), ctx);
            this.step(core, Input::SessionStarted, ctx);
        });
    }

    /// A restart of the group session ends its membership without an event.
    fn rejoin(&mut self, core: &mut Core, ctx: &mut Ctx) {
        let Some(topics) = self.topics.take() else { return };
        self.lose_unless(core, core.parts.membership.identity().map(|it| it.session), ctx);
        if core.machine.phase() != Phase::Leaving {
            self.failing = None;
            self.subscribe(core, topics);
            self.partitions_changed(core, ctx);
        }
    }

    fn step(&mut self, core: &mut Core, input: Input, ctx: &mut Ctx) {
        for effect in core.machine.step(core.now(), input) {
            match effect {
                Effect::Register { generation } => Self::join(core, generation, ctx),
                Effect::ReadGroup { generation } => Self::read_topics(core, generation, ctx),
                Effect::Start { generation, session, partition, thread, appeared } => {
                    let start = Start { generation, session, partition, thread, appeared };
                    core.start(start, false, async |survey, _| Ok(survey), ctx);
                }
                Effect::Release { partition, .. } => self.released(core, partition),
                Effect::Revoked { grant } => {
                    core.parts.group_session.do_send(Revoked { session: core.session, grant });
                }
                effect => core.run(effect, ctx),
            }
        }
    }

    fn membership_event(&mut self, core: &mut Core, event: MembershipEvent, ctx: &mut Ctx) {
        match event {
            // the first `Join` after a restart makes the group session repeat its state
            _ if self.topics.is_none() => {}
            MembershipEvent::Joined { session } => {
                self.lose_unless(core, Some(session), ctx);
                core.answer_registered(&Ok(number(session)));
            }
            MembershipEvent::Granted { session, grant } => self.granted(core, session, grant, ctx),
            MembershipEvent::Lost { .. } => {
                self.lose_unless(core, None, ctx);
                // the loss has cancelled any read of the topics
                self.partitions_changed(core, ctx);
            }
            MembershipEvent::Failing(why) => {
                // the cause may pass, so the member starts and its health reports it
                if why.is_some() {
                    core.answer_registered(&Ok(number(core.session)));
                    // the cause may be a topic that has been denied since the last poll
                    core.parts.metadata.do_send(PollNow);
                }
                self.failing = why;
            }
            MembershipEvent::Refused(why) => {
                tracing::error!(why, "the group coordinator refused this member");
                // a member that is still starting is shut down by its failed start
                if core.waiting.is_empty() {
                    (core.parts.refused)(MemberRefused(why.clone()));
                }
                core.answer_registered(&Err(why.clone()));
                self.failing = Some(why);
            }
        }
    }

    /// Updates the subscription of a member that waits for its first grant. The machine reads no topics until then,
    /// and an outdated subscription may be what keeps the member out.
    fn partitions_changed(&mut self, core: &mut Core, ctx: &mut Ctx) {
        if self.topics.is_some() && core.machine.phase() == Phase::Idle {
            Self::join(core, core.machine.generation(), ctx);
        }
    }

    fn correct(&self, _: &Core, start: &Start, evidence: &mut Evidence) {
        if let Some(own) = self.adopted.get(&start.partition).filter(|it| it.session == start.session) {
            own.correct_stale(&mut evidence.in_kafka);
        }
    }

    fn partition_started(&mut self, core: &Core, partition: &TopicPartition) {
        self.adopted.remove(partition);
        if !core.parts.lease.is_live_in(core.session) {
            core.parts.committer.do_send(ProveMembership);
        }
    }

    fn failing(&self) -> Option<&str> {
        self.failing.as_deref()
    }
}

impl BrokerGroup {
    /// Expands the subscription and passes it to the group session.
    fn join(core: &Core, generation: Generation, ctx: &mut Ctx) {
        Self::after(first_read(core), ctx, move |this, core, read, ctx| match read {
            _ if generation != core.machine.generation() => {}
            Ok(read) => {
                core.set_brokers(read.brokers);
                this.subscribe(core, allowed(&read.topics));
            }
            Err(why) => {
                core.answer_registered(&Err(why.clone()));
                // with an adopted session, the machine would retry by planning without a grant
                this.lose_unless(core, None, ctx);
                let generation = core.machine.generation();
                this.step(core, Input::Registered { generation, outcome: Err(why) }, ctx);
            }
        });
    }

    fn subscribe(&mut self, core: &Core, topics: BTreeSet<Arc<str>>) {
        if self.topics.replace(topics.clone()).as_ref() != Some(&topics) {
            core.parts.group_session.do_send(Join { topics });
        }
    }

    fn read_topics(core: &Core, generation: Generation, ctx: &mut Ctx) {
        Self::after(read(core), ctx, move |this, core, read, ctx| {
            if generation != core.machine.generation() {
                return;
            }
            let outcome = read.map(|read| core.apply(read));
            if outcome.is_ok() {
                this.subscribe(core, allowed(&core.topics));
                if let Some(partition) = this.poll_unknown(core, ctx) {
                    tracing::warn!(%partition, "an assigned partition is not among those of the subscribed topics; waiting for metadata");
                }
            }
            this.step(core, Input::GroupRead { generation, outcome }, ctx);
        });
    }

    /// Polls metadata while the grant is ahead of it. Returns the first such partition.
    pub(super) fn poll_unknown(&mut self, core: &Core, ctx: &mut Ctx) -> Option<TopicPartition> {
        replace(&mut self.poll, None, ctx);
        let is_unknown = |tp: &&TopicPartition| {
            core.topics.get(&tp.topic).is_none_or(|it| it.partitions.binary_search(&tp.partition).is_err())
        };
        let unknown = core.machine.grant()?.partitions.iter().find(is_unknown)?.clone();
        core.parts.metadata.do_send(PollNow);
        let pause = sleep(core.parts.config.rebalance_backoff.max(BOOTSTRAP_RETRY));
        self.poll = Some(Self::after(pause, ctx, |this, core, (), ctx| drop(this.poll_unknown(core, ctx))));
        Some(unknown)
    }

    /// Loses all partitions unless they were claimed in the `current` session.
    fn lose_unless(&mut self, core: &mut Core, current: Option<SessionEpoch>, ctx: &mut Ctx) {
        if core.machine.session().is_some() && current != Some(core.session) {
            self.step(core, Input::SessionExpired, ctx);
        }
    }

    fn granted(&mut self, core: &mut Core, session: SessionEpoch, grant: Grant, ctx: &mut Ctx) {
        if core.machine.grant() != Some(&grant) {
            let returnable = std::mem::take(&mut self.returnable);
            returnable.difference(&grant.partitions).for_each(|tp| core.parts.registry.released(tp));
        }
        core.session = session;
        self.step(core, Input::GrantedIn { session: number(session), grant }, ctx);
    }

    /// Ends the pause of a released partition, unless an eager rebalance may return it.
    fn released(&mut self, core: &Core, partition: TopicPartition) {
        self.adopted.remove(&partition);
        let config = &core.parts.config;
        let (assignors, _) = core.parts.membership.assignors(config);
        if config.group_protocol == GroupProtocol::Classic && assignors.iter().any(|it| it.is_eager()) {
            self.returnable.insert(partition);
        } else {
            core.parts.registry.released(&partition);
        }
    }
}
