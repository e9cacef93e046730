//! Registers this member, and reads the group: members from ZooKeeper, each read and watched in one
//! operation; topics and brokers from their source.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::config::{AssignmentStrategy, ConsumerConfig};
use kafka_troupe_proto::group::bridge::{MARKER, Marker, marker_path};
use kafka_troupe_proto::group::{Generation, Input, Member, SessionNumber};
use kafka_troupe_proto::zk::registration::{Registration, Subscription};
use kafka_troupe_proto::zk::topic_filter::TopicFilterError;

use super::id_nodes::{self, IdNodes};
use super::{MarkerPolicy, Znodes, ZooKeeperGroup, cluster};
use crate::actors::coordinator::snapshot::{GroupRead, own_member};
use crate::actors::coordinator::{Core, Ctx, GroupError, requirements, security, spawn};
use crate::actors::zk_session::Registered;
use crate::base::clock;
use crate::clients::zookeeper::ZkError;
use crate::services::topic_metadata::ALL_TOPICS;

/// One read of a group's znodes.
pub(in crate::actors::coordinator) struct ZooKeeperRead {
    pub group: GroupRead,
    /// Set if the group has moved to the brokers.
    pub marker: Option<Marker>,
}

/// The nodes under `ids`.
struct Registrations {
    members: Vec<RegisteredMember>,
    marker: Option<Marker>,
}

/// A valid registration.
struct RegisteredMember {
    id: String,
    subscription: Subscription,
}

impl ZooKeeperGroup {
    /// Creates this member's node under `ids`, unless a check shows that it could not read its partitions.
    /// `complete` runs afterwards, before the machine learns of the registration.
    pub fn register(
        &self,
        core: &Core,
        generation: Generation,
        complete: impl AsyncFnOnce(Znodes, SessionNumber) -> Result<(), ZkError> + 'static,
        ctx: &mut Ctx,
    ) {
        let parts = Arc::clone(&core.parts);
        let source = core.source.clone();
        let session = core.session;
        let record = Registration::new(parts.subscription.clone(), clock::millis(clock::now())).to_json();
        let znodes = self.znodes.clone();
        let marker_policy = self.marker_policy;

        let io = async move {
            let reader = source.open(session).await;
            security::check(&parts, &source, reader.is_ok()).await?;
            requirements::check(&parts, &source).await;
            // Brokers that do not answer yet are verified when the group is read.
            if let Ok(reader) = reader {
                let no_extra_topics = BTreeSet::new();
                cluster::verify(&parts, &reader, &no_extra_topics).await?;
            }

            // With a filter in the group that it cannot evaluate, this member cannot compute the assignment.
            // If it registered anyway, the others would leave it partitions that it never claims.
            let nodes = id_nodes::read_once(&znodes).await.map_err(|error| error.to_string())?;
            let registrations = parse_nodes(&znodes, nodes, marker_policy)?;
            for member in registrations.members {
                if let Some(Err(error)) = member.subscription.topic_filter() {
                    return Err(unsupported_filter(&znodes, &member.id, &error).into());
                }
            }

            let registered = znodes
                .register(parts.consumer_id.as_str(), record)
                .await
                .map_err(|error| error.to_string())?;
            let completion = complete(znodes.in_session(registered.session), SessionNumber(registered.id));
            completion.await.map_err(|error| error.to_string())?;
            Ok(registered)
        };

        spawn(io, ctx, move |registered: Result<Registered, GroupError>, this, ctx| {
            if let Ok(registered) = &registered {
                this.core.session = registered.session;
            }

            let outcome = registered.map(|registered| SessionNumber(registered.id));
            this.core.answer_registered(&outcome);
            this.step(Input::Registered { generation, outcome: outcome.map_err(String::from) }, ctx);
        });
    }

    /// Reads the group, and its marker if it has moved to the brokers. Errors are retriable and name the node
    /// or the brokers.
    pub fn read(&mut self, core: &Core) -> impl Future<Output = Result<ZooKeeperRead, String>> + use<> {
        // Forget the locks that no operation holds or waits for.
        self.node_locks.retain(|_, node_lock| Arc::strong_count(node_lock) > 1);

        let parts = Arc::clone(&core.parts);
        let source = core.source.clone();
        let session = core.session;
        let znodes = self.znodes.in_session(session);
        let ids = self.ids.clone();
        let previous_topics = core.topics.clone();
        let marker_policy = self.marker_policy;

        async move {
            let mut reader = source.open(session).await?;
            let brokers = reader.brokers().await?;
            let nodes = ids.read(&znodes, session).await.map_err(|error| error.to_string())?;
            let Registrations { members: registered, marker } = parse_nodes(&znodes, nodes, marker_policy)?;

            // Under range, another member's filter matters only where it matches one of this member's topics.
            let has_topic_filter =
                registered.iter().any(|member| member.subscription.topic_filter().is_some());
            let is_range = parts.config.partition_assignment_strategy == AssignmentStrategy::Range;
            let needs_all_topics =
                parts.subscription.topic_filter().is_some() || (has_topic_filter && !is_range);
            if needs_all_topics {
                reader.follow(ALL_TOPICS).await?;
            }

            let names = if has_topic_filter { reader.names(&parts.config).await? } else { Vec::new() };
            let mut members = Vec::new();
            for RegisteredMember { id, subscription } in &registered {
                let member = Member::expand(id, subscription, &names, parts.config.kept_out_topics())
                    .map_err(|error| unsupported_filter(&znodes, id, &error))?;
                members.push(member);
            }

            let own = own_member(&parts, &names)?;
            let wanted = wanted_topics(&members, own, &parts.config);
            if !needs_all_topics {
                reader.follow(Some(wanted.clone())).await?;
            }

            cluster::verify_and_record(&parts, &reader, &wanted, &znodes).await?;
            let topics = reader.topics(wanted, &previous_topics).await?;

            Ok(ZooKeeperRead { group: GroupRead { members, brokers, topics, has_topic_filter }, marker })
        }
    }
}

/// Parses the nodes under `ids` into the registrations and the marker.
fn parse_nodes(
    znodes: &Znodes,
    mut nodes: IdNodes,
    marker_policy: MarkerPolicy,
) -> Result<Registrations, String> {
    let marker = nodes.remove(MARKER).map(|node| Marker(node.stat.czxid));
    if marker.is_some() && marker_policy == MarkerPolicy::Refuse {
        return Err(format!(
            "the group has moved to the brokers ({} exists): set troupe.coordination=bridge, or move the \
             group back with `troupe groups move --to zookeeper`",
            marker_path(&znodes.paths)
        ));
    }

    let members = nodes.iter().filter_map(|(name, node)| parse_registration(znodes, name, &node.data));
    Ok(Registrations { members: members.collect(), marker })
}

/// Skips an invalid registration with a warning, so that the assignment is computed without that member (rule
/// 11). Such a node stops every Scala member.
fn parse_registration(znodes: &Znodes, name: &str, data: &[u8]) -> Option<RegisteredMember> {
    match Registration::parse(name, data) {
        Ok(registration) => {
            Some(RegisteredMember { id: name.to_owned(), subscription: registration.subscription })
        }
        Err(error) => {
            let path = znodes.paths.id(name);
            tracing::warn!(path, %error, "invalid registration; planning without this member");
            None
        }
    }
}

/// The error for a filter that Java's regex engine supports and ours does not. Such a member cannot be
/// skipped like an invalid registration: it is active, and a plan without it would take its partitions. No
/// plan is made, so owned partitions keep running and nothing is claimed.
fn unsupported_filter(znodes: &Znodes, id: &str, error: &TopicFilterError) -> String {
    let path = znodes.paths.id(id);
    format!(
        "cannot compute the assignment while {path} is in the group, because its topic filter is \
         unsupported: {error}"
    )
}

/// The topics whose partitions the assignment needs: this member's own under range, and all members' under
/// round-robin.
fn wanted_topics(members: &[Member], own: Member, config: &ConsumerConfig) -> BTreeSet<Arc<str>> {
    if config.partition_assignment_strategy == AssignmentStrategy::Range {
        return own.topics.into_keys().collect_tree();
    }
    members.iter().flat_map(|member| member.topics.keys().cloned()).collect_tree()
}
