//! Moves a running group between ZooKeeper and the brokers.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::group::bridge::{self, KafkaOffset, MARKER_DATA, Marker};
use kafka_troupe_proto::group::moving::{
    Facts, MovePlan, MoveStage, MoveStep, MoveTarget, Registered, Stored,
};
use tokio::time::{Instant, sleep};

use super::{AdminError, ZooKeeperAdmin, group_paths};
use crate::base::tasks::with_runtime;
use crate::clients::zookeeper::ZkError;
use crate::services::admin::KafkaAdmin;
use crate::services::admin::group::assembled::Found;
use crate::services::admin::group::nodes::Nodes;

/// The pause between two reads of a moving group.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The direction and options of [`ZooKeeperAdmin::move_group`].
#[derive(Clone, Copy, Debug)]
pub struct GroupMove {
    to: MoveTarget,
    force: bool,
    timeout: Duration,
}

impl GroupMove {
    /// A move with all checks and a timeout of two minutes.
    pub fn to(to: MoveTarget) -> Self {
        Self { to, force: false, timeout: Duration::from_secs(120) }
    }

    /// Sets whether the group is switched even if checks fail, which can make it repeat or skip records. This
    /// is meant for a moved group that ZooKeeper has lost. Members that only the brokers know still block a
    /// move to ZooKeeper.
    pub fn with_force(self, force: bool) -> Self {
        Self { force, ..self }
    }

    /// Sets how long the move waits for the members. A request in flight still runs to its own timeout.
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }
}

/// The switch that a move has made or found, and that the members are expected to follow.
#[derive(Clone, Copy)]
struct AwaitedSwitch {
    /// The group's marker after the switch.
    marker: Option<Marker>,
}

impl AwaitedSwitch {
    /// Whether the group is still switched to `to`, and has not been switched back and forth meanwhile.
    fn still_holds(self, facts: &Facts, to: MoveTarget) -> bool {
        self.marker == facts.marker && facts.is_written(to)
    }
}

impl ZooKeeperAdmin {
    /// Whether the group is switched to the brokers. Such a group can have members that
    /// [`members`](Self::members) does not list, and these ignore the offsets in ZooKeeper.
    ///
    /// # Errors
    /// ZooKeeper does not respond, or the name is invalid.
    pub async fn is_moved(&self, group: &str) -> Result<bool, AdminError> {
        Ok(self.marker(group).await?.is_some())
    }

    /// The stage of the group's move, as far as ZooKeeper shows it.
    ///
    /// # Errors
    /// ZooKeeper does not respond, or the name is invalid.
    pub async fn move_stage(&self, group: &str) -> Result<MoveStage, AdminError> {
        Ok(self.registrations(group).await?.stage())
    }

    /// Returns what [`move_group`](Self::move_group) would do next and what blocks it, without writing
    /// anything.
    ///
    /// # Errors
    /// [`AdminError::NoSuchGroup`] if neither system has the group; [`AdminError::OtherCluster`];
    /// ZooKeeper or the brokers do not respond.
    pub async fn plan_move(
        &self,
        group: &str,
        kafka: &KafkaAdmin,
        how: GroupMove,
    ) -> Result<MovePlan, AdminError> {
        self.check_cluster(group, kafka).await?;
        Ok(self.facts(group, kafka, how).await?.plan(how.to, how.force))
    }

    /// Switches a group of bridges (`troupe.coordination=bridge`) to the brokers or back, while it consumes.
    ///
    /// The call waits until nothing blocks the switch, makes one write to ZooKeeper, and waits until all
    /// members have followed. It passes each changed plan to `progress`, and returns the last one. Start only
    /// bridges until it has succeeded. It is safe to cancel the call at any moment, and to repeat it after
    /// any error.
    ///
    /// # Errors
    /// [`AdminError::MoveIncomplete`] at the timeout; [`AdminError::MoveReversed`]; the errors of
    /// [`plan_move`](Self::plan_move).
    pub async fn move_group(
        &self,
        group: &str,
        kafka: &KafkaAdmin,
        how: GroupMove,
        mut progress: impl FnMut(&MovePlan),
    ) -> Result<MovePlan, AdminError> {
        let began = Instant::now();
        self.check_cluster(group, kafka).await?;

        let mut awaited: Option<AwaitedSwitch> = None;
        let mut reported_plan = None;
        loop {
            let facts = match self.facts(group, kafka, how).await {
                Err(error) if is_transient(&error) && began.elapsed() < how.timeout => {
                    tracing::warn!(group, %error, "cannot read the moving group; retrying");
                    pause().await;
                    continue;
                }
                facts => facts?,
            };
            if self.marker(group).await? != facts.marker {
                // The facts are a mix from before and after another client's switch.
                continue;
            }

            if awaited.is_some_and(|switch| !switch.still_holds(&facts, how.to)) {
                return Err(AdminError::MoveReversed { group: group.to_owned() });
            }
            awaited = facts.is_written(how.to).then_some(AwaitedSwitch { marker: facts.marker });

            let plan = facts.plan(how.to, how.force);
            if reported_plan.as_ref() != Some(&plan) {
                reported_plan = Some(plan.clone());
                progress(&plan);
            }

            match plan.step {
                MoveStep::Done => return Ok(plan),
                MoveStep::Switch => {
                    let marker = self.switch(group, how.to).await?;
                    awaited = Some(AwaitedSwitch { marker });
                }
                _ if began.elapsed() < how.timeout => pause().await,
                _ => {
                    return Err(AdminError::MoveIncomplete { group: group.to_owned(), plan: Box::new(plan) });
                }
            }
        }
    }

    /// Creates or deletes the marker, and returns its new state.
    async fn switch(&self, group: &str, to: MoveTarget) -> Result<Option<Marker>, AdminError> {
        let path = bridge::marker_path(&group_paths(group)?);
        let written = match to {
            MoveTarget::Kafka => self.client.create(&path, MARKER_DATA.as_bytes()).await,
            _ => self.client.delete(&path, None).await,
        };

        match written {
            // An attempt whose response was lost, or a concurrent move, may have created it.
            Ok(()) | Err(ZkError::NodeExists(_)) => self.marker(group).await,
            Err(error) => Err(error.into()),
        }
    }

    async fn marker(&self, group: &str) -> Result<Option<Marker>, AdminError> {
        let path = bridge::marker_path(&group_paths(group)?);
        let stat = self.client.stat(&path).await?;
        Ok(stat.map(|stat| Marker(stat.czxid)))
    }

    /// Reads what the plan of a move depends on, from both ZooKeeper and the brokers.
    async fn facts(&self, group: &str, kafka: &KafkaAdmin, how: GroupMove) -> Result<Facts, AdminError> {
        let is_absent = !self.group_exists(group).await?;
        let mut facts = Facts { is_absent, ..self.registrations(group).await? };

        // Before a coordinator lookup, which would create the offsets topic, the client normally checks that
        // the topic exists. Bridges have already made such a lookup, so the check is then skipped.
        let has_offsets_topic = facts.stage() != MoveStage::ZooKeeper;
        let kafka = &if has_offsets_topic { kafka.clone().of_groups_in_kafka() } else { kafka.clone() };
        if let Some(described) = kafka.consumers(group).await? {
            let members = described.members.into_iter();
            facts.in_broker_group = members.map(|member| (member.id, member.client_id)).collect_tree();
        }

        if is_absent || !facts.is_written(how.to) {
            facts.offsets = self.stored_offsets(group, kafka, how.force).await?;
        }

        let is_in_neither = is_absent && facts.in_broker_group.is_empty() && facts.offsets.is_empty();
        if is_in_neither && !how.force {
            return Err(AdminError::NoSuchGroup { group: group.to_owned() });
        }
        Ok(facts)
    }

    /// Reads the marker and the registered members. The marker is read first, so that the list has every
    /// member that registered before the marker was created.
    async fn registrations(&self, group: &str) -> Result<Facts, AdminError> {
        let mut facts = Facts { marker: self.marker(group).await?, ..Facts::default() };
        let ids = self.members(group).await?;

        let nodes = self.group_nodes(group);
        let reads = nodes.each(ids, async |id: String| {
            let registered = read_registered(&nodes, &id).await;
            (id, registered)
        });
        for (id, registered) in self.client.abort_if_unreachable(nodes.paths.root(), reads).await? {
            facts.registered.insert(id, registered?);
        }
        Ok(facts)
    }

    /// Reads each existing partition's offsets in ZooKeeper and in Kafka. Without `force`, anything
    /// unreadable is an error.
    async fn stored_offsets(
        &self,
        group: &str,
        kafka: &KafkaAdmin,
        force: bool,
    ) -> Result<BTreeMap<TopicPartition, Stored>, AdminError> {
        let topics = kafka.topics().await?;
        let reading = self.reading(group, (&topics).into());
        let in_kafka = kafka.committed(group, None).await?;
        let read = self
            .client
            .abort_if_unreachable(reading.nodes.paths.root(), reading.read(in_kafka, None))
            .await?;
        let (found, known) = read.map_err(|why| AdminError::Unreadable { why })?;

        if !force {
            // Brokers omit the offsets of a denied topic.
            kafka.check_access(known.omitted(&found.partitions)).await?;
            if let Some(why) = first_read_error(&found) {
                return Err(AdminError::Unreadable { why: why.clone() });
            }
        }

        let mut offsets = BTreeMap::new();
        for key in known.existing(&found.partitions) {
            let zookeeper = found.committed.get(&key).and_then(|read| read.as_ref().ok().copied());
            let kafka = found.committed_kafka.get(&key).map(|committed| KafkaOffset {
                offset: committed.offset,
                is_tagged: committed.metadata == bridge::TAG,
            });
            let is_subscribed = known.is_wanted(&key);
            offsets.insert(key, Stored { zookeeper, kafka, is_subscribed });
        }
        Ok(offsets)
    }
}

/// The first error of a listing, a registration or an offset. A registration that was read but is invalid
/// does not count.
fn first_read_error(found: &Found) -> Option<&String> {
    let unread_members = found.members.iter().filter(|member| member.stat.is_none());
    let of_members = unread_members.filter_map(|member| member.registration.as_ref().err());
    let of_offsets = found.committed.values().filter_map(|offset| offset.as_ref().err());

    found.errors.iter().chain(of_members).chain(of_offsets).next()
}

/// Reads whether a registered member is a bridge. Its node below `bridges` counts only if it belongs to the
/// same session as the registration, because a killed bridge may have had the same id.
async fn read_registered(nodes: &Nodes, id: &str) -> Result<Registered, ZkError> {
    let Some((data, bridge)) = nodes.data(&bridge::bridge_path(&nodes.paths, id)).await? else {
        return Ok(Registered::Other);
    };

    Ok(match nodes.data(&nodes.paths.id(id)).await? {
        Some((_, stat)) if stat.ephemeral_owner != bridge.ephemeral_owner => Registered::Other,
        _ => Registered::Bridge(bridge::acknowledged(&data)),
    })
}

async fn pause() {
    with_runtime(async { sleep(POLL_INTERVAL).await }).await;
}

fn is_transient(error: &AdminError) -> bool {
    match error {
        AdminError::ZooKeeper(error) => error.is_in_doubt(),
        error => matches!(error, AdminError::TimedOut { .. }),
    }
}
