//! Recovers the session's owner nodes after a restart of the rebalance coordinator.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::group::{Generation, Machine, Owner, SessionNumber};
use tokio::time::sleep;

use super::{Znodes, ZooKeeperGroup};
use crate::actors::coordinator::{Backend, CoordinatorParts, Core, Ctx, machine_settings};
use crate::actors::zk_session::{Describe, NO_WATCH, WATCH};
use crate::clients::zookeeper::ZkError;
use crate::data::lease::SessionEpoch;

/// Pause before the nodes are read again.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The session of the previous instance, and a machine that holds its owner nodes.
pub(in crate::actors::coordinator) struct Recovered {
    session: SessionEpoch,
    machine: Machine,
}

impl ZooKeeperGroup {
    /// Stops all running partitions and reads which owner nodes are ours. Returns `None` on the first start.
    pub fn find_nodes(&self, core: &Core) -> impl Future<Output = Option<Recovered>> + use<> {
        let parts = Arc::clone(&core.parts);
        let znodes = self.znodes.clone();

        async move {
            let generation = Arc::clone(&parts).stop_inherited().await;

            // This never gives up, because a node that is missed would block its next owner until our session
            // ends.
            loop {
                match recover_session(&parts, &znodes, generation).await {
                    Ok(found) => return found,
                    Err(why) => tracing::warn!(why, "failed to read this member's owner nodes; retrying"),
                }
                sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Takes over what [`find_nodes`](Self::find_nodes) has found, and only then subscribes to the session.
    /// Otherwise an event could start a rebalance before all our nodes are known.
    pub fn adopt(&mut self, core: &mut Core, found: Option<Recovered>, ctx: &mut Ctx) {
        core.recovering = false;
        if let Some(found) = found {
            core.session = found.session;
            core.machine = found.machine;
        }

        self.rejoin(core, ctx);
    }
}

/// Returns `None` if the session has not created any node yet.
async fn recover_session(
    parts: &CoordinatorParts,
    znodes: &Znodes,
    last_generation: Generation,
) -> Result<Option<Recovered>, String> {
    let status = parts.session.send(Describe).await;
    let status = status.map_err(|_| "the session actor is not running".to_owned())?;

    // A pending claim or release could be resent after this read and invalidate it.
    let claims = status.claims;
    if claims > 0 {
        return Err(format!("{claims} claims or releases from before the restart are still in flight"));
    }

    let Some(id) = status.id.map(SessionNumber) else { return Ok(None) };
    let Some(session) = status.session else { return Ok(None) };

    let nodes = owned_nodes(znodes, id).await.map_err(|error| error.to_string())?;
    let machine = Machine::adopt(machine_settings(parts), id, last_generation, nodes);
    Ok(Some(Recovered { session, machine }))
}

async fn owned_nodes(znodes: &Znodes, id: SessionNumber) -> Result<Vec<(TopicPartition, Owner)>, ZkError> {
    let is_ours = |owner: &Owner| owner.session == id;

    let mut nodes = Vec::new();
    let every_topic = |_: &str| true;
    for partition in znodes.owned_partitions(every_topic).await? {
        let owner = znodes.owner(&partition, NO_WATCH).await?;
        if !owner.as_ref().is_some_and(is_ours) {
            continue;
        }

        // Our own nodes are read again with a watch, so that a change before the next rebalance is noticed.
        let owner = znodes.owner(&partition, WATCH).await?;
        if let Some(owner) = owner.filter(is_ours) {
            nodes.push((partition, owner));
        }
    }
    Ok(nodes)
}
