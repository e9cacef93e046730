//! What a member needs whose handlers store their own offsets: each partition's records must finish in order.

use kafka_troupe_proto::config::{ConsumerConfig, Coordination};

use crate::actors::stream_queue::{Handling, Mode};
use crate::data::start_offset::Declaration;
use crate::system::subscription::subscribed::Subscribed;

const RISK: &str = "so a stored offset could pass an unfinished record";

/// Makes records wait for earlier dead letters, and refuses each setting that lets a record overtake another.
pub(super) fn prepare(
    declaration: Declaration,
    subscriptions: &[Subscribed],
    config: &mut ConsumerConfig,
) -> Result<(), String> {
    let call =
        if declaration == Declaration::EmitsForRepeats { "emits_for_repeats" } else { "stores_offsets" };

    if config.coordination == Coordination::Share {
        return Err(format!(
            "{call}: a share group keeps no order, {RISK}; use Record::id as a unique key instead"
        ));
    }
    if config.dead_letters_wait == Some(false) {
        return Err(format!(
            "{call}: with troupe.dead.letters.wait=false, records overtake a dead letter, {RISK}; remove \
             that property"
        ));
    }

    for Subscribed { topics, handler, .. } in subscriptions {
        if let Some(setting) = handler.as_ref().and_then(|handler| reordering_in(handler.handling())) {
            return Err(format!(
                "{call}: {topics} has {setting}, {RISK}; remove that, or use Record::id as a unique key \
                 instead"
            ));
        }
    }

    config.dead_letters_wait = Some(true);
    Ok(())
}

/// Refuses `emits_for_repeats` where no committed offset shows which output is stored, or where it has no
/// effect.
pub(super) fn check_output(
    subscriptions: &[Subscribed],
    config: &ConsumerConfig,
    commits_by_count: bool,
) -> Result<(), String> {
    const NEED: &str = "emits_for_repeats: only a committed offset shows which output is stored";

    if !config.has_group() {
        return Err(format!("{NEED}; join a group, or await Output::send before the offset is stored"));
    }
    if !config.auto_commit_enable && !config.exactly_once && !commits_by_count {
        return Err(format!("{NEED}; remove enable.auto.commit=false, or call commit_after"));
    }

    for Subscribed { topics, handler, .. } in subscriptions {
        if handler.as_ref().is_some_and(|handler| handler.handling().mode.is_per_partition()) {
            return Err(format!(
                "emits_for_repeats: {topics} has an actor for each partition; call stores_offsets instead, \
                 store the offset in Flush, and restore it with start_at"
            ));
        }
    }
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
