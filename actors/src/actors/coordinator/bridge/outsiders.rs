//! Looks for outsiders: members of the broker group that owner nodes do not exclude.

use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::group::bridge::{Mode, consumer_id};
use kafka_troupe_proto::group::{Input, Reason};
use tokio::time::sleep;

use super::BridgeGroup;
use crate::actors::coordinator::{Backend, CoordinatorParts, Core, Ctx};
use crate::clients::brokers::BrokerAddress;
use crate::services::admin::{AdminError, KafkaAdmin};

/// The time limit of one check, including retries.
const LIMIT: Duration = Duration::from_secs(10);
/// The time between checks if `session.timeout.ms` is not set: a third of its default.
const PERIOD: Duration = Duration::from_secs(15);

/// Returns the client id and host of an outsider, if there is one.
async fn find(parts: Arc<CoordinatorParts>) -> Result<Option<String>, AdminError> {
    let kafka = KafkaAdmin::with(parts.client.clone()).with_timeout(LIMIT).of_groups_in_kafka();
    let members =
        kafka.consumers(&parts.config.group_id).await?.map(|group| group.members).unwrap_or_default();
    let outsider = members.iter().find(|member| consumer_id(&member.client_id).is_none());
    Ok(outsider.map(|member| format!("client {:?} at {}", member.client_id, member.host)))
}

/// Returns the mode of a group without a marker.
pub(super) async fn mode(parts: Arc<CoordinatorParts>, brokers: Vec<BrokerAddress>) -> Mode {
    parts.client.cluster.set(&brokers);
    match find(parts).await {
        Ok(None) => Mode::Unmarked,
        Ok(Some(outsider)) => Mode::Blocked(format!(
            "cannot use ZooKeeper's assignment while {outsider} is in the broker group and is not a bridge; \
             stop it, or run `troupe groups move --to kafka --force --execute`"
        )),
        Err(error) => Mode::Blocked(format!(
            "cannot use ZooKeeper's assignment until the broker group is known to have only bridges: {error}"
        )),
    }
}

impl BridgeGroup {
    /// Whether this member delivers under owner nodes alone.
    fn is_exposed(&self, core: &Core) -> bool {
        !self.bridge.is_granted() && core.machine.running().next().is_some()
    }

    /// Checks periodically while an outsider would be a second reader, or while one blocks the way back.
    pub(super) fn watch_outsiders(core: &Core, ctx: &mut Ctx) {
        let period = core.parts.config.session_timeout.map_or(PERIOD, |timeout| timeout / 3);
        Self::after(sleep(period), ctx, |this, core, (), ctx| {
            if !this.is_exposed(core) && !this.is_blocked {
                this.report_outsiders(None);
                return Self::watch_outsiders(core, ctx);
            }
            let find = find(Arc::clone(&core.parts));
            Self::after(find, ctx, |this, core, found, ctx| {
                match found {
                    Ok(found) => this.outsiders_checked(core, found, ctx),
                    Err(error) => tracing::debug!(%error, "failed to describe the broker group"),
                }
                Self::watch_outsiders(core, ctx);
            });
        });
    }

    fn outsiders_checked(&mut self, core: &mut Core, found: Option<String>, ctx: &mut Ctx) {
        if !self.is_blocked {
            self.report_outsiders(found.filter(|_| self.is_exposed(core)).map(|outsider| {
                format!(
                    "partitions may have two readers: {outsider} is in the broker group and is not a bridge; \
                     stop it until `troupe groups move --to kafka` has succeeded"
                )
            }));
        } else if found.is_none() {
            self.step(core, Input::Trigger(Reason::ConsumersChanged), ctx);
        }
    }

    /// Logs the first of consecutive failures and keeps the latest reason.
    pub(super) fn report_outsiders(&mut self, why: Option<String>) {
        if let (None, Some(why)) = (&self.failing, &why) {
            tracing::error!(why, "ZooKeeper's assignment is not safe for this bridge");
        }
        self.failing = why;
    }
}
