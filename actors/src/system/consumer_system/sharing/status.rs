//! Adds the locks, stalled records and sessions of a share group to the member's status.

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::health::{Fault, FaultKind, GRACE, snapshot};
use kafka_troupe_proto::schemas::status::v1::{self as status, SessionState};

use super::{Share, Sharing};
use crate::actors::share::{Describe, StalledRecord, Stop};
use crate::actors::stream_queue::StreamStatus;
use crate::base::clock::millis;
use crate::base::tasks;
use crate::data::registry::{Halt, HaltReason};
use crate::data::throttling::Throttling;
use crate::system::consumer_system::status::asking::ask;
use crate::system::consumer_system::{GroupMembership, Status};

/// The offset in the status of a pause, which has no position.
const NO_POSITION: i64 = -1;

impl Sharing {
    pub(crate) fn describe_streams(&self) -> Vec<StreamStatus> {
        self.streams()
            .filter(|stream| stream.actor.get().is_some_and(|actor| actor.connected()))
            .map(|stream| stream.describe())
            .collect()
    }

    /// Completes a status that has no partitions, session or membership.
    pub(crate) async fn describe(&self, status: &mut Status) {
        let replies =
            tasks::join_all(self.shares.iter().map(|share| ask(share.session.probe(Describe)))).await;
        for (share, reply) in self.shares.iter().zip(replies) {
            let actor = status.snapshot.actors.iter_mut().find(|actor| actor.name == share.session_name());
            if let Some(actor) = actor
                && let Some(reply) = reply
            {
                actor.answered_in_ms = Some(reply.took.as_millis() as u64);
            }

            share.describe_state(status);
            share.describe_work(status);
        }

        let has_joined = self.shares.iter().all(|share| share.member.state().epoch > 0);
        let has_problem = self.shares.iter().any(|share| share.member.state().membership_problem().is_some());
        let state = if !has_joined {
            SessionState::Connecting
        } else if has_problem {
            SessionState::Suspended
        } else {
            SessionState::Connected
        };
        status.snapshot.session = Some(status::Session { state: state.into(), ..status::Session::default() });

        if status.phase.is_empty() {
            let is_placed =
                has_joined && !self.shares.iter().any(|share| share.member.state().awaits_assignment());
            let phase = if is_placed { "stable" } else { "joining" };
            status.snapshot.phase = phase.to_owned();
        }
    }
}

impl Share {
    /// Adds what the brokers have told the member, and its fetchers.
    fn describe_state(&self, status: &mut Status) {
        let state = self.member.state();
        let config = &self.member.parts.config;
        let taken_ms = status.taken_ms;
        status.faults.extend(state.faults(taken_ms));

        let share = status.share.get_or_insert_default();
        share.member_ids.push(self.member.id.to_string());
        share.lock_duration = share.lock_duration.or(state.lock_duration);
        share.delivery_limit = state.settings.delivery_limit;
        share.dead_letter_topic.clone_from(&state.settings.dead_letter_topic);
        share.partitions.extend(state.partitions.clone());

        let has_joined = state.epoch > 0;
        status.membership.get_or_insert_with(|| GroupMembership {
            coordination: config.coordination,
            protocol: config.group_protocol,
            state: if has_joined { "stable" } else { "joining" },
            member_id: has_joined.then(|| self.member.id.to_string()),
            instance_id: None,
            generation: has_joined.then_some(state.epoch),
            assignor: None,
            coordinator: state.coordinator.as_ref().map(|broker| broker.address().to_string()),
            is_leader: false,
            sessions: state.joins,
            lost_sessions: state.joins.saturating_sub(has_joined.into()),
        });

        let subscription = share.member_ids.len() as u32 - 1;
        for (id, fetcher) in &state.fetchers {
            if fetcher.status.partitions == 0 && !fetcher.status.connected {
                continue;
            }

            let meter = self.member.fetcher_meter(*id);
            if meter.kept::<Throttling>().is_recent() {
                status.throttling_brokers.insert(*id);
            }

            status.snapshot.actors.push(status::ActorStatus {
                name: self.member.fetcher_name(*id),
                restarts: meter.restarts(),
                handled: fetcher.status.requests,
                answered_in_ms: None,
            });
            status.snapshot.brokers.push(status::Broker { fetcher: subscription, ..fetcher.status.clone() });
        }
    }

    /// Adds the counts, the pauses and the stalled records.
    fn describe_work(&self, status: &mut Status) {
        let Status { snapshot, faults, .. } = status;
        let backlog = &self.member.backlog;
        let taken_ms = snapshot.taken_ms;

        let finished = backlog.finished_count();
        snapshot.records += finished.records;
        snapshot.bytes += finished.bytes;

        for key in self.partitions() {
            snapshot.halted.extend(backlog.pauses(&key).map(|(reason, halt)| halted(&key, reason, halt)));
        }

        // Each partition reports its first stop and its first wait.
        for of_partition in backlog.stalled_records().chunk_by(|a, b| a.lock.partition == b.lock.partition) {
            let first_stop = of_partition.iter().find_map(|stalled| Some((stalled, stalled.stop?)));
            if let Some((stalled, stop)) = first_stop {
                let halt = stopped(stalled, stop);
                faults.push(snapshot::halted(stop.fault_kind(), &halt, taken_ms));
                snapshot.halted.push(halt);
            }

            if let Some(stalled) = of_partition.iter().find(|stalled| stalled.stop.is_none()) {
                faults.push(self.waiting(stalled, taken_ms));
            }
        }

        for stream in &self.streams {
            for call in stream.calls.stuck(self.member.parts.config.handler_stuck) {
                let fault = fault_of(FaultKind::HandlerStuck, &call, taken_ms).naming(&stream.name);
                let is_known =
                    faults.iter().any(|known| known.kind == fault.kind && known.partition == fault.partition);
                if !is_known {
                    faults.push(fault);
                }
            }
        }
    }

    /// The fault of a record that is being retried, or that waits for its decoder or a write.
    fn waiting(&self, stalled: &StalledRecord, taken_ms: i64) -> Fault {
        let retry_limit = self.member.parts.config.handler_stuck;
        let waited = stalled.since.instant.elapsed();
        // A record without attempts waits for its decoder or for a write.
        let is_overdue = match stalled.attempts {
            0 => waited >= GRACE,
            _ => !retry_limit.is_zero() && waited >= retry_limit,
        };

        fault_of(stalled.kind, stalled, taken_ms).holding_lock().failing_if(is_overdue)
    }
}

fn fault_of(kind: FaultKind, stalled: &StalledRecord, taken_ms: i64) -> Fault {
    Fault::new(kind, &stalled.why)
        .at(stalled.lock.partition.clone(), stalled.offsets.start)
        .lasting(millis(stalled.since.wall_time), taken_ms)
        .after_attempts(stalled.attempts)
}

fn stopped(stalled: &StalledRecord, stop: Stop) -> status::HaltedPartition {
    let reason = match stop {
        Stop::Unreadable { .. } => HaltReason::Unreadable,
        _ => HaltReason::Failed,
    };
    let halt = Halt {
        offset: Some(stalled.offsets.start),
        since: stalled.since.wall_time,
        attempts: stalled.attempts,
        ..Halt::now(&stalled.why)
    };

    halted(&stalled.lock.partition, reason, halt)
}

fn halted(key: &TopicPartition, reason: HaltReason, halt: Halt) -> status::HaltedPartition {
    status::HaltedPartition {
        topic: key.topic.to_string(),
        partition: key.partition,
        reason: reason.as_str().to_owned(),
        offset: halt.offset.unwrap_or(NO_POSITION),
        since_ms: millis(halt.since),
        why: halt.why,
        attempts: halt.attempts,
    }
}
