//! Maps the fields of a status to series.

use std::collections::BTreeMap;

use super::actors;
use super::catalog;
use super::emitter::Emitter;
use super::share::is_share_member;
use crate::proto::config::Coordination;
use crate::proto::schemas::status::v1::{
    ActorStatus, Broker, Commits, DeadLetters, HealthState, OwnedPartition, RebalanceListener, Rebalances,
    Session, SessionState, Stream, TopicMetadata,
};
use crate::{FaultKind, GroupMembership, OutputStatus, Status, StatusSnapshot, TableStatus};

const HEALTH: [HealthState; 4] =
    [HealthState::Healthy, HealthState::Rebalancing, HealthState::Suspended, HealthState::Failing];
const SESSION: [SessionState; 4] =
    [SessionState::Connecting, SessionState::Connected, SessionState::Suspended, SessionState::Expired];

/// Emits the series of one member, but not of its added members.
pub(super) fn emit(member: &StatusSnapshot, to: &Emitter) {
    let info = [("client_id", &*member.client_id), ("version", env!("CARGO_PKG_VERSION"))];
    to.gauge(catalog::MEMBER_INFO, &info, 1.0);
    to.counter(catalog::RECORDS_TOTAL, &[], member.records);
    to.counter(catalog::RECORD_BYTES_TOTAL, &[], member.bytes);
    to.gauge(catalog::WAITING_PARTITIONS, &[], member.waiting.len() as f64);
    health(member, to);
    member.session.iter().for_each(|session| emit_session(session, member, to));
    member.rebalances.iter().for_each(|rebalances| emit_rebalances(rebalances, to));
    owned(member, to);
    for partition in &member.partitions {
        emit_partition(partition, member, to);
    }
    halted(member, to);
    member.streams.iter().for_each(|stream| emit_stream(stream, member, to));
    member.dead_letters.iter().for_each(|letters| emit_dead_letters(letters, to));
    member.commits.iter().for_each(|commits| emit_commits(commits, member, to));
    member.brokers.iter().for_each(|broker| emit_broker(broker, to));
    member.actors.iter().for_each(|actor| emit_actor(actor, to));
    member.listener.iter().for_each(|listener| emit_listener(listener, to));
    member.topic_metadata.iter().for_each(|topics| emit_topic_metadata(topics, to));
    for peer in &member.peers {
        let labels = [("member", &*peer.member), ("problem", &peer.problem)];
        to.gauge(catalog::PEER_FAULT_PARTITIONS, &labels, peer.partitions.len() as f64);
    }
}

pub(super) fn emit_details(details: &Status, to: &Emitter) {
    to.counter(catalog::SKIPPING_RESETS_TOTAL, &[], details.skipping_resets);
    to.counter(catalog::RESET_SKIPPED_RECORDS_TOTAL, &[], details.records_skipped_by_reset);
    for (series, ages) in [
        (catalog::PARTITION_LAG_SECONDS, &details.time_lags),
        (catalog::PARTITION_LAG_AGE_SECONDS, &details.lag_ages),
        (catalog::PARTITION_RETRY_DUE_SECONDS, &details.delayed),
        (catalog::PARTITION_UNPULLED_SECONDS, &details.unpulled),
    ] {
        for (partition, age) in ages {
            let number = partition.partition.to_string();
            to.gauge(series, &[("topic", &partition.topic), ("partition", &number)], age.as_secs_f64());
        }
    }
    for (topic, delay) in &details.retry_delays {
        to.gauge(catalog::TOPIC_DELAY_SECONDS, &[("topic", topic)], delay.as_secs_f64());
    }
    for handler in &details.handlers {
        to.counter(catalog::HANDLER_ERRORS_TOTAL, &[("stream", &handler.stream)], handler.errors);
        to.counter(catalog::HANDLER_RETRIES_TOTAL, &[("stream", &handler.stream)], handler.retries);
    }
    actors::emit(&details.actor_metrics, to);
    details.rebalance_events.iter().for_each(|events| actors::emit_events(events, to));
    if let Some(lost) = details.lost_zookeeper_sessions {
        to.counter(catalog::ZOOKEEPER_LOST_SESSIONS_TOTAL, &[], lost);
    }
    // like the states of health, every kind has a series before it first occurs
    for kind in FaultKind::ALL {
        let faults = details.faults.iter().filter(|fault| fault.kind == *kind);
        to.gauge(catalog::FAULTS, &[("kind", kind.as_str())], faults.count() as f64);
    }
    for topic in &details.missing_topics {
        to.gauge(catalog::TOPIC_MISSING, &[("topic", topic)], 1.0);
    }
    for ((action, outcome), count) in &details.actions {
        to.counter(catalog::OPERATOR_ACTIONS_TOTAL, &[("action", action), ("outcome", outcome)], *count);
    }
    details.table.iter().for_each(|table| emit_table(table, to));
    if let Some(output) = &details.output {
        emit_output(output, to);
        to.counter(catalog::OUTPUT_DISCARDED_RECORDS_TOTAL, &[], output.discarded_records);
    }
    details.membership.iter().for_each(|membership| emit_membership(membership, to));
}

fn emit_table(table: &TableStatus, to: &Emitter) {
    let labels = [("topic", &*table.topic)];
    to.gauge(catalog::TABLE_KEYS, &labels, table.keys as f64);
    to.gauge(catalog::TABLE_BYTES, &labels, table.bytes as f64);
    to.gauge(catalog::TABLE_MAX_BYTES, &labels, table.max_bytes as f64);
    to.counter(catalog::TABLE_LOADS_TOTAL, &labels, table.loads);
    if let Some(staleness) = table.staleness {
        to.gauge(catalog::TABLE_STALENESS_SECONDS, &labels, staleness.as_secs_f64());
    }
}

pub(super) fn emit_output(output: &OutputStatus, to: &Emitter) {
    to.counter(catalog::OUTPUT_RECORDS_TOTAL, &[], output.records);
    to.counter(catalog::OUTPUT_BYTES_TOTAL, &[], output.bytes);
    to.counter(catalog::OUTPUT_RETRY_RECORDS_TOTAL, &[], output.retry_records);
    to.counter(catalog::OUTPUT_FAILURES_TOTAL, &[], output.failures);
    to.gauge(catalog::OUTPUT_UNSTORED_RECORDS, &[], output.unstored_records as f64);
    to.gauge(catalog::OUTPUT_UNSTORED_BYTES, &[], output.unstored_bytes as f64);
    if let Some(is_idempotent) = output.is_idempotent {
        to.gauge(catalog::OUTPUT_IDEMPOTENT, &[], one_if(is_idempotent));
    }
    if let Some(transactions) = &output.transactions {
        to.counter(catalog::TRANSACTIONS_COMMITTED_TOTAL, &[], transactions.committed);
        to.counter(catalog::TRANSACTIONS_ABORTED_TOTAL, &[], transactions.aborted);
    }
}

fn emit_membership(member: &GroupMembership, to: &Emitter) {
    let is_share = member.coordination == Coordination::Share;
    let coordination = member.coordination.to_string();
    let protocol = if is_share { coordination.clone() } else { member.protocol.to_string() };
    let info = [
        ("coordination", &*coordination),
        ("protocol", &*protocol),
        ("assignor", member.assignor.as_deref().unwrap_or_default()),
        ("member_id", member.member_id.as_deref().unwrap_or_default()),
        ("instance_id", member.instance_id.as_deref().unwrap_or_default()),
        ("coordinator", member.coordinator.as_deref().unwrap_or_default()),
    ];
    to.gauge(catalog::GROUP_MEMBER_INFO, &info, 1.0);
    if let Some(generation) = member.generation {
        to.gauge(catalog::GROUP_GENERATION, &[], generation.into());
    }
    to.counter(catalog::GROUP_SESSIONS_TOTAL, &[], member.sessions);
    // a share group has no leader, and its locks outlast a session
    if !is_share {
        to.gauge(catalog::GROUP_LEADER, &[], one_if(member.is_leader));
        to.counter(catalog::GROUP_LOST_SESSIONS_TOTAL, &[], member.lost_sessions);
    }
}

/// Emits a series for every state, so that an alert's series exists before the state first occurs.
fn health(member: &StatusSnapshot, to: &Emitter) {
    let Some(health) = &member.health else { return };
    for state in HEALTH {
        to.gauge(catalog::HEALTH, &[("state", state.word())], one_if(health.state() == state));
    }
}

fn emit_session(session: &Session, member: &StatusSnapshot, to: &Emitter) {
    for state in SESSION {
        to.gauge(catalog::SESSION_STATE, &[("state", state.word())], one_if(session.state() == state));
    }
    // a member of a share group does not learn its timeout
    if !is_share_member(member) {
        to.gauge(catalog::SESSION_TIMEOUT_SECONDS, &[], f64::from(session.negotiated_timeout_ms) / 1000.0);
    }
    if member.needs_lease() {
        to.gauge(catalog::SESSION_LEASE_SECONDS, &[], seconds(session.lease_remaining_ms));
    }
}

fn emit_rebalances(rebalances: &Rebalances, to: &Emitter) {
    to.counter(catalog::REBALANCES_TOTAL, &[], rebalances.count);
    to.gauge(catalog::REBALANCE_SPENT_SECONDS, &[], seconds(rebalances.total_ms));
    if let Some(last) = rebalances.last.first() {
        to.gauge(catalog::LAST_REBALANCE_SECONDS, &[], seconds(last.duration_ms));
        to.gauge(catalog::LAST_REBALANCE_TIMESTAMP_SECONDS, &[], timestamp(last.started_ms));
    }
}

fn owned(member: &StatusSnapshot, to: &Emitter) {
    let mut topics = BTreeMap::<_, u32>::new();
    for partition in &member.partitions {
        *topics.entry(&*partition.topic).or_default() += 1;
    }
    for (topic, partitions) in topics {
        to.gauge(catalog::OWNED_PARTITIONS, &[("topic", topic)], partitions.into());
    }
}

fn emit_partition(partition: &OwnedPartition, member: &StatusSnapshot, to: &Emitter) {
    let number = partition.partition.to_string();
    let labels = [("topic", &*partition.topic), ("partition", &number)];
    let gauge = |series, value: Option<f64>| {
        if let Some(value) = value {
            to.gauge(series, &labels, value);
        }
    };
    let end = partition.high_watermark;
    let fetch_lag = end.map(|end| (end - partition.fetched).max(0)).filter(|_| partition.fetched >= 0);
    gauge(catalog::PARTITION_LAG_RECORDS, partition.lag.map(number_of));
    gauge(catalog::PARTITION_FETCH_LAG_RECORDS, fetch_lag.map(number_of));
    gauge(catalog::PARTITION_FETCHED_OFFSET, offset(partition.fetched));
    gauge(catalog::PARTITION_DELIVERED_OFFSET, offset(partition.delivered));
    gauge(catalog::PARTITION_ACKED_OFFSET, offset(partition.acked));
    gauge(catalog::PARTITION_COMMITTED_OFFSET, partition.committed.and_then(offset));
    gauge(catalog::PARTITION_END_OFFSET, end.and_then(offset));
    gauge(catalog::PARTITION_OWNED_TIMESTAMP_SECONDS, Some(timestamp(partition.owned_since_ms)));
    gauge(catalog::PARTITION_COMMIT_TIMESTAMP_SECONDS, partition.committed_ms.map(timestamp));
    let since = |since_ms: i64| seconds(u64::try_from(member.taken_ms - since_ms).unwrap_or(0));
    let is_unfetched = !partition.unfetched.is_empty();
    let unfetched = if is_unfetched { since(partition.unfetched_since_ms) } else { 0.0 };
    gauge(catalog::PARTITION_UNFETCHED_SECONDS, Some(unfetched));
    let mut failing = member.commits.iter().flat_map(|commits| &commits.failing);
    let failing = failing.find(|it| it.topic == partition.topic && it.partition == partition.partition);
    let uncommitted = failing.map_or(0.0, |failing| since(failing.since_ms));
    gauge(catalog::PARTITION_COMMIT_FAILING_SECONDS, Some(uncommitted));
    gauge(
        catalog::PARTITION_STUCK_SECONDS,
        Some(stuck_seconds(member, &partition.topic, partition.partition)),
    );
    to.counter(catalog::PARTITION_RECORDS_TOTAL, &labels, partition.records);
    to.counter(catalog::PARTITION_RECORD_BYTES_TOTAL, &labels, partition.bytes);
}

/// The longest time for which a handler has been stuck on a record of the partition, or 0.
pub(super) fn stuck_seconds(member: &StatusSnapshot, topic: &str, partition: i32) -> f64 {
    let stuck = member.stuck.iter().filter(|it| it.topic == topic && it.partition == partition);
    let longest = stuck.map(|it| member.taken_ms - it.since_ms).max();
    seconds(longest.and_then(|millis| millis.try_into().ok()).unwrap_or(0))
}

fn halted(member: &StatusSnapshot, to: &Emitter) {
    for halted in &member.halted {
        let number = halted.partition.to_string();
        let labels = [("topic", &*halted.topic), ("partition", &number), ("reason", &halted.reason)];
        to.gauge(catalog::PARTITION_HALTED, &labels, 1.0);
    }
}

fn emit_stream(stream: &Stream, member: &StatusSnapshot, to: &Emitter) {
    let labels = [("stream", &*stream.name)];
    // the streams of a share member have no queues of their own
    if !is_share_member(member) {
        to.gauge(catalog::STREAM_QUEUED_CHUNKS, &labels, stream.queued_chunks.into());
        to.gauge(catalog::STREAM_QUEUED_BYTES, &labels, stream.queued_bytes as f64);
        to.counter(catalog::STREAM_CHUNKS_TOTAL, &labels, stream.chunks);
    }
    to.gauge(catalog::STREAM_IN_FLIGHT, &labels, stream.in_flight.into());
    to.counter(catalog::STREAM_HANDLER_RESTARTS_TOTAL, &labels, stream.handler_restarts);
    to.counter(catalog::STREAM_SKIPPED_TOTAL, &labels, stream.skipped);
    to.counter(catalog::STREAM_DEAD_LETTERS_TOTAL, &labels, stream.dead_letters);
    to.gauge(catalog::STREAM_STOPPED, &labels, one_if(!stream.stopped.is_empty()));
}

fn emit_dead_letters(letters: &DeadLetters, to: &Emitter) {
    to.counter(catalog::DEAD_LETTERS_WRITTEN_TOTAL, &[], letters.written);
    to.counter(catalog::DEAD_LETTER_FAILURES_TOTAL, &[], letters.failures);
}

fn emit_commits(commits: &Commits, member: &StatusSnapshot, to: &Emitter) {
    if member.uses_zookeeper() {
        to.counter(catalog::COMMITS_TOTAL, &[("store", "zookeeper")], commits.to_zookeeper);
    }
    if member.has_group() {
        to.counter(catalog::COMMITS_TOTAL, &[("store", "kafka")], commits.to_kafka);
    }
    to.counter(catalog::COMMIT_FAILURES_TOTAL, &[], commits.failures);
}

fn emit_broker(broker: &Broker, to: &Emitter) {
    let (id, fetcher) = (broker.id.to_string(), broker.fetcher.to_string());
    let labels = [("broker", &*id), ("fetcher", &fetcher), ("address", &broker.address)];
    to.counter(catalog::FETCH_REQUESTS_TOTAL, &labels, broker.requests);
    to.counter(catalog::FETCH_ERRORS_TOTAL, &labels, broker.errors);
    to.counter(catalog::FETCH_BYTES_TOTAL, &labels, broker.bytes);
    to.gauge(catalog::FETCH_SPENT_SECONDS, &labels, seconds(broker.waited_ms));
    to.gauge(catalog::FETCH_CONNECTED, &labels, one_if(broker.connected));
    to.gauge(catalog::FETCH_PARTITIONS, &labels, broker.partitions.into());
}

fn emit_actor(actor: &ActorStatus, to: &Emitter) {
    let labels = [("actor", &*actor.name)];
    to.counter(catalog::ACTOR_MESSAGES_TOTAL, &labels, actor.handled);
    to.counter(catalog::ACTOR_RESTARTS_TOTAL, &labels, actor.restarts);
    if let Some(answered_in_ms) = actor.answered_in_ms {
        to.gauge(catalog::ACTOR_ANSWER_SECONDS, &labels, seconds(answered_in_ms));
    }
}

fn emit_listener(listener: &RebalanceListener, to: &Emitter) {
    to.counter(catalog::LISTENER_ASKED_TOTAL, &[], listener.asked);
    to.counter(catalog::LISTENER_LATE_TOTAL, &[], listener.late);
    to.counter(catalog::LISTENER_FAILED_TOTAL, &[], listener.failed);
}

fn emit_topic_metadata(topics: &TopicMetadata, to: &Emitter) {
    to.counter(catalog::TOPIC_METADATA_POLLS_TOTAL, &[], topics.polls);
    if let Some(age_ms) = topics.age_ms {
        to.gauge(catalog::TOPIC_METADATA_AGE_SECONDS, &[], seconds(age_ms));
    }
}

pub(super) fn one_if(it_is: bool) -> f64 {
    f64::from(u8::from(it_is))
}

/// Exact up to 2^53, like every Prometheus value.
fn number_of(number: i64) -> f64 {
    number as f64
}

/// A negative offset is unknown.
fn offset(offset: i64) -> Option<f64> {
    (offset >= 0).then(|| number_of(offset))
}

fn seconds(millis: u64) -> f64 {
    millis as f64 / 1000.0
}

fn timestamp(epoch_ms: i64) -> f64 {
    number_of(epoch_ms) / 1000.0
}
