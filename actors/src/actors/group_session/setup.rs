//! Creates the membership machine from the configuration.

use std::sync::Arc;

use kafka_troupe_proto::config::GroupProtocol;
use kafka_troupe_proto::group::membership::{MembershipMachine, Settings};

use super::{GroupSessionParts, millis};
use crate::base::random;

pub(super) fn machine(parts: &GroupSessionParts) -> MembershipMachine {
    let config = &parts.config;
    let (assignors, fallback) = parts.membership.assignors(config);
    let settings = Settings {
        group: config.group_id.as_str().into(),
        protocol: config.group_protocol,
        assignors: assignors.to_vec(),
        fallback: fallback.to_vec(),
        remote_assignor: config.group_remote_assignor.as_deref().map(Arc::from),
        instance_id: config.group_instance_id.as_deref().map(Arc::from),
        session_timeout: config.session_timeout.map(millis),
        heartbeat_interval: millis(config.heartbeat_interval),
        max_poll_interval: millis(config.max_poll_interval),
        metadata_max_age: millis(config.metadata_max_age),
        needs_commits: parts.needs_commits,
    };

    let mut member_id = parts.membership.last_member_id();
    if member_id.is_empty() && config.group_protocol == GroupProtocol::Consumer {
        member_id = new_member_id().into();
    }

    MembershipMachine::new(settings, member_id).spreading(parts.fed_topics.clone())
}

/// A member id for KIP-848 or a share group. It ignores `consumer.id`, because two processes with one id
/// would read the same partitions.
pub(crate) fn new_member_id() -> String {
    format!("{:016x}{:016x}", random::unique(), random::unique())
}
