//! Adds the locks, troubles and sessions of a share group to the member's status.

use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::health::{Fault, FaultKind, GRACE, snapshot};
use kafka_troupe_proto::schemas::status::v1::{self as status, SessionState};

use super::{Share, Sharing};
use crate::actors::share::{Describe, Stop, Trouble};
use crate::actors::stream_queue::StreamStatus;
use crate::base::clock::millis;
use crate::base::tasks;
use crate::data::registry::{Halt, HaltReason};
use crate::system::consumer_system::status::collecting::ask;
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
            share.describe_work(status);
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
        let taken_ms = status.taken_ms;
        status.faults.extend(standing.faults(taken_ms));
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

    fn describe_work(&self, status: &mut Status) {
        let Status { snapshot, faults, .. } = status;
        let backlog = &self.member.backlog;
        let taken_ms = snapshot.taken_ms;

        let (records, bytes) = backlog.counted();
        snapshot.records += records;
        snapshot.bytes += bytes;

        for key in self.partitions() {
            snapshot.halted.extend(backlog.pauses(&key).map(|(reason, halt)| halted(&key, reason, halt)));
        }

        // each partition reports its first stop and its first wait
        for troubles in backlog.troubles().chunk_by(|a, b| a.lock.partition == b.lock.partition) {
            if let Some((trouble, stop)) = troubles.iter().find_map(|trouble| Some((trouble, trouble.stop?)))
            {
                let halt = stopped(trouble, stop);
                faults.push(snapshot::halted(stop.fault_kind(), &halt, taken_ms));
                snapshot.halted.push(halt);
            }
            if let Some(trouble) = troubles.iter().find(|trouble| trouble.stop.is_none()) {
                faults.push(self.waiting(trouble, taken_ms));
            }
        }

        for stream in &self.streams {
            for call in stream.calls.stuck(self.member.parts.config.handler_stuck) {
                let fault = fault_of(FaultKind::HandlerStuck, &call, taken_ms).naming(&stream.name);
                if !faults.iter().any(|known| known.kind == fault.kind && known.partition == fault.partition)
                {
                    faults.push(fault);
                }
            }
        }
    }

    /// The fault of a record that is being retried, or that waits for its decoder or a write.
    fn waiting(&self, trouble: &Trouble, taken_ms: i64) -> Fault {
        let retry_limit = self.member.parts.config.handler_stuck;
        let waited = trouble.since.0.elapsed();
        let is_overdue = match trouble.attempts {
            0 => waited >= GRACE,
            _ => !retry_limit.is_zero() && waited >= retry_limit,
        };

        fault_of(trouble.kind, trouble, taken_ms).holding_lock().failing_if(is_overdue)
    }
}

fn fault_of(kind: FaultKind, trouble: &Trouble, taken_ms: i64) -> Fault {
    Fault::new(kind, &trouble.why)
        .at(trouble.lock.partition.clone(), trouble.offsets.start)
        .lasting(millis(trouble.since.1), taken_ms)
        .after_attempts(trouble.attempts)
}

fn stopped(trouble: &Trouble, stop: Stop) -> status::HaltedPartition {
    let reason = match stop {
        Stop::Unreadable { .. } => HaltReason::Unreadable,
        _ => HaltReason::Failed,
    };
    let halt = Halt {
        offset: Some(trouble.offsets.start),
        since: trouble.since.1,
        attempts: trouble.attempts,
        ..Halt::now(&trouble.why)
    };

    halted(&trouble.lock.partition, reason, halt)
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
