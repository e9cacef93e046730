//! Refuses to start a join that would forward its sources a second time.
//!
//! Only the group's offsets say what was forwarded. If they have expired, or the group has a new name, the
//! sources would start where `auto.offset.reset` says, while the fed topic already has their records. This
//! check precedes the join of the group, which would store those starts.
//!
//! The changelog's last mark names the group that has forwarded so far. If that is another group, it must be
//! a former one that has stopped, and this group must have its offsets.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::config::ConsumerConfig;
use kafka_troupe_proto::kafka::list_offsets::LATEST;
use tracing::warn;

use crate::clients::brokers::{ClusterClient, Topics};
use crate::services::admin::{AdminError, KafkaAdmin, KafkaMember};
use crate::services::state::last_mark;

/// The topics of one subscription with `fed_by`.
pub(crate) struct Join {
    pub(crate) fed_topic: Arc<str>,
    pub(crate) changelog: Arc<str>,
    pub(crate) sources: Vec<SourceTopic>,
}

pub(crate) struct SourceTopic {
    pub(crate) topic: Arc<str>,
    /// Set if the source has durable state itself.
    pub(crate) changelog: Option<Arc<str>>,
}

/// A group's offset for each partition of the sources that has one.
type Offsets = BTreeMap<TopicPartition, i64>;

/// Why a check has not passed.
pub(crate) enum Objection {
    /// The member must not start, for this reason.
    Refusal(String),
    /// The brokers have not answered, for this reason.
    Outage(String),
}

impl Join {
    pub(crate) async fn check(
        &self,
        client: &ClusterClient,
        config: &ConsumerConfig,
    ) -> Result<(), Objection> {
        let admin = KafkaAdmin::with(client.clone()).of_groups_in_kafka();
        Check { join: self, client, admin, config }.run().await
    }
}

/// The requests for one join. An ordinary restart needs no particular partition to have a leader.
struct Check<'a> {
    join: &'a Join,
    client: &'a ClusterClient,
    admin: KafkaAdmin,
    config: &'a ConsumerConfig,
}

impl Check<'_> {
    async fn run(&self) -> Result<(), Objection> {
        let sources = self.sources_that_need_offsets().await?;
        for former in self.groups_to_take_over().await? {
            self.check_stopped(former).await?;
            self.check_copied_offsets(former, &sources).await?;
        }

        // A missing ACL for its own group is reported when the member joins.
        let Some(offsets) = self.own_offsets(&sources).await? else { return Ok(()) };
        if sources.is_empty() {
            return Ok(());
        }
        if !offsets.is_empty() {
            self.warn_of_missing_offsets(&sources, &offsets).await;
            return Ok(());
        }

        // The offsets are read again, because a member that is starting too stores them when it forwards.
        let has_lost_offsets = self.has_had_records(&self.join.fed_topic).await?
            && self.own_offsets(&sources).await?.is_some_and(|offsets| offsets.is_empty());
        if !has_lost_offsets {
            return Ok(());
        }

        Err(Objection::Refusal(format!(
            "it has had records, but group {:?} has no offset of its sources {}, so their records would be \
             forwarded twice or skipped; use `troupe groups reset` to continue each source at its first \
             record that was not forwarded",
            self.config.group_id,
            sources.join(", ")
        )))
    }

    /// Leaves out the sources with durable state that continue at the offsets in their changelogs.
    async fn sources_that_need_offsets(&self) -> Result<Vec<Arc<str>>, Objection> {
        let mut topics = Vec::new();

        for SourceTopic { topic, changelog } in &self.join.sources {
            let has_used_changelog = match changelog {
                Some(changelog) => self.has_had_records(changelog).await?,
                None => false,
            };

            if !has_used_changelog {
                topics.push(Arc::clone(topic));
            }
        }
        Ok(topics)
    }

    /// The former groups whose work this group has yet to continue. Refuses the changelog of any other group,
    /// because the member would forward the sources although the partitions of the fed topic stop.
    async fn groups_to_take_over(&self) -> Result<Vec<&str>, Objection> {
        let group = &self.config.group_id;
        let mut former_groups =
            Vec::from_iter(self.config.former_group_ids.iter().filter(|former| former != group));

        let changelog = &self.join.changelog;
        let partitions = self.partitions_of(changelog).await?;
        let Some(partition) = partitions.led.first() else { return Ok(former_groups) };
        let mark = last_mark(self.client, self.config, partition).await.map_err(Objection::Outage)?;
        let Some(writer) = mark.map(|mark| mark.group) else { return Ok(former_groups) };

        former_groups.retain(|former| *former == writer);
        if former_groups.is_empty() && writer != *group {
            return Err(Objection::Refusal(format!(
                "changelog {changelog} belongs to group {writer:?}, which has forwarded the sources; to \
                 continue its work, stop it, set troupe.former.group.ids to that name, and give group \
                 {group:?} its offsets"
            )));
        }
        Ok(former_groups)
    }

    async fn check_stopped(&self, former: &str) -> Result<(), Objection> {
        let described = self.admin.consumers(former).await.map_err(|error| about_former(former, &error))?;
        let Some(described) = described else { return Ok(()) };

        let reads_source = |member: &KafkaMember| {
            self.join.sources.iter().any(|source| {
                member.topics.contains(&source.topic)
                    || member.partitions.iter().any(|key| key.topic == source.topic)
            })
        };

        // During a rebalance, the brokers may not report the members' topics.
        if described.members.iter().any(|member| !described.is_stable() || reads_source(member)) {
            return Err(Objection::Refusal(format!(
                "the former group {former:?} is still running, and both would forward the sources; stop it, \
                 wait until any static members have lost their sessions, and give this group its offsets"
            )));
        }
        Ok(())
    }

    async fn check_copied_offsets(&self, former: &str, sources: &[Arc<str>]) -> Result<(), Objection> {
        let group = &self.config.group_id;
        let former_offsets =
            self.offsets_of(former, sources).await.map_err(|error| about_former(former, &error))?;
        let Some(offsets) = self.own_offsets(sources).await? else { return Ok(()) };

        let behind = former_offsets.iter().find(|(key, offset)| offsets.get(*key) < Some(*offset));
        if let Some((key, offset)) = behind {
            return Err(Objection::Refusal(format!(
                "the former group {former:?} has forwarded {key} up to offset {offset}, and group {group:?} \
                 would not continue there; give it all offsets of the sources with `troupe groups reset`"
            )));
        }

        // Another member may have begun to forward, so this is not refused.
        let ahead = former_offsets.iter().find(|(key, offset)| offsets.get(*key) > Some(*offset));
        if let Some((partition, _)) = ahead {
            warn!(
                %partition,
                former_group = former,
                "the group is ahead of its former group; unless it has forwarded the records in between, \
                 they are skipped"
            );
        }
        Ok(())
    }

    /// A source or a partition that has just been added lacks its offset too, so this is not refused.
    async fn warn_of_missing_offsets(&self, sources: &[Arc<str>], offsets: &Offsets) {
        // A warning is not worth a wait for the brokers.
        let mut without_offset = Vec::new();
        for source in sources {
            let Ok(partitions) = self.partitions_of(source).await else { return };
            without_offset.extend(partitions.led.into_iter().filter(|key| !offsets.contains_key(key)));
        }

        let ends = self.admin.clone().asking_once().log_offsets(&without_offset, LATEST).await;
        let used = ends.into_iter().filter(|(_, end)| end.as_ref().is_ok_and(|end| *end > Some(0)));
        let names = Vec::from_iter(used.map(|(key, _)| key.to_string()));

        if !names.is_empty() {
            warn!(
                topic = %self.join.fed_topic,
                partitions = %names.join(", "),
                "the group has no offset of these partitions of the sources, so the records that they hold \
                 may be forwarded twice or skipped"
            );
        }
    }

    /// `None` if an ACL hides the offsets.
    async fn own_offsets(&self, sources: &[Arc<str>]) -> Result<Option<Offsets>, Objection> {
        match self.offsets_of(&self.config.group_id, sources).await {
            Ok(offsets) => Ok(Some(offsets)),
            Err(AdminError::Refused { .. }) => Ok(None),
            Err(error) => Err(Objection::Outage(error.to_string())),
        }
    }

    async fn offsets_of(&self, group: &str, sources: &[Arc<str>]) -> Result<Offsets, AdminError> {
        let committed = self.admin.committed(group, None).await?;

        let in_sources = committed.into_iter().filter(|(key, _)| sources.contains(&key.topic));
        Ok(in_sources.map(|(key, committed)| (key, committed.offset)).collect())
    }

    async fn partitions_of(&self, topic: &Arc<str>) -> Result<Partitions, Objection> {
        let topics = Topics::from([Arc::clone(topic)]);
        let leaders = self.client.clone().confirmed_leaders(topics).await.map_err(Objection::Outage)?;

        let numbers = 0..leaders.partitions_of(topic) as i32;
        let keys = numbers.map(|number| TopicPartition::new(Arc::clone(topic), number));
        let (led, leaderless) = keys.partition(|key| leaders.of(key).is_ok());
        Ok(Partitions { led, leaderless })
    }

    /// One partition with records proves it, whatever the others say.
    async fn has_had_records(&self, topic: &Arc<str>) -> Result<bool, Objection> {
        let Partitions { led, leaderless } = self.partitions_of(topic).await?;
        let mut outage = leaderless.first().map(|key| format!("{key} has no leader"));

        for (key, end) in self.admin.log_offsets(&led, LATEST).await {
            match end {
                Ok(end) if end > Some(0) => return Ok(true),
                Ok(_) => {}
                Err(why) => outage = Some(format!("the end of {key} is unknown: {why}")),
            }
        }
        outage.map_or(Ok(false), |why| Err(Objection::Outage(why)))
    }
}

/// The partitions of a topic. Both lists are empty if it is missing.
struct Partitions {
    led: Vec<TopicPartition>,
    leaderless: Vec<TopicPartition>,
}

/// What a failed request about a former group means.
fn about_former(former: &str, error: &AdminError) -> Objection {
    match error {
        AdminError::Refused { .. } => Objection::Refusal(format!(
            "the member must know what its former group has forwarded, so grant Describe on group \
             {former:?}: {error}"
        )),
        _ => Objection::Outage(error.to_string()),
    }
}
