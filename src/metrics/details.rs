//! The series of those fields of a status that are not in its snapshot.

use super::emitter::Emitter;
use super::member::one_if;
use super::{actors, catalog};
use crate::status::{FaultKind, GroupMembership, OutputStatus, Status, TableStatus};
use kafka_troupe_proto::config::Coordination;

/// Emits one member's series that its snapshot lacks, but not those of its added members.
pub(super) fn emit(details: &Status, to: &Emitter) {
    to.counter(catalog::SKIPPING_RESETS_TOTAL, &[], details.skipping_resets);
    to.counter(catalog::RESET_SKIPPED_RECORDS_TOTAL, &[], details.records_skipped_by_reset);

    emit_partition_times(details, to);
    for (topic, delay) in &details.retry_delays {
        to.gauge(catalog::TOPIC_DELAY_SECONDS, &[("topic", topic)], delay.as_secs_f64());
    }

    for handler in &details.handlers {
        to.counter(catalog::HANDLER_ERRORS_TOTAL, &[("stream", &handler.stream)], handler.errors);
        to.counter(catalog::HANDLER_RETRIES_TOTAL, &[("stream", &handler.stream)], handler.retries);
    }

    actors::emit(&details.actor_metrics, to);
    if let Some(events) = &details.rebalance_events {
        actors::emit_events(events, to);
    }
    if let Some(lost) = details.lost_zookeeper_sessions {
        to.counter(catalog::ZOOKEEPER_LOST_SESSIONS_TOTAL, &[], lost);
    }

    if let Some(time) = details.never_committed {
        to.gauge(catalog::NEVER_COMMITTED_SECONDS, &[], time.as_secs_f64());
    }

    // Like the states of health, every kind has a series before it first occurs.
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

    if let Some(table) = &details.table {
        emit_table(table, to);
    }
    if let Some(output) = &details.output {
        emit_output(output, to);
        to.counter(catalog::OUTPUT_DISCARDED_RECORDS_TOTAL, &[], output.discarded_records);
    }
    if let Some(membership) = &details.membership {
        emit_membership(membership, to);
    }
}

fn emit_partition_times(details: &Status, to: &Emitter) {
    for (series, ages) in [
        (catalog::PARTITION_LAG_SECONDS, &details.time_lags),
        (catalog::PARTITION_LAG_AGE_SECONDS, &details.lag_ages),
        (catalog::PARTITION_RETRY_DUE_SECONDS, &details.delayed),
        (catalog::PARTITION_UNPULLED_SECONDS, &details.unpulled),
        (catalog::OPEN_TRANSACTION_SECONDS, &details.open_transactions),
    ] {
        for (partition, age) in ages {
            let number = partition.partition.to_string();
            to.gauge(series, &[("topic", &partition.topic), ("partition", &number)], age.as_secs_f64());
        }
    }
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

/// Emits the series that a member's output and a producer have in common.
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

    // A share group has no leader, and its locks outlast a session.
    if !is_share {
        to.gauge(catalog::GROUP_LEADER, &[], one_if(member.is_leader));
        to.counter(catalog::GROUP_LOST_SESSIONS_TOTAL, &[], member.lost_sessions);
    }
}
