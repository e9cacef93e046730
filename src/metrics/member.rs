//! Maps the fields of a status snapshot to series.

use std::collections::BTreeMap;

use super::catalog;
use super::emitter::Emitter;
use super::share::is_share_member;
use crate::status::StatusSnapshot;
use kafka_troupe_proto::schemas::status::v1::{
    ActorStatus, Broker, Commits, DeadLetters, HealthState, OwnedPartition, RebalanceListener, Rebalances,
    Session, SessionState, Stream, TopicMetadata,
};

const HEALTH: [HealthState; 4] =
    [HealthState::Healthy, HealthState::Rebalancing, HealthState::Suspended, HealthState::Failing];
const SESSION: [SessionState; 4] =
    [SessionState::Connecting, SessionState::Connected, SessionState::Suspended, SessionState::Expired];

/// Emits the series of one member, but not of the members that were added to its system.
pub(super) fn emit(member: &StatusSnapshot, to: &Emitter) {
    let info = [("client_id", &*member.client_id), ("version", env!("CARGO_PKG_VERSION"))];
    to.gauge(catalog::MEMBER_INFO, &info, 1.0);
    to.counter(catalog::RECORDS_TOTAL, &[], member.records);
    to.counter(catalog::RECORD_BYTES_TOTAL, &[], member.bytes);
    to.gauge(catalog::WAITING_PARTITIONS, &[], member.waiting.len() as f64);

    emit_health(member, to);
    if let Some(session) = &member.session {
        emit_session(session, member, to);
    }
    if let Some(rebalances) = &member.rebalances {
        emit_rebalances(rebalances, to);
    }

    emit_owned_counts(member, to);
    for partition in &member.partitions {
        emit_partition(partition, member, to);
    }
    emit_halted(member, to);

    for stream in &member.streams {
        emit_stream(stream, member, to);
    }
    if let Some(letters) = &member.dead_letters {
        emit_dead_letters(letters, to);
    }
    if let Some(commits) = &member.commits {
        emit_commits(commits, member, to);
    }

    for broker in &member.brokers {
        emit_broker(broker, to);
    }
    for actor in &member.actors {
        emit_actor(actor, to);
    }
    if let Some(listener) = &member.listener {
        emit_listener(listener, to);
    }
    if let Some(topics) = &member.topic_metadata {
        emit_topic_metadata(topics, to);
    }

    for peer in &member.peers {
        let labels = [("member", &*peer.member), ("problem", &peer.problem)];
        to.gauge(catalog::PEER_FAULT_PARTITIONS, &labels, peer.partitions.len() as f64);
    }
}

/// Emits a series for every state, so that an alert's series exists before the state first occurs.
fn emit_health(member: &StatusSnapshot, to: &Emitter) {
    let Some(health) = &member.health else { return };
    for state in HEALTH {
        to.gauge(catalog::HEALTH, &[("state", state.word())], one_if(health.state() == state));
    }
}

fn emit_session(session: &Session, member: &StatusSnapshot, to: &Emitter) {
    for state in SESSION {
        to.gauge(catalog::SESSION_STATE, &[("state", state.word())], one_if(session.state() == state));
    }

    // A member of a share group does not learn its timeout.
    if !is_share_member(member) {
        to.gauge(catalog::SESSION_TIMEOUT_SECONDS, &[], seconds(session.negotiated_timeout_ms.into()));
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

/// Emits the number of owned partitions of each topic.
fn emit_owned_counts(member: &StatusSnapshot, to: &Emitter) {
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
    let gauge_if_known = |series, value: Option<f64>| {
        if let Some(value) = value {
            to.gauge(series, &labels, value);
        }
    };

    gauge_if_known(catalog::PARTITION_LAG_RECORDS, partition.lag.map(number_of));
    gauge_if_known(catalog::PARTITION_FETCH_LAG_RECORDS, fetch_lag(partition).map(number_of));
    gauge_if_known(catalog::PARTITION_FETCHED_OFFSET, offset(partition.fetched));
    gauge_if_known(catalog::PARTITION_DELIVERED_OFFSET, offset(partition.delivered));
    gauge_if_known(catalog::PARTITION_ACKED_OFFSET, offset(partition.acked));
    gauge_if_known(catalog::PARTITION_COMMITTED_OFFSET, partition.committed.and_then(offset));
    gauge_if_known(catalog::PARTITION_END_OFFSET, partition.high_watermark.and_then(offset));

    to.gauge(catalog::PARTITION_OWNED_TIMESTAMP_SECONDS, &labels, timestamp(partition.owned_since_ms));
    gauge_if_known(catalog::PARTITION_COMMIT_TIMESTAMP_SECONDS, partition.committed_ms.map(timestamp));

    let stuck = stuck_seconds(member, &partition.topic, partition.partition);
    to.gauge(catalog::PARTITION_UNFETCHED_SECONDS, &labels, unfetched_seconds(member, partition));
    to.gauge(catalog::PARTITION_COMMIT_FAILING_SECONDS, &labels, commit_failing_seconds(member, partition));
    to.gauge(catalog::PARTITION_STUCK_SECONDS, &labels, stuck);

    to.counter(catalog::PARTITION_RECORDS_TOTAL, &labels, partition.records);
    to.counter(catalog::PARTITION_RECORD_BYTES_TOTAL, &labels, partition.bytes);
}

/// The offsets between the fetch position and the high watermark, if both are known.
fn fetch_lag(partition: &OwnedPartition) -> Option<i64> {
    let end = partition.high_watermark?;
    (partition.fetched >= 0).then(|| (end - partition.fetched).max(0))
}

/// The time for which the partition has not been fetched, or 0 if it is being fetched.
fn unfetched_seconds(member: &StatusSnapshot, partition: &OwnedPartition) -> f64 {
    if partition.unfetched.is_empty() { 0.0 } else { seconds_since(member, partition.unfetched_since_ms) }
}

/// The time for which the partition's commits have been failing, or 0.
fn commit_failing_seconds(member: &StatusSnapshot, partition: &OwnedPartition) -> f64 {
    let Some(commits) = &member.commits else { return 0.0 };

    let failing = commits
        .failing
        .iter()
        .find(|failing| failing.topic == partition.topic && failing.partition == partition.partition);
    failing.map_or(0.0, |failing| seconds_since(member, failing.since_ms))
}

/// The longest time for which a handler has been stuck on a record of the partition, or 0.
pub(super) fn stuck_seconds(member: &StatusSnapshot, topic: &str, partition: i32) -> f64 {
    let stuck = member.stuck.iter().filter(|record| record.topic == topic && record.partition == partition);
    let earliest_ms = stuck.map(|record| record.since_ms).min();
    earliest_ms.map_or(0.0, |since_ms| seconds_since(member, since_ms))
}

/// The time from `since_ms` until the snapshot was taken, or 0 if `since_ms` is later.
fn seconds_since(member: &StatusSnapshot, since_ms: i64) -> f64 {
    seconds(u64::try_from(member.taken_ms - since_ms).unwrap_or(0))
}

fn emit_halted(member: &StatusSnapshot, to: &Emitter) {
    for halted in &member.halted {
        let number = halted.partition.to_string();
        let labels = [("topic", &*halted.topic), ("partition", &number), ("reason", &halted.reason)];
        to.gauge(catalog::PARTITION_HALTED, &labels, 1.0);
    }
}

fn emit_stream(stream: &Stream, member: &StatusSnapshot, to: &Emitter) {
    let labels = [("stream", &*stream.name)];

    // The streams of a share member have no queues of their own.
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
    let id = broker.id.to_string();
    let fetcher = broker.fetcher.to_string();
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

/// The value of a gauge that shows a condition: 1 if it holds, and otherwise 0.
pub(super) fn one_if(condition: bool) -> f64 {
    f64::from(u8::from(condition))
}

/// Converts an integer, which stays exact up to 2^53, like every Prometheus value.
fn number_of(number: i64) -> f64 {
    number as f64
}

/// The value of an offset's gauge, or `None` for a negative offset, which is unknown.
fn offset(offset: i64) -> Option<f64> {
    (offset >= 0).then(|| number_of(offset))
}

fn seconds(millis: u64) -> f64 {
    millis as f64 / 1000.0
}

fn timestamp(epoch_ms: i64) -> f64 {
    number_of(epoch_ms) / 1000.0
}
