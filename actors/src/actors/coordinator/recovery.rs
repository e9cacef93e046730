//! Recovers partition ownership after a restart of the rebalance coordinator.

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::{Generation, Owner, SessionNumber};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::{CoordinatorParts, Znodes};
use crate::actors::fetcher_manager::StopFetching;
use crate::actors::offset_committer::FlushGeneration;
use crate::actors::zk_session::{self, ZkSession};
use crate::base::supervise::Slot;
use crate::clients::zookeeper::ZkError;
use crate::data::lease::SessionEpoch;
use crate::data::registry::OwnedPartition;
use crate::services::rebalance_listener::{CallContext, ReleaseCall, ReleaseReason};

/// The owner nodes that our session holds. Delivery from their partitions has stopped.
pub(super) struct Recovered {
    pub(super) session: SessionNumber,
    pub(super) epoch: SessionEpoch,
    pub(super) generation: Generation,
    pub(super) nodes: Nodes,
}

type Nodes = Vec<(TopicPartition, Owner)>;

/// Pause before the nodes are read again.
const RETRY: Duration = Duration::from_millis(200);

/// Stops all running partitions and reads which owner nodes are ours. Returns `None` on the first start.
pub(super) fn recover(
    parts: &CoordinatorParts,
    znodes: Znodes,
) -> impl Future<Output = Option<Recovered>> + use<> {
    let (session, committer, fetchers) =
        (parts.session.clone(), parts.committer.clone(), parts.fetchers.clone());
    let (registry, consumer) = (parts.registry.clone(), parts.consumer_id.as_str().to_owned());
    let limit: Duration = parts.config.drain_timeout;
    let (listener, has_zookeeper) = (parts.listener.clone(), parts.config.zookeeper().is_some());
    async move {
        let left = registry.committable();
        let generation = left.iter().map(|partition| partition.generation).max().unwrap_or_default();
        let end = Instant::now() + limit;
        let call =
            ReleaseCall::about_all(listener, CallContext { consumer_id: consumer.clone(), generation });
        for partition in &left {
            partition.gate.close();
            registry.retire(&partition.topic_partition);
        }
        if !left.is_empty() {
            fetchers.do_send(StopFetching(
                left.iter().map(|partition| partition.topic_partition.clone()).collect(),
            ));
            let share = call.share_of_handlers(limit);
            join_all(left.iter().map(|partition| super::effects::drain(partition, share))).await;
        }
        call.ask(&left, ReleaseReason::Restarted, end.saturating_duration_since(Instant::now())).await;
        let claimed = claimed(&left);
        // Flush even with no partitions: the previous instance's final commit may still be queued, and must finish
        // before any position is read or any partition released. Uncommitted records are redelivered.
        let _ = committer.send(FlushGeneration { partitions: registry.settle(left), until: end }).await;
        let found = if has_zookeeper { find_all(&session, &znodes).await } else { claimed };
        found.map(|(session, epoch, nodes)| Recovered { session, epoch, generation, nodes })
    }
}

/// What a member without owner nodes holds: the claims in its registry.
fn claimed(claims: &[Arc<OwnedPartition>]) -> Option<(SessionNumber, SessionEpoch, Nodes)> {
    let owner = |claim: &OwnedPartition| Owner { session: claim.session, thread: claim.thread.to_string() };
    let nodes = claims.iter().map(|claim| (claim.topic_partition.clone(), owner(claim)));
    claims.first().map(|claim| (claim.session, claim.epoch, nodes.collect()))
}

/// Retries until all nodes are read. A missed node would block its next owner until our session ends.
async fn find_all(
    session: &Slot<ZkSession>,
    znodes: &Znodes,
) -> Option<(SessionNumber, SessionEpoch, Nodes)> {
    loop {
        match find(session, znodes).await {
            Ok(found) => return found,
            Err(why) => {
                tracing::warn!(why, "failed to read this member's owner nodes; retrying");
                sleep(RETRY).await;
            }
        }
    }
}

/// Returns the session and its owner nodes, or `None` if it has not created any node yet.
async fn find(
    session: &Slot<ZkSession>,
    znodes: &Znodes,
) -> Result<Option<(SessionNumber, SessionEpoch, Nodes)>, String> {
    let status = session.send(zk_session::Describe).await;
    let status = status.map_err(|_| "the session actor is not running".to_owned())?;
    // a pending claim or release could be resent after this read and invalidate it
    if status.claims > 0 {
        return Err(format!(
            "{} claims or releases from before the restart are still in flight",
            status.claims
        ));
    }
    let (Some(id), Some(epoch)) = (status.id.map(SessionNumber), status.session) else { return Ok(None) };
    match owned_nodes(znodes, id).await {
        Ok(nodes) => Ok(Some((id, epoch, nodes))),
        Err(error) => Err(error.to_string()),
    }
}

async fn owned_nodes(znodes: &Znodes, session: SessionNumber) -> Result<Nodes, ZkError> {
    let mut nodes = Vec::new();
    for tp in znodes.owned(|_| true).await? {
        let is_ours = |owner: &Owner| owner.session == session;
        if !znodes.owner(&tp, false).await?.is_some_and(|owner| is_ours(&owner)) {
            continue;
        }
        // ours are watched, so that a change between this and the next rebalance is noticed
        if let Some(owner) = znodes.owner(&tp, true).await?.filter(is_ours) {
            nodes.push((tp, owner));
        }
    }
    Ok(nodes)
}
