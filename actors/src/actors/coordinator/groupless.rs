//! The back end of a member without a group. It grants itself the partitions that it finds in the metadata,
//! under one session whose lease has no end.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::{CollectTree, OrderedMap};
use kafka_troupe_proto::group::start::{Evidence, InKafka, Survey};
use kafka_troupe_proto::group::{Effect, Generation, Grant, Input, SessionNumber};

use super::brokers::{first_read, read};
use super::starting::{BridgeGrant, PartitionStart};
use super::{Backend, Core, Ctx, Topics};
use crate::data::lease::{BootInstant, SessionEpoch};

// The only session of a member without a group, as the lease and the machine number it.
const EPOCH: SessionEpoch = SessionEpoch(1);
const SESSION: SessionNumber = SessionNumber(1);

/// The partitions and start offsets that the application has chosen. It outlives a restart of the rebalance
/// coordinator.
#[derive(Default)]
pub(crate) struct Selection {
    /// The topics of which only these partitions are read.
    pub(crate) partitions: OrderedMap<Arc<str>, BTreeSet<i32>>,
    /// The offsets at which these partitions start.
    pub(crate) offsets: OrderedMap<TopicPartition, i64>,
    /// The first grant. Every other partition was added while the member ran.
    first_grant: OnceLock<BTreeSet<TopicPartition>>,
}

impl Selection {
    /// Whether the member reads this partition of a subscribed topic.
    pub(crate) fn includes(&self, key: &TopicPartition) -> bool {
        self.partitions.get(&key.topic).is_none_or(|chosen| chosen.contains(&key.partition))
    }

    /// The partitions that the application has listed, or has given a start offset. One with both occurs
    /// twice.
    pub(crate) fn named(&self) -> impl Iterator<Item = TopicPartition> {
        let listed = self.partitions.iter().flat_map(|(topic, numbers)| {
            numbers.iter().map(|number| TopicPartition::new(Arc::clone(topic), *number))
        });
        listed.chain(self.offsets.keys().cloned())
    }

    /// Grants the selected partitions that exist, and remembers the first grant.
    fn grant(&self, topics: &Topics) -> Grant {
        let existing = topics.iter().flat_map(|(name, topic)| {
            topic.partitions.iter().map(|number| TopicPartition::new(Arc::clone(name), *number))
        });
        let partitions: BTreeSet<_> = existing.filter(|key| self.includes(key)).collect_tree();

        self.first_grant.get_or_init(|| partitions.clone());
        Grant { number: 0, partitions }
    }

    /// Describes a listed partition that its topic lacks. A missing topic has a report of its own.
    fn missing(&self, topics: &Topics) -> Option<String> {
        self.partitions.iter().find_map(|(name, chosen)| {
            let last = topics.get(name)?.partitions.last()?;
            let wanted = chosen.last()?;
            if wanted <= last {
                return None;
            }

            Some(format!(
                "{name}-{wanted} does not exist: the topic's last partition is {last}; correct the list of \
                 Builder::partitions, add the partition, or set troupe.allow.missing.topics=true"
            ))
        })
    }
}

/// The back end of a member without a group.
#[derive(Default)]
pub(super) struct NoGroup {
    /// Describes a chosen partition that does not exist.
    failing: Option<String>,
}

impl Backend for NoGroup {
    fn recover(&mut self, core: &mut Core, ctx: &mut Ctx) {
        core.session = EPOCH;
        core.parts.lease.extend_to(EPOCH, BootInstant::now() + Duration::MAX);

        let stopped = Arc::clone(&core.parts).stop_inherited();
        Self::after(stopped, ctx, |this, core, generation, ctx| {
            core.recovering = false;
            if core.parts.selection.first_grant.get().is_some() {
                // No other member waits for a release, so the claims need not be adopted.
                let no_claims = Default::default();
                core.machine.adopt_claims(SESSION, generation, no_claims);
            }
            this.step(core, Input::SessionStarted, ctx);
        });
    }

    /// There is no session actor.
    fn rejoin(&mut self, _: &mut Core, _: &mut Ctx) {}

    fn step(&mut self, core: &mut Core, input: Input, ctx: &mut Ctx) {
        for effect in core.machine.step(core.now(), input) {
            match effect {
                Effect::Register { generation } => Self::begin(core, generation, ctx),
                Effect::ReadGroup { generation } => Self::read_topics(core, generation, ctx),
                Effect::Start { generation, session, partition, thread, appeared } => {
                    let start = PartitionStart { generation, session, partition, thread, appeared };
                    Self::start(core, start, ctx);
                }
                Effect::Release { partition, .. } => core.parts.registry.released(&partition),
                Effect::Revoked { .. } => {}
                effect => core.run(effect, ctx),
            }
        }
    }

    /// Drops the offset of a deleted topic, as brokers do. Without topic ids, no stamp would reveal it.
    fn correct_evidence(&self, core: &Core, start: &PartitionStart, evidence: &mut Evidence) {
        if core.parts.registry.history.is_new_log(&start.partition) {
            evidence.in_kafka = InKafka::default();
        }
    }

    fn failing(&self) -> Option<&str> {
        self.failing.as_deref()
    }
}

impl NoGroup {
    /// Makes the first grant once a broker has responded.
    fn begin(core: &Core, generation: Generation, ctx: &mut Ctx) {
        Self::after(first_read(core), ctx, move |this, core, read, ctx| {
            if generation != core.machine.generation() {
                return;
            }

            match read {
                Ok(read) => {
                    core.set_brokers(read.brokers);
                    let grant = core.parts.selection.grant(&read.topics);
                    this.step(core, Input::GrantedIn { session: SESSION, grant }, ctx);
                    core.answer_registered(&Ok(SESSION));
                }
                Err(why) => {
                    core.answer_registered(&Err(why.clone()));
                    this.step(core, Input::Registered { generation, outcome: Err(why.into()) }, ctx);
                }
            }
        });
    }

    fn read_topics(core: &Core, generation: Generation, ctx: &mut Ctx) {
        Self::after(read(core), ctx, move |this, core, read, ctx| {
            if generation != core.machine.generation() {
                return;
            }

            let outcome = match read {
                Ok(read) => {
                    let snapshot = core.apply(read);
                    this.follow_topics(core, ctx);
                    Ok(snapshot)
                }
                Err(why) => Err(why.into()),
            };
            this.step(core, Input::GroupRead { generation, outcome }, ctx);
        });
    }

    /// Brings the grant and the report of a missing partition up to date with the last read of the topics.
    fn follow_topics(&mut self, core: &mut Core, ctx: &mut Ctx) {
        let parts = &core.parts;

        let missing =
            if parts.config.allow_missing_topics { None } else { parts.selection.missing(&core.topics) };
        if let Some(why) = &missing
            && self.failing != missing
        {
            tracing::warn!(why, "a chosen partition cannot be read");
        }
        self.failing = missing;

        let grant = parts.selection.grant(&core.topics);
        if core.machine.grant() != Some(&grant) {
            self.step(core, Input::Granted(grant), ctx);
        }
    }

    fn start(core: &mut Core, mut start: PartitionStart, ctx: &mut Ctx) {
        let selection = &core.parts.selection;
        start.appeared |= selection.first_grant.get().is_some_and(|first| !first.contains(&start.partition));

        // An application with offsets has read before, so a reset that skips records is a warning.
        let has_history = !selection.offsets.is_empty();
        let complete_survey = async move |survey, _| Ok(Survey { has_history, ..survey });
        core.start(start, BridgeGrant::Absent, complete_survey, ctx);
    }
}
