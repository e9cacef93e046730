//! One of a member's actors on the page.

use std::collections::BTreeMap;

use kafka_troupe_proto::schemas::status::v1::ActorStatus;
use serde::{Deserialize, Serialize};

use crate::ActorMetrics;

#[derive(Serialize, Deserialize, Default, Clone, PartialEq, Debug)]
#[serde(default)]
pub(in crate::web) struct Actor {
    restarts: u64,
    handled: u64,
    /// The response time in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    answered: Option<u64>,
    /// The messages in the mailbox. Absent without the member's details.
    #[serde(skip_serializing_if = "Option::is_none")]
    waiting: Option<u64>,
    /// The message of the last panic.
    #[serde(skip_serializing_if = "Option::is_none")]
    panic: Option<String>,
    /// Absent until the history has two samples of the totals.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) load: Option<Load>,
    #[serde(skip)]
    pub(in crate::web) totals: Option<ActorMetrics>,
}

/// What an actor has done in the last few seconds.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
pub(in crate::web) struct Load {
    /// Messages each second.
    pub(in crate::web) rate: f64,
    /// The mean time of a message in the mailbox.
    pub(in crate::web) wait_ms: f64,
    pub(in crate::web) busy_percent: u8,
    /// Requests to a server each second. Absent if the actor has never sent one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) request_rate: Option<f64>,
    /// The mean response time of those requests.
    pub(in crate::web) response_ms: f64,
    pub(in crate::web) has_slow_server: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) mark: Option<Mark>,
}

/// Why an actor needs attention.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "lowercase")]
pub(in crate::web) enum Mark {
    Saturated,
    Restarting,
}

/// The actors of a snapshot, completed with the `metrics` that only a whole status has.
pub(super) fn by_name(snapshot: &[ActorStatus], metrics: &[ActorMetrics]) -> BTreeMap<String, Actor> {
    let mut actors = BTreeMap::new();

    for status in snapshot {
        let ActorStatus { restarts, handled, answered_in_ms, .. } = *status;
        let actor = Actor { restarts, handled, answered: answered_in_ms, ..Actor::default() };
        actors.insert(status.name.clone(), actor);
    }

    for totals in metrics {
        let unlisted = || Actor { restarts: totals.restarts, handled: totals.messages, ..Actor::default() };
        let actor = actors.entry(totals.name.clone()).or_insert_with(unlisted);

        actor.waiting = Some(totals.waiting);
        actor.panic = totals.last_panic.as_ref().map(|panic| panic.message.clone());
        actor.totals = Some(totals.clone());
    }

    actors
}
