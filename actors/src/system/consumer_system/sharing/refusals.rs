//! What a share group cannot do, because it keeps neither order nor offsets.

use crate::actors::stream_queue::{HandlerFactory, Mode};
use crate::system::subscription::subscribed::Subscribed;

/// Checks that a share group can serve the subscriptions. The error gives the reason and the alternative.
pub(crate) fn check(all: &[Subscribed]) -> Result<(), String> {
    for subscribed in all {
        if let Some(why) = refusal(subscribed) {
            return Err(format!("{}: {why}, or set troupe.coordination=kafka", subscribed.topics));
        }
    }

    Ok(())
}

fn refusal(subscribed: &Subscribed) -> Option<&'static str> {
    let Some(handling) = subscribed.handler.as_ref().map(HandlerFactory::handling) else {
        return Some(
            "a pulled stream acknowledges by position, and a share group has none; use pull_with_replies",
        );
    };

    Some(match handling.mode {
        _ if subscribed.topics.name().is_none() => {
            "a share group subscribes only by name; use Subscription::topics"
        }
        Mode::Concurrent(limit) if limit.is_by_key() => {
            "by_key needs order, and a share group gives the records of a key to any member; use \
             InFlight::window"
        }
        Mode::ByPartition { .. } => {
            "by_partition needs order, and a share group gives the records of a partition to any member; use \
             InFlight::window"
        }
        Mode::PerPartition { .. } => {
            "a partition's actor needs all its records, and a share group divides them among its members; \
             use handle"
        }
        Mode::Batches | Mode::Gathered(_) => {
            "batches keep the order of each partition, and a share group has none; handle single records \
             with InFlight::window"
        }
        _ if handling.delay.is_some() => {
            "delayed records would wait under locks, and each restart would use up one of their deliveries; \
             remove delay"
        }
        _ if !handling.on_failure.stages().is_empty() => {
            "a retry topic's records wait in order, and in a share group they would wait under locks, which \
             each restart loses; remove retry_topics and retry in place"
        }
        Mode::Sequential | Mode::Attached | Mode::Concurrent(_) => return None,
    })
}
