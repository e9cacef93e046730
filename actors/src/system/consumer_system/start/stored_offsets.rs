//! What a member needs whose handlers store their own offsets: each partition's records must finish in order.

use kafka_troupe_proto::config::{ConsumerConfig, Coordination};

use crate::actors::stream_queue::{Handling, Mode};
use crate::system::subscription::subscribed::Subscribed;

const RISK: &str = "so a stored offset could pass an unfinished record";

/// Makes records wait for earlier dead letters, and refuses each setting that lets a record overtake another.
pub(super) fn prepare(subscriptions: &[Subscribed], config: &mut ConsumerConfig) -> Result<(), String> {
    if config.coordination == Coordination::Share {
        return Err(format!(
            "stores_offsets: a share group keeps no order, {RISK}; use Record::id as a unique key instead"
        ));
    }
    if config.dead_letters_wait == Some(false) {
        return Err(format!(
            "stores_offsets: with troupe.dead.letters.wait=false, records overtake a dead letter, {RISK}; remove that property"
        ));
    }

    for Subscribed { topics, handler, .. } in subscriptions {
        if let Some(setting) = handler.as_ref().and_then(|handler| reordering_in(handler.handling())) {
            return Err(format!(
                "stores_offsets: {topics} has {setting}, {RISK}; remove that, or use Record::id as a unique key instead"
            ));
        }
    }

    config.dead_letters_wait = Some(true);
    Ok(())
}

/// The setting that lets a partition's records finish out of order, if there is one.
fn reordering_in(handling: &Handling) -> Option<&'static str> {
    match handling.mode {
        _ if !handling.on_failure.stages().is_empty() => Some("retry topics"),
        Mode::Concurrent(_) => Some("in_flight"),
        Mode::Gathered(gather) if gather.allows_reordering() => Some("Gather::allow_reordering"),
        _ => None,
    }
}
