//! Adds the locks, troubles and sessions of a share group to the member's status.

use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::health::{GRACE, skip_advice};
use kafka_troupe_proto::schemas::status::v1::{self as status, SessionState, StatusSnapshot};

use super::{Share, Sharing};
use crate::actors::share::{Describe, Stop, Trouble};
use crate::actors::stream_queue::StreamStatus;
use crate::base::clock::millis;
use crate::base::tasks;
use crate::data::registry::{Halt, HaltReason};
use crate::system::consumer_system::metrics::ask;
use crate::system::consumer_system::{GroupMembership, Status};

impl Sharing {
    pub(crate) fn describe_streams(&self) -> Vec<StreamStatus> {
        self.streams()
            .filter(|it| it.actor.get().is_some_and(|actor| actor.connected()))
            .map(|it| it.describe())
            .collect()
    }

    /// Completes a status that has no partitions, session or membership.
    pub(crate) async fn describe(self: Arc<Self>, status: &mut Status) {
        let answers = tasks::join_all(self.0.iter().map(|share| ask(share.session.probe(Describe)))).await;
        for (share, answer) in self.0.iter().zip(answers) {
            let actor = status.snapshot.actors.iter_mut().find(|it| it.name == share.session_name());
            if let Some((actor, (_, took))) = actor.zip(answer) {
                actor.answered_in_ms = Some(took.as_millis() as u64);
            }
            share.describe_standing(status);
            share.describe_work(&mut status.snapshot);
        }
        let has_joined = self.0.iter().all(|it| it.member.standing().epoch > 0);
        let state = match self.0.iter().any(|it| it.member.standing().membership_problem().is_some()) {
            _ if !has_joined => SessionState::Connecting,
            true => SessionState::Suspended,
            false => SessionState::Connected,
        };
        status.snapshot.session = Some(status::Session { state: state.into(), ..status::Session::default() });
        if status.phase.is_empty() {
            let is_placed = has_joined && !self.0.iter().any(|it| it.member.standing().awaits_assignment());
            status.snapshot.phase = if is_placed { "stable" } else { "joining" }.to_owned();
        }
    }
}

impl Share {
    fn describe_standing(&self, status: &mut Status) {
        let (standing, config) = (self.member.standing(), &self.member.parts.config);
        standing.faults().for_each(|why| status.add_fault(why));
        let share = status.share.get_or_insert_default();
        share.member_ids.push(self.member.id.to_string());
        share.lock_duration = share.lock_duration.or(standing.lock_duration);
        share.delivery_limit = standing.settings.delivery_limit;
        share.dead_letter_topic.clone_from(&standing.settings.dead_letter_topic);
        share.partitions.extend(standing.partitions.clone());
        let has_joined = standing.epoch > 0;
        status.membership.get_or_insert_with(|| GroupMembership {
            coordination: config.coordination,
            protocol: config.group_protocol,
            state: if has_joined { "stable" } else { "joining" },
            member_id: has_joined.then(|| self.member.id.to_string()),
            instance_id: None,
            generation: has_joined.then_some(standing.epoch),
            assignor: None,
            coordinator: standing.coordinator.as_ref().map(|it| it.address().to_string()),
            is_leader: false,
            sessions: standing.joins,
            lost_sessions: standing.joins.saturating_sub(has_joined.into()),
        });
        let number = share.member_ids.len() as u32 - 1;
        for (id, fetcher) in
            standing.fetchers.iter().filter(|(_, it)| it.status.partitions > 0 || it.status.connected)
        {
            status.snapshot.actors.push(status::ActorStatus {
                name: self.member.fetcher_name(*id),
                restarts: self.member.fetcher_meter(*id).restarts(),
                handled: fetcher.status.requests,
                answered_in_ms: None,
            });
            status.snapshot.brokers.push(status::Broker { fetcher: number, ..fetcher.status.clone() });
        }
    }

    fn describe_work(&self, snapshot: &mut StatusSnapshot) {
        let (backlog, limit) = (&self.member.backlog, self.member.parts.config.handler_stuck);
        let (records, bytes) = backlog.counted();
        (snapshot.records, snapshot.bytes) = (snapshot.records + records, snapshot.bytes + bytes);
        for key in self.partitions() {
            snapshot.halted.extend(backlog.pauses(&key).map(|(reason, halt)| halted(&key, reason, halt)));
        }
        for troubles in backlog.troubles().chunk_by(|a, b| a.lock.partition == b.lock.partition) {
            if let Some(Trouble { lock, offsets, why, attempts, since, stop, .. }) =
                troubles.iter().find(|it| it.stop.is_some())
            {
                let reason = if matches!(stop, Some(Stop::Unreadable { .. })) {
                    HaltReason::Unreadable
                } else {
                    HaltReason::Failed
                };
                let halt = Halt {
                    offset: Some(offsets.start),
                    since: since.1,
                    why: why.clone(),
                    attempts: *attempts,
                };
                snapshot.halted.push(halted(&lock.partition, reason, halt));
            }
            if let Some(Trouble { lock, offsets, why, attempts, since, .. }) =
                troubles.iter().find(|it| it.stop.is_none())
            {
                let (TopicPartition { topic, partition, .. }, waited) = (&lock.partition, since.0.elapsed());
                let is_stuck =
                    if *attempts == 0 { waited >= GRACE } else { !limit.is_zero() && waited >= limit };
                let advice = || skip_advice(topic, *partition, offsets.start);
                snapshot.retried.push(status::RetriedRecord {
                    topic: topic.to_string(),
                    partition: *partition,
                    offset: offsets.start,
                    attempts: *attempts,
                    since_ms: millis(since.1),
                    why: match is_stuck {
                        true => format!(
                            "{why}; its lock can block the partition for the whole group; {}",
                            advice()
                        ),
                        false => why.clone(),
                    },
                    is_stuck,
                });
            }
        }
        for stream in &self.streams {
            for Trouble { lock, offsets, since, .. } in stream.calls.stuck(limit) {
                let (topic, partition) = (lock.partition.topic.to_string(), lock.partition.partition);
                if !snapshot.stuck.iter().any(|it| it.topic == topic && it.partition == partition) {
                    let (offset, since_ms, thread) = (offsets.start, millis(since.1), stream.name.clone());
                    snapshot.stuck.push(status::StuckHandler { topic, partition, offset, since_ms, thread });
                }
            }
        }
    }
}

fn halted(key: &TopicPartition, reason: HaltReason, halt: Halt) -> status::HaltedPartition {
    status::HaltedPartition {
        topic: key.topic.to_string(),
        partition: key.partition,
        reason: reason.as_str().to_owned(),
        // a pause has no position
        offset: halt.offset.unwrap_or(-1),
        since_ms: millis(halt.since),
        why: halt.why,
        attempts: halt.attempts,
    }
}
