//! Looks for outsiders: members of the broker group that owner nodes do not exclude.

use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::group::bridge::{Mode, consumer_id};
use kafka_troupe_proto::group::{Input, Reason};

use crate::actors::coordinator::{CoordinatorParts, RebalanceCoordinator};
use crate::clients::broker_connection::ConnectOptions;
use crate::clients::brokers::BrokerAddress;
use crate::services::admin::{AdminError, KafkaAdmin};

/// The time limit of one check, including retries.
const LIMIT: Duration = Duration::from_secs(10);
/// The time between checks if `session.timeout.ms` is not set: a third of its default.
const PERIOD: Duration = Duration::from_secs(15);

/// Describes the broker group once.
pub(super) struct OutsiderCheck {
    group: String,
    connect: ConnectOptions,
}

impl OutsiderCheck {
    pub(super) fn new(parts: &CoordinatorParts) -> Self {
        Self { group: parts.config.group_id.clone(), connect: parts.connect.clone() }
    }

    /// Returns the client id and host of an outsider, if there is one.
    async fn find(self, brokers: Vec<BrokerAddress>) -> Result<Option<String>, AdminError> {
        let kafka = KafkaAdmin::from_brokers(brokers, self.connect).with_timeout(LIMIT).of_groups_in_kafka();
        let members = kafka.consumers(&self.group).await?.map(|group| group.members).unwrap_or_default();
        let outsider = members.iter().find(|member| consumer_id(&member.client_id).is_none());
        Ok(outsider.map(|member| format!("client {:?} at {}", member.client_id, member.host)))
    }

    /// Returns the mode of a group without a marker.
    pub(super) async fn mode(self, brokers: Vec<BrokerAddress>) -> Mode {
        match self.find(brokers).await {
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
}

impl RebalanceCoordinator {
    /// Whether this member delivers under owner nodes alone.
    fn is_exposed(&self) -> bool {
        !self.bridge.machine.is_granted() && self.machine.running().next().is_some()
    }

    /// Checks periodically while an outsider would be a second reader, or while one blocks the way back.
    pub(in crate::actors::coordinator) fn watch_outsiders(&mut self, ctx: &mut Context<Self>) {
        let period = self.parts.config.session_timeout.map_or(PERIOD, |timeout| timeout / 3);
        ctx.run_later(period, |this, ctx| {
            if !this.is_exposed() && !this.bridge.is_blocked {
                this.report_outsiders(None);
                return this.watch_outsiders(ctx);
            }
            let find = OutsiderCheck::new(&this.parts).find(this.parts.brokers.rotated());
            ctx.spawn(find.into_actor(this).map(|found, this, ctx| {
                match found {
                    Ok(found) => this.outsiders_checked(found, ctx),
                    Err(error) => tracing::debug!(%error, "failed to describe the broker group"),
                }
                this.watch_outsiders(ctx);
            }));
        });
    }

    fn outsiders_checked(&mut self, found: Option<String>, ctx: &mut Context<Self>) {
        if !self.bridge.is_blocked {
            self.report_outsiders(found.filter(|_| self.is_exposed()).map(|outsider| {
                format!(
                    "partitions may have two readers: {outsider} is in the broker group and is not a bridge; \
                     stop it until `troupe groups move --to kafka` has succeeded"
                )
            }));
        } else if found.is_none() {
            self.step(Input::Trigger(Reason::ConsumersChanged), ctx);
        }
    }

    /// Logs the first of consecutive failures and keeps the latest reason.
    pub(super) fn report_outsiders(&mut self, why: Option<String>) {
        if let (None, Some(why)) = (&self.bridge.failing, &why) {
            tracing::error!(why, "ZooKeeper's assignment is not safe for this bridge");
        }
        self.bridge.failing = why;
    }
}
