//! Reads owner nodes for [`PeerCheck`] and logs members that do not follow the assignment.
//!
//! A Scala member that has exhausted its rebalance retries stays registered and owns nothing, so it causes no
//! conflict and fires no watch. Only comparing owner nodes with the plan reveals it, after a grace period.
//! That period restarts when the group changes, not at each rebalance: members with filters also rebalance
//! for irrelevant topics.
//!
//! If every member read every owner node, each change would cost members x partitions requests. So a member
//! lists the nodes, and reads the first and the last of each other member's planned partitions, its *share*.
//! It reads all if a node is missing, unplanned or wrongly owned, or if it lacks a partition itself. A
//! foreign node in the middle of a share is thus reported only by the Troupe member that waits for it. A
//! Scala member in that position releases its whole share, which all members notice.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::group::assignor::Plan;
use kafka_troupe_proto::group::peers::{Look, Owners, PeerFault};
use kafka_troupe_proto::group::{GroupSnapshot, Owner, PeerCheck, SessionNumber};
use kafka_troupe_proto::zk::ConsumerId;
use tokio::time::sleep;

use super::{Znodes, ZooKeeperGroup};
use crate::actors::coordinator::{
    Backend, CoordinatorParts, Core, Ctx, machine_settings, millis, replace_task,
};
use crate::actors::zk_session::NO_WATCH;
use crate::clients::zookeeper::ZkError;

/// The limit on concurrent reads. It is low because the check is not urgent.
const MAX_CONCURRENT_READS: usize = 4;

/// Creates a check that has not seen the group. ZooKeeper notifies all members of a topic change at once, but
/// members that poll can plan differently for `metadata.max.age.ms`. They are waited for like any owner, and
/// not reported.
pub(super) fn new_check(parts: &CoordinatorParts) -> PeerCheck {
    let config = &parts.config;
    let metadata_delay = if config.bootstrap_servers.is_empty() {
        0
    } else {
        millis(config.metadata_max_age.max(config.filter_max_age))
    };

    PeerCheck::new(machine_settings(parts)).learning_late(metadata_delay)
}

impl ZooKeeperGroup {
    /// Checks other members against `snapshot` from now on.
    pub fn check_peers_against(&mut self, core: &Core, snapshot: &GroupSnapshot, ctx: &mut Ctx) {
        self.peers.group_read(core.now(), snapshot);
        self.schedule_peer_check(core, ctx);
    }

    /// Ends the check, because the brokers assign the partitions from now on.
    pub fn stop_checking_peers(&mut self, core: &Core, ctx: &mut Ctx) {
        self.peers = new_check(&core.parts);
        self.schedule_peer_check(core, ctx);
    }

    fn schedule_peer_check(&mut self, core: &Core, ctx: &mut Ctx) {
        let mut timer = None;
        if let Some(due) = self.peers.due() {
            let delay = sleep(core.time_until(due));
            timer = Some(Self::after(delay, ctx, |this, core, (), ctx| this.check_peers(core, ctx)));
        }

        replace_task(&mut self.peer_timer, timer, ctx);
    }

    fn check_peers(&mut self, core: &Core, ctx: &mut Ctx) {
        self.peer_timer = None;
        let Some((asked_at, look)) = self.peers.look(core.now()) else { return };

        // The owner nodes of our running partitions are already watched.
        let running = core.machine.running().map(|(partition, _)| partition.clone()).collect_tree();
        let own_id = core.parts.consumer_id.clone();
        let io = find_owners(self.znodes.clone(), self.peers.clone(), look, own_id, running);

        Self::after(io, ctx, move |this, core, outcome, ctx| {
            if let Err(error) = &outcome {
                tracing::debug!(%error, "failed to read the owner nodes of other members");
            }

            let known_faults = this.peers.faults().to_vec();
            let has_changed = this.peers.owners_read(core.now(), asked_at, outcome);
            if has_changed {
                log_faults(&known_faults, this.peers.faults());
            }

            this.schedule_peer_check(core, ctx);
        });
    }
}

/// Logs each fault once.
fn log_faults(known: &[PeerFault], faults: &[PeerFault]) {
    for fault in faults.iter().filter(|fault| !known.contains(fault)) {
        tracing::error!(member = fault.member, why = %fault, "another member does not follow the assignment");
    }
    if faults.is_empty() {
        tracing::info!("all members follow the assignment again");
    }
}

/// Finds the owners that `look` asks for. The nodes of this member's `running` partitions are not read.
async fn find_owners(
    znodes: Znodes,
    check: PeerCheck,
    look: Look,
    own_id: ConsumerId,
    running: BTreeSet<TopicPartition>,
) -> Result<Owners, ZkError> {
    let mut wanted = match look {
        Look::These(partitions) => partitions,
        Look::All => {
            let listed = znodes.owned_partitions(|topic| check.concerns(topic)).await?;
            let plan = check.plan();
            let own_share = plan
                .iter()
                .filter(|(_, thread)| thread.consumer() == own_id.as_str())
                .map(|(partition, _)| partition);

            let looks_as_planned = listed.iter().eq(plan.keys()) && own_share.eq(&running);
            if looks_as_planned && check.faults().is_empty() && sample_matches(&znodes, plan, &own_id).await?
            {
                return Ok(as_planned(plan));
            }
            listed
        }
    };

    wanted.retain(|partition| !running.contains(partition));
    read_owners(&znodes, wanted).await
}

/// The first and the last partition of a member's share.
struct ShareEnds<'a> {
    first: &'a TopicPartition,
    last: &'a TopicPartition,
}

/// Whether each other member owns the first and the last partition of its share.
async fn sample_matches(znodes: &Znodes, plan: &Plan, own_id: &ConsumerId) -> Result<bool, ZkError> {
    let mut shares = BTreeMap::new();
    for (partition, thread) in plan {
        let ends = shares.entry(thread.consumer()).or_insert(ShareEnds { first: partition, last: partition });
        ends.last = partition;
    }
    shares.remove(own_id.as_str());

    let sample: BTreeSet<_> =
        shares.into_values().flat_map(|ends| [ends.first, ends.last]).cloned().collect_tree();
    let owners = read_owners(znodes, sample.clone()).await?;

    let is_as_planned = |partition: &TopicPartition| {
        owners.get(partition).is_some_and(|owner| owner.thread == plan[partition].as_str())
    };
    Ok(sample.iter().all(is_as_planned))
}

/// The owners of a group that follows `plan`. The check does not compare sessions.
fn as_planned(plan: &Plan) -> Owners {
    let owners = plan.values().map(|thread| Owner { session: SessionNumber(0), thread: thread.to_string() });
    plan.keys().cloned().zip(owners).collect_tree()
}

async fn read_owners(znodes: &Znodes, wanted: BTreeSet<TopicPartition>) -> Result<Owners, ZkError> {
    let reads = wanted.into_iter().map(async |partition| {
        let owner = znodes.owner(&partition, NO_WATCH).await?;
        Ok(owner.map(|owner| (partition, owner)))
    });

    let found = stream::iter(reads).buffer_unordered(MAX_CONCURRENT_READS);
    found.try_filter_map(async |owner| Ok(owner)).try_collect().await
}
