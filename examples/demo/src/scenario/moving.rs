//! The scenario of `--move`: a group of two goes from ZooKeeper to the broker by two rolling restarts and a switch.

use kafka_troupe::admin::{GroupMove, MovePlan, MoveTarget};

use super::*;
use crate::member::GROUP;

/// When each step begins, as a fraction of the records produced.
const BRIDGES_START: f64 = 0.15;
const GROUP_SWITCHES: f64 = 0.4;
const BRIDGES_END: f64 = 0.55;

impl Scenario<'_> {
    /// Moves the group under load and returns the report. No member is killed, so the audit allows no duplicate.
    pub async fn move_group(&mut self) -> Result<Report> {
        self.join("b").await?;
        self.until_shared().await?;

        self.until_produced(BRIDGES_START).await?;
        self.live.say("STEP 1 of 3: the members restart as bridges, which commit to ZooKeeper and Kafka");
        self.restart_as(Coordination::Bridge, "c", "d").await?;

        self.until_produced(GROUP_SWITCHES).await?;
        self.live.say("STEP 2 of 3: troupe groups move --to kafka --execute");
        self.switch().await?;

        self.until_produced(BRIDGES_END).await?;
        self.live.say("STEP 3 of 3: the members restart without zookeeper.connect");
        self.restart_as(Coordination::Kafka, "e", "f").await?;

        self.observer.close().await;
        self.observer = self.servers.observer(self.coordination).await?;
        if let ServerKind::Real(cluster) = &self.servers.kind {
            cluster.zookeeper().kill()?;
            self.live.say("ZooKeeper was shut down; the group no longer needs it");
        }

        self.audit(Kill::default()).await
    }

    /// Replaces both members, one at a time. Each successor has a new name, so that the audit can distinguish them.
    async fn restart_as(
        &mut self,
        coordination: Coordination,
        peer_name: &'static str,
        local_name: &'static str,
    ) -> Result<()> {
        self.coordination = coordination;

        let peer = self.peers.pop().ok_or("the second member is not running")?;
        peer.leave(&self.board).await?;
        self.join(peer_name).await?;
        self.until_shared().await?;

        self.leave().await;
        self.live.say(&format!("member {local_name} joins"));
        self.local = self.servers.start_member(local_name, coordination, &self.board).await?;
        self.local_name = local_name;
        self.dashboard.follow(self.local.clone())?;
        self.until_shared().await
    }

    async fn until_shared(&mut self) -> Result<()> {
        let is_shared = |demo: &Self| {
            let members = demo.board.members();
            members.iter().filter(|member| member.owned() == HALF_OF_PARTITIONS).count() == 2
        };
        self.until("both members to own half of the partitions", is_shared).await
    }

    async fn switch(&mut self) -> Result<()> {
        let (zookeeper, kafka) = self.servers.admins().await?;

        let report = |plan: &MovePlan| {
            let waiting = match plan.blockers.first() {
                Some(blocker) => format!("; waiting: {blocker}"),
                None => String::new(),
            };
            self.live.say(&format!("stage: {}{waiting}", plan.stage));
        };
        let group_move = GroupMove::to(MoveTarget::Kafka).with_timeout(TIMEOUT);
        let moved = zookeeper.move_group(GROUP, &kafka, group_move, report).await;

        zookeeper.close().await;
        moved?;
        Ok(())
    }
}
