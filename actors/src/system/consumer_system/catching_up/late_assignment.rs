//! Waits until a member of a broker group has its partitions. In two cases its heartbeats look like those of
//! a member with nothing to read, and only the group's description shows that more will come.
//!
//! * **A late assignment.** Under KIP-848, the coordinator computes at most one assignment in each
//!   `group.consumer.assignment.interval.ms`, and meanwhile responds with the last. If one member joins at
//!   group epoch 2 and another 100 ms later, the group epoch is 3, but the second gets epoch 2 and nothing.
//! * **A handover.** Under KIP-848 and `cooperative-sticky`, a new member gets a partition only after its
//!   owner has revoked it.
//!
//! The state `Stable` is no help, because a dead member keeps a group from reaching it, even if it has
//! no partition that is meant for this member.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::collections::CollectTree;
use kafka_troupe_proto::config::Coordination;
use kafka_troupe_proto::kafka::consumer_group_describe::{
    ConsumerGroupDescribeRequest, DescribedConsumerGroup,
};
use tokio::time::{Instant, sleep, timeout};

use super::scope::assignment;
use super::{CatchUpError, POLL_INTERVAL, Reminder, Wait};
use crate::actors::group_session::{DescribeMembership, MembershipState, MembershipStatus};
use crate::base::tasks::with_runtime;
use crate::clients::brokers::{BrokerAddress, Connection};
use crate::services::admin::KafkaAdmin;
use crate::system::consumer_system::claiming::Claiming;
use crate::system::consumer_system::{ConsumerHandle, ConsumerSystem};

/// The longest interval between two descriptions of the group.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// How long the description of a classic group may take. Without one, no handover is known.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(2);

const COOPERATIVE_ASSIGNOR: &str = "cooperative-sticky";
const NOT_ASSIGNED: &str = "the group coordinator has not sent the member's assignment yet";

/// Waits until the member has the assignment that its group has now, and the partitions on their way to it.
pub(super) async fn until_assigned(member: &ConsumerHandle) -> Result<(), CatchUpError> {
    if member.config.coordination != Coordination::Kafka {
        return Ok(());
    }

    let began = Instant::now();
    let mut reminder = Reminder::new();
    let mut progress = Progress { awaited_epoch: i32::MAX, assigned_at: None };

    loop {
        let Ok(standing) = member.system.send(CheckAssignment).await else {
            return Err(member.why_ended().await);
        };
        let Err(why) = standing.and_then(|standing| progress.check(&standing)) else { return Ok(()) };

        reminder.note(&Wait::Other(why));
        let pause = (began.elapsed() / 4).clamp(POLL_INTERVAL, LONGEST_PAUSE);
        with_runtime(async { sleep(pause).await }).await;
    }
}

/// What one wait has seen so far.
struct Progress {
    /// The first group epoch. If later ones counted, a group that keeps changing would never end the wait.
    awaited_epoch: i32,
    /// Since when the member has had that epoch, and no other member has kept a partition of its assignment.
    assigned_at: Option<Instant>,
}

impl Progress {
    /// Fails with what the member still waits for.
    fn check(&mut self, standing: &Standing) -> Result<(), String> {
        self.awaited_epoch = self.awaited_epoch.min(standing.group_epoch);
        if standing.member_epoch < self.awaited_epoch {
            return Err(NOT_ASSIGNED.to_owned());
        }

        // Whether that member is slow or dead, the coordinator ends its hold on the partition in time.
        if let Some(partition) = &standing.kept_by_other {
            self.assigned_at = None;
            return Err(format!("another member has not handed over {partition} yet"));
        }

        let assigned_at = *self.assigned_at.get_or_insert_with(Instant::now);
        match &standing.handover {
            Some(Handover { partition, limit }) if assigned_at.elapsed() < *limit => {
                Err(format!("{partition} is on its way to a new owner"))
            }
            _ => Ok(()),
        }
    }
}

/// How a member stands in its group. The default leaves nothing to wait for.
#[derive(Default)]
struct Standing {
    member_epoch: i32,
    /// An epoch that includes the member's subscription.
    group_epoch: i32,
    /// Under KIP-848, a partition of the member's assignment that its last owner has not revoked.
    kept_by_other: Option<TopicPartition>,
    handover: Option<Handover>,
}

/// A partition that may be on its way to the member.
struct Handover {
    partition: TopicPartition,
    /// The session timeout. A partition that takes longer may never come, as when the leader cannot see it.
    limit: Duration,
}

/// The reply fails with why the standing is not known yet.
#[derive(Message)]
#[rtype(result = "Result<Standing, String>")]
struct CheckAssignment;

impl Handler<CheckAssignment> for ConsumerSystem {
    type Result = ResponseFuture<Result<Standing, String>>;

    fn handle(&mut self, _: CheckAssignment, _: &mut Self::Context) -> Self::Result {
        let Some(claiming) = self.kind.claiming().cloned() else {
            return Box::pin(async { Ok(Standing::default()) });
        };
        Box::pin(async move { standing(&claiming).await })
    }
}

async fn standing(claiming: &Claiming) -> Result<Standing, String> {
    let has_partitions = assignment(claiming).await.is_some_and(|assignment| assignment.partitions.is_some());
    let membership = claiming.group_session.send(DescribeMembership).await.ok().filter(|_| has_partitions);
    let membership = membership.ok_or("a rebalance is in progress")?;

    if matches!(membership.state, MembershipState::Idle | MembershipState::Refused) {
        Ok(Standing::default())
    } else if claiming.config.uses_consumer_protocol() {
        standing_under_kip848(claiming, membership).await
    } else if membership.assignor.as_deref() == Some(COOPERATIVE_ASSIGNOR) {
        Ok(Standing { handover: cooperative_handover(claiming, membership).await, ..Standing::default() })
    } else {
        Ok(Standing::default())
    }
}

/// The first round of a cooperative rebalance assigns the moving partitions to nobody.
async fn cooperative_handover(claiming: &Claiming, membership: MembershipStatus) -> Option<Handover> {
    let admin = KafkaAdmin::with(claiming.client()).of_groups_in_kafka().asking_once();
    let group = timeout(DESCRIBE_TIMEOUT, admin.consumers(&claiming.config.group_id)).await.ok()?.ok()??;
    let owned: BTreeSet<_> = group.members.into_iter().flat_map(|member| member.partitions).collect_tree();

    let mut partitions = membership.topics.iter().flat_map(|topic| {
        let count = claiming.registry.partition_count(topic).map_or(0, |count| count.get() as i32);
        (0..count).map(|number| TopicPartition::new(Arc::clone(topic), number))
    });
    let partition = partitions.find(|partition| !owned.contains(partition))?;
    Some(Handover { partition, limit: membership.identity?.session_timeout })
}

async fn standing_under_kip848(
    claiming: &Claiming,
    membership: MembershipStatus,
) -> Result<Standing, String> {
    let (identity, coordinator) = membership.identity.zip(membership.coordinator).ok_or(NOT_ASSIGNED)?;
    let Some(group) = describe_group(claiming, &coordinator).await? else {
        return membership
            .has_old_subscription
            .then(Standing::default)
            .ok_or_else(|| NOT_ASSIGNED.to_owned());
    };

    // The description can overtake the heartbeat with a new subscription.
    let described = group.members.iter().find(|member| member.member == identity.member_id);
    let described = described.ok_or(NOT_ASSIGNED)?;
    if !membership.topics.iter().all(|topic| described.topics.contains(topic)) {
        return Err(NOT_ASSIGNED.to_owned());
    }

    let others = group.members.iter().filter(|member| member.member != identity.member_id);
    let of_others: BTreeSet<_> = others.flat_map(|member| &member.partitions).collect_tree();
    let mut coming = described.target.iter().filter(|partition| !membership.granted.contains(partition));
    let limit = identity.session_timeout;

    Ok(Standing {
        member_epoch: identity.generation,
        group_epoch: group.epoch,
        kept_by_other: coming.clone().find(|partition| of_others.contains(partition)).cloned(),
        handover: coming.next().cloned().map(|partition| Handover { partition, limit }),
    })
}

/// Returns `None` if the coordinator refuses, as when an ACL hides a topic of another member.
async fn describe_group(
    claiming: &Claiming,
    coordinator: &BrokerAddress,
) -> Result<Option<DescribedConsumerGroup>, String> {
    let request = &ConsumerGroupDescribeRequest { groups: vec![claiming.config.group_id.as_str().into()] };
    let describe = |mut connection: Connection| async move {
        if connection.version_of::<ConsumerGroupDescribeRequest>().is_err() {
            return Ok(None);
        }
        Ok(connection.call(request).await?.groups.pop())
    };

    let described = claiming.log_ends.client().ask(coordinator, describe).await;
    let described = described.map_err(|error| format!("the group's epoch is unknown: {error}"))?;
    Ok(described.filter(|group| group.error.is_ok()))
}
