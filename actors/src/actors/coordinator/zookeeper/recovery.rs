//! Recovers the session's owner nodes after a restart of the rebalance coordinator.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::{Generation, Machine, Owner, SessionNumber};
use tokio::time::sleep;

use super::{Znodes, ZooKeeperGroup};
use crate::actors::coordinator::{Backend, CoordinatorParts, Core, Ctx, settings};
use crate::actors::zk_session::Describe;
use crate::clients::zookeeper::ZkError;
use crate::data::lease::SessionEpoch;

/// Pause before the nodes are read again.
const RETRY: Duration = Duration::from_millis(200);

/// The session of the previous instance, and a machine that holds its owner nodes.
type Recovered = Option<(SessionEpoch, Machine)>;

impl ZooKeeperGroup {
    /// Stops all running partitions and reads which owner nodes are ours. Returns `None` on the first start.
    pub fn find_nodes(&self, core: &Core) -> impl Future<Output = Recovered> + use<> {
        let (parts, znodes) = (Arc::clone(&core.parts), self.znodes.clone());
        async move {
            let generation = Arc::clone(&parts).stop_inherited().await;
            // a missed node would block its next owner until our session ends
            loop {
                match find(&parts, &znodes, generation).await {
                    Ok(found) => return found,
                    Err(why) => tracing::warn!(why, "failed to read this member's owner nodes; retrying"),
                }
                sleep(RETRY).await;
            }
        }
    }

    /// Subscribes to the session only now, so that no event starts a rebalance before all our nodes are known.
    pub fn adopt(&mut self, core: &mut Core, found: Recovered, ctx: &mut Ctx) {
        core.recovering = false;
        if let Some(found) = found {
            (core.session, core.machine) = found;
        }
        self.rejoin(core, ctx);
    }
}

/// Returns `None` if the session has not created any node yet.
async fn find(parts: &CoordinatorParts, znodes: &Znodes, last: Generation) -> Result<Recovered, String> {
    let status = parts.session.send(Describe).await;
    let status = status.map_err(|_| "the session actor is not running".to_owned())?;
    // a pending claim or release could be resent after this read and invalidate it
    if let claims @ 1.. = status.claims {
        return Err(format!("{claims} claims or releases from before the restart are still in flight"));
    }
    let (Some(id), Some(epoch)) = (status.id.map(SessionNumber), status.session) else { return Ok(None) };
    let nodes = owned_nodes(znodes, id).await.map_err(|error| error.to_string())?;
    Ok(Some((epoch, Machine::adopt(settings(parts), id, last, nodes))))
}

async fn owned_nodes(znodes: &Znodes, id: SessionNumber) -> Result<Vec<(TopicPartition, Owner)>, ZkError> {
    let mut nodes = Vec::new();
    for tp in znodes.owned(|_| true).await? {
        let is_ours = |owner: &Owner| owner.session == id;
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
