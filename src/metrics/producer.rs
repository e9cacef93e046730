//! Maps the status of a producer to series.

use super::catalog;
use super::details::emit_output;
use super::emitter::{Backslashes, Emitter};
use super::member::one_if;
use crate::producer::Producer;

/// Emits the series of the producers that are not closed. Each one's index in `producers` is a label, which
/// tells apart those with the same client id.
pub(super) fn emit(producers: &[Producer], backslashes: Backslashes) {
    for (position, producer) in producers.iter().enumerate() {
        let status = producer.status();
        let health = producer.health();
        if status.is_closed {
            continue;
        }

        let position = position.to_string();
        let to = Emitter::new(&[("client_id", &status.client_id), ("producer", &position)], backslashes);

        for state in ["healthy", "suspended", "failing"] {
            to.gauge(catalog::HEALTH, &[("state", state)], one_if(health.as_str() == state));
        }

        emit_output(&status.output, &to);
        for (outcome, count) in [("not_stored", status.not_stored), ("in_doubt", status.in_doubt)] {
            to.counter(catalog::PRODUCER_FAILED_RECORDS_TOTAL, &[("outcome", outcome)], count);
        }
        to.gauge(catalog::PRODUCER_BUFFERED_BYTES, &[], status.buffered_bytes as f64);
        to.counter(catalog::PRODUCER_RESTARTS_TOTAL, &[], status.restarts);
    }
}
