//! Looks for outsiders: members of the broker group that are not bridges. They ignore owner nodes, so they
//! may read a partition that ZooKeeper's plan gives to a bridge.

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
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// The time between checks if `session.timeout.ms` is not set: a third of its default.
const DEFAULT_PERIOD: Duration = Duration::from_secs(15);

/// Returns the client id and host of an outsider, if there is one.
async fn find_outsider(parts: Arc<CoordinatorParts>) -> Result<Option<String>, AdminError> {
    let kafka = KafkaAdmin::with(parts.client.clone()).with_timeout(CHECK_TIMEOUT).of_groups_in_kafka();
    let group = kafka.consumers(&parts.config.group_id).await?;
    let members = group.map(|group| group.members).unwrap_or_default();

    // The client id of a bridge contains its consumer id.
    let outsider = members.iter().find(|member| consumer_id(&member.client_id).is_none());
    Ok(outsider.map(|member| format!("client {:?} at {}", member.client_id, member.host)))
}

/// Returns the mode of a group without a marker.
pub(super) async fn mode(parts: Arc<CoordinatorParts>, brokers: Vec<BrokerAddress>) -> Mode {
    parts.client.cluster.set(&brokers);

    match find_outsider(parts).await {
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
    fn relies_on_owner_nodes(&self, core: &Core) -> bool {
        !self.bridge.is_granted() && core.machine.running().next().is_some()
    }

    /// Checks periodically while an outsider would be a second reader, or while one keeps this bridge from
    /// following ZooKeeper's plan.
    pub(super) fn watch_outsiders(core: &Core, ctx: &mut Ctx) {
        let period = core.parts.config.session_timeout.map_or(DEFAULT_PERIOD, |timeout| timeout / 3);

        Self::after(sleep(period), ctx, |this, core, (), ctx| {
            if !this.relies_on_owner_nodes(core) && !this.is_blocked {
                this.report_outsiders(None);
                return Self::watch_outsiders(core, ctx);
            }

            let check = find_outsider(Arc::clone(&core.parts));
            Self::after(check, ctx, |this, core, found, ctx| {
                match found {
                    Ok(outsider) => this.outsiders_checked(core, outsider, ctx),
                    Err(error) => tracing::debug!(%error, "failed to describe the broker group"),
                }
                Self::watch_outsiders(core, ctx);
            });
        });
    }

    fn outsiders_checked(&mut self, core: &mut Core, outsider: Option<String>, ctx: &mut Ctx) {
        if self.is_blocked {
            if outsider.is_none() {
                // Only a read of the group ends the block.
                self.step(core, Input::Trigger(Reason::ConsumersChanged), ctx);
            }
            return;
        }

        let why = match outsider {
            Some(outsider) if self.relies_on_owner_nodes(core) => Some(format!(
                "partitions may have two readers: {outsider} is in the broker group and is not a bridge; \
                 stop it until `troupe groups move --to kafka` has succeeded"
            )),
            _ => None,
        };
        self.report_outsiders(why);
    }

    /// Logs the first of consecutive failures and keeps the latest reason.
    pub(super) fn report_outsiders(&mut self, why: Option<String>) {
        if self.failing.is_none()
            && let Some(why) = &why
        {
            tracing::error!(why, "ZooKeeper's assignment is not safe for this bridge");
        }
        self.failing = why;
    }
}
