//! Registers this member, and reads the group: members from ZooKeeper, each read and watched in one operation; topics
//! and brokers from their source.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::try_join_all;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::config::{AssignmentStrategy, ConsumerConfig};
use kafka_troupe_proto::group::bridge::{MARKER, Marker, marker_path};
use kafka_troupe_proto::group::{Generation, Input, Member, SessionNumber};
use kafka_troupe_proto::zk::registration::{Registration, Subscription};
use kafka_troupe_proto::zk::topic_filter::TopicFilterError;

use super::{Znodes, ZooKeeperGroup, cluster};
use crate::actors::coordinator::snapshot::{Read, own_member};
use crate::actors::coordinator::{Core, Ctx, requirements, security, spawn};
use crate::actors::zk_session::Registered;
use crate::base::clock;
use crate::clients::zookeeper::ZkError;

impl ZooKeeperGroup {
    /// Creates this member's node under `ids`, unless a check shows that it could not read its share. `and` completes
    /// the registration before the machine learns of it.
    pub fn register(
        &self,
        core: &Core,
        generation: Generation,
        and: impl AsyncFnOnce(Znodes, SessionNumber) -> Result<(), ZkError> + 'static,
        ctx: &mut Ctx,
    ) {
        let (parts, source, session) = (Arc::clone(&core.parts), core.source.clone(), core.session);
        let record = Registration::new(parts.subscription.clone(), clock::millis(clock::now())).to_json();
        let (znodes, accepts_marker) = (self.znodes.clone(), self.accepts_marker);
        let io = async move {
            let reading = source.open(session).await;
            security::check(&parts, &source, reading.is_ok()).await?;
            requirements::check(&parts, &source).await?;
            // brokers that do not answer yet are verified when the group is read
            if let Ok(reading) = reading {
                cluster::verify(&parts, &reading, &BTreeSet::new()).await?;
            }
            // the others would leave partitions to a member that cannot compute the assignment
            for (id, subscription) in registrations(&znodes, false, accepts_marker).await?.0 {
                subscription.topic_filter().transpose().map_err(|error| unusable(&znodes, &id, &error))?;
            }
            let Registered { session, id } =
                znodes.register(parts.consumer_id.as_str(), record).await.map_err(|it| it.to_string())?;
            and(znodes.in_session(session), SessionNumber(id)).await.map_err(|error| error.to_string())?;
            Ok((session, SessionNumber(id)))
        };
        spawn(io, ctx, move |registered: Result<_, String>, this, ctx| {
            let outcome = registered.inspect(|(epoch, _)| this.core.session = *epoch).map(|(_, id)| id);
            this.core.answer_registered(&outcome);
            this.step(Input::Registered { generation, outcome }, ctx);
        });
    }

    /// Reads the group, and its marker if it has moved to the brokers. Errors are retriable and name the node or the
    /// brokers.
    pub fn read(
        &mut self,
        core: &Core,
    ) -> impl Future<Output = Result<(Read, Option<Marker>), String>> + use<> {
        self.node_locks.retain(|_, node_lock| Arc::strong_count(node_lock) > 1);
        let (parts, source, session) = (Arc::clone(&core.parts), core.source.clone(), core.session);
        let (znodes, before) = (self.znodes.in_session(session), core.topics.clone());
        let accepts_marker = self.accepts_marker;
        async move {
            let mut reading = source.open(session).await?;
            let brokers = reading.brokers().await?;
            let (registrations, marker) = registrations(&znodes, true, accepts_marker).await?;
            let filtered = registrations.iter().any(|(_, it)| it.topic_filter().is_some());
            // under range, another member's filter matters only where it matches one of this member's topics
            let is_range = parts.config.partition_assignment_strategy == AssignmentStrategy::Range;
            let needs_all = parts.subscription.topic_filter().is_some() || (filtered && !is_range);
            if needs_all {
                reading.follow(None).await?;
            }
            let names = if filtered { reading.names(&parts.config).await? } else { Vec::new() };
            let members = registrations.iter().map(|(id, subscription)| {
                let member = Member::expand(id, subscription, &names, parts.config.kept_out_topics());
                member.map_err(|error| unusable(&znodes, id, &error))
            });
            let members = members.collect::<Result<Vec<_>, _>>()?;
            let wanted = wanted_topics(&members, own_member(&parts, &names)?, &parts.config);
            if !needs_all {
                reading.follow(Some(wanted.clone())).await?;
            }
            cluster::bind(&parts, &reading, &wanted, &znodes).await?;
            let topics = reading.topics(wanted, &before).await?;
            Ok((Read { members, brokers, topics, filtered }, marker))
        }
    }
}

/// Reads all registrations and the marker. Skips nodes that are deleted between the listing and the read; the watch
/// reports them.
async fn registrations(
    znodes: &Znodes,
    watch: bool,
    accepts_marker: bool,
) -> Result<(Vec<(String, Subscription)>, Option<Marker>), String> {
    let ids = znodes.children(&znodes.paths.ids(), watch).await.map_err(|error| error.to_string())?;
    let reads = ids.into_iter().map(async |id| match znodes.data(&znodes.paths.id(&id), false).await {
        Ok((data, stat)) => Ok(Some((id, data, stat.czxid))),
        Err(ZkError::NoNode(_)) => Ok(None),
        Err(error) => Err(error.to_string()),
    });
    let mut read: Vec<_> = try_join_all(reads).await?.into_iter().flatten().collect();
    let marker = read.extract_if(.., |(id, ..)| id == MARKER).next().map(|(.., czxid)| Marker(czxid));
    if marker.is_some() && !accepts_marker {
        return Err(format!(
            "the group has moved to the brokers ({} exists): set troupe.coordination=bridge, or move the group back \
             with `troupe groups move --to zookeeper`",
            marker_path(&znodes.paths)
        ));
    }
    Ok((read.into_iter().filter_map(|(id, data, _)| parse(znodes, id, &data)).collect(), marker))
}

/// Skips an invalid registration with a warning, whereas it stops every Scala member (rule 11).
fn parse(znodes: &Znodes, id: String, data: &[u8]) -> Option<(String, Subscription)> {
    match Registration::parse(&id, data) {
        Ok(registration) => Some((id, registration.subscription)),
        Err(error) => {
            let path = znodes.paths.id(&id);
            tracing::warn!(path, %error, "invalid registration; planning without this member");
            None
        }
    }
}

/// The error for a filter that Java's regex engine supports and ours does not. Such a member cannot be skipped like an
/// invalid registration: it is active, and a plan without it would take its partitions. No plan is made, so owned
/// partitions keep running and nothing is claimed.
fn unusable(znodes: &Znodes, id: &str, error: &TopicFilterError) -> String {
    let path = znodes.paths.id(id);
    format!(
        "cannot compute the assignment while {path} is in the group, because its topic filter is unsupported: {error}"
    )
}

/// Range needs the partitions of our own topics only; round-robin those of all members.
fn wanted_topics(members: &[Member], own: Member, config: &ConsumerConfig) -> BTreeSet<Arc<str>> {
    if config.partition_assignment_strategy == AssignmentStrategy::Range {
        return own.topics.into_keys().collect_tree();
    }
    members.iter().flat_map(|member| member.topics.keys().cloned()).collect_tree()
}
