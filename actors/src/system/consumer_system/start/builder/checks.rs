//! Refuses a member whose subscriptions and settings do not fit together.

use kafka_troupe_proto::config::Coordination;

use super::Builder;
use crate::data::start_offset::Declaration;
use crate::services::joins::FedTopics;
use crate::system::consumer_system::control::flushing::flush_refusal;
#[cfg(feature = "state")]
use crate::system::consumer_system::start::durable_state;
use crate::system::consumer_system::start::selecting;
use crate::system::consumer_system::start::stored_offsets::StoringMember;
use crate::system::subscription::{fed_topics, retry_topics, subscribed};

impl Builder {
    /// Checks that the subscriptions fit the other settings, and adds the subscriptions of their retry
    /// topics.
    pub(super) fn prepare_subscriptions(&mut self) -> Result<FedTopics, String> {
        let uses_zookeeper = self.config.zookeeper().is_some();

        subscribed::check(&self.subscribed, uses_zookeeper)?;
        #[cfg(feature = "state")]
        durable_state::check(
            &self.subscribed,
            &self.config,
            self.listener.is_some() || !self.closures.is_empty(),
        )?;
        if self.config.exactly_once {
            subscribed::check_transactional(&self.subscribed)?;
        }
        self.check_listener()?;
        self.check_share_group()?;
        if self.offsets.has_buffer()
            && let Some(why) = flush_refusal(&self.config, self.commit_after > 0)
        {
            return Err(why.to_owned());
        }
        selecting::check(&self.config, &self.selection, &self.subscribed)?;
        self.prepare_stored_offsets()?;

        retry_topics::subscribe(&mut self.subscribed, uses_zookeeper)?;
        for set in &mut self.co_partitioned {
            set.prepare(&self.subscribed, &mut self.config)?;
        }

        fed_topics::prepare(&self.subscribed, &mut self.config)
    }

    pub(super) fn storing_member(&self) -> StoringMember<'_> {
        StoringMember {
            subscriptions: &self.subscribed,
            config: &self.config,
            commits_by_count: self.commit_after > 0,
            has_output: self.output.get().is_some(),
        }
    }

    /// Checks the declaration about stored offsets. Start offsets without one imply `stores_offsets`.
    fn prepare_stored_offsets(&mut self) -> Result<(), String> {
        let has_offsets = self.closures.returns_offsets || self.has_start_offsets;
        if self.declaration != Declaration::None || !has_offsets {
            return self.storing_member().check_declared(self.declaration);
        }

        self.declaration = Declaration::StoresOffsets;
        let source = if self.closures.returns_offsets { "on_assigned" } else { "start_offsets" };
        self.storing_member().check_undeclared(source)
    }

    fn check_listener(&self) -> Result<(), String> {
        if self.listener.is_some() && !self.closures.is_empty() {
            let why = "a member has one rebalance listener; remove either rebalance_listener, or \
                       on_assigned, on_revoked and on_lost";
            return Err(why.to_owned());
        }
        Ok(())
    }

    /// Refuses what needs the order or the offsets that a share group lacks.
    fn check_share_group(&self) -> Result<(), String> {
        if self.config.coordination != Coordination::Share {
            return Ok(());
        }

        let refuse = |why: &str| Err(format!("{why}, or set troupe.coordination=kafka"));
        if self.listener.is_some() {
            return refuse("a member of a share group owns no partitions; remove the rebalance listener");
        }
        if !self.closures.is_empty() {
            return refuse(
                "a member of a share group owns no partitions; remove on_assigned, on_revoked and on_lost",
            );
        }
        if !self.co_partitioned.is_empty() {
            return refuse("a share group gives the records of a key to any member; remove co_partitioned");
        }
        if self.offsets.has_buffer() {
            return refuse(
                "a share group accepts a record when its handler succeeds, so no flush protects a buffer; \
                 remove for_buffer and store each record in its call",
            );
        }
        if self.commit_after > 0 || !self.config.auto_commit_enable {
            return refuse(
                "a share group has no offsets to commit, and a handler's success accepts its record; remove \
                 commit_after and enable.auto.commit=false",
            );
        }

        cfg_select! {
            feature = "share" => crate::system::consumer_system::sharing::check(&self.subscribed),
            _ => refuse(
                "this program is built without share groups; enable the feature `share` of kafka-troupe",
            ),
        }
    }
}
