//! Maps the figures of actors and the events of the rebalance coordinator to series.

use std::collections::BTreeSet;
use std::time::UNIX_EPOCH;

use super::catalog;
use super::emitter::Emitter;
use crate::status::{ActorMetrics, RebalanceEvents, SharedActorMetrics};

/// Emits the series of one member's actors.
pub(super) fn emit(actors: &[ActorMetrics], to: &Emitter) {
    let mut shared_names = BTreeSet::new();

    for actor in actors {
        emit_actor(actor, to);

        // The handler of each stream repeats the figures of the actor that they share.
        if let Some(shared) = &actor.shared {
            let is_first_stream = shared_names.insert(&shared.name);
            if is_first_stream {
                emit_shared(shared, to);
            }
        }
    }
}

fn emit_shared(actor: &SharedActorMetrics, to: &Emitter) {
    let labels = [("actor", &*actor.name)];

    to.gauge(catalog::SHARED_ACTOR_BUSY_SPENT_SECONDS, &labels, actor.busy_time.as_secs_f64());
    to.counter(catalog::SHARED_ACTOR_UNANSWERED_TOTAL, &labels, actor.unanswered);
    to.counter(catalog::SHARED_ACTOR_RESTARTS_TOTAL, &labels, actor.restarts);

    if let Some(own) = &actor.own_messages {
        to.counter(catalog::SHARED_ACTOR_MESSAGES_TOTAL, &labels, own.handled);
        to.gauge(catalog::SHARED_ACTOR_MESSAGES_SPENT_SECONDS, &labels, own.busy_time.as_secs_f64());
        to.counter(catalog::SHARED_ACTOR_DROPPED_TOTAL, &labels, own.dropped);
    }
}

fn emit_actor(actor: &ActorMetrics, to: &Emitter) {
    let labels = [("actor", &*actor.name)];

    to.counter(catalog::ACTOR_RECEIVED_TOTAL, &labels, actor.messages);
    to.gauge(catalog::ACTOR_WAITING_MESSAGES, &labels, actor.waiting as f64);
    to.gauge(catalog::ACTOR_MAILBOX_SPENT_SECONDS, &labels, actor.mailbox_time.as_secs_f64());
    to.gauge(catalog::ACTOR_BUSY_SPENT_SECONDS, &labels, actor.busy_time.as_secs_f64());
    to.counter(catalog::ACTOR_PANICS_TOTAL, &labels, actor.panics);

    if actor.server_requests > 0 {
        to.counter(catalog::ACTOR_SERVER_REQUESTS_TOTAL, &labels, actor.server_requests);
        to.gauge(catalog::ACTOR_SERVER_SPENT_SECONDS, &labels, actor.server_time.as_secs_f64());
    }
    if let Some(panic) = &actor.last_panic {
        let at = panic.at.duration_since(UNIX_EPOCH).unwrap_or_default();
        to.gauge(catalog::ACTOR_LAST_PANIC_TIMESTAMP_SECONDS, &labels, at.as_secs_f64());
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
        to.counter(catalog::REBALANCE_EVENTS_TOTAL, &[("cause", cause)], count);
    }
}
