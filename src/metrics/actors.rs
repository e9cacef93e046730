//! Maps the figures of actors and the events of the rebalance coordinator to series.

use std::time::UNIX_EPOCH;

use super::emitter::Emitter;
use crate::{ActorMetrics, RebalanceEvents};

pub(super) fn emit(actor: &ActorMetrics, to: &Emitter) {
    let labels = [("actor", &*actor.name)];

    to.counter("troupe_actor_received_total", &labels, actor.messages);
    to.gauge("troupe_actor_waiting_messages", &labels, actor.waiting as f64);
    to.gauge("troupe_actor_mailbox_spent_seconds", &labels, actor.mailbox_time.as_secs_f64());
    to.gauge("troupe_actor_busy_spent_seconds", &labels, actor.busy_time.as_secs_f64());
    to.counter("troupe_actor_panics_total", &labels, actor.panics);

    if actor.server_requests > 0 {
        to.counter("troupe_actor_server_requests_total", &labels, actor.server_requests);
        to.gauge("troupe_actor_server_spent_seconds", &labels, actor.server_time.as_secs_f64());
    }
    if let Some(panic) = &actor.last_panic {
        let at = panic.at.duration_since(UNIX_EPOCH).unwrap_or_default();
        to.gauge("troupe_actor_last_panic_timestamp_seconds", &labels, at.as_secs_f64());
    }
}

pub(super) fn emit_events(events: &RebalanceEvents, to: &Emitter) {
    for (cause, count) in [
        ("session_expired", events.session_expired),
        ("members_changed", events.members_changed),
        ("partitions_changed", events.partitions_changed),
        ("topics_changed", events.topics_changed),
        ("brokers_changed", events.brokers_changed),
    ] {
        to.counter("troupe_rebalance_events_total", &[("cause", cause)], count);
    }
}
