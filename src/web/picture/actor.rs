//! One of a member's actors on the page.

use std::collections::BTreeMap;

use kafka_troupe_proto::schemas::status::v1::ActorStatus;
use serde::{Deserialize, Serialize};

use crate::status::ActorMetrics;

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
    pub(super) panic: Option<String>,
    /// For a stream's handler that is an actor of the application, the name of that actor.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) shared: Option<String>,
    /// For an actor of the application, the messages that it has dropped without a reply.
    #[serde(skip_serializing_if = "Option::is_none")]
    unanswered: Option<u64>,
    /// The application's own messages. Only a supervised actor has them.
    #[serde(skip_serializing_if = "Option::is_none")]
    own: Option<OwnCounts>,
    /// Absent until the history has two samples of the totals.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) load: Option<Load>,
    #[serde(skip)]
    pub(in crate::web) totals: Option<ActorMetrics>,
}

/// The application's messages to a supervised actor, since its first start.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
struct OwnCounts {
    handled: u64,
    dropped: u64,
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
    /// Whether the actor has dropped a message without a reply in the last minute.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::web) drops_messages: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) mark: Option<Mark>,
    /// For a supervised actor. These messages count in `busy_percent`, but not in `rate`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::web) own: Option<OwnLoad>,
}

/// What the application's messages have asked of a supervised actor in the last few seconds.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
pub(in crate::web) struct OwnLoad {
    /// Messages each second.
    pub(in crate::web) rate: f64,
    pub(in crate::web) busy_percent: u8,
    /// Whether a message was dropped in the last minute, because too many were waiting for a start.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::web) overflows: bool,
}

/// Why an actor needs attention.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "lowercase")]
pub(in crate::web) enum Mark {
    Saturated,
    Restarting,
}

impl Actor {
    pub(in crate::web) fn mark(&self) -> Option<Mark> {
        self.load.as_ref()?.mark
    }

    fn of(totals: &ActorMetrics) -> Self {
        Self { restarts: totals.restarts, handled: totals.messages, ..Self::default() }
    }

    fn set_totals(&mut self, totals: ActorMetrics) {
        self.waiting = Some(totals.waiting);
        self.panic = totals.last_panic.as_ref().map(|panic| panic.message.clone());
        self.totals = Some(totals);
    }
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
        let actor = actors.entry(totals.name.clone()).or_insert_with(|| Actor::of(totals));
        actor.shared = totals.shared.as_ref().map(|shared| shared.name.clone());
        actor.set_totals(totals.clone());
    }

    for (name, totals) in shared_totals(metrics) {
        let mut actor = Actor::of(&totals);
        if let Some(shared) = &totals.shared {
            let own = shared.own_messages.as_ref();
            actor.unanswered = Some(shared.unanswered);
            actor.own = own.map(|own| OwnCounts { handled: own.handled, dropped: own.dropped });
        }
        actor.set_totals(totals);
        actors.insert(name, actor);
    }

    actors
}

/// The totals of each actor of the application, over all streams that share it.
///
/// The busy time is the actor's own, because four streams that keep one actor fully busy are each busy for
/// only a quarter of the time.
fn shared_totals(metrics: &[ActorMetrics]) -> BTreeMap<String, ActorMetrics> {
    let mut actors = BTreeMap::<String, ActorMetrics>::new();

    for handler in metrics {
        let Some(shared) = &handler.shared else { continue };
        let totals = actors.entry(shared.name.clone()).or_default();

        totals.messages += handler.messages;
        totals.waiting += handler.waiting;
        totals.mailbox_time += handler.mailbox_time;
        totals.busy_time = shared.busy_time;
        totals.shared = Some(shared.clone());
        totals.restarts = shared.restarts;

        // Only the streams see the panics of an actor that Troupe does not supervise.
        let panics = totals.last_panic.iter().chain(&handler.last_panic).chain(&shared.last_panic);
        totals.last_panic = panics.max_by_key(|panic| panic.at).cloned();
    }

    actors
}
