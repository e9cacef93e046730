//! The back end of a broker group. The group session's grant is both the plan and the lock, and the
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

use super::snapshot::{GroupRead, own_member};
use super::starting::{BridgeGrant, PartitionStart};
use super::topics::{TopicIdStore, TopicReader};
use super::{
    Backend, CoordinatorParts, Core, Ctx, GroupError, TopicSource, Topics, replace_task, requirements,
    security,
};
use crate::actors::group_session::{Join, MembershipEvent, Revoked};
use crate::actors::offset_committer::{ProveMembership, RefreshOffsets};
use crate::data::lease::SessionEpoch;
use crate::data::registry::OwnedPartition;
use crate::services::topic_metadata::PollNow;

/// How long a member waits for its first Metadata response; `socket.timeout.ms` if that is shorter.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause between two attempts during that time.
const BOOTSTRAP_RETRY: Duration = Duration::from_millis(500);

/// The broker or the group has permanently refused this member, for the given reason.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct MemberRefused(pub(crate) String);

/// What the rebalance coordinator knows of its membership in a broker group.
#[derive(Default)]
pub(super) struct BrokerGroup {
    /// The subscription, once the topics have been read.
    pub(super) topics: Option<BTreeSet<Arc<str>>>,
    /// Why the member cannot join or renew its lease.
    pub(super) failing: Option<String>,
    /// Eagerly revoked partitions. One that the application has paused stays paused if the next grant returns
    /// it.
    returnable: BTreeSet<TopicPartition>,
    /// Copies of the previous instance's claims, until each is started again or released.
    adopted: OrderedMap<TopicPartition, OwnedPartition>,
    /// The timer that polls the metadata of unknown granted partitions.
    poll_timer: Option<SpawnHandle>,
}

/// Topics and brokers come from Metadata responses, and only this member remembers the topic ids.
pub(super) fn source(parts: &CoordinatorParts) -> TopicSource {
    TopicSource::Metadata {
        ids: TopicIdStore::Memory(Arc::default()),
        metadata: parts.metadata.clone(),
        client: Arc::new(parts.client.clone()),
    }
}

/// The machine's number for a session. In a broker group it is the number that the lease uses, and no
/// ZooKeeper id.
fn session_number(session: SessionEpoch) -> SessionNumber {
    SessionNumber(session.0.cast_signed())
}

/// The session in which this member is in the group right now, if any.
fn current_session(core: &Core) -> Option<SessionEpoch> {
    core.parts.membership.identity().map(|member| member.session)
}

/// The topics to subscribe to, which are those that no ACL denies. A KIP-848 coordinator refuses a whole
/// heartbeat that lists a denied topic, and a classic leader with other ACLs would assign partitions that
/// this member cannot read.
fn allowed_topics(topics: &Topics) -> BTreeSet<Arc<str>> {
    topics.iter().filter(|(_, topic)| !topic.is_denied).map(|(name, _)| Arc::clone(name)).collect_tree()
}

/// Reads the brokers and this member's topics. The group coordinator knows the other members.
pub(super) fn read(core: &Core) -> impl Future<Output = Result<GroupRead, GroupError>> + use<> {
    let parts = Arc::clone(&core.parts);
    let source = core.source.clone();
    let session = core.session;
    let previous_topics = core.topics.clone();

    async move {
        let reader = source.open(session).await?;

        // Positions are valid only in the cluster where the member first joined.
        if let TopicReader::Metadata { snapshot, .. } = &reader
            && let Some(id) = &snapshot.cluster_id
        {
            // New broker connections check this id.
            parts.client.options.cluster.set(Arc::clone(id));
        }

        let has_topic_filter = parts.subscription.topic_filter().is_some();
        let names = if has_topic_filter { reader.names(&parts.config).await? } else { Vec::new() };
        let own = own_member(&parts, &names)?;

        let wanted = own.topics.keys().cloned().collect_tree();
        let topics = reader.topics(wanted, &previous_topics).await?;
        let brokers = reader.brokers().await?;

        Ok(GroupRead { members: vec![own], brokers, topics, has_topic_filter })
    }
}

/// Like [`read`], but first waits for a bootstrap server and checks the security settings and the brokers'
/// version.
pub(super) fn first_read(core: &Core) -> impl Future<Output = Result<GroupRead, GroupError>> + use<> {
    let parts = Arc::clone(&core.parts);
    let source = core.source.clone();
    let session = core.session;
    let read = read(core);
    let deadline = Instant::now() + BOOTSTRAP_TIMEOUT.min(parts.client.options.socket_timeout);

    async move {
        loop {
            let has_metadata = source.open(session).await.is_ok();
            security::check(&parts, &source, has_metadata).await?;

            if has_metadata || Instant::now() >= deadline {
                requirements::check(&parts, &source).await;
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
        self.adopted =
            claims.iter().map(|claim| (claim.topic_partition.clone(), claim.renewed())).collect_tree();

        let stopped = Arc::clone(&core.parts).stop_inherited();
        Self::after(stopped, ctx, move |this, core, generation, ctx| {
            core.recovering = false;

            if let Some(session) = session {
                let threads = this
                    .adopted
                    .iter()
                    .filter(|(_, claim)| claim.epoch == session)
                    .map(|(partition, claim)| (partition.clone(), claim.thread.clone()))
                    .collect_tree();
                core.machine.adopt_claims(session_number(session), generation, threads);
                core.session = session;
            }

            this.lose_unless_claimed_in(core, current_session(core), ctx);
            this.step(core, Input::SessionStarted, ctx);
        });
    }

    /// A restart of the group session ends its membership without an event.
    fn rejoin(&mut self, core: &mut Core, ctx: &mut Ctx) {
        let Some(topics) = self.topics.take() else { return };
        self.lose_unless_claimed_in(core, current_session(core), ctx);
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
                    let start = PartitionStart { generation, session, partition, thread, appeared };
                    let unchanged_survey = async |survey, _| Ok(survey);
                    core.start(start, BridgeGrant::Absent, unchanged_survey, ctx);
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
            // The first `Join` after a restart makes the group session repeat its state.
            _ if self.topics.is_none() => {}
            MembershipEvent::Joined { session } => {
                self.lose_unless_claimed_in(core, Some(session), ctx);
                core.answer_registered(&Ok(session_number(session)));
            }
            MembershipEvent::Granted { session, grant } => self.granted(core, session, grant, ctx),
            MembershipEvent::Lost { .. } => {
                self.lose_unless_claimed_in(core, None, ctx);
                // The loss has cancelled any read of the topics.
                self.partitions_changed(core, ctx);
            }
            MembershipEvent::Failing(why) => {
                if why.is_some() {
                    // The cause may pass, so the member starts, and its health reports the failure.
                    core.answer_registered(&Ok(session_number(core.session)));
                    // The cause may be a topic that has been denied since the last poll.
                    core.parts.metadata.do_send(PollNow);
                }
                self.failing = why;
            }
            MembershipEvent::Refused(why) => {
                tracing::error!(why, "the group coordinator refused this member");

                // A member that is still starting is shut down by its failed start.
                if core.registration_waiters.is_empty() {
                    (core.parts.refused)(MemberRefused(why.clone()));
                }
                core.answer_registered(&Err(why.clone().into()));
                self.failing = Some(why);
            }
        }
    }

    /// Updates the subscription of a member that waits for its first grant. The machine reads no topics until
    /// then, and an outdated subscription may be what keeps the member out.
    fn partitions_changed(&mut self, core: &mut Core, ctx: &mut Ctx) {
        if self.topics.is_some() && core.machine.phase() == Phase::Idle {
            Self::join(core, core.machine.generation(), ctx);
        }
    }

    /// Raises an offset below the last commit of the previous instance's claim. That claim was in the same
    /// session, so there was no other owner in between.
    fn correct_evidence(&self, _: &Core, start: &PartitionStart, evidence: &mut Evidence) {
        if let Some(claim) = self.adopted.get(&start.partition)
            && claim.session == start.session
        {
            claim.correct_stale(&mut evidence.in_kafka);
        }
    }

    fn partition_started(&mut self, core: &Core, partition: &TopicPartition) {
        self.adopted.remove(partition);
        // A lease can need an accepted commit as well as heartbeats, so the committer is asked for one.
        if !core.parts.lease.is_live_in(core.session) {
            core.parts.committer.do_send(ProveMembership);
        }
        if core.parts.config.uses_consumer_protocol() {
            core.parts.committer.do_send(RefreshOffsets);
        }
    }

    fn failing(&self) -> Option<&str> {
        self.failing.as_deref()
    }
}

impl BrokerGroup {
    /// Expands the subscription and passes it to the group session.
    fn join(core: &Core, generation: Generation, ctx: &mut Ctx) {
        Self::after(first_read(core), ctx, move |this, core, read, ctx| {
            if generation != core.machine.generation() {
                return;
            }

            match read {
                Ok(read) => {
                    core.set_brokers(read.brokers);
                    this.subscribe(core, allowed_topics(&read.topics));
                }
                Err(why) => {
                    core.answer_registered(&Err(why.clone()));

                    // A machine that still had an adopted session would retry by planning without a grant.
                    this.lose_unless_claimed_in(core, None, ctx);
                    let generation = core.machine.generation();
                    this.step(core, Input::Registered { generation, outcome: Err(why.into()) }, ctx);
                }
            }
        });
    }

    /// Sends the subscription to the group session, if it has changed.
    fn subscribe(&mut self, core: &Core, topics: BTreeSet<Arc<str>>) {
        let previous = self.topics.replace(topics.clone());
        if previous.as_ref() != Some(&topics) {
            core.parts.group_session.do_send(Join { topics });
        }
    }

    fn read_topics(core: &Core, generation: Generation, ctx: &mut Ctx) {
        Self::after(read(core), ctx, move |this, core, read, ctx| {
            if generation != core.machine.generation() {
                return;
            }

            let outcome = match read {
                Ok(read) => {
                    let snapshot = core.apply(read);
                    this.subscribe(core, allowed_topics(&core.topics));
                    if let Some(partition) = this.poll_missing_partitions(core, ctx) {
                        tracing::warn!(
                            %partition,
                            "an assigned partition is not among those of the subscribed topics; waiting for \
                             metadata"
                        );
                    }
                    Ok(snapshot)
                }
                Err(why) => Err(why.into()),
            };
            this.step(core, Input::GroupRead { generation, outcome }, ctx);
        });
    }

    /// Polls metadata for as long as the grant has a partition that the metadata lacks. Returns the first
    /// such partition.
    pub(super) fn poll_missing_partitions(&mut self, core: &Core, ctx: &mut Ctx) -> Option<TopicPartition> {
        replace_task(&mut self.poll_timer, None, ctx);

        let is_known = |partition: &TopicPartition| {
            let topic = core.topics.get(&partition.topic);
            topic.is_some_and(|topic| topic.partitions.binary_search(&partition.partition).is_ok())
        };
        let grant = core.machine.grant()?;
        let unknown = grant.partitions.iter().find(|partition| !is_known(partition))?.clone();

        core.parts.metadata.do_send(PollNow);
        let pause = sleep(core.parts.config.rebalance_backoff.max(BOOTSTRAP_RETRY));
        let timer = Self::after(pause, ctx, |this, core, (), ctx| {
            this.poll_missing_partitions(core, ctx);
        });
        self.poll_timer = Some(timer);

        Some(unknown)
    }

    /// Loses all partitions unless they were claimed in the `current` session. `None` stands for no session,
    /// and loses all.
    fn lose_unless_claimed_in(&mut self, core: &mut Core, current: Option<SessionEpoch>, ctx: &mut Ctx) {
        if core.machine.session().is_some() && current != Some(core.session) {
            self.step(core, Input::SessionExpired, ctx);
        }
    }

    fn granted(&mut self, core: &mut Core, session: SessionEpoch, grant: Grant, ctx: &mut Ctx) {
        if core.machine.grant() != Some(&grant) {
            // An eagerly revoked partition that the new grant does not return is no longer this member's, so
            // its pause ends.
            let returnable = std::mem::take(&mut self.returnable);
            for partition in returnable.difference(&grant.partitions) {
                core.parts.registry.released(partition);
            }
        }

        core.session = session;
        self.step(core, Input::GrantedIn { session: session_number(session), grant }, ctx);
    }

    /// Ends the pause of a released partition, unless an eager rebalance may return it.
    fn released(&mut self, core: &Core, partition: TopicPartition) {
        self.adopted.remove(&partition);

        let config = &core.parts.config;
        let (assignors, _) = core.parts.membership.assignors(config);
        let is_eager = config.group_protocol == GroupProtocol::Classic
            && assignors.iter().any(|assignor| assignor.is_eager());

        if is_eager {
            self.returnable.insert(partition);
        } else {
            core.parts.registry.released(&partition);
        }
    }
}
