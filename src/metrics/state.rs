//! The series of a member's durable state.

use super::catalog;
use super::emitter::Emitter;
use super::member::one_if;
use crate::status::Status;

pub(super) fn emit(status: &Status, to: &Emitter) {
    for (key, state) in &status.states {
        let number = key.partition.to_string();
        let labels = [("topic", &*key.topic), ("partition", &number)];

        to.gauge(catalog::STATE_ENTRIES, &labels, state.entries as f64);
        to.gauge(catalog::STATE_BYTES, &labels, state.bytes as f64);
        to.gauge(catalog::STATE_RESTORING, &labels, one_if(state.is_restoring));
        to.gauge(catalog::STATE_CHANGELOG_LOST, &labels, one_if(state.is_changelog_lost));
        to.counter(catalog::STATE_UNTIMED_RECORDS_TOTAL, &labels, state.untimed_records);

        // The limit is 0 until the partition's stream has taken the claim. It applies to the whole topic, so
        // it has only the first label.
        if state.max_bytes > 0 {
            to.gauge(catalog::STATE_MAX_BYTES, &labels[..1], state.max_bytes as f64);
        }
        if let Some(disk) = &state.disk {
            to.gauge(catalog::STATE_DISK_BYTES, &labels, disk.bytes as f64);
            to.gauge(catalog::STATE_DISK_BEHIND, &labels, one_if(disk.is_behind));
            to.counter(catalog::STATE_CACHE_HITS_TOTAL, &labels, disk.hits);
            to.counter(catalog::STATE_CACHE_MISSES_TOTAL, &labels, disk.misses);
        }
        if let Some(remaining) = state.remaining_offsets {
            to.gauge(catalog::STATE_RESTORE_REMAINING_OFFSETS, &labels, remaining as f64);
        }
        if let Some(timer) = &state.due_timer {
            let [topic, partition] = labels;
            let labels = [topic, partition, ("waits_for", timer.waits_for.as_str())];
            to.gauge(catalog::STATE_TIMER_OVERDUE_SECONDS, &labels, timer.overdue.as_secs_f64());
        }
    }
}
