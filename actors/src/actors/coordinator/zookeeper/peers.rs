//! Reads owner nodes for [`PeerCheck`] and logs members that do not follow the assignment.
//!
//! A Scala member that has exhausted its rebalance retries stays registered and owns nothing, so it causes no conflict
//! and fires no watch. Only comparing owner nodes with the plan reveals it, after a grace period. That period restarts
//! when the group changes, not at each rebalance: members with filters also rebalance for irrelevant topics.
//!
//! If every member read every owner node, each change would cost members x partitions requests. So a member lists the
//! nodes, and reads the first and the last of each other member's share. It reads all if a node is missing, unplanned or
//! wrongly owned, or if it lacks a partition itself. A foreign node in the middle of a share is thus reported only by the
//! Troupe member that waits for it. A Scala member in that position releases its whole share, which all members notice.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::group::assignor::Plan;
use kafka_troupe_proto::group::peers::{Look, Owners, PeerFault};
use kafka_troupe_proto::group::{GroupSnapshot, Owner, PeerCheck, SessionNumber};
use kafka_troupe_proto::zk::ConsumerId;
use tokio::time::sleep;

use super::{Znodes, ZooKeeperGroup};
use crate::actors::coordinator::{Backend, CoordinatorParts, Core, Ctx, millis, replace, settings};
use crate::clients::zookeeper::ZkError;

/// The limit on concurrent reads. It is low because the check is not urgent.
const READS: usize = 4;

/// Creates a check that has not seen the group. ZooKeeper notifies all members of a topic change at once, but members
/// that poll can plan differently for `metadata.max.age.ms`. They are waited for like any owner, and not reported.
pub(super) fn new_check(parts: &CoordinatorParts) -> PeerCheck {
    let config = &parts.config;
    let late = if config.bootstrap_servers.is_empty() {
        0
    } else {
        millis(config.metadata_max_age.max(config.filter_max_age))
    };
    PeerCheck::new(settings(parts)).learning_late(late)
}

impl ZooKeeperGroup {
    /// Checks other members against `snapshot` from now on.
    pub fn expect_of_peers(&mut self, core: &Core, snapshot: &GroupSnapshot, ctx: &mut Ctx) {
        self.peers.group_read(core.now(), snapshot);
        self.schedule_peer_check(core, ctx);
    }

    /// Ends the check, because the brokers assign the partitions from now on.
    pub fn forget_peers(&mut self, core: &Core, ctx: &mut Ctx) {
        self.peers = new_check(&core.parts);
        self.schedule_peer_check(core, ctx);
    }

    fn schedule_peer_check(&mut self, core: &Core, ctx: &mut Ctx) {
        let delay = self.peers.due().map(|due| sleep(Duration::from_millis(due.saturating_sub(core.now()))));
        let timer = delay.map(|it| Self::after(it, ctx, |this, core, (), ctx| this.check_peers(core, ctx)));
        replace(&mut self.peer_timer, timer, ctx);
    }

    fn check_peers(&mut self, core: &Core, ctx: &mut Ctx) {
        self.peer_timer = None;
        let Some((asked, look)) = self.peers.look(core.now()) else { return };
        // the owner nodes of our running partitions are already watched
        let ours = core.machine.running().map(|(tp, _)| tp.clone()).collect_tree();
        let io = owners(self.znodes.clone(), self.peers.clone(), look, core.parts.consumer_id.clone(), ours);
        Self::after(io, ctx, move |this, core, outcome, ctx| {
            let outcome = outcome.inspect_err(
                |error| tracing::debug!(%error, "failed to read the owner nodes of other members"),
            );
            let before = this.peers.faults().to_vec();
            if this.peers.owners_read(core.now(), asked, outcome) {
                log(&before, this.peers.faults());
            }
            this.schedule_peer_check(core, ctx);
        });
    }
}

/// Logs each fault once.
fn log(before: &[PeerFault], faults: &[PeerFault]) {
    for fault in faults.iter().filter(|fault| !before.contains(fault)) {
        tracing::error!(member = fault.member, why = %fault, "another member does not follow the assignment");
    }
    if faults.is_empty() {
        tracing::info!("all members follow the assignment again");
    }
}

async fn owners(
    znodes: Znodes,
    check: PeerCheck,
    look: Look,
    own: ConsumerId,
    ours: BTreeSet<TopicPartition>,
) -> Result<Owners, ZkError> {
    let mut wanted = match look {
        Look::These(partitions) => partitions,
        Look::All => {
            let (listed, plan) = (znodes.owned(|topic| check.concerns(topic)).await?, check.plan());
            let share = plan.iter().filter(|(_, thread)| thread.consumer() == own.as_str());
            let is_whole = listed.iter().eq(plan.keys()) && share.map(|(tp, _)| tp).eq(&ours);
            if is_whole && check.faults().is_empty() && sample_matches(&znodes, plan, &own).await? {
                return Ok(as_planned(plan));
            }
            listed
        }
    };
    wanted.retain(|tp| !ours.contains(tp));
    read(&znodes, wanted).await
}

/// Whether each other member owns the first and the last partition of its share.
async fn sample_matches(znodes: &Znodes, plan: &Plan, own: &ConsumerId) -> Result<bool, ZkError> {
    let mut ends = BTreeMap::new();
    for (tp, thread) in plan {
        ends.entry(thread.consumer()).or_insert([tp; 2])[1] = tp;
    }
    ends.remove(own.as_str());
    let sample: BTreeSet<_> = ends.into_values().flatten().cloned().collect_tree();
    let owners = read(znodes, sample.clone()).await?;
    Ok(sample.iter().all(|tp| owners.get(tp).is_some_and(|owner| owner.thread == plan[tp].as_str())))
}

/// The owners of a group that follows `plan`. The check does not compare sessions.
fn as_planned(plan: &Plan) -> Owners {
    let owners = plan.values().map(|thread| Owner { session: SessionNumber(0), thread: thread.to_string() });
    plan.keys().cloned().zip(owners).collect_tree()
}

async fn read(znodes: &Znodes, wanted: BTreeSet<TopicPartition>) -> Result<Owners, ZkError> {
    let reads = wanted.into_iter().map(async |tp| {
        let owner = znodes.owner(&tp, false).await?;
        Ok(owner.map(|owner| (tp, owner)))
    });
    let found = stream::iter(reads).buffer_unordered(READS);
    found.try_filter_map(async |owner| Ok(owner)).try_collect().await
}
